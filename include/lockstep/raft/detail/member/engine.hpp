// member_engine: a Raft node as the engine of a serving member (service/engine.hpp).
#pragma once

#include "lockstep/raft/detail/member/operator_answers.hpp"
#include "lockstep/raft/detail/member/watcher.hpp"
#include "lockstep/service/detail/keepalives.hpp"
#include "lockstep/service/engine.hpp"
#include "lockstep/state/detail/member_port.hpp"
#include "lockstep/state/detail/readiness_report.hpp"

namespace lockstep::raft::detail {

template <environment Env>
class member_engine final : public basic_engine<Env>, replicated::detail::keepalive_log {
 public:
  member_engine(Env& env, std::unique_ptr<basic_node_base<Env>> unopened, const machine_access& machine,
                std::function<void(const member_event&)> on_event)
      : owned_(std::move(unopened)),
        node_(*owned_),
        machine_(machine),
        keepalives_(env, *this, *this, machine),
        on_event_(on_event),
        watcher_(std::move(on_event)) {
    node_.facts().change_own().announcement = announcement_of(machine);
  }

  [[nodiscard]] basic_node_base<Env>& node() const noexcept { return node_; }
  /// A command that a follower forwards may crowd its heartbeats' answers off the link.
  void on_arriving(node_id from) {
    if (node_.role().appends) node_.note_transfer(from);
  }

  [[nodiscard]] channel_options hello() const override { return node_.hello(); }
  void serve_on(basic_server<Env>& port) override;
  awaitable<void> run() override { return node_.run(); }
  awaitable<void> close() override { return node_.close(); }

  [[nodiscard]] engine_status status() const override;
  awaitable<error_code> changed(time_point until) override { return node_.changed(until); }
  void notify_changed() override { node_.notify_changed(); }
  [[nodiscard]] const std::map<node_id, std::string>& addresses() const override {
    return node_.core().members().addresses;
  }
  [[nodiscard]] std::vector<announcement> announcements() const override;
  [[nodiscard]] bool is_removed() const override { return node_.is_removed(); }
  [[nodiscard]] std::string why_stalled() const override {
    return node_.is_stalled() ? node_.status().trouble : std::string();
  }
  [[nodiscard]] std::uint64_t shown_time_ns(time_point now) const override { return node_.clock().read(now); }
  void look() override;

  [[nodiscard]] std::uint64_t log_time_ns(time_point now) override { return node_.clock().time_at(now); }
  [[nodiscard]] std::size_t max_record_bytes() const override {
    return node_.options().log.max_payload_bytes - timestamp_bytes;
  }
  [[nodiscard]] lockstep::detail::leader_intake<Env>& intake() override { return node_.intake(); }
  awaitable<group_answer> propose(bytes_view record, duration limit) override;
  awaitable<std::size_t> propose_many(std::span<const bytes_view> records, byte_buffer& results,
                                      duration limit) override {
    return node_.propose_many_for(called_by::member, records, results, limit);
  }
  [[nodiscard]] index_t last_index() const override { return node_.log().last().index; }
  awaitable<error_code> read_barrier(duration limit, bool may_refer) override {
    return node_.read_barrier_for(may_refer ? called_by::member : called_by::program, limit);
  }

  awaitable<group_answer> operate(std::uint32_t method, bytes_view arguments, duration limit) override;
  [[nodiscard]] bool writes_directly() const override { return node_.log().writes_directly(); }
  [[nodiscard]] member_view view() override { return member_view_of(node_.core().id(), node_.status()); }
  [[nodiscard]] std::string metrics_text() override {
    return raft::metrics_text(node_.status(), machine_.table->size(), node_.vitals());
  }
  time_point report_events(time_point now) override;

 private:
  [[nodiscard]] std::string_view used_features() const noexcept;

  [[nodiscard]] std::uint64_t tenure() const override { return node_.role().tenure; }
  [[nodiscard]] index_t committed() const override { return node_.core().commit(); }
  [[nodiscard]] std::uint64_t uncommitted_bytes() const override { return node_.core().uncommitted_bytes(); }
  bool append(bytes_view record) override { return node_.append_upkeep(record); }
  [[nodiscard]] position last_position() const override { return node_.log().last(); }
  [[nodiscard]] std::uint64_t last_time_ns() const override { return node_.clock().last_ns(); }

