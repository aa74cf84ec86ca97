// member_leading: the decisions that a member makes only as the leader. It writes the records that no client asks for,
// ticks and upgrades, and refuses the requests that must not enter the log.
//
// This is the one gate for new kinds of records: each member announces what it knows, and the leader uses a feature
// once all of them have announced it. An announcement is `features` and a line feed, then a service's shape, if any.
#pragma once

#include "lockstep/raft/detail/member/keepalives.hpp"
#include "lockstep/raft/detail/service/rules.hpp"
#include "lockstep/raft/group_calls.hpp"
#include "lockstep/raft/leader_route.hpp"
#include "lockstep/raft/node.hpp"
#include "lockstep/raft/session_table.hpp"

#include <functional>
#include <string>
#include <tuple>

namespace lockstep::raft::detail {

/// A member's view of its sessions<Machine>.
struct sessions_access {
  const session_table* table = nullptr;
  std::function<std::optional<std::uint64_t>(std::uint64_t now_ns)> next_expiry_ns;
  service_rules* service = nullptr;  ///< null unless the machine is a service's
};

template <environment Env>
class member_leading {
 public:
  member_leading(basic_node_base<Env>& node, sessions_access sessions, std::uint32_t max_sessions,
                 std::uint32_t max_response_bytes);

  /// Call it after each change of the node. Starts the writing of a record in `tasks` if one is due.
  /// @return when to call it again even if nothing changes.
  time_point look(task_group& tasks);

  /// Whether this node leads, and has applied all records of earlier terms.
  [[nodiscard]] bool is_established() const {
    return node_.node_.leads() && node_.applier_.applied().epoch == node_.core().term() && has_state();
  }
  [[nodiscard]] bool has_stopped() const noexcept { return node_.node_.stopped(); }
  /// Whether the state machine may be read.
  [[nodiscard]] bool has_state() const noexcept {
    return node_.applier_.is_usable() && !has_stopped() && !node_.node_.options().witness;
  }
  /// Whether the group was restored or recovered from another one.
  [[nodiscard]] bool has_predecessor() const { return node_.core().term() >= terms_per_history; }
  /// Whether admit() and allowed() may be used. If not, wait for a change of the node.
  [[nodiscard]] bool is_ready();

  /// Decides whether a client's session_request may enter the log, and may replace it by a view of `rewritten`.
  /// @return false, with the reason in `refusal`.
  bool admit(bytes_view& request, byte_buffer& rewritten, group_answer& refusal);
  /// Call it just before a request is proposed.
  void guard_sessions_from(bytes_view request);
  [[nodiscard]] member_keepalives<Env>& keepalives() noexcept { return keepalives_; }
  /// Answers a long command that was applied already, so that its copy does not take the links again.
  bool answer_repetition(bytes_view request, group_answer& answer) const;
  /// The requests that a service's clients may send. Empty if the machine is no service.
  [[nodiscard]] std::string allowed() const { return sessions_.service ? plan_.allowed.text() : std::string(); }
  [[nodiscard]] const std::string& blocked() const noexcept { return plan_.blocked; }
  [[nodiscard]] std::size_t max_command_bytes() const noexcept {
    return node_.node_.options().log.max_payload_bytes - timestamp_bytes;
  }

 private:
  /// 1: own limits of sessions, ticks and upgrades. history, grace: records of those names. Spaces separate the words.
  static constexpr std::string_view features = "1 history grace";

  void plan_if_changed();
  void seal_upgrade();
  [[nodiscard]] std::string_view used_features() const noexcept;
  [[nodiscard]] bool may_name_history() const;
  /// Whether the table has the sessions of an earlier group. No request may precede the record that says so.
  [[nodiscard]] bool must_name_history() const {
    return (has_predecessor() || sessions_.table->group() != 0) && may_name_history();
  }
  [[nodiscard]] std::string history_record();
  [[nodiscard]] std::optional<std::uint64_t> next_deadline_ns(std::uint64_t now_ns) const;
  awaitable<void> write(std::string record);

  basic_node_base<Env>& node_;
  const sessions_access sessions_;
  const std::uint32_t max_sessions_;
  const std::uint32_t max_response_bytes_;
  member_keepalives<Env> keepalives_{node_, *sessions_.table};

  std::tuple<term_t, index_t, std::uint64_t, std::uint64_t> planned_for_;  // term, members, announcements, writes
  bool all_have_features_ = false;
  bool all_know_history_ = false;
  bool all_know_grace_ = false;
  shape_plan plan_;
  bool allows_all_ = false;

