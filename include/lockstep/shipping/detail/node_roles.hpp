// How a shipping node starts, stops and changes its role. See shipping/node.hpp.
#pragma once

#include "lockstep/async/detail/close_on_failure.hpp"
#include "lockstep/shipping/node.hpp"

namespace lockstep::shipping {

template <environment Env>
basic_node<Env>::basic_node(Env& env, node_options options, state& data, basic_program<Env>& application)
    : env_(env),
      options_(std::move(options)),
      state_(data),
      program_(application),
      store_(env, options_, data, application),
      role_(env, options_.directory, options_.start == start_as::leader || options_.start == start_as::new_leader),
      peers_(env, options_, role_, application),
      followers_(env, options_, store_, application),
      role_changed_(env),
      tasks_(env.get_executor()) {
  application.patience_ = options_.request_timeout;
  store_.on_applied = [this](index_t last) { note_applied(last); };
  followers_.on_change = [this](bool is_older) {
    if (is_older) note_older_member();
    for (const seat& each : followers_.identified()) {  // one that has moved has called beside its old connection
      if (is(phase::leading) && learn_address(each)) ask_all_again();
    }
    review_rule();
    store_.notify();
  };
  service_.progressed_at = [this] { return progressed_at(); };
  service_.on(ask_method.number, [this](const rpc_request& in, rpc_reply& out) { return answer_call(in, out); });
  service_.on(meet_method, [this](const standing& other) { return meet(other); });
  service_.on(last_method, [this](rpc_nothing) { return for_rpc(tell_last()); });
  service_.on(hand_over_method, [this](const claim& successor) { return for_rpc(yield_to(successor)); });
}

template <environment Env>
awaitable<void> basic_node<Env>::open(mend_options<Env> repair_options) {
  repair_options.names = {"snapshot", "log"};
  repair_options.on_damage = [this](const std::string& text) { program_.report({about::own_trouble, true, text}); };
  const open_attempt attempt = [this] { return store_.try_open(); };
  const auto steps = [&]() -> awaitable<void> {
    const std::uint64_t repairs = co_await open_or_mend(env_, repair_options, attempt);
    repairs_ = repairs;
    following_.emplace(env_, options_, store_, state_, program_, static_cast<source_checks&>(*this));
    co_await take_role();
  };
  co_await lockstep::detail::close_on_failure(steps(), store_.close());
}

template <environment Env>
bool basic_node<Env>::wants_to_lead() const {
  if (options_.start != start_as::follower) return role_->is != last_role::deposed;
  return role_->is == last_role::promoted && !options_.name.empty() && !options_.address.empty();
}

template <environment Env>
std::vector<address> basic_node<Env>::expected_leaders() const {
  if (wants_to_lead()) return {};
  std::vector<address> all = options_.leaders;
  const std::optional<address> last = address::parse(successor().address);
  if (last && std::find(all.begin(), all.end(), *last) == all.end()) all.push_back(*last);
  return all;
}

template <environment Env>
void basic_node<Env>::check_stored_role() {
  const start_as start = options_.start;
  if (role_.was_damaged()) {
    const std::string fault = role_.was_lost() ? " is missing" : " is damaged";
    program_.report({about::own_trouble, true, role_.path() + fault + ", so this node follows until it is promoted"});
  } else if (role_.was_lost()) {
    program_.report(
        {about::own_trouble, true,
         role_.path() +
             " is missing, so this node does not know whether it was deposed. Make sure that no other node leads"});
  }
  if (role_->directory == 0) complete_older_role();
  if (start == start_as::member && options_.min_followers < role_->proposed && !options_.lowers_min_followers) {
    throw error(fault::invalid, options_.directory + " has min_followers = " + std::to_string(role_->proposed) +
                                    ", not " + std::to_string(options_.min_followers) +
                                    "; to change that, set lowers_min_followers");
  }
  role_->proposed = options_.min_followers;
  if (role_->directory == 0 || log().last().index == 0 || role_->name != options_.name) draw_directory();
  const std::string owner = std::exchange(role_->name, options_.name);
  if (!owner.empty() && owner != options_.name && options_.promotion_step == 1) {
    role_->is = last_role::given;
    program_.report({about::own_trouble, true,
                     options_.directory + " was the directory of " + owner + ", not of " + options_.name});
  }
  if (start == start_as::follower && role_->is == last_role::deposed) role_->is = last_role::given;
  if (std::exchange(role_->address, options_.address) == options_.address || role_.was_damaged()) return;
  if (start == start_as::new_leader && role_->is == last_role::deposed && !owns_latest()) role_->is = last_role::given;
  if (!wants_to_lead()) return;
  if (role_->min_followers == 0) role_->others.clear();
  for (auto& [name, where] : role_->others) where.clear();  // they still count
}

// A former leader that has lost its disk must not found a second database.
template <environment Env>
awaitable<void> basic_node<Env>::look_for_successor() {
  const question asked{own_summary(), {}};
  const std::set<std::string> known = peers_.addresses();
  const auto shows_successor = [this](const summary& each) {
    const bool follows_other = each.latest().database != 0 && each.has_leader && each.latest().leader != options_.name;
    return each.is != phase::following || follows_other;
  };
  const typename detail::peers<Env>::enough any = [&](const std::vector<summary>& so_far) {
    return std::any_of(so_far.begin(), so_far.end(), shows_successor);
  };
  detail::replies found;
  co_await peers_.ask_all(known, asked, any, found);
  for (const summary& each : found.all) {
    if (each.latest().database != 0 || shows_successor(each)) role_->is = last_role::deposed;
    if (!shows_successor(each)) continue;
    role_->successor = detail::locate(each.latest(), each);
    if (each.is_candidate()) role_->successor.address = each.address;
  }
  if (role_->is != last_role::deposed || !successor().address.empty()) co_return;
  program_.report({about::leader, true,
                   "a follower has a database, so this empty node founds none. Promote a follower; "
                   "to begin anew, empty the followers, and then this node"});
}

template <environment Env>
awaitable<void> basic_node<Env>::take_role() {
  const start_as start = options_.start;
  co_await sync_names(env_, options_.directory);  // the last process may have died right after a rename
  check_stored_role();
  if (latest().database == 0 && start == start_as::leader && wants_to_lead()) co_await look_for_successor();
  const claim& promised = role_->promised;
  const bool is_new = latest().database == 0;
  const bool has_promised = promised.epoch > latest().epoch && (is_new || promised.database == latest().database);
  if (start == start_as::leader && wants_to_lead() && !is_new && !owns_latest() && !has_promised) {
    throw error(fault::invalid, "the last leader of this data is " + latest().leader + "; start " + options_.name +
                                    " as a follower, and promote it");
  }
  const bool is_started_to_lead = start == start_as::leader || start == start_as::new_leader;
  const bool needs_epoch =
      is_new ? is_started_to_lead : start == start_as::new_leader || (options_.promotion_step > 1 && owns_latest());
  // Without its role, a copy of a directory leads a group of its own.
  const bool is_copy = is_started_to_lead && !role_.existed() && latest().rule;
  const bool begins = wants_to_lead() && !has_promised && (needs_epoch || is_copy);
  if (begins) co_await begin_epoch(latest().epoch + 1, is_new || is_copy ? first_rule() : std::nullopt);
  if (begins && is_copy) report_loss(own_origin().loss);
  const bool has_led = wants_to_lead() && (has_promised ? promised.leader == options_.name : owns_latest());
  was_leader_ = has_led || is_started_to_lead || (owns_latest() && start == start_as::member);
  lowers_ = options_.lowers_min_followers && (has_led || start == start_as::member) &&
            options_.min_followers < followers_in_force();
  may_force_ = lowers_;
  if (has_led && goes_by_options()) require_followers(wanted_followers());
  co_await store_role();
  lockstep::detail::directory_parts<Env> parts(env_, options_.directory);
  if (parts.is_present("role")) co_await parts.add("role");

  core_ = succession(rules(), promised, has_led);
  note_successor(successor());
  store_.apply_before_sync(!has_led && options_.applies_before_sync);
  if (has_led) store_.snapshots().abandon_install();
  if (!has_led) following_->start();
  if (has_led && !has_promised && (is_new || peers_.addresses().empty())) {
    (void)core_.compared(own_summary(), {});
    start_writing();
    (void)store_.apply_some();
  }
  taken_ = core_.is();
}

// The rule of a leader that begins without other members. They join by further claims.
template <environment Env>
std::optional<group_rule> basic_node<Env>::first_rule() const {
  if (goes_by_options() || (options_.min_followers == 0 && !latest().rule)) return std::nullopt;
  group_rule made{{options_.min_followers, {own_seat()}}};
  made.from = {latest().epoch + 1, latest().epoch + 1};
  if (latest().rule) {
    made.from.loss =
        with_last_write("this node leads on a copy of a directory without its role, so later writes are missing");
  }
  for (const seat& each : members()) {
    if (each.name != options_.name) made.overruled.push_back(each.name);
  }
  return made;
}

template <environment Env>
void basic_node<Env>::append_claim(epoch_t epoch, std::optional<group_rule> rule) {
  claim own{latest().database != 0 ? latest().database : env_.random() | 1, epoch, options_.name, options_.address};
  if (rule) {
    const bool waits = store_.holds() || followers_.are_awaited();
    rule->acknowledged = waits ? std::max(store_.acknowledged(), state_.at().index) : log().last().index;
    own.rule.emplace(std::move(*rule));
  }
  byte_buffer payload;
  const record_kind kind = state_.write_claim(own, payload);
  (void)log().append(epoch, payload.view(), kind);
}

template <environment Env>
awaitable<void> basic_node<Env>::begin_epoch(epoch_t epoch, std::optional<group_rule> rule) {
  const bool is_candidate = is(phase::fetching);
  note_leading();
  role_->led_as = options_.name;
  role_->must_reach = {};
  if (is_candidate) role_->successor = {};
  if (goes_by_options()) {
    role_->min_followers = rules().has_fixed_members
                               ? options_.min_followers
                               : std::max<std::uint64_t>(options_.min_followers, role_->min_followers);
  }
  if (is_candidate || rule) co_await role_.store();
  if (is_candidate && !is(phase::fetching)) require({step::to::refuse, obstacle::other_candidate});
  if (!rule && latest().rule) {
    rule = latest().rule->followed_by(latest().rule->now, store_.is_confirmed());
    if (!owns_latest()) rule->from = {epoch, epoch};
  }
  append_claim(epoch, rule);
  co_await log().sync();
  do {
    co_await store_.snapshots().wait_while_held();
  } while (store_.apply_some());
  program_.report({about::leader, false, "leading in epoch " + std::to_string(epoch)});
}

template <environment Env>
void basic_node<Env>::note_applied(index_t last) {
  intake_.on_applied(last);
  followers_.tell(last);
  if (following_) following_->on_applied(last, store_.progressed_at());
  if (!was_changing_ || last < inherited_) return;
  was_changing_ = false;
  review_rule();
  update_intake();
  note_change();
}

template <environment Env>
awaitable<void> basic_node<Env>::run() {
  started_at_ = env_.now();
  tasks_.spawn(store_.keep_applying());
  tasks_.spawn(
      store_.snapshots().run(nullptr, [this] { return program_.cannot_snapshot(*store_.snapshots().failure()); }));
  tasks_.spawn(store_.scrubber().run());
  tasks_.spawn(disk_.sample(env_, log()));
  tasks_.spawn(disk_waits_.run(log()));
  tasks_.spawn(following_->run());
  tasks_.spawn(govern());
  tasks_.spawn(patrol());
  if (options_.start != start_as::member) tasks_.spawn(room_.run());
  co_await tasks_.join_passing_cancellation();
}

template <environment Env>
awaitable<void> basic_node<Env>::close_parts() {
  intake_.set_leading(false);
  following_->close();
  store_.notify();
  first_failure failure;
  if (ships() && !tasks_.cancelled() && !store_.has_failed()) co_await failure.of(followers_.let_finish());
  is_closed_ = true;
  followers_.dismiss_all();
  tasks_.cancel();
  co_await failure.of(tasks_.join());
  co_await failure.of(store_.close());
  failure.rethrow();
}

// Acts on the core's phase after each of its inputs.
template <environment Env>
void basic_node<Env>::take(const step& next) {
  if (next.next == step::to::refuse) note_obstacle(explain(next));
  if (next.why == obstacle::conflict) note_rival(*next.about);
  const phase before = std::exchange(taken_, core_.is());
  if (is(before)) return;
  if (is(phase::following)) {
    stop_writing();
    note_deposed();
    if (next.next == step::to::follow && next.about->instance != instance_) {
      const summary& witness = *next.about;
      note_successor(detail::locate(witness.is_candidate() ? core_.promised() : witness.latest(), witness));
      if (!witness.is_candidate()) program_.split_brain(why_fenced());
    }
    following_->start();
  }
  if (is(phase::waiting)) stop_writing();
  if (is(phase::waiting) || is(phase::comparing)) following_->stop();
  if (is(phase::leading) && !is_writer_) start_writing();
  if (is(phase::leading) || is(phase::following)) obstacle_.clear();
  store_.apply_before_sync(is(phase::following) && options_.applies_before_sync);
  note_change();
}

template <environment Env>
void basic_node<Env>::note_leading() {
  if (options_.start == start_as::follower) role_->is = last_role::promoted;
  if (role_->is == last_role::deposed) role_->is = last_role::given;
}

template <environment Env>
void basic_node<Env>::note_deposed() {
  if (options_.start != start_as::follower || role_->is == last_role::promoted) role_->is = last_role::deposed;
}

template <environment Env>
void basic_node<Env>::start_writing() {
  note_leading();
  was_leader_ = is_writer_ = true;
  ++tenures_;
  supplies_ = is_challenged_ = false;
  inherited_ = latest().rule ? leaders().epochs.back().index : state_.at().index;
  was_changing_ = state_.at().index < inherited_;
  needs_epoch_ = store_.holds() && log().last().index > inherited_;
  intake_.on_appended(0);
  followers_.require(followers_in_force(), own_seat(), state_.at().index);
  review_rule();
  ask_all_again();
}

template <environment Env>
void basic_node<Env>::stop_writing() {
  is_writer_ = has_acknowledged_ = needs_epoch_ = must_change_ = false;
  update_intake();
  followers_.dismiss_all();
}

template <environment Env>
void basic_node<Env>::note_obstacle(const std::string& text) {
  if (std::exchange(obstacle_, text) != text)
    program_.report({about::leader, true, "this node takes no writes: " + text});
}

// patrol() tries again.
template <environment Env>
awaitable<void> basic_node<Env>::store_role() {
  try {
    co_await role_.store();
    role_is_unstored_ = false;
  } catch (const system_error& why) {
    if (is_cancelled(why.code())) throw;
    if (std::exchange(role_is_unstored_, true)) co_return;
    const std::string reason = why.what();
    if (is_fenced()) {
      program_.report({about::own_trouble, true, "cannot store that this node is fenced: " + reason});
    } else {
      program_.report({about::own_trouble, true, "cannot store this node's role: " + reason});
    }
  }
}

template <environment Env>
awaitable<void> basic_node<Env>::comparison_within(duration limit) {
  const time_point deadline = saturating_add(env_.now(), limit);
  while ((is(phase::comparing) || (needs_epoch_ && !write_failure_)) && !closing_.has_begun() && env_.now() < deadline)
    co_await store_.wait_for_change(deadline);
}

template <environment Env>
void basic_node<Env>::note_change() {
  role_changed_.notify_all();
  store_.notify();
  program_.changed();
}

// --- state

// A claim that cannot be read stops the node when it applies its log.
template <environment Env>
const lineage& basic_node<Env>::leaders() const {
  try {
    return store_.leaders();
  } catch (const std::runtime_error&) {
    return state_.leaders();
  }
}

template <environment Env>
bool basic_node<Env>::counts() const {
  if (!latest().rule) return latest().database != 0 || options_.min_followers == 0;
  return followers_in_force() == 0 || counts(own_seat());
}

template <environment Env>
bool basic_node<Env>::counts(const seat& member) const {
  const auto has_it = [&member](const claim& in) { return in.rule && in.rule->now.has(member.directory); };
  std::vector<seat> present = leads() ? followers_.identified() : std::vector<seat>();
  present.push_back(own_seat());
  const seat* const named = seat_named(present, member.name);
  const bool is_replaced = named && named->directory != member.directory;
  return has_it(state_.leaders().latest) && has_it(latest()) && !is_replaced;
}

template <environment Env>
std::string basic_node<Env>::leader_address() const {
  if (is(phase::waiting)) return {};
  return leads() ? options_.address : following_->leader_address();
}

template <environment Env>
error basic_node<Env>::not_leader() const {
  if (is(phase::waiting)) return {fault::unavailable, options_.name + " takes no writes: " + obstacle_};
  const std::string where = leader_address();
  return {fault::not_leader, options_.name + " is not the leader; " +
                                 (where.empty() ? "no leader is known" : "the leader is at " + where)};
}

template <environment Env>
std::string basic_node<Env>::why_fenced() const {
  if (is(phase::waiting)) return obstacle_;
  if (!is(phase::following)) return "it begins a new epoch";
  const std::string& trouble = following_->trouble();
  if (successor().epoch == 0 && knows_rivals()) return other_writes() + "; promote a node of the one to keep";
  if (successor().epoch == 0) return "it knows no leader; promote a node";
  return successor().leader + " leads since epoch " + std::to_string(successor().epoch) +
         (trouble.empty() ? "" : "; this node cannot follow: " + trouble);
}

template <environment Env>
bool basic_node<Env>::has_copy() const {
  const bool is_filled = detail::condition_of(*role_, state_.at()).may(replicated::detail::right::count) ||
                         role_->must_reach == detail::role::not_known;
  return is_filled || following_->has_caught_up();
}

template <environment Env>
std::string basic_node<Env>::why_not_in_role() {
  if (is_fenced()) return "fenced: " + why_fenced();
  if (!store_.trouble().empty()) return store_.trouble();
  if (const auto failed = write_failure()) return std::string("cannot write: ") + failed->what();
  if (is(phase::fencing) || is(phase::fetching)) return "this node is being promoted";
  if (!leads() && !following_->is_connected())
    return "no leader: " + (following_->trouble().empty() ? "not connected yet" : following_->trouble());
  if (!leads() && (!following_->has_caught_up() || following_->lags())) return "this node lacks records of its leader";
  if (!store_.is_readable()) return "this node restores its state";
  if (!leads() && !counts()) return detail::not_counted_text;
  try {
    if (leads()) require_writable();
  } catch (const error& why) {
    return why.what();
  }
  const bool is_confirmed =
      !leads() || latest().rule || min_followers() == 0 || followers_.acknowledged_by(min_followers()) >= inherited_;
  if (!is_confirmed) return "too few followers have this leader's records";
  return {};
}

}  // namespace lockstep::shipping
