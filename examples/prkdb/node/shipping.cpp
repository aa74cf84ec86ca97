#include "prkdb/node/shipping.hpp"

#include <lockstep/catchup/source.hpp>

#include <fmt/format.h>

namespace lockstep::prkdb {

struct shipping::connection final : snapshot_provider {
  connection(journal& of, basic_channel<env> to) : kept(of), channel(std::move(to)) {}

  std::optional<snapshot_image> latest() override {
    needs_after = kept.snapshot().upto.index;
    awaits_snapshot = true;
    return kept.snapshot();
  }

  journal& kept;
  basic_channel<env> channel;
  index_t acked = 0;
  index_t needs_after = 0;
  bool awaits_snapshot = false;
};

shipping::shipping(node& of, journal& kept) : node_(of), journal_(kept), acks_(of.in) {
  for (const replica_node& each : node_.config.followers) expected_[each.id] = 0;
  journal_.shipped = [this] {
    index_t lowest = ~index_t{0};
    for (const auto& [id, each] : connected_) lowest = std::min(lowest, each->needs_after);
    return lowest;
  };
}

awaitable<void> shipping::serve(std::string id, basic_channel<env>& to) {
  const auto mine = std::make_shared<connection>(journal_, to.share());
  if (const auto earlier = std::exchange(connected_[id], mine)) {
    node_.warn("follower " + id + " has connected again; if this repeats, two followers have this id");
    earlier->channel.abort();
  }
  node_.inform("follower " + id + " has connected from " + to.peer().address);
  source_options options;
  options.max_fetch_records = changes_per_request;
  options.scrubber = &journal_.scrubber();
  options.on_ack = [this, &id, &of = *mine](const follower_status& now) {
    if (const auto awaited = finishing_.find(id); awaited != finishing_.end()) awaited->second = now.acked.index;
    of.acked = of.needs_after = now.acked.index;
    of.awaits_snapshot = false;
    acks_.notify_all();
  };
  basic_source<env> source(node_.in, journal_.log(), options, mine.get());
  std::string why;
  try {
    co_await source.serve(to);
  } catch (const std::system_error& failure) {
    why = std::string(": ") + failure.what();
  }
  if (mine->awaits_snapshot) journal_.suspect_snapshot();
  const auto listed = connected_.find(id);
  if (listed == connected_.end() || listed->second != mine) co_return;
  connected_.erase(listed);
  if (expected_.contains(id)) expected_[id] = mine->acked;
  if (node_.is_running) node_.inform("follower " + id + " has left" + why);
}

awaitable<void> shipping::let_followers_finish() {
  const index_t last = journal_.log().last().index;
  const time_point end = node_.in.now() + std::chrono::minutes(1);
  for (const auto& [id, each] : connected_) finishing_[id] = each->acked;
  co_await wait_for_finishing(last, std::chrono::milliseconds(1200), end);
  for (const auto& [id, each] : connected_) {  // a follower that pauses between polls reconnects at once
    if (finishing_.contains(id)) each->channel.abort();
  }
  co_await wait_for_finishing(last, node_.config.timing.request_timeout, end);
  for (const auto& [id, acked] : finishing_)
    node_.warn(fmt::format("stopping, although follower {} lacks {} records", id, last - std::min(last, acked)));
}

awaitable<void> shipping::wait_for_finishing(index_t last, duration silence, time_point end) {
  for (std::error_code late;;) {
    std::erase_if(finishing_, [last](const auto& each) { return each.second >= last; });
    if (late || finishing_.empty()) co_return;
    const time_point deadline = std::min(node_.in.now() + silence, end);
    late = co_await acks_.wait(deadline);
  }
}

void shipping::dismiss_all() {
  ++dismissals_;
  for (const auto& [id, each] : std::exchange(connected_, {})) each->channel.abort();
  acks_.notify_all();
}

void shipping::require_followers() const {
  if (connected_.size() >= node_.config.min_followers) return;
  throw error(fault::unavailable, fmt::format("a write needs {} followers, and {} are connected",
                                              node_.config.min_followers, connected_.size()));
}

awaitable<void> shipping::acknowledged(index_t index) {
  const time_point deadline = node_.request_deadline();
  const std::uint64_t dismissals = dismissals_;
  const auto has_it = [index](const auto& each) { return each.second->acked >= index; };
  while (std::cmp_less(std::count_if(connected_.begin(), connected_.end(), has_it), node_.config.min_followers)) {
    if (node_.in.now() >= deadline || dismissals != dismissals_) {
      throw error(fault::outcome_unknown,
                  "the leader has the write, but too few followers have acknowledged it; outcome unknown");
    }
    (void)co_await acks_.wait(deadline);
  }
}

void shipping::describe(node_status& into) const {
  const auto pending = [this](index_t acked) {
    return node_.data.summary().leaders.writes_between(acked, node_.data.at().index);
  };
  for (const auto& [id, acked] : expected_) into.followers[id] = {false, pending(acked)};
  for (const auto& [id, each] : connected_) into.followers[id] = {true, pending(each->acked)};
}

}  // namespace lockstep::prkdb
