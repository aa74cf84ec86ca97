// A member of a Raft group. Its "sync" is a read barrier each poll interval, which proves how fresh its state is.

#include "prkdb/node/batch.hpp"
#include "prkdb/node/membership.hpp"
#include "prkdb/node/node.hpp"

#include <lockstep/async/first_failure.hpp>
#include <lockstep/raft/detail/node/lost_directory.hpp>
#include <lockstep/service/request_batches.hpp>

#include <fmt/format.h>

namespace lockstep::prkdb {
namespace {

struct snapshot_file final : replicated::snapshot_sink {
  explicit snapshot_file(raft::basic_snapshot_store<env>::writer& to) : file(to) {}
  awaitable<void> write(bytes_view bytes) override { return file.write(bytes); }
  raft::basic_snapshot_store<env>::writer& file;
};

class cluster_replicator final : public replicator {
 public:
  explicit cluster_replicator(node& of) : node_(of), tasks_(of.in.get_executor()) {
    gathered_.send_by(std::bind_front(&cluster_replicator::commit_gathered, this), replicated::batch_target::this_node);
  }

  awaitable<void> open() override {
    const raft::node_options own = options();
    co_await raft::detail::repair_lost_folder(node_.in, own);
    if (!node_.kept.uses_rocksdb) co_await leave_rocksdb();
    // At most twice in vain: the state is dropped, and then also the log that needs it.
    for (int attempt = 1; !raft_; ++attempt) co_await try_to_open(node_.kept.uses_rocksdb && attempt < 3);
    co_await lockstep::detail::close_on_failure(raft::detail::list_folder(node_.in, own), raft_->close());
    members_.emplace(node_, *raft_);
    raft_->extend_proposals([this](time_point called_at) {
      return leads() ? std::max(called_at, progressed_at()) + node_.config.timing.request_timeout : called_at;
    });
    node_.data.counted_after = log().last().index;
    generation_ = node_.data.generation();
    node_.needs_era = log().last().index > 1;  // beyond its founding; all members may have been restored
  }

  channel_options hello() override { return raft_->hello(); }

  void serve_on(basic_server<env>& listener) override {
    listener.on(raft_->purpose(), [this](basic_channel<env>& from) { return raft_->serve(from); });
    listener.reserve(raft_->purpose(), 2 * std::max(raft_->core().members().addresses.size(), expected_members));
  }

  awaitable<void> run() override {
    tasks_.spawn(raft_->run());
    tasks_.spawn(observe());
    tasks_.spawn(keep_syncing());
    co_await tasks_.join();
  }

  awaitable<void> close() override {
    (void)co_await raft_->hand_over(node_.config.timing.election_timeout);
    first_failure failure;
    gathered_.close();
    co_await failure.of(raft_->close());
    co_await gathered_.join();
    tasks_.cancel();
    failure.rethrow();
  }

  change_log& log() override { return raft_->log(); }
  bytes_view payload_of(const record& one) override { return one.payload.subspan(sizeof(std::uint64_t)); }  // log time

  // The state does not see the records of elections.
  position applied() override {
    const position& own = node_.data.at();
    return raft_->applied() <= own.index ? own : log().position_at(raft_->applied()).value_or(own);
  }

  time_point progressed_at() override { return std::max(applied_at_, raft_->flowed_at()); }
  std::uint64_t database() override { return raft_->core().group(); }
  bool leads() override { return raft_->role().tenure != 0; }
  std::string leader_address() override { return members_->address_for_clients(raft_->core().leader()); }
  membership* members() override { return &*members_; }

