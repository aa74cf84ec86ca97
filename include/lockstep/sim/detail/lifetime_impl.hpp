// The function bodies of lockstep/sim/lifetime.hpp.
#pragma once

#include "lockstep/sim/lifetime.hpp"

namespace lockstep::sim {

template <class Service>
class service_life<Service>::visited_site final : public detail::life::site {
 public:
  using machine = detail::life::machine;

  visited_site(simulation& of, const service_group& its)
      : site(of, service_life::kind, its.cluster().name), group_(its) {
    for (const auto& [id, where] : group_.cluster().members) member_ids.insert(id);
    voter_ids = member_ids;
    if (kind == detail::life::engine::raft) (void)group_.add_machine();  // a spare one
    for (machine& each : group_.shared_->machines) adopt(each);
  }

  std::vector<node*> visitors;
  bool is_closed = false;  ///< a visitor that starts waits

  [[nodiscard]] std::vector<node*> client_hosts() const override { return visitors; }
  void warn_of_loss() override {
    run.tell("  the clients stop, because the next commands could lose their last requests");
    close();
  }
  void close() {
    is_closed = true;
    for (node* const each : visitors) each->crash();
    pass(std::chrono::seconds(1));
  }
  void read_options() {
    [[maybe_unused]] const auto& options = group_.template options<Service>();
    if constexpr (service_life::kind == detail::life::engine::shipping) wanted.min_followers = options.min_followers;
    if constexpr (service_life::kind == detail::life::engine::sequencer)
      wanted = {0, options.majority_gate, options.quorum_acks};
  }

 private:
  void has_changed(raft::change_type type, const machine& it) override {
    if (type == raft::change_type::add_learner) group_.shared_->of.members[it.id] = it.where;
    if (type == raft::change_type::remove) group_.shared_->of.members.erase(it.id);
  }
  void look_after_members() override {
    for (const node_id id : member_ids) {
      if (at(id).host.failure()) at(id).last_trouble = at(id).host.failure_text();
    }
  }

  const service_group& group_;
};

template <class Service>
service_life<Service>::service_life(simulation& run, visit each_visit)
    : run_(run), visit_(std::move(each_visit)), site_(std::make_unique<visited_site>(run, group_)) {
  for (const char* name : {"visitor1", "visitor2"}) {
    site_->visitors.push_back(&run.add(name, [this](env& on) { return keep_visiting(on); }));
  }
  add_step("faults", [this] { detail::life::suffer_faults(*site_, site_->visitors); });
  add_step("ended sessions", [this] { detail::life::cut_client_off(*site_); });
  add_step("skipped time", [this] { detail::life::skip_time(*site_); });
  add_step("failover", [this] { detail::life::fail_over(*site_); });
  add_step("new member", [this] { replace_member(); });
  add_step("restore", [this] { restore(); });
  add_drawn_steps();
}

template <class Service>
void service_life<Service>::add_drawn_steps() {
  using namespace detail::life;
  std::vector<std::pair<const char*, void (*)(site&)>> all{
      {"rolling restart", restart_in_turn}, {"rack outages", lose_racks_in_turn}, {"downtime", stop_everything}};
  if (kind != engine::sequencer) all.emplace_back("transfer", move_lead);
  const auto drawn = all[site_->random.below(all.size())];
  add_step(drawn.first, [this, perform = drawn.second] { perform(*site_); });
}

template <class Service>
void service_life<Service>::live() {
  await_service();
  while (!steps_.empty()) {
    std::swap(steps_[site_->random.below(steps_.size())], steps_.back());
    const auto [name, perform] = std::move(steps_.back());
    steps_.pop_back();
    run_.tell(name);
    run_.cover(name);
    site_->read_options();
    perform();
    await_service();
  }
  site_->close();
  group_.require_equal_states();
}

template <class Service>
void service_life<Service>::await_service() {
  site_->calm();
  site_->await_health();
  site_->is_closed = false;  // no deposed leader takes requests now
  const std::uint64_t enough = visits_ + site_->visitors.size();
  if (!run_.in().run_until([&] { return visits_ > enough; }, std::chrono::minutes(4)))
    site_->give_up("the members are ready, but the visits do not complete");
  site_->await_health();
  site_->may_need_promotion = false;
  leader_ = site_->leader()->id;
}

// --- the clients

template <class Service>
awaitable<void> service_life<Service>::keep_visiting(env& on) {
  replicated::client_options options;
  options.session.expiry_ns = 20'000'000'000;
  while (site_->is_closed) co_await sleep_for(on, std::chrono::milliseconds(200));
  for (;;) {
    client_type client(on, group_.cluster(), options);
    for (std::uint64_t left = 1 + on.random() % 16; left != 0; --left, ++visits_) {
      co_await visit_once(on, client);
      co_await sleep_for(on, std::chrono::milliseconds(200));
    }
    co_await client.close();
  }
}

template <class Service>
awaitable<void> service_life<Service>::visit_once(env& on, client_type& client) {
  try {
    co_await visit_(on, client);
  } catch (const system_error& error) {
    const std::string fault = group_.shared_->findings.own_fault_in(error);
    simulation::require(fault.empty(), "the service itself has failed a call: " + fault);
    throw;
  }
}

// --- the steps

template <class Service>
node_id service_life<Service>::draw_follower() {
  const auto follows = [this](const auto& it) { return site_->member_ids.contains(it.id) && it.id != leader_; };
  return site_->those(follows).front()->id;
}

template <class Service>
void service_life<Service>::transfer(node_id successor, bool forces) {
  site_->insist("a transfer has failed", [&] { return site_->transfer(site_->at(successor), forces); });
}

// Where the members are fixed, a new machine takes the id of the old one.
template <class Service>
void service_life<Service>::replace_member() {
  detail::life::machine& old = site_->at(draw_follower());
  if (kind != detail::life::engine::raft) {
    site_->wipe(old);
    return site_->start(old);
  }
  detail::life::machine& added = *site_->outsiders().front();
  group_.shared_->versions[added.id] = group_.shared_->versions.at(old.id);
  site_->start(added);
  site_->add(added);
  site_->promote(added);
  site_->remove(old);
  site_->wipe(old);
}

template <class Service>
void service_life<Service>::restore() {
  using namespace detail::life;
  site_->warn_of_loss();
  if constexpr (kind == engine::raft) {
    const file_copies backup = take_backup(*site_);
    raft::recovery_options options;
    options.log = group_.options().log;
    for (auto* each : site_->members()) each->kill();
    for (auto* each : site_->members()) restore_backup(*site_, *each, backup, options);
  } else {
    const file_copies backup = copy_leaders_snapshot(*site_);
    const log_options& log = log_options_in(group_.template options<Service>());
    for (auto* each : site_->members()) each->kill();
    for (auto* each : site_->members()) restore_snapshot(*site_, *each, backup, log);
  }
  for (auto* each : site_->members()) site_->start(*each);
}

}  // namespace lockstep::sim
