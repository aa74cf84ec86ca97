// [building material] node: a leader that ships its log, or a follower that copies it, each with a state that results
// from that log. shipping/member.hpp assembles one for a state_machine. A program with formats or a protocol of its own
// implements shipping/program.hpp instead. docs/shipping.md has the guarantees.
//
// Nothing is elected. promote() begins a new epoch, and a leader that hears of a later one is fenced: it refuses
// writes, also after a restart.
#pragma once

#include "lockstep/async/close_once.hpp"
#include "lockstep/async/recycled_frames.hpp"
#include "lockstep/shipping/detail/followers.hpp"
#include "lockstep/shipping/detail/following.hpp"

#include <set>
#include <vector>

namespace lockstep::shipping {

/// Thread safety: none; use it on the environment's executor only.
template <environment Env>
class basic_node {
 public:
  /// @param env, data, around  outlive the node.
  basic_node(Env& env, node_options options, state& data, basic_program<Env>& around);

  /// Applies what the directory holds. A leader also makes its epoch durable. @param mending  where to find copies.
  /// @throws system_error: corrupt, or the file system's error; error: invalid. Then close() is not needed.
  awaitable<void> open(mend_options<Env> mending);
  /// Runs until close(). @throws the error of the disk, the state or the program that has stopped the node.
  awaitable<void> run();
  /// A leader first lets its connected followers finish, for as long as they make progress, up to a minute.
  awaitable<void> close() { return closing_.run(close_parts()); }
  [[nodiscard]] const node_options& options() const noexcept { return options_; }

  // --- the leader

  /// Completes when the record is acknowledged, and applied here. @param payload  is copied.
  /// @throws error: not_leader, unavailable, outcome_unknown. Cancellation: the outcome is unknown.
  awaitable<position> commit(std::span<const bytes_view> payload, record_kind kind = data_record);
  /// Commits a record for each payload with one wait, up to the first that commit() would refuse or wait for.
  /// @param appended  gets their positions, also if this throws. @throws error: outcome_unknown, for all of them.
  awaitable<void> commit_many(std::span<const bytes_view> payloads, std::vector<position>& appended);
  /// Call it for a follower that has connected. @param theirs  its latest claim, if it tells that. @throws error.
  awaitable<void> admit(std::string name, claim theirs);
  /// Ships the log to an admitted follower until its connection ends.
  awaitable<void> serve(std::string name, basic_channel<Env>& to);

  // --- changing the leader

  /// Makes this node the leader. If the old one answers, it hands over, and no write is lost.
  /// @param forces  goes on if it answers, but its writes cannot be fetched.
  /// @return why writes may be missing; empty: none is. @throws error, which nests its cause. It may be repeated.
  awaitable<std::string> promote(bool forces);
  /// For start_as::member: begins a history, with this node as its leader.
  void found() { become_leader(); }
  /// Answers the calls of basic_program. Serve it under peers_purpose, or call the next two.
  [[nodiscard]] rpc_service& service() noexcept { return service_; }
  awaitable<standing> meet(standing other);
  awaitable<handed_over> yield_to(claim successor);

  // --- state

  [[nodiscard]] bool leads() const { return is_leader_ && !successor_.outranks(latest()); }
  [[nodiscard]] bool is_fenced() const { return is_leader_ && !leads(); }
  /// Whether followers may connect: it leads, or its successor still fetches.
  [[nodiscard]] bool ships() const { return !is_closed_ && (leads() || (is_leader_ && awaits_successor_)); }
  [[nodiscard]] const claim& latest() const { return state_.leaders().latest; }
  /// The highest claim of another node that this one has heard of.
  [[nodiscard]] const claim& successor() const noexcept { return successor_; }
  [[nodiscard]] std::string leader_address() const;
  [[nodiscard]] std::string why_fenced() const;
  /// Why the last write failed, for as long as the next one would fail too.
  [[nodiscard]] std::optional<system_error> write_failure();
  /// Why clients should use another node. Empty: this one is ready.
  [[nodiscard]] std::string not_ready();
  [[nodiscard]] std::uint64_t repairs() {
    return repairs_ + store_.scrubber().repairs() + store_.snapshots().repairs();
  }

  [[nodiscard]] basic_store<Env>& store() noexcept { return store_; }
  [[nodiscard]] basic_append_log<Env>& log() noexcept { return store_.log(); }
  /// For reading only.
  [[nodiscard]] const detail::followers<Env>& followers() const noexcept { return followers_; }
  [[nodiscard]] const detail::following<Env>& following() const noexcept { return *following_; }

 private:
  using about = raft::member_event::about;
  struct promotion {
    bool has_ended = false;
    std::exception_ptr refusal;
    std::string loss;
  };

  // detail/node_roles.hpp
  awaitable<void> take_role();
  awaitable<void> begin_epoch(epoch_t epoch);
  void become_leader();
  awaitable<void> play_role();
  void note_change();
  [[nodiscard]] error not_leader() const;
  void require_writable() const;
  awaitable<void> acknowledged(position at, std::size_t bytes);
  std::string note_write_failure(const system_error& why, std::size_t bytes);

  // detail/node_succession.hpp
  [[nodiscard]] standing own_standing() const;
  [[nodiscard]] epoch_t next_epoch() const;
  awaitable<void> look_for_rival(std::string name, std::string where);
  awaitable<error_code> store_successor();
  awaitable<void> fence(claim& successor, handed_over& made);
  awaitable<void> succeed(bool forces, std::shared_ptr<promotion> result);
  awaitable<std::string> fetch_all_writes(bool forces);
  awaitable<bool> succeed_at(std::string where);
  awaitable<void> fetch_up_to(position last);
  awaitable<std::optional<standing>> standing_at(std::string where);
  awaitable<void> require_no_leader_at(std::string where);
  awaitable<position> tell_last();
  template <class Result>
  static awaitable<Result> answer(awaitable<Result> call);
  awaitable<void> close_parts();

  Env& env_;
  const node_options options_;
  state& state_;
  basic_program<Env>& program_;
  basic_store<Env> store_;
  detail::followers<Env> followers_;
  std::optional<detail::following<Env>> following_;  // once the store is open
  rpc_service service_;
  std::uint64_t repairs_ = 0;  // in open()

  bool is_leader_ = false;    // also when it is fenced
  bool is_promoted_ = false;  // and play_role() has not begun the epoch yet
  bool is_closed_ = false;
  std::size_t unasked_ = 0;  // start_as::member: the rivals that were not yet asked since the start

  claim successor_;
  bool is_yielding_ = false;       // yield_to() runs
  bool awaits_successor_ = false;  // from then until the successor leads
  bool successor_leads_ = false;
  bool is_succeeding_ = false;  // promote() runs
  handed_over succession_;      // to this node; from then on it tells other candidates that it leads
  std::set<std::pair<epoch_t, std::string>> deposed_;

  std::optional<system_error> write_failure_;
  time_point write_failed_at_{};
  std::size_t refused_bytes_ = 0;
  timed_waits<Env> role_changed_;
  task_group tasks_;
  close_once closing_{env_.get_executor()};
};

}  // namespace lockstep::shipping

template <lockstep::environment Env>
inline constexpr bool lockstep::recycles_frames<lockstep::shipping::basic_node<Env>> = true;

#include "lockstep/shipping/detail/node_roles.hpp"
#include "lockstep/shipping/detail/node_succession.hpp"