  awaitable<std::optional<position>> commit(bytes_view record, writer by) override {
    replicated::group_answer together;
    replicated::request_batches<env>::seat seat(gathered_, time_point::max(), together);
    last_deadline_ = by.deadline;
    seat.enter(record);
    while (seat.must_wait()) co_await seat.wait();
    if (seat.is_doubtful()) throw error(fault::outcome_unknown, no_quorum);
    if (seat.is_answered()) co_return together.result.empty() ? std::optional(together.at) : std::nullopt;
    const time_point pause_ends = node_.in.now() + limit_for(by) / 4 * 3;  // as for a transfer of the lead
    for (;;) {
      const bool has_more_time = by.deadline > node_.request_deadline();
      const raft::outcome done = co_await raft_->propose(record, limit_for(by), by.client);
      if (done.ok() && done.result.empty()) co_return done.at;
      if (done.ok()) co_return std::nullopt;
      if (done.error == errc::not_leader) throw not_leader(node_.config.self_node.id, leader_address());
      if (done.error == errc::timed_out) throw error(fault::outcome_unknown, no_quorum);
      const bool may_wait = (!done.is_busy && node_.in.now() < pause_ends) || (has_more_time && node_.makes_progress());
      if (done.error != errc::overloaded || !may_wait)
        throw error(fault::unavailable, done.is_busy ? overloaded_text : "cannot write: " + done.error.message());
      co_await sleep_for(node_.in, std::chrono::milliseconds(10));
    }
  }

  awaitable<void> commit_many(std::span<const bytes_view> records, replicated::batch_answers& answers,
                              writer by) override {
    return commit_batch(node_, *raft_, records, answers, by, node_.in.now() + limit_for(by));
  }

  awaitable<void> barrier() override {
    const std::error_code late = co_await read_barrier();
    if (late) throw error(fault::unavailable, no_leader);
  }

  bool is_current() override {
    if (current_in_ != raft_->core().term() && applied().epoch == raft_->core().term()) current_in_ = applied().epoch;
    return current_in_ == raft_->core().term();
  }

  awaitable<bool> will_never_reach(position at) override {
    if (raft_->core().leader() == 0) co_return false;
    const std::error_code late = co_await raft_->read_barrier(node_.as_impatient_client().timeout);
    co_return !late && at.index > applied().index;
  }

  awaitable<std::string> promote(bool /*forces*/) override { throw error(fault::invalid, elects_itself); }
  awaitable<handed_over> hand_over(claim /*successor*/) override { throw error(fault::invalid, elects_itself); }
  awaitable<standing> meet(const standing& /*other*/) override { co_return standing(); }

  void describe(node_status& into) override {
    const raft::node_status now = raft_->status();
    into.epoch = now.core.term;
    into.writes_directly = now.writes_directly;
    into.repairs = now.repairs;
    into.in_cluster = members_->own_role();
    into.voters = now.core.members.voters.incoming.size();
    into.learners = now.core.members.learners.size();
    into.fenced = is_cut_off_ && into.in_cluster != member_role::removed;
    into.state.connected = now.core.leader != 0 && into.state.connected;
    into.health.outbox_drift = now.core.commit - std::min(now.core.commit, now.applied);
    std::string troubles;
    for (const raft::member_status& each : now.members) {
      const bool is_heard = each.connected && each.silent_for && *each.silent_for < node_.config.timing.request_timeout;
      if (leads()) into.followers[members_->name_of(each.id)] = {is_heard, each.lag};
      if (!each.connected && !each.trouble.empty()) troubles += "; " + members_->name_of(each.id) + ": " + each.trouble;
    }
    if (!now.refused.empty() && troubles.find(now.refused) == std::string::npos) troubles += "; " + now.refused;
    if (!now.not_ready.empty() && (troubles.empty() || now.refill != 0)) troubles += "; " + now.not_ready;
    if (now.core.leader == 0) into.health.error = (is_cut_off_ ? "fenced: " : "") + (no_leader + troubles);
    if (leads() && !node_.sync.has_been_equal) into.health.error = "catching up: applying its log";
    if (const std::string why = node_.why_no_member(); !why.empty()) {
      into.state.connected = false;
      into.health.error = why + (now.refused.empty() ? "" : "; " + now.refused);
    }
    if (!now.not_ready.empty() && (!now.trouble.empty() || !into.health.error)) into.health.error = now.not_ready;
    if (now.not_ready.empty() && !now.trouble.empty()) into.health.warning = now.trouble;
  }