  unsigned sealed_version_ = 0;
  bool is_writing_ = false;
  std::uint64_t writes_ = 0;
  time_point write_again_at_{};
};

template <environment Env>
member_leading<Env>::member_leading(basic_node_base<Env>& node, sessions_access sessions, std::uint32_t max_sessions,
                                    std::uint32_t max_response_bytes)
    : node_(node),
      sessions_(std::move(sessions)),
      max_sessions_(max_sessions),
      max_response_bytes_(max_response_bytes) {
  node_.node_.checks().announce(std::string(features) + "\n" +
                                (sessions_.service ? sessions_.service->own().text() : ""));
}

template <environment Env>
void member_leading<Env>::plan_if_changed() {
  const divergence_check& reports = node_.node_.checks();
  const auto now = std::tuple(node_.core().term(), node_.core().members_index(), reports.announcements(), writes_);
  if (std::exchange(planned_for_, now) == now) return;
  const configuration& members = node_.core().members();
  std::vector<std::pair<node_id, std::string>> shapes;
  bool are_all_connected = true;
  bool is_one_older = false;
  bool lacks_history = false;
  all_know_grace_ = true;
  members.for_each_member([&](node_id id) {
    if (id == node_.node_.id() || members.witnesses.contains(id)) return;
    const std::string* const said = reports.announcement_of(id);
    if (said) shapes.emplace_back(id, said->substr(said->find('\n') + 1));
    are_all_connected = are_all_connected && said;
    lacks_history = lacks_history || (said && said->find(" history") >= said->find('\n'));
    all_know_grace_ = all_know_grace_ && said && said->find(" grace") < said->find('\n');
    is_one_older = is_one_older || (!said && node_.connected(id));
  });
  all_have_features_ = are_all_connected;
  // A release that knows the record has founded a successor, so that need not wait for a member that is down.
  all_know_history_ = !lacks_history && (are_all_connected || (has_predecessor() && !is_one_older));
  const service_rules* const service = sessions_.service;
  if (!service) return;
  // A new group need not wait for a founder that is down. If that one does not fit, it stops at the first record.
  const bool is_new = sessions_.table->time_ns() == 0;
  plan_ = plan_shapes(service->own(), service->agreed(), shapes, are_all_connected || (is_new && !is_one_older));
  service->retire_in(plan_.allowed);
  allows_all_ = plan_.allowed.text(with_names::no) == service->own().text(with_names::no);
}

template <environment Env>
bool member_leading<Env>::is_ready() {
  if (!is_established()) return false;
  plan_if_changed();
  if (must_name_history()) return false;
  return plan_.next.empty();
}

// A later release must replay neither an upgrade nor the records before it.
template <environment Env>
void member_leading<Env>::seal_upgrade() {
  const index_t upgrade = std::exchange(sessions_.service->unsaved_upgrade, 0);
  if (upgrade != 0) node_.snapshots_.require(upgrade);
  const unsigned version = sessions_.service->version();
  // A snapshot that is being restored has set the version, but not yet the position.
  if (has_state() && std::exchange(sealed_version_, version) != version) node_.snapshots_.note_upgrade(node_.applied());
  node_markers<Env>& markers = node_.node_.markers();
  if (version == 0 || node_.snapshot_index() == 0 || markers.has(marker::upgraded)) return;
  markers.set_at_once(marker::upgraded, "This node does not replay its log without a snapshot.");
  node_.node_.notify_changed();
}

// --- records of the leader

template <environment Env>
std::string_view member_leading<Env>::used_features() const noexcept {
  if (sessions_.table->knows_grace()) return features;
  if (sessions_.table->group() != 0) return "1 history";
  return sessions_.table->has_own_limits() ? "1" : "";
}

// The next keepalive is due when a third of the expiry has passed, and may wait for all that is uncommitted.
template <environment Env>
void member_leading<Env>::guard_sessions_from(bytes_view request) {
  if (request.size() < member_keepalives<Env>::long_bytes || sessions_.table->group() == 0) return;
  if (!all_know_grace_ && !sessions_.table->knows_grace()) return;
  const std::uint64_t now_ns = node_.node_.clock().time_at(node_.node_.env().now());
  const std::uint64_t passed_ns =
      now_ns + 3 * (node_.core().uncommitted_bytes() + request.size()) * member_keepalives<Env>::longest_ns_per_byte;
  if (sessions_.next_expiry_ns(passed_ns).value_or(passed_ns) < passed_ns) keepalives_.promise_grace();
}

template <environment Env>
bool member_leading<Env>::may_name_history() const {
  const group_id named = sessions_.table->group();
  const group_id group = node_.core().group();
  return group != 0 && named != group && (named != 0 || all_know_history_);
}

template <environment Env>
std::string member_leading<Env>::history_record() {
  // Ids keep ascending. For more than a hundred restores they stay below 2^53, so that JSON keeps them exact.
  const std::uint64_t id_base =
      sessions_.table->id_base() + (std::uint64_t{1} << 40) + (node_.node_.env().random() >> 18);
  byte_buffer fields;
  field_writer(fields)
      .number(node_.core().group())
      .number(id_base)
      .number(static_cast<std::uint8_t>(has_predecessor()));
  return std::string(history_request).append(as_text(fields.view()));
}

template <environment Env>
time_point member_leading<Env>::look(task_group& tasks) {
  node_context<Env>& context = node_.node_;
  context.require_features(used_features());
  if (sessions_.service && context.options().snapshot_after_bytes != 0) seal_upgrade();
  if (is_established()) keepalives_.look();
  if (is_writing_ || !is_established()) return time_point::max();
  plan_if_changed();
  const time_point now = context.env().now();
  time_point due = write_again_at_;
  if (plan_.next.empty() && !must_name_history()) {
    if (sessions_.table->time_ns() == 0) return time_point::max();  // the first record starts the clock
    const std::uint64_t now_ns = context.clock().time_at(now);
    const std::optional<std::uint64_t> deadline_ns = next_deadline_ns(now_ns);
    if (!deadline_ns) return time_point::max();
    constexpr std::uint64_t longest_wait_ns = std::uint64_t{1} << 56;
    const std::uint64_t left_ns = *deadline_ns - std::min(*deadline_ns, now_ns);
    due = std::max(due, now + std::chrono::nanoseconds(static_cast<std::int64_t>(std::min(left_ns, longest_wait_ns))));
  }
  if (due > now) return due;
  is_writing_ = true;
  if (must_name_history()) {
    tasks.spawn(write(history_record()));
    return time_point::max();
  }
  tasks.spawn(write(plan_.next.empty() ? std::string(tick_request) : std::string(upgrade_request) + plan_.next));
  return time_point::max();
}

template <environment Env>
std::optional<std::uint64_t> member_leading<Env>::next_deadline_ns(std::uint64_t now_ns) const {
  if (!sessions_.table->has_own_limits() && !all_have_features_) return std::nullopt;
  const std::optional<std::uint64_t> expiry = sessions_.next_expiry_ns(now_ns);
  const std::optional<std::uint64_t> timer = sessions_.service ? sessions_.service->next_deadline_ns() : std::nullopt;
  return expiry && timer ? std::min(expiry, timer) : expiry ? expiry : timer;
}

template <environment Env>
awaitable<void> member_leading<Env>::write(std::string record) {
  using std::chrono::milliseconds;
  const outcome done = co_await node_.propose_for(called_by::member, as_bytes(record), duration::max());
  is_writing_ = false;
  ++writes_;
  write_again_at_ = node_.node_.deadline_after(done.ok() ? milliseconds(1) : milliseconds(100));
  node_.node_.notify_changed();
}

// --- requests of clients

template <environment Env>
bool member_leading<Env>::answer_repetition(bytes_view request, group_answer& answer) const {
  constexpr std::size_t long_bytes = 4096;
  if (request.size() < long_bytes || !is_established() || must_name_history()) return false;
  const std::optional<session_request> asked = decode_session_request(request);
  const auto* const command = asked ? std::get_if<session_command>(&*asked) : nullptr;
  const auto kept = command ? sessions_.table->kept_answer(*command) : std::nullopt;
  if (!kept) return false;
  answer.at = node_.applier_.applied();
  field_writer(answer.result).number(static_cast<std::uint8_t>(kept->status));
  answer.result.append(as_bytes(kept->response));
  return true;
}

template <environment Env>
bool member_leading<Env>::admit(bytes_view& request, byte_buffer& rewritten, group_answer& refusal) {
  const auto refuse = [&refusal](errc code, std::string why) {
    refusal.error = code;
    refusal.text = std::move(why);
    refusal.is_unsupported = code == errc::remote_failure;
    return false;
  };
  if (const std::optional<bytes_view> command = command_in(request)) {
    if (!sessions_.service) return true;
    if (!plan_.blocked.empty()) return refuse(errc::remote_failure, plan_.blocked);
    std::string why = sessions_.service->why_refused(*command, plan_.allowed, allows_all_);
    return why.empty() || refuse(errc::remote_failure, std::move(why));
  }
  const std::optional<session_request> asked = decode_session_request(request);
  if (!asked) return refuse(errc::malformed, {});
  const auto* const open = std::get_if<open_session>(&*asked);
  if (!open) return true;
  // A session would make a new group wait for all its founders.
  if (!plan_.blocked.empty()) return refuse(errc::remote_failure, plan_.blocked);

  if (is_established()) plan_if_changed();
  open_session granted = *open;
  if (sessions_.table->has_own_limits() || (is_established() && all_have_features_)) {
    if (sessions_.table->size() >= max_sessions_) {
      return refuse(errc::overloaded, "the group has " + std::to_string(max_sessions_) +
                                          " open sessions, its limit: clients must close() theirs, or let them expire");
    }
    granted.limits.max_sessions = own_limits_mark;
  } else {
    granted.limits.max_sessions = std::min(std::max(granted.limits.max_sessions, max_sessions_), own_limits_mark - 1);
  }
  granted.limits.max_response_bytes = std::max(granted.limits.max_response_bytes, max_response_bytes_);
  if (may_name_history()) rewritten.append(as_bytes(history_record()));
  encode_session_request(rewritten, granted);
  request = rewritten.view();
  return true;
}

}  // namespace lockstep::raft::detail