  const std::unique_ptr<basic_node_base<Env>> owned_;
  basic_node_base<Env>& node_;
  const machine_access& machine_;
  replicated::detail::member_keepalives<Env> keepalives_;
  const std::function<void(const member_event&)> on_event_;
  member_watcher watcher_;
  lockstep::detail::readiness_report readiness_;
};

template <environment Env>
void member_engine<Env>::serve_on(basic_server<Env>& port) {
  constexpr std::size_t usual_members = 5;  // the group may grow, and a joining node knows no member yet
  lockstep::detail::serve_members(port, node_.purpose(), std::max(addresses().size(), usual_members),
                                  [this](basic_channel<Env>& from) { return node_.serve(from); });
}

template <environment Env>
engine_status member_engine<Env>::status() const {
  const auto& core = node_.core();
  engine_status made;
  made.id = core.id();
  made.leader = core.leader();
  made.term = core.term();
  made.applied = node_.state().at();
  const log_role now = node_.role();
  made.has_state = now.has_state;
  made.is_established = now.appends && made.applied.epoch == made.term && made.has_state;
  made.has_stopped = node_.has_stopped();
  made.followers_read = true;
  made.members_index = core.members_index();
  made.announcements = node_.facts().announcements();
  made.history = core.group();
  made.has_predecessor = made.term >= terms_per_history;
  return made;
}

template <environment Env>
std::vector<announcement> member_engine<Env>::announcements() const {
  std::vector<announcement> all;
  const configuration& members = node_.core().members();
  members.for_each_member([&](node_id id) {
    if (id == node_.core().id() || members.witnesses.contains(id)) return;
    all.push_back({id, node_.facts().announcement_of(id), node_.connected(id)});
  });
  return all;
}

template <environment Env>
void member_engine<Env>::look() {
  node_.require_features(used_features());
  if (service_rules* const rules = machine_.service)
    node_.seal_upgrade(std::exchange(rules->unsaved_upgrade, 0), rules->version());
  if (status().is_established) keepalives_.look(node_.applied());
}

// The watcher reports trouble, and why there is no leader. A program with an untyped member logs the other reasons.
template <environment Env>
time_point member_engine<Env>::report_events(time_point now) {
  if (const std::string advice = node_.state().take_advice(); !advice.empty())
    lockstep::detail::report_event(on_event_, member_event::about::snapshot, true, advice);
  const node_status seen = node_.status();
  const time_point next = watcher_.look(seen, now);
  if (!machine_.service || seen.core.leader == 0 || !seen.trouble.empty()) return next;
  if (const auto due = readiness_.look(seen.not_ready, now.time_since_epoch())) on_event_(*due);
  return seen.not_ready.empty() ? next : std::min(next, now + std::chrono::seconds(1));
}

template <environment Env>
std::string_view member_engine<Env>::used_features() const noexcept {
  if (machine_.table->knows_grace()) return member_features;
  if (machine_.table->group() != 0) return "1 history";
  return machine_.table->has_own_limits() ? "1" : "";
}

template <environment Env>
awaitable<group_answer> member_engine<Env>::propose(bytes_view record, duration limit) {
  if (keepalives_.take(record)) co_return co_await keepalives_.confirm(limit);
  keepalives_.guard_sessions_from(record);
  outcome done = co_await node_.propose_for(called_by::member, record, limit);
  group_answer answer;
  if (done.error) answer = answer_of_node(done.error);
  answer.at = done.at;
  answer.result = std::move(done.result);
  co_return answer;
}

template <environment Env>
awaitable<group_answer> member_engine<Env>::operate(std::uint32_t method, bytes_view arguments, duration limit) {
  if (method == change_method) co_return co_await execute_change(node_, arguments, limit);
  if (method == transfer_method) co_return co_await execute_transfer(node_, arguments, limit);
  const error_code late = co_await node_.snapshot(limit);
  group_answer answer = answer_of_node(late);
  answer.at.index = node_.snapshot_index();
  co_return answer;
}

}  // namespace lockstep::raft::detail

template <lockstep::environment Env>
inline constexpr bool lockstep::recycles_frames<lockstep::raft::detail::member_engine<Env>> = true;
