// ordering: a shipping node with the files, the greeting and the parts of a member. shipping::basic_member and
// shipping::service stand on it.
#pragma once

#include "lockstep/async/close_once.hpp"
#include "lockstep/rpc/backoff.hpp"
#include "lockstep/shipping/detail/machine_state.hpp"
#include "lockstep/shipping/member_options.hpp"
#include "lockstep/shipping/node.hpp"
#include "lockstep/state/detail/fixed_ordering.hpp"
#include "lockstep/storage/node_directory.hpp"

namespace lockstep::shipping::detail {

template <environment Env>
class ordering final : public lockstep::detail::fixed_ordering<Env>, basic_program<Env> {
 public:
  using options_type = member_options;

  /// See basic_member::open().
  static awaitable<std::unique_ptr<ordering>> open(Env& env, member_options options,
                                                   std::unique_ptr<replicated::detail::any_machine> machine);
  /// For a service. Its sessions need nothing of this engine.
  static awaitable<std::unique_ptr<ordering>> open_for_service(
      Env& env, member_options options, std::unique_ptr<replicated::detail::any_machine> machine) {
    return open(env, std::move(options), std::move(machine));
  }

  [[nodiscard]] channel_options hello() const override;
  void serve_on(basic_server<Env>& port) override;
  awaitable<void> run() override;
  awaitable<void> close() override { return closing_.run(close_parts()); }
  [[nodiscard]] lockstep::detail::member_parts<Env>& parts() noexcept override { return parts_; }
  [[nodiscard]] std::string not_ready() override { return parts_.not_ready(node_.not_ready()); }
  [[nodiscard]] std::string metrics_text() override;

  [[nodiscard]] log_role role() override { return node_.role(); }
  [[nodiscard]] node_id leader() override;
  [[nodiscard]] std::size_t max_command_bytes() const override {
    return node_.options().log.max_payload_bytes - lockstep::detail::timestamp_bytes - session_bytes;
  }
  /// The log time of the record that this leader appends next.
  [[nodiscard]] auto stamp() {
    parts_.clock().cover(node_.latest().epoch);
    return parts_.clock().stamp(node_.log().last().index + 1);
  }
  bool append(bytes_view command) override;
  awaitable<bool> confirm(position last, time_point deadline) override { return node_.confirm(last, deadline); }
  [[nodiscard]] index_t acknowledged() override;
  [[nodiscard]] std::size_t copies() override { return node_.min_followers() + 1; }
  [[nodiscard]] bool counts(node_id other) override {
    if (other == options_.id) return node_.counts();
    return !node_.latest().rule || node_.followers().counts(name_of(other));
  }
  [[nodiscard]] std::map<node_id, std::string> recorded_members() override;

  [[nodiscard]] bool has_written() override;
  [[nodiscard]] bool may_lack_records() override { return node_.may_lack_writes(); }
  [[nodiscard]] bool is_between_histories() override;
  [[nodiscard]] bool is_receiving(node_id successor, index_t record) override;
  [[nodiscard]] bool receives_long_record() override { return node_.following().receives_long_frame(); }
  awaitable<replicated::group_answer> take_lead(bool forces, time_point deadline) override;
  /// See basic_member::keep_leading().
  awaitable<void> keep_leading();

  [[nodiscard]] lockstep::detail::way engine() const noexcept override { return lockstep::detail::way::shipping; }
  [[nodiscard]] byte_buffer head_of_successor(bytes_view head, const position& first) const override {
    return machine_state<Env>::head_of_successor(head, first);
  }
  [[nodiscard]] bool is_just_restored() const override { return state_.is_just_restored(); }

  [[nodiscard]] basic_node<Env>& node() noexcept { return node_; }
  [[nodiscard]] basic_rpc_client<Env>& connection_to_leader() { return this->peer_at(node_.leader_address()); }

 private:
  using about = replicated::member_event::about;
  static constexpr std::size_t session_bytes = sizeof(std::uint64_t);  // they take nothing from the size of a command

  ordering(Env& env, member_options options, std::unique_ptr<replicated::detail::any_machine> machine);
  static std::string name_of(node_id id) { return "node " + std::to_string(id); }
  static node_options for_node(const member_options& options);
  awaitable<void> open_files();
  [[nodiscard]] std::uint64_t time_of(index_t command);
  awaitable<void> found_if_new();
  awaitable<void> serve_follower(basic_channel<Env>& from);
  awaitable<void> serve_copies(basic_channel<Env>& to);

  void on_applied() override { parts_.end_batch(); }
  void report(const replicated::member_event& event) override {
    if (options_.on_event) options_.on_event(event);
  }
  void changed() override;
  void received(index_t first, index_t last, std::size_t bytes) override;
  void caught_up(const position& /*at*/) override {
    retries_.reset();
    reported_.clear();
  }
  duration cannot_follow(const std::vector<failure>& tried) override;
  channel_options hello_to_leader() override;
  awaitable<lineage> greet(basic_channel<Env>& leader) override;
  awaitable<void> give_up(index_t shared) override;
  awaitable<void> close_parts();

  Env& env_;
  const member_options options_;
  typename Env::file_lock lock_;
  machine_state<Env> state_;
  basic_node<Env> node_;
  lockstep::detail::member_parts<Env> parts_;
  backoff retries_{std::chrono::milliseconds(50), std::chrono::seconds(1)};
  std::string reported_;  // the last reason for having no leader
  bool is_following_ = false;
  task_group tasks_;
  close_once closing_{env_.get_executor()};
};

}  // namespace lockstep::shipping::detail

#include "lockstep/shipping/detail/ordering_impl.hpp"

#ifdef LOCKSTEP_SEPARATE_SHIPPING  // see lockstep/compiled.hpp
extern template class lockstep::shipping::detail::ordering<lockstep::real::env>;
#endif