 private:
  static constexpr std::size_t expected_members = 9;  // connections are reserved only once, before members are added
  static constexpr const char* elects_itself = "a cluster elects its leader by itself";
  static constexpr const char* no_quorum = "no quorum has acknowledged the write; outcome unknown";

  [[nodiscard]] duration limit_for(writer by) const {
    return std::min<duration>(by.deadline - node_.in.now(), node_.config.timing.request_timeout);
  }

  // Each attempt waits for a later record, so a node that keeps lagging needs longer ones.
  awaitable<std::error_code> read_barrier() {
    for (duration limit = node_.config.timing.request_timeout;; limit *= 2) {
      const std::error_code late = co_await raft_->read_barrier(limit);
      if (late != errc::timed_out || !node_.makes_progress()) co_return late;
    }
  }

  awaitable<replicated::call_effect> commit_gathered(bytes_view arguments, byte_buffer& result, duration /*limit*/) {
    const replicated::batch_requests records = replicated::batch_requests::decode(arguments).value();
    replicated::batch_answers answers(result);
    const writer all{0, last_deadline_};
    co_await commit_many(records.all, answers, all);
    co_return replicated::call_effect::applied;
  }

  [[nodiscard]] raft::node_options options() const {
    raft::node_options made;
    made.core.id = member_number(node_.config.self_node.id);
    made.core.election_timeout = node_.config.timing.election_timeout;
    made.core.heartbeat_interval = made.core.election_timeout / 10;
    made.cluster = channel_for("").cluster;
    made.purpose = "raft " + node_.config.partition.text();
    made.channel.max_frame_bytes = max_message_bytes;
    made.directory = node_.directory / "raft";
    if (!node_.config.joins) {
      for (const replica_node& each : node_.config.members) made.members[member_number(each.id)] = each.address;
    }
    made.log = node_.kept.for_log();
    made.on_damage = [this](const std::string& text) { node_.warn(text); };
    made.keep_log_bytes = node_.kept.retain_bytes;
    made.snapshot_after_bytes = node_.kept.retain_bytes / 2 + 1;
    return made;
  }

  // Leaves raft_ empty if RocksDB and the log do not fit together. What is dropped then comes from the other members.
  awaitable<void> try_to_open(bool may_retry) {
    const bool has_state = node_.data.at().index != 0;
    try {
      raft_ = co_await raft_node::open(node_.in, options(), node_.data);
      if (!may_retry || node_.is_in_step()) co_return;
      co_await raft_->close();
    } catch (const raft::refill_begun&) {
      if (!may_retry || has_state) throw;
    } catch (const std::system_error& why) {
      if (!may_retry || why.code() != errc::diverged) throw;
    }
    raft_.reset();
    node_.data.clear();
  }

  // A member on RocksDB has only a placeholder for a snapshot. To change the storage, it needs the records in there.
  awaitable<void> leave_rocksdb() {
    std::error_code missing;
    if (node_.in.list(node_.directory / "rocksdb", missing).empty()) co_return;
    const std::string directory = node_.directory / "raft";
    const std::string snapshots =
        raft::path_in_generation(directory, "snapshots", raft::read_refill(node_.in, directory).generation);
    const auto store = co_await raft::basic_snapshot_store<env>::open(node_.in, snapshots);
    const std::optional<raft::snapshot_info> newest = store->newest();
    if (!newest || !raft::holds_placeholder(*store, *newest)) co_return;
    state former(open_rocksdb_engine(node_.directory / "rocksdb"));
    if (former.at().index == 0) co_return;
    const auto writer = store->begin(newest->id.at, newest->config, newest->group);
    snapshot_file to(*writer);
    co_await former.snapshot(to);
    (void)co_await writer->finish();
  }

