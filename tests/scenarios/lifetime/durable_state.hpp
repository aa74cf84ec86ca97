// What a power loss would leave of a member's log and of its promises. It reads the disk, and asks no member.
#pragma once

#include "office.hpp"

#include "lockstep/shipping/detail/role_file.hpp"
#include "lockstep/sim/check/durability.hpp"
#include "lockstep/sim/durable_view.hpp"

namespace lockstep::scenarios::lifetime_scenario {

class durable_state {
 public:
  struct promise {
    epoch_t term = 0;
    node_id to = 0;  ///< under Raft
  };

  durable_state(const sim::disk& storage, engine kind, std::string directory)
      : disk_(storage), view_(storage), kind_(kind), directory_(std::move(directory)) {}

  /// Call it after the scenario has changed a file.
  void forget() { log_.reset(); }

  /// A record that a snapshot has replaced counts.
  [[nodiscard]] bool has(const position& record) { return !log().must_hold(record); }
  [[nodiscard]] epoch_t last_epoch() { return log().last_durable().value_or(position()).epoch; }
  /// The highest index that it may have.
  [[nodiscard]] index_t reach() { return log().last_durable().value_or(position{0, ~index_t{0}, 0}).index; }
  [[nodiscard]] bool is_corrupt() { return !log().last_durable(); }

  /// @param of_election  the sequencer's elector keeps promises of its own.
  [[nodiscard]] promise promised(bool of_election = false) {
    if (kind_ == engine::raft) return hard_state(directory_);
    if (kind_ == engine::sequencer) return hard_state(directory_ + (of_election ? "/election" : "/order"));
    promise found{last_epoch()};
    if (const auto stored = role()) found.term = std::max(found.term, stored->promised.epoch);
    return found;
  }
  /// Of a shipping member.
  [[nodiscard]] std::optional<shipping::detail::role> role() {
    const auto bytes = disk_.bytes(directory_ + "/role", sim::view::durable);
    if (!bytes || bytes->size() < 8) return std::nullopt;
    return read_value<shipping::detail::role>(bytes_view(*bytes).subspan(8));
  }

 private:
  sim::check::durability_oracle<sim::durable_view>& log() {
    const std::uint64_t version = disk_.durable_version(directory_);
    if (!log_ || std::exchange(version_, version) != version) log_.emplace(view_, log_directory());
    return *log_;
  }

  [[nodiscard]] std::string log_directory() const {
    if (kind_ == engine::sequencer) return directory_ + "/order/log";
    const auto refill = disk_.bytes(directory_ + "/refill", sim::view::durable);
    const std::uint64_t generation = refill && refill->size() >= 16 ? load_le<std::uint64_t>(refill->data() + 8) : 0;
    return directory_ + (generation == 0 ? "/log" : "/log." + std::to_string(generation));
  }

  [[nodiscard]] promise hard_state(const std::string& folder) const {
    const auto bytes = disk_.bytes(folder + "/hard_state", sim::view::durable);
    std::pair<epoch_t, node_id> highest;
    constexpr std::size_t each = node_storage::state_format::copy_bytes;
    for (std::size_t at = 0; bytes && at + each <= bytes->size(); at += each) {
      const std::byte* const copy = bytes->data() + at;
      highest = std::max(highest, std::pair(load_le<epoch_t>(copy + 24), load_le<node_id>(copy + 32)));
    }
    return {highest.first, highest.second};
  }

  const sim::disk& disk_;
  sim::durable_view view_;
  const engine kind_;
  const std::string directory_;
  std::optional<sim::check::durability_oracle<sim::durable_view>> log_;
  std::uint64_t version_ = 0;  // of the directory, when log_ was chosen
};

}  // namespace lockstep::scenarios::lifetime_scenario
