// hosted_replica: a replica with its Raft member and its journal, in real::env or in the simulator.
#pragma once

#include "live_files/replica.hpp"

#include <lockstep/async/first_failure.hpp>
#include <lockstep/env/timed_waits.hpp>
#include <lockstep/log/cursor.hpp>
#include <lockstep/raft/member.hpp>

namespace lockstep::live_files {

/// Thread safety: none.
template <environment Env>
class hosted_replica final : public host {
 public:
  using member_type = raft::basic_member<Env, machine>;

  /// @param env, users, state  outlive it.
  hosted_replica(Env& env, replica_options options, folder& users, folder& state)
      : env_(env), replica_(*this, std::move(options), users, state) {}

  /// Call it once, before anything else. @throws system_error.
  awaitable<void> open(raft::node_options joining, std::string journal_directory) {
    joining.core.id = replica_.space().options.id;
    joining.core.election_timeout = std::chrono::milliseconds(500);
    joining.core.heartbeat_interval = std::chrono::milliseconds(50);
    joining.log_time_follows_calendar = true;  // the history shows it
    member_ = co_await member_type::open(env_, joining, replica_.space().files);
    for (const method each : {content_method, sums_method, hold_method, history_method, restore_method, lacks_method,
                              preview_method, listing_method, keep_method}) {
      member_->service().on(each, [this, each](const rpc_request& in, rpc_reply& out) {
        return replica_.answer(each, in.arguments, out.body());
      });
    }
    co_await open_journal(journal_directory);
    co_await replica_.begin();
  }

  /// Runs until close(). Call it once. @throws the error that stopped it.
  awaitable<void> run() {
    task_group running(executor());
    running.spawn(member_->run());
    running.spawn(run_replica());
    co_await running.join_passing_cancellation();
  }
  /// Call it before the server is closed.
  awaitable<void> close() {
    first_failure failure;
    co_await failure.of(replica_.close());
    (void)co_await member_->node().hand_over(std::chrono::seconds(1));
    co_await failure.of(member_->close());
    co_await failure.of(journal_->close());
    failure.rethrow();
  }

  /// While this returns true, edits stay local. The leader would accept them, as it does those of any client.
  std::function<bool()> is_removed = [] { return false; };

  [[nodiscard]] replica& files() noexcept { return replica_; }
  [[nodiscard]] member_type& member() noexcept { return *member_; }

  asio::any_io_executor executor() override { return env_.get_executor(); }
  time_point now() override { return env_.now(); }
  wall_time wall_now() override { return env_.wall_now(); }
  std::unique_ptr<bell> make_bell() override { return std::make_unique<timed_bell>(env_); }
  index_t applied() override { return member_->node().applied(); }

  std::vector<node_id> peers() override {
    std::vector<node_id> all;
    for (const auto& [id, where] : member_->node().core().members().addresses) {
      if (id != member_->node().core().id()) all.push_back(id);
    }
    return all;
  }

  std::set<node_id> voters() override {
    const auto& all = member_->node().core().members().voters.incoming;
    return {all.begin(), all.end()};
  }

  awaitable<void> catch_up(index_t at_least) override {
    for (timed_bell pause(env_);;) {
      const std::error_code late = co_await member_->read_barrier(attempt_limit);
      if (!late) break;
      if (late != errc::not_leader) throw std::system_error(late);
      co_await pause.wait(now() + retry_pause);  // a removed node is refused at once
    }
    co_await wait_until_applied(at_least);
  }

  awaitable<byte_buffer> commit(bytes_view command) override {
    for (timed_bell pause(env_);;) {
      while (is_removed()) co_await pause.wait(now() + retry_pause);
      raft::group_answer done = co_await member_->apply(command, attempt_limit);
      if (done.ok()) {
        co_await wait_until_applied(done.at.index);
        co_return std::move(done.result);
      }
      co_await pause.wait(now() + retry_pause);  // a leader with a full disk refuses at once
    }
  }

  awaitable<std::error_code> call(node_id to, std::uint32_t method, bytes_view arguments,
                                  byte_buffer& result) override {
    const rpc_status status = co_await member_->call(to, method, arguments, result, std::chrono::minutes(1));
    co_return status.code();
  }

  awaitable<void> compact_journal() override {
    seen& known = replica_.space().known;
    const index_t next = journal_->last().index + 1;
    if (next < std::max(journal_->first_index(), outdated_before_) + 2 * known.all().size() + 5000) co_return;
    const std::uint64_t lost = lost_records_;
    const std::vector<std::string> paths = known.paths_to_rewrite();
    for (std::size_t i = 0; i < paths.size() && lost_records_ == lost; ++i) {
      known.rewrite(paths[i]);
      if (i % 1000 == 999) co_await journal_->durable(journal_->last().index);
    }
    if (lost_records_ != lost) co_return;
    outdated_before_ = journal_->last().index - std::min<index_t>(known.all().size(), paths.size());
    co_await journal_->sync();
    (void)co_await journal_->compact_prefix(next);
  }

 private:
  static constexpr duration attempt_limit = std::chrono::seconds(10);
  static constexpr duration retry_pause = std::chrono::milliseconds(100);

  struct timed_bell final : bell {
    explicit timed_bell(Env& env) : waits(env) {}
    awaitable<void> wait(time_point deadline) override {
      const std::error_code ended = co_await waits.wait(deadline);
      if (is_cancelled(ended)) throw std::system_error(ended);
    }
    void ring() override { waits.notify_all(); }
    timed_waits<Env> waits;
  };

  // When the member stops, its run() has the cause, such as raft::refill_begun.
  awaitable<void> run_replica() {
    try {
      co_await replica_.run();
    } catch (const std::system_error& error) {
      if (error.code() != errc::closed) throw;
    }
  }

  awaitable<void> wait_until_applied(index_t index) {
    std::error_code late = errc::timed_out;
    while (late == errc::timed_out) late = co_await member_->node().applied(index, attempt_limit);
    if (late) throw std::system_error(late);
  }

  awaitable<void> open_journal(std::string directory) {
    log_options options;
    options.sync = sync_policy::never;  // comparing contents makes up for lost records
    options.segment_bytes = 1 << 20;
    auto opened = co_await basic_append_log<Env>::open(env_, directory, options);
    if (!opened.log) throw std::system_error(errc::corrupt, directory + ": " + opened.report.reason);
    journal_ = std::move(opened.log);
    seen& known = replica_.space().known;
    const index_t last = journal_->last().index;
    basic_cursor<Env> reader(*journal_, journal_->first_index());
    for (index_t at = journal_->first_index(); at <= last;) {
      const record_batch batch = co_await reader.next(64 * 1024);
      for (const auto each : batch) {
        known.load(each.payload);
        at = each.index + 1;
      }
    }
    known.append = [this](bytes_view record) {
      try {
        journal_->append(1, record);
      } catch (const std::system_error&) {
        // The disk is full. After a restart the contents are compared instead.
        ++lost_records_;
      }
    };
  }

  Env& env_;
  replica replica_;
  std::unique_ptr<member_type> member_;
  std::unique_ptr<basic_append_log<Env>> journal_;
  std::uint64_t lost_records_ = 0;
  index_t outdated_before_ = 0;  // as of the last rewrite; only whole segments are removed
};

}  // namespace lockstep::live_files