  void note_leader(node_id before, node_id now) {
    const auto has_made_way = [this] { return members_->take_hand_over() || raft_->status().lacks_room; };
    if (before == raft_->core().id() && node_.is_running && !has_made_way()) {
      is_cut_off_ = true;
      node_.split_brain("this node has lost the lead, and refuses writes: " + raft_->status().core.last_change);
    }
    if (now != 0) {
      is_cut_off_ = false;
      node_.inform(fmt::format("{} leads in term {}", members_->name_of(now), raft_->core().term()));
    }
    new_leader_.notify_all();
  }

  void note_role(member_role now) {
    if (now == member_role::learner) node_.inform("this node is a learner");
    if (now == member_role::voter) node_.inform("this node is a voter");
    if (now == member_role::removed || now == member_role::joining)
      node_.inform("this node is " + node_.why_no_member());
    new_leader_.notify_all();
    node_.state_changed.notify_all();
  }

  awaitable<void> observe() {
    node_id leader = 0;
    member_role own = member_role::voter;
    for (index_t applied = raft_->applied();;) {
      if (const node_id now = raft_->core().leader(); now != leader) note_leader(std::exchange(leader, now), now);
      if (const member_role now = members_->own_role(); std::exchange(own, now) != now && node_.is_running)
        note_role(now);
      if (const index_t before = std::exchange(applied, raft_->applied()); before != applied) {
        const bool was_replaced = std::exchange(generation_, node_.data.generation()) != node_.data.generation();
        node_.counted.snapshots_received += was_replaced ? 1 : 0;
        if (!was_replaced) node_.counted.batch_size.observe(static_cast<double>(applied - before));
        applied_at_ = node_.in.now();
        node_.has_applied();
      }
      const std::error_code closed = co_await raft_->changed(time_point::max());
      if (closed) co_return;
    }
  }

  awaitable<void> keep_syncing() {
    const replication_timing& timing = node_.config.timing;
    if (raft_->core().leader() == 0) (void)co_await new_leader_.wait(node_.request_deadline());
    while (node_.is_running) {
      if (!node_.why_no_member().empty()) {
        node_.sync.connected = false;
        node_.sync.has_been_equal = false;
        (void)co_await new_leader_.wait(node_.in.now() + timing.follower_poll_interval);
        continue;
      }
      const time_point asked = node_.in.now();
      const std::error_code late = co_await read_barrier();
      if (!node_.is_running) break;
      node_.sync.connected = !late;
      if (!node_.why_no_member().empty()) continue;
      duration wait = timing.follower_poll_interval;
      if (late) {
        if (raft_->core().leader() != 0) node_.sync.failures = 0;  // no election will end this wait
        wait = node_.failed(node_.sync, error_type::connection_error, no_leader);
      } else {
        node_.counted.sync_seconds.observe(seconds_of(node_.in.now() - asked));
        node_.sync.succeeded(node_.in.wall_now());
        node_.sync.was_equal(asked);
        if (!leads()) node_.needs_era = false;  // that was the duty of the first leader after a restore
        if (node_.data.is_whole()) node_.data.forget_rejections(log().first_index());
        node_.state_changed.notify_all();
      }
      (void)co_await new_leader_.wait(node_.in.now() + wait);
    }
  }

  node& node_;
  std::unique_ptr<raft_node> raft_;
  std::optional<membership> members_;
  bool is_cut_off_ = false;  // it has led, and knows no leader since
  std::uint64_t generation_ = 0;
  epoch_t current_in_ = 0;
  time_point applied_at_{};
  time_point last_deadline_{};  // of a gathered write; those of a refused batch go alone, with their own
  timed_waits<env> new_leader_{node_.in};
  replicated::request_batches<env> gathered_{node_.in, 0};  // the records of all connections share steps of the core
  task_group tasks_;
};

}  // namespace

std::unique_ptr<replicator> make_cluster_replicator(node& of) { return std::make_unique<cluster_replicator>(of); }

}  // namespace lockstep::prkdb
