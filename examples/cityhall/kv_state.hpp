// kv_state: the result of applying the log's records. Pure and deterministic.
#pragma once

#include "cityhall/records.hpp"

#include <lockstep/log/codec.hpp>
#include <lockstep/log/format.hpp>

#include <cstdint>
#include <map>
#include <string>
#include <string_view>

namespace lockstep::cityhall {

/// Counts from the beginning of the history, including compacted records.
struct totals {
  std::uint64_t batches = 0;
  std::uint64_t entries = 0;

  friend bool operator==(const totals&, const totals&) = default;
};

/// A record cannot be applied if it was written by another program or by a later version.
enum class apply_verdict { ok, malformed, unknown_kind };

inline const char* explain(apply_verdict verdict) noexcept {
  switch (verdict) {
    case apply_verdict::ok: return "applied";
    case apply_verdict::malformed: return "its payload is not one of CityHall's";
    case apply_verdict::unknown_kind: return "its kind is unknown to this version";
  }
  return "";
}

/// Keys and values after the record at(), with counts. Copying copies everything.
class kv_state {
 public:
  using pair_map = std::map<std::string, std::string, std::less<>>;

  kv_state() = default;
  /// Restores a state from a snapshot.
  kv_state(const position& at, const totals& counts, std::string leader_clients, pair_map pairs)
      : at_(at), counts_(counts), leader_clients_(std::move(leader_clients)), pairs_(std::move(pairs)) {
    for (const auto& [key, value] : pairs_) bytes_ += bytes_of(key, value);
  }

  /// Applies the record that follows at(). Changes nothing unless the verdict is ok.
  apply_verdict apply(const record& next) {
    return apply(next, [](std::string_view, const std::string*) {});
  }

  /// Also calls `before(key, value)` before each change, with a null value if the key is missing.
  template <class Before>
  apply_verdict apply(const record& next, Before&& before) {
    assert(next.index == at_.index + 1);
    if (next.kind == epoch_record) {
      std::optional<epoch_start> begun = from_flat<epoch_start>(next.payload);
      if (!begun) return apply_verdict::malformed;
      leader_clients_ = std::move(begun->clients);
    } else if (next.kind == data_record) {
      const std::optional<write_batch_view> batch = write_batch_view::parse(next.payload);
      if (!batch) return apply_verdict::malformed;
      batch->for_each([&](const entry& each) { change(each, before); });
      counts_.batches += 1;
      counts_.entries += batch->count();
    } else {
      return apply_verdict::unknown_kind;
    }
    at_ = next.position();
    return apply_verdict::ok;
  }

  /// The last record applied.
  [[nodiscard]] const position& at() const noexcept { return at_; }
  [[nodiscard]] const totals& counts() const noexcept { return counts_; }
  /// The current leader's address for clients; empty before the first epoch record.
  [[nodiscard]] const std::string& leader_clients() const noexcept { return leader_clients_; }
  [[nodiscard]] const pair_map& pairs() const noexcept { return pairs_; }
  /// The size of the pairs in a snapshot.
  [[nodiscard]] std::uint64_t bytes() const noexcept { return bytes_; }

  /// @return null when the key is missing; valid until the next apply().
  [[nodiscard]] const std::string* find(std::string_view key) const noexcept {
    const auto found = pairs_.find(key);
    return found == pairs_.end() ? nullptr : &found->second;
  }

  /// Calls `visit(key, value)` in key order for the keys that begin with `prefix`, until it returns false. Starts after
  /// the key `*after` unless `after` is null.
  template <class Visit>
  void scan(std::string_view prefix, const std::string* after, Visit&& visit) const {
    auto pair = after && std::string_view(*after).compare(prefix) >= 0 ? pairs_.upper_bound(*after)
                                                                       : pairs_.lower_bound(prefix);
    for (; pair != pairs_.end() && std::string_view(pair->first).starts_with(prefix); ++pair) {
      if (!visit(std::string_view(pair->first), std::string_view(pair->second))) return;
    }
  }

  friend bool operator==(const kv_state&, const kv_state&) = default;

 private:
  static std::uint64_t bytes_of(std::string_view key, std::string_view value) noexcept {
    return 2 * sizeof(std::uint32_t) + key.size() + value.size();
  }

  template <class Before>
  void change(const entry& by, Before&& before) {
    const auto found = pairs_.find(by.key);
    before(by.key, found == pairs_.end() ? nullptr : &found->second);
    if (found != pairs_.end()) bytes_ -= bytes_of(found->first, found->second);
    if (by.op == operation::del) {
      if (found != pairs_.end()) pairs_.erase(found);
      return;
    }
    bytes_ += bytes_of(by.key, by.value);
    if (found != pairs_.end()) {
      found->second = by.value;
    } else {
      pairs_.emplace(by.key, by.value);
    }
  }

  position at_;
  totals counts_;
  std::string leader_clients_;
  pair_map pairs_;
  std::uint64_t bytes_ = 0;
};

}  // namespace lockstep::cityhall
