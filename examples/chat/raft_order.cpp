// The same chat on Raft: a message is in the order when a majority has it on disk, whatever the network does.
#include "chat/numbering.hpp"
#include "chat/order.hpp"
#include "chat/protocol.hpp"

#include "kit/logging.hpp"
#include "kit/members/registrar.hpp"
#include "kit/output.hpp"
#include "kit/readiness_log.hpp"

#include <lockstep/async/gate.hpp>
#include <lockstep/async/task_group.hpp>
#include <lockstep/raft/detail/node/lost_directory.hpp>
#include <lockstep/raft/mesh_member.hpp>
#include <lockstep/raft/operators.hpp>

#include <fmt/format.h>

#include <algorithm>
#include <filesystem>
#include <functional>
#include <utility>

namespace lockstep::chat {
namespace {

using namespace std::chrono_literals;

// A request to the leader is a submission (protocol.hpp). Its reply is an answer, or empty: the outcome is unknown.
class raft_order final : public order {
 public:
  using member_type = raft::mesh_member<numbering>;

  raft_order(real::env& env, order_options options, order_listener& to, loggers log)
      : env_(env),
        options_(std::move(options)),
        listener_(to),
        log_(std::move(log)),
        numbering_(to, log_.ordering),
        heartbeat_(env) {}

  static awaitable<std::unique_ptr<order>> open(real::env& env, order_options options, order_listener& to,
                                                loggers log) {
    auto made = std::make_unique<raft_order>(env, std::move(options), to, std::move(log));
    co_await made->open_member();
    std::unique_ptr<order> opened = std::move(made);
    co_return opened;
  }

  [[nodiscard]] channel_options hello() const override { return member_->hello(); }
  void serve_on(server& by) override {
    member_->serve_on(by);
    raft::operator_options with;
    with.operators = options_.operators;
    with.not_ready = [this] { return trouble(); };
    with.backs_up_log = true;
    raft::serve_operators(env_, operators_, member_->node(), std::move(with));
    by.on(replicated::client_purpose, operators_);
  }
  void serve_members(rpc_service& on) override { registrar_->serve_on(on, options_.operators); }
  [[nodiscard]] const std::map<node_id, address>& members() const override { return members_; }
  [[nodiscard]] bool is_removed() const override { return registrar_->is_removed(); }
  mesh& nodes() override { return member_->mesh(); }
  std::string why_unreached(node_id which) override { return trouble_with(nodes(), which); }

  awaitable<void> run() override {
    task_group running(env_.get_executor());
    running.spawn(member_->run());
    running.spawn(registrar_->run());  // after the member, which begins with a mesh of the founders
    running.spawn(observe());
    if (log_.failure->should_log(spdlog::level::debug)) running.spawn(log_heartbeats());
    co_await running.join_passing_cancellation();
  }

  awaitable<void> close() override {
    gate_.close();
    heartbeat_.cancel();
    co_await member_->close();
    co_await gate_.join();
  }

  awaitable<std::optional<sequencer::answer>> submit(sequencer::submission of, duration limit) override {
    byte_buffer command;
    encode(command, of);
    byte_buffer reply;
    const std::error_code failed = co_await member_->ask_leader(command.view(), reply, limit, of.sender);
    std::optional<sequencer::answer> told = decode_answer(reply.view());
    if (failed == errc::not_leader) told = sequencer::answer{of.sender, of.n, sequencer::submit_status::not_leader, 0};
    if (failed == errc::overloaded) told = sequencer::answer{of.sender, of.n, sequencer::submit_status::overloaded, 0};
    co_return told;
  }

  [[nodiscard]] std::vector<ordered_message> read(index_t first, std::size_t max_bytes) override {
    // The applied records no longer change. Reading needs a mutable log only to cache file offsets.
    return numbering_.read(const_cast<append_log&>(member_->node().log()), first, max_bytes);
  }
  [[nodiscard]] index_t loaded() const override { return loaded_; }
  [[nodiscard]] node_id leader() const override { return member_->node().core().leader(); }
  [[nodiscard]] epoch_t term() const override { return member_->node().core().term(); }
  [[nodiscard]] std::uint64_t log_time_ns() const override { return numbering_.log_time_ns(); }
  [[nodiscard]] std::string trouble() const override {
    const std::string outside = registrar_->why_outside();
    if (!outside.empty()) return outside;
    const std::string why = member_->node().status().not_ready;
    const std::string found = leader() == 0 ? options_.others->trouble() : "";
    return found.empty() ? why : why + "; " + found;
  }
  [[nodiscard]] std::uint64_t repairs() const override { return member_->node().status().repairs; }

 private:
  awaitable<void> open_member() {
    raft::node_options with;
    with.core.id = options_.id;
    with.core.election_timeout = options_.leader_timeout;
    with.core.heartbeat_interval = options_.heartbeat_interval;
    with.cluster = cluster_name;
    with.directory = options_.directory + "/raft";
    for (const auto& [id, where] : options_.members) with.members[id] = where.to_string();
    with.snapshot_after_bytes = 0;
    with.log_time_follows_calendar = true;  // users see the times of messages
    with.log.sync = options_.sync;
    with.on_damage = examples::warn_of_damage;
    co_await raft::detail::repair_lost_folder(env_, with);
    member_ = co_await member_type::open(env_, with, numbering_);
    co_await lockstep::detail::close_on_failure(raft::detail::list_folder(env_, with), member_->close());
    member_->on_request(std::bind_front(&raft_order::propose, this));
    registrar_.emplace(env_, member_->node(), members::service_name{cluster_name, question_purpose}, log_.membership);
    registrar_->on_change = [this] { follow_members(); };
    nodes().on_event([this](const mesh_event& what) {
      if (what.is == mesh_event::what::unreachable) log_.node->warn("{}", examples::escape(what.text));
    });
    // Messages that the log lacks are not in its order.
    if (member_->node().log().last().index < options_.has.index)
      listener_.begin_again(std::filesystem::exists(options_.directory + "/order"));
    else
      loaded_ = options_.has.index;
    // The number of messages is known only after the log has been replayed.
    if (loaded_ == 0 && member_->node().log().last().index != 0) {
      log_.storage->info("Reading the messages from the log");
    } else {
      log_.storage->info("Loaded {} messages from log", loaded_);
      log_.ordering->info("Set last_seq={}, next_expected={}", loaded_, loaded_ + 1);
    }
  }

