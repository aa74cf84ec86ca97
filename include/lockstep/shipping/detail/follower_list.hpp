// follower_list: the followers that a leader has, who they are, and which of them count.
#pragma once

#include "lockstep/catchup/source.hpp"
#include "lockstep/shipping/detail/messages.hpp"
#include "lockstep/shipping/store.hpp"

namespace lockstep::shipping::detail {

template <environment Env>
class followers;

template <environment Env>
class follower_list {
 public:
  /// The last record that so many of the connected followers have.
  [[nodiscard]] index_t acknowledged_by(std::size_t many) const {
    index_t last = 0;
    for (const auto& one : connected_) {
      const auto has_it = [index = one->acked](const auto& each) { return each->acked >= index; };
      if (one->acked > last &&
          std::cmp_greater_equal(std::count_if(connected_.begin(), connected_.end(), has_it), many))
        last = one->acked;
    }
    return last;
  }

  [[nodiscard]] std::size_t count() const noexcept { return connected_.size(); }
  /// How many of the connected followers may acknowledge a write.
  [[nodiscard]] std::size_t counting() const {
    return static_cast<std::size_t>(
        std::count_if(connected_.begin(), connected_.end(), [this](const auto& each) { return this->counts(*each); }));
  }
  [[nodiscard]] bool counts(const std::string& name) const { return find(name) && counts(*find(name)); }
  [[nodiscard]] bool is_connected(const std::string& name) const { return find(name) != nullptr; }
  /// The connected followers that have named their directories.
  [[nodiscard]] std::vector<seat> identified() const {
    std::vector<seat> all;
    for (const auto& each : connected_) {
      if (each->is.directory != 0) all.push_back(each->is);
    }
    return all;
  }
  /// Whether that follower has had all records of the time at which it connected.
  [[nodiscard]] bool has_caught_up(const seat& follower) const {
    const connection* const found = find(follower.name);
    return found && found->is.directory == follower.directory && found->acked >= found->joins_at;
  }
  /// Those too that have left since this node began to lead.
  [[nodiscard]] std::vector<known_follower> known() const {
    std::vector<known_follower> all;
    for (const auto& [name, each] : remembered_) {
      const auto is_it = [&its = each.is](const auto& one) { return one->is.directory == its.directory; };
      all.push_back({each.is, each.acknowledged, std::any_of(connected_.begin(), connected_.end(), is_it)});
    }
    return all;
  }
  /// The seat that such a node would get. Fixed members have the addresses of the options.
  [[nodiscard]] seat seat_for(const std::string& name, const std::string& where, std::uint64_t directory) const {
    for (const auto& [listed, at] : options_.rivals) {
      if (listed == name && (at == where || options_.start == start_as::member)) return {name, at, directory, true};
    }
    return {name, where, directory, options_.start == start_as::member};
  }
  /// Calls `visit(name, is_connected, acked)` for the connected followers, and for the known members that have left.
  template <class Visit>
  void for_each(Visit visit) const {
    for (const auto& [name, acked] : absent_) visit(name, false, acked);
    for (const auto& [name, each] : remembered_) {
      if (store_.holds() && store_.leaders().latest.rule->now.has(each.is.directory))
        visit(name, false, each.acknowledged);
    }
    for (const auto& each : connected_) visit(each->is.name, true, each->acked);
  }

 private:
  friend class followers<Env>;  // which alone changes it

  struct connection final : snapshot_provider {
    connection(basic_snapshots<Env>& of, basic_channel<Env> to, std::string name)
        : snapshots(of), channel(std::move(to)) {
      is.name = std::move(name);
    }

    std::optional<snapshot_image> latest() override {
      awaits_snapshot = true;
      return snapshots.latest();
    }
    std::optional<snapshot_image> resume(std::uint64_t name) override { return snapshots.resume(name); }
    void keep_for(const std::shared_ptr<const follower_need>& need) override { snapshots.keep_for(need); }

    basic_snapshots<Env>& snapshots;
    basic_channel<Env> channel;
    seat is;  // its directory is 0 until the follower has named it
    index_t acked = 0;
    index_t joins_at = 0;
    std::optional<progress> told;
    bool has_subscribed = false;
    bool awaits_snapshot = false;
  };

  follower_list(const node_options& options, basic_store<Env>& store) : options_(options), store_(store) {}

  [[nodiscard]] connection* find(const std::string& name) const {
    const auto has_it = [&name](const auto& each) { return each->is.name == name; };
    const auto found = std::find_if(connected_.begin(), connected_.end(), has_it);
    return found == connected_.end() ? nullptr : found->get();
  }
  [[nodiscard]] const connection* namesake_of(const connection& one) const {
    for (const auto& each : connected_) {
      if (each.get() != &one && each->is.name == one.is.name) return each.get();
    }
    return nullptr;
  }
  [[nodiscard]] bool is_listed(const connection& one) const {
    return std::any_of(connected_.begin(), connected_.end(), [&one](const auto& each) { return each.get() == &one; });
  }
  [[nodiscard]] bool counts(const connection& one) const {
    const claim& latest = store_.leaders().latest;
    return !latest.rule || latest.rule->now.has(one.is.directory);
  }

  const node_options& options_;
  basic_store<Env>& store_;
  std::vector<std::shared_ptr<connection>> connected_;
  std::map<std::string, known_follower> remembered_;
  std::map<std::string, index_t> absent_;  // what each had when it left
};

}  // namespace lockstep::shipping::detail
