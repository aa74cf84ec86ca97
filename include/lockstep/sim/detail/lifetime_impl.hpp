// The function bodies of lockstep/sim/lifetime.hpp.
#pragma once

#include "lockstep/sim/lifetime.hpp"

namespace lockstep::sim {

template <class Service>
service_life<Service>::service_life(simulation& run, visit each_visit) : run_(run), visit_(std::move(each_visit)) {
  for (const char* name : {"visitor1", "visitor2"}) {
    clients_.push_back(&run.add(name, [this](env& on) { return keep_visiting(on); }));
  }
  operator_ = &run.add("operator", [this](env& on) { return do_job(on); });
  add_step("faults", [this] { suffer_faults(); });
  add_step("ended sessions", [this] { end_sessions(); });
  add_step("skipped time", [this] { skip_time(); });
  add_step("failover", [this] { fail_over(); });
  add_step("new member", [this] { replace_member(); });
  add_step("restore", [this] { restore(); });
}

template <class Service>
void service_life<Service>::live() {
  await_service();
  while (!steps_.empty()) {
    std::swap(steps_[random_.below(steps_.size())], steps_.back());
    const auto [name, perform] = std::move(steps_.back());
    steps_.pop_back();
    run_.tell(name);
    run_.cover(name);
    perform();
    await_service();
  }
  stop_clients();
  group_.require_equal_states();
}

// --- the clients

template <class Service>
awaitable<void> service_life<Service>::keep_visiting(env& on) {
  replicated::client_options options;
  options.session.expiry_ns = 20'000'000'000;
  for (;;) {
    client_type client(on, group_.cluster(), options);
    for (std::uint64_t left = 1 + on.random() % 16; left != 0; --left, ++visits_) {
      co_await visit_(on, client);
      co_await sleep_for(on, std::chrono::milliseconds(200));
    }
    co_await client.close();
  }
}

template <class Service>
void service_life<Service>::stop_clients() {
  for (node* const each : clients_) each->crash();
  run_.in().run_for(std::chrono::seconds(1));
}

// --- the operator

template <class Service>
awaitable<void> service_life<Service>::do_job(env& on) {
  while (!is_job_done_) {
    is_job_done_ = co_await job_(on);
    co_await sleep_for(on, std::chrono::milliseconds(200));
  }
  for (;;) co_await sleep_for(on, std::chrono::hours(24));
}

template <class Service>
void service_life<Service>::insist(const std::string& what, job attempt) {
  operator_->crash();
  job_ = std::move(attempt);
  is_job_done_ = false;
  operator_->start();
  const bool is_done = run_.in().run_until([this] { return is_job_done_; }, patience);
  simulation::require(is_done, what + " has failed: " + obstacle_);
}

template <class Service>
awaitable<bool> service_life<Service>::ask(env& on, address member, std::uint32_t method,
                                           const byte_buffer& arguments) {
  replicated::client_options options;
  options.members.push_back(member);
  client_type client(on, group_.cluster(), options);
  const replicated::group_answer done = co_await client.untyped().ask(method, arguments.view(), patience / 4);
  obstacle_ = done.message();
  co_return done.ok();
}

template <class Service>
awaitable<bool> service_life<Service>::check_health(env& on) {
  std::vector<replicated::member_view> all;
  for (const auto& each : group_.cluster().members) {
    const std::vector<address> where(1, address(each.second));
    basic_rpc_client<env> member(
        on, rpc_client_options(where, group_.member_options().client_purpose, group_.cluster().name));
    byte_buffer result;
    const rpc_status ended = co_await member.call(replicated::member_view_method, {}, result, std::chrono::seconds(5));
    all.push_back(read_value<replicated::member_view>(result.view()).value_or(replicated::member_view()));
    obstacle_ = each.second + ": " + (ended.ok() ? all.back().not_ready : ended.message());
    if (!ended.ok() || !all.back().not_ready.empty()) co_return false;
  }
  obstacle_ = "the members do not all vote under one leader";
  leader_ = 0;
  for (const replicated::member_view& each : all) {
    if (!each.votes || each.term != all.front().term || (each.leads && leader_ != 0)) co_return false;
    if (each.leads) leader_ = each.id;
  }
  co_return leader_ != 0;
}

template <class Service>
void service_life<Service>::await_service() {
  run_.calm();
  const job look = [this](env& on) { return check_health(on); };
  insist("the recovery", look);
  const std::uint64_t enough = visits_ + clients_.size();
  simulation::require(run_.in().run_until([&] { return visits_ > enough; }, 2 * patience),
                      "the members are ready, but the visits do not complete");
  insist("the recovery", look);
}

template <class Service>
node_id service_life<Service>::draw_follower() {
  std::vector<node_id> followers;
  for (const auto& [id, where] : group_.cluster().members) {
    if (id != leader_) followers.push_back(id);
  }
  return followers[random_.below(followers.size())];
}

template <class Service>
std::vector<node*> service_life<Service>::machines() const {
  std::vector<node*> all = clients_;
  for (const auto& [id, where] : group_.cluster().members) all.push_back(&group_.member(id));
  return all;
}

template <class Service>
void service_life<Service>::transfer(node_id successor, bool forces) {
  byte_buffer arguments;
  field_writer(arguments).number(successor);
  if (forces) field_writer(arguments).number(std::uint8_t{1});
  insist("a transfer", [&](env& on) { return ask(on, address_of(successor), replicated::transfer_method, arguments); });
}

template <class Service>
void service_life<Service>::change(replicated::change_type type, node_id id) {
  replicated::change_list list;
  list.changes.push_back({type, id, type == replicated::change_type::add_learner ? address_of(id).to_string() : ""});
  byte_buffer arguments;
  encode_changes(arguments, list);
  insist("a change of members",
         [&](env& on) { return ask(on, address_of(leader_), replicated::change_method, arguments); });
}

// --- the steps

template <class Service>
void service_life<Service>::suffer_faults() {
  fault_plan_options faults;
  faults.lasts = std::chrono::seconds(15);
  run_.disturb(machines(), faults);
  run_.in().run_for(faults.lasts);
}

// The session expires in the midst of a visit, and its client finds out afterwards.
template <class Service>
void service_life<Service>::end_sessions() {
  run_.in().run_for(std::chrono::milliseconds(random_.below(1000)));
  run_.in().net().isolate(*clients_.front());
  run_.in().run_for(std::chrono::seconds(22));
  run_.in().net().rejoin(*clients_.front());
}

template <class Service>
void service_life<Service>::skip_time() {
  for (const auto& each : run_.in().nodes()) each->pause();
  run_.in().run_for(std::chrono::hours(25));
  for (const auto& each : run_.in().nodes()) each->resume();
}

template <class Service>
void service_life<Service>::fail_over() {
  if constexpr (has_promotions) {
    if (group_.options<Service>().min_followers == 0) stop_clients();
  }
  group_.member(leader_).crash();
  if constexpr (has_promotions) transfer(draw_follower());
  run_.in().run_for(std::chrono::seconds(4));
}

// Where the members are fixed, a new machine takes the id of the old one.
template <class Service>
void service_life<Service>::replace_member() {
  const node_id old = draw_follower();
  if constexpr (detail::raft_service<Service>) {
    const node_id added = group_.add_machine();
    group_.run_program(added, group_.shared_->members[old - 1].program);
    change(replicated::change_type::add_learner, added);
    change(replicated::change_type::add_voter, added);
    change(replicated::change_type::remove, old);
    group_.shared_->of.members.erase(old);
  }
  group_.member(old).crash();
  group_.member(old).storage = disk();
}

template <class Service>
awaitable<bool> service_life<Service>::back_up(env& on) {
  client_type client(on, group_.cluster());
  const std::string directory = "/backup";
  (void)co_await client.untyped().back_up(directory, patience);
  co_return true;
}

template <class Service>
awaitable<void> service_life<Service>::restore_member(env& on, raft::recovery_options options) {
  const std::string backup = "/backup";
  (void)co_await raft::restore_group(on, backup, options);
}

// Outside Raft a backup is a copy of a member's directory, which then catches up.
template <class Service>
void service_life<Service>::restore() {
  if constexpr (detail::raft_service<Service>) {
    stop_clients();
    insist("a backup", [this](env& on) { return back_up(on); });
    for (const auto& [id, where] : group_.cluster().members) {
      raft::recovery_options options;
      options.cluster = group_.cluster().name;
      options.id = id;
      options.directory = "/" + options.cluster;
      options.log = group_.options().log;
      group_.member(id).crash();
      group_.member(id).storage = operator_->storage.process_crash();
      group_.shared_->members[id - 1].prepare = [options](env& on) { return restore_member(on, options); };
    }
  } else {
    node& restored = group_.member(random_.chance(0.5) ? leader_ : draw_follower());
    disk copy = restored.storage.process_crash();
    run_.in().run_for(std::chrono::seconds(3));
    stop_clients();
    restored.crash();
    restored.storage = std::move(copy);
  }
}

}  // namespace lockstep::sim