  // Until the first change, seed_nodes has the addresses, so a founder may move by a change of all files.
  void follow_members() {
    const auto& core = member_->node().core();
    const bool has_changed = core.members_index() > 1;
    members_ = options_.members;
    if (has_changed || members_.empty()) {
      members_.clear();
      for (const auto& [id, text] : core.members().addresses) {
        if (const std::optional<address> where = address::parse(text)) members_.emplace(id, *where);
      }
    }
    std::map<node_id, address> reached;
    if (!is_removed()) reached = members_;
    nodes().set_members(reached);
    if (has_changed || is_removed()) options_.others->set_members(std::move(reached));
    listener_.status_changed();
  }

  awaitable<void> propose(bytes_view command, byte_buffer& reply, duration limit) {
    const sequencer::submission of = decode_submission(command).value();
    sequencer::answer told;
    member_type::node_type& node = member_->node();
    const time_point deadline = saturating_add(env_.now(), limit);
    for (;;) {
      const numbering::advice next = numbering_.advise(term(), node.applied(), of, told);
      if (next == numbering::advice::answer) co_return encode(reply, told);
      if (next == numbering::advice::propose) break;
      const std::error_code closed = co_await node.changed(deadline);
      if (closed || env_.now() >= deadline) co_return;
      if (limit != duration::max()) limit = deadline - env_.now();
    }
    raft::outcome done;
    try {
      done = co_await node.propose(command, limit, of.sender);
    } catch (const std::system_error&) {
      numbering_.abandon_proposal(of, node.log().last().index);
      throw;
    }
    if (done.ok()) {
      reply = std::move(done.result);
    } else if (done.error == errc::timed_out) {
      numbering_.abandon_proposal(of, node.log().last().index);
    } else {
      numbering_.forget_proposal(of);
      encode(reply, sequencer::answer{
                        of.sender, of.n,
                        done.is_busy ? sequencer::submit_status::overloaded : sequencer::submit_status::not_leader, 0});
    }
  }

  // Raft does not report single heartbeats, so this logs those sent and received since the last check.
  awaitable<void> log_heartbeats() {
    const gate::holder inside(gate_);
    while (!gate_.is_closed()) {
      heartbeat_.expires_after(options_.heartbeat_interval);
      if (const std::error_code ec = co_await heartbeat_.wait()) co_return;
      const raft::node_status now = member_->node().status();
      const auto peers =
          std::count_if(now.members.begin(), now.members.end(), [](const auto& each) { return each.connected; });
      if (leader() == options_.id) {
        log_.failure->debug("Sent heartbeat to {} peers", peers);
      } else if (leader() != 0 && now.leader_silent_for && *now.leader_silent_for < options_.heartbeat_interval) {
        log_.failure->debug("Heartbeat received from leader, term={}", term());
      }
    }
  }

  awaitable<void> observe() {
    node_id leads = 0;
    epoch_t campaign_term = 0;
    bool was_ready = false;  // under this leader; trouble() costs too much to call it after every step
    examples::readiness_log readiness(log_.node);
    time_point look_at{};
    for (;;) {
      const auto& core = member_->node().core();
      if (core.role() == raft::role::candidate && std::exchange(campaign_term, core.term()) != core.term()) {
        log_.election->info("Starting election for term {}", core.term());
      }
      if (core.leader() != leads) {
        if (leads != 0 && leads != options_.id) log_.failure->warn("Leader timeout!");
        leads = core.leader();
        if (leads == options_.id) {
          log_.election->info("Becoming coordinator for term {}", core.term());
          log_.node->info("Became LEADER for term {}", core.term());
        } else if (leads != 0) {
          log_.node->info("New coordinator: node_{}, term={}", leads, core.term());
          if (!takes_part_) log_.ordering->info("Requesting catch-up from seq_no={}", loaded_);
        }
        takes_part_ = takes_part_ || leads != 0;
        was_ready = false;
        listener_.status_changed();
      }
      if (!was_ready && trouble().empty()) {
        was_ready = true;
        listener_.status_changed();
      }
      if (const time_point now = env_.now(); now >= look_at) {
        readiness.look(trouble(), now);
        look_at = now + examples::readiness_log::period;
      }
      if (const std::error_code ec = co_await member_->node().changed(look_at)) co_return;
    }
  }

  real::env& env_;
  const order_options options_;
  order_listener& listener_;
  const loggers log_;
  numbering numbering_;
  std::unique_ptr<member_type> member_;
  std::optional<members::registrar> registrar_;  // set with member_
  rpc_service operators_;
  std::map<node_id, address> members_;
  real::env::timer heartbeat_;
  index_t loaded_ = 0;
  bool takes_part_ = false;
  gate gate_{env_.get_executor()};
};

}  // namespace

awaitable<std::unique_ptr<order>> open_raft_order(real::env& env, order_options options, order_listener& to,
                                                  loggers log) {
  return raft_order::open(env, std::move(options), to, std::move(log));
}

}  // namespace lockstep::chat
