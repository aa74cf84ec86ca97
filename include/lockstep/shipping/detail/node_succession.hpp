// How a shipping node becomes the leader. shipping/succession.hpp decides; see also shipping/node.hpp.
//
// 1. It asks all members, and catches up while a leader still takes writes, so that the pause is short.
// 2. It collects their promises.
// 3. It fetches the best of their logs, and begins its epoch.
#pragma once

#include "lockstep/shipping/node.hpp"

namespace lockstep::shipping {

template <environment Env>
awaitable<std::string> basic_node<Env>::promote_until(time_point deadline, bool forces) {
  const auto next_change = [this, deadline] {
    if (env_.now() >= deadline) throw error(fault::outcome_unknown, "the promotion has not ended; outcome unknown");
    return store_.wait_for_change(deadline);
  };
  while ((promotion_ || is(phase::comparing)) && !closing_.has_begun()) co_await next_change();
  if (is(phase::leading) && !forces && !is_challenged_ && !knows_rivals()) co_return own_origin().loss;
  const auto mine = promotion_ =
      std::make_shared<promotion>();  // it outlasts its caller: a fenced leader needs its successor
  mine->forces = forces;
  role_changed_.notify_all();
  while (promotion_ == mine && !closing_.has_begun()) co_await next_change();
  if (closing_.has_begun()) throw error(fault::outcome_unknown, options_.name + " is stopping; outcome unknown");
  if (mine->refusal) std::rethrow_exception(mine->refusal);
  const time_point end = std::min(deadline, env_.now() + std::chrono::seconds(1));
  const std::size_t expected = std::min(min_followers(), mine->answers);
  while (is(phase::leading) && (followers_.counting() < expected || awaits_change()) && env_.now() < end)
    co_await store_.wait_for_change(end);
  if (!leads()) throw not_leader();
  co_return own_origin().loss;
}

// The only task that leads this node into an epoch.
template <environment Env>
awaitable<void> basic_node<Env>::govern() {
  while (!closing_.has_begun()) {
    if (std::exchange(must_found_, false)) {
      co_await found_history();
    } else if (promotion_) {
      co_await carry_out(*promotion_);
      promotion_.reset();
      note_change();
    } else if (is(phase::comparing)) {
      co_await compare();
    } else if (must_change_ && is(phase::leading)) {
      co_await change_rule();
    } else {
      const time_point next = is(phase::waiting) ? env_.now() + std::chrono::seconds(1) : time_point::max();
      const error_code is_due = co_await role_changed_.wait(next);
      if (is_due && is(phase::waiting)) co_await compare();
    }
  }
}

template <environment Env>
awaitable<void> basic_node<Env>::found_history() {
  following_->stop();
  co_await following_->come_to_rest();
  if (latest().database == 0) co_await begin_epoch(1, first_rule());
  const bool is_founder = owns_latest() && core_.promised().database != latest().database;
  if (!is_founder) co_return following_->start();
  core_ = succession(rules(), {}, true);
  take(core_.compared(own_summary(), {}));
}

// The address that this node knows for a name comes first, because the member may have moved since.
template <environment Env>
void basic_node<Env>::add_seats_of(const claim& found, std::set<std::string>& addresses) const {
  if (!found.rule) return;
  const std::map<std::string, std::string> known = peers_.by_name();
  const auto add = [&](const roster& all) {
    for (const seat& each : all.seats) {
      const bool is_known = each.name == options_.name || (known.contains(each.name) && !known.at(each.name).empty());
      if (!is_known && !each.address.empty()) addresses.insert(each.address);
    }
  };
  add(found.rule->now);
  std::for_each(found.rule->before.begin(), found.rule->before.end(), add);
}

// The answers may name members that this node has not heard of, and others may call it meanwhile.
template <environment Env>
awaitable<detail::replies> basic_node<Env>::survey(bool doubts_own_log) {
  detail::replies got;
  const question asked{own_summary(), {}};
  const time_point after_last_words = env_.now() + last_words;
  const typename detail::peers<Env>::enough is_enough = [&](const std::vector<summary>& so_far) {
    const auto is_successor = [&asked](const summary& each) {
      return each.leads() && each.latest().outranks(asked.from.latest());
    };
    if (doubts_own_log) return std::any_of(so_far.begin(), so_far.end(), is_successor);
    const bool misses_leader = following_->has_heard_since(after_last_words) &&
                               std::none_of(so_far.begin(), so_far.end(), std::mem_fn(&summary::leads));
    return !misses_leader && core_.suffice(asked.from, so_far);
  };
  std::set<std::string> known = peers_.addresses();
  if (!doubts_own_log && !is_detached()) add_seats_of(latest(), known);
  co_await peers_.ask_all(known, asked, is_enough, got);
  for (const summary& each : got.all) {
    if (each.latest().database != 0 && !each.is_legacy()) peers_.learn(each.name, each.address);
  }
  for (const summary& each : got.all) {
    for (const auto& [name, where] : each.others) {
      if (!role_->others.contains(name) || role_->others[name].empty()) peers_.learn(name, where);
    }
  }
  std::set<std::string> more = peers_.addresses();
  for (const summary& each : got.all) add_seats_of(each.latest(), more);
  for (const std::string& where : known) more.erase(where);
  if (!more.empty()) co_await peers_.ask_all(more, asked, is_enough, got);
  if (!doubts_own_log) learn_rivals(got.all);
  for (summary& each : got.all) complete(each);
  co_return got;
}

// The member that shows the loss may be gone at the next comparison.
template <environment Env>
awaitable<void> basic_node<Env>::note_own_loss(succession::answers members) {
  const summary own = own_summary();
  const auto counts_it = [this](const summary& by) {
    return by.holds() && by.latest().rule->now.has(role_->directory);
  };
  if (!counts_it(own) && std::none_of(members.begin(), members.end(), counts_it)) co_return;
  if (!succession::has_lost_own_records(own, members, own)) co_return;
  forget_directory();
  co_await store_role();
}

// A refusal is never the reason why a node stops, even if it stops at the same time.
template <environment Env>
bool basic_node<Env>::ends_node(const std::runtime_error& why) const {
  return (tasks_.cancelled() || store_.has_failed()) && !dynamic_cast<const error*>(&why);
}

template <environment Env>
awaitable<void> basic_node<Env>::compare() {
  co_await following_->come_to_rest();
  const detail::replies found = co_await survey(/*doubts_own_log=*/true);
  co_await note_own_loss(found.all);
  const summary own = own_summary();
  expect_members(found.all);
  const step next = core_.compared(own, found.all, role_->rivals);
  take(next);
  if (next.next != step::to::fence) co_return;
  promotion renewal;
  try {
    co_await succeed(found.all, renewal);
  } catch (const std::runtime_error& why) {
    if (ends_node(why)) throw;
    core_.abandon();
    if (is(phase::waiting)) note_obstacle(why.what());
    take({});
  }
}

template <environment Env>
awaitable<void> basic_node<Env>::carry_out(promotion& order) {
  try {
    const detail::replies found = co_await prepare(order);
    summary own = own_summary();
    // A leader of which this node has only heard may have writes too, and its epoch is taken.
    const auto skip = [&](const claim& taken) {
      if (taken.database == latest().database && taken.epoch > own.highest().epoch) own.promised = taken;
    };
    skip(successor());
    for (const auto& [name, its] : role_->rivals) skip(its);
    require(core_.surveyed(own, found.all, order.forces));
    take({});
    co_await succeed(found.all, order);
    if (!order.loss.empty()) report_loss(order.loss);
  } catch (const std::runtime_error& why) {
    if (ends_node(why)) throw;
    core_.abandon();
    if (is(phase::waiting)) note_obstacle(why.what());
    take({});
    const auto* const known = dynamic_cast<const error*>(&why);
    const bool has_copy = latest().database != 0;
    try {
      std::throw_with_nested(error(known ? known->kind() : fault::unavailable,
                                   options_.name + " was not promoted" +
                                       (has_copy ? ", since writes would be lost: " : ": ") + why.what() +
                                       (has_copy && !order.forces ? "; repeat it, or use --force" : "")));
    } catch (const error&) {
      order.refusal = std::current_exception();
    }
  }
}

template <environment Env>
std::string basic_node<Env>::with_last_write(const std::string& loss) const {
  return loss + "; the last write that this node has is record " + std::to_string(store_.summarize().last_write.index);
}

template <environment Env>
void basic_node<Env>::report_loss(const std::string& loss) {
  program_.report({about::leader, true, "promoted with a possible loss: " + loss});
}

// Call it in the handler of `why`.
template <environment Env>
void basic_node<Env>::overrule(promotion& order, const std::runtime_error& why) {
  if (!order.forces || closing_.has_begun() || tasks_.cancelled()) throw;
  order.loss = std::string("the promotion was forced, so writes may be missing: ") + why.what();
}

// A leader that only refuses new connections still serves its clients. If it needs no follower, no promise stops it.
template <environment Env>
awaitable<bool> basic_node<Env>::hears_leader(time_point asked_at) {
  for (const time_point end = saturating_add(asked_at, options_.request_timeout); following_->is_connected();) {
    if (following_->has_heard_since(std::max(asked_at + last_words, env_.now() - options_.request_timeout)))
      co_return true;
    if (env_.now() >= end) break;
    co_await sleep_for(env_, std::chrono::milliseconds(100));
  }
  co_return false;
}

template <environment Env>
awaitable<detail::replies> basic_node<Env>::prepare(promotion& order) {
  const time_point began = env_.now();
  detail::replies found = co_await survey(/*doubts_own_log=*/false);
  if (found.all.empty() && !found.refusal && is_detached()) {
    order.forces = true;
    order.loss = "this node has a copy of a member's directory, and knows no other node";
    co_return found;
  }
  // A leader stops once its followers are silent. Of an earlier version, only that it does not answer is known.
  const time_point end = env_.now() + std::chrono::minutes(1);
  const auto ships_its_last = [&](const summary& each) {
    return each.leads() && each.leader.is_stopping && (!each.is_legacy() || env_.now() < end);
  };
  // A leader's records may crowd out a few of its answers. Those of a leader that has failed stop within moments.
  const auto still_sends = [&] {
    const time_point since = std::max(began + last_words, env_.now() - options_.request_timeout);
    return following_->is_connected() && following_->flowed_at() > since;
  };
  constexpr int most_misses = 10;
  for (int misses = 0;;) {
    misses = std::any_of(found.all.begin(), found.all.end(), std::mem_fn(&summary::leads)) ? 0 : misses + 1;
    const bool asks_again = misses != 0 && misses < most_misses && !order.forces && still_sends();
    if (!asks_again && std::none_of(found.all.begin(), found.all.end(), ships_its_last)) break;
    co_await sleep_for(env_, std::chrono::milliseconds(100));
    found = co_await survey(/*doubts_own_log=*/false);
  }
  const auto misses_leader = [&found] {
    return std::none_of(found.all.begin(), found.all.end(), std::mem_fn(&summary::leads));
  };
  bool is_deaf =
      misses_leader() && !order.forces && (goes_by_options() ? own_summary().min_followers : min_followers()) == 0;
  if (is_deaf) is_deaf = co_await hears_leader(began);
  if (is_deaf) found = co_await survey(/*doubts_own_log=*/false);  // it may have started meanwhile
  if (is_deaf && misses_leader())
    throw error(fault::unavailable, "the leader does not answer, but still sends to this node");
  try {
    if (found.refusal) std::rethrow_exception(found.refusal);
    require(core_.prospects(own_summary(), found.all, false));
    for (const summary& each : found.all) {
      if (!each.leads() || !is(phase::following) || !succession::may_follow(own_summary(), each.latest())) continue;
      hear_of_leader(each);
      co_await fetch_up_to(each.leader.durable);
    }
  } catch (const std::runtime_error& why) {
    overrule(order, why);
  }
  co_return found;
}

// One member is asked before the others, so that of two candidates one gets all promises. A leader comes first, because
// its last writes still need its followers.
template <environment Env>
awaitable<detail::replies> basic_node<Env>::collect_promises(const std::vector<summary>& members) {
  const question asked{own_summary(), core_.bid()};
  const summary* first = &asked.from;
  std::set<std::string> rest;
  for (const summary& each : members) {
    rest.insert(each.address);
    if (each.leads() || (!first->leads() && !was_leader_ && each.name < first->name)) first = &each;
  }
  const typename detail::peers<Env>::enough is_enough = [this](const std::vector<summary>& so_far) {
    return core_.suffice(own_summary(), so_far);
  };
  detail::replies got;
  if (first != &asked.from) {
    const std::set<std::string> alone{first->address};
    rest.erase(first->address);
    const typename detail::peers<Env>::enough is_needless = [&](const std::vector<summary>& so_far) {
      return !first->leads() && is_enough(so_far);
    };
    co_await peers_.ask_all(alone, asked, is_needless, got);
    if (!core_.may_go_on(own_summary(), *first, got.all)) co_return got;
  }
  if (is(phase::fencing)) co_await promise(asked.wanted);
  if (is(phase::fencing) && core_.promised().is(asked.wanted)) co_await peers_.ask_all(rest, asked, is_enough, got);
  for (summary& each : got.all) each.has_forked = each.has_forked || has_forked_from(each);
  co_return got;
}

// An earlier promotion may have reported a history already: that of the last write, or this node's own.
template <environment Env>
std::string basic_node<Env>::writes_left_with(succession::answers members, bool has_warned) {
  const summary own = own_summary();
  const epoch_t reported_in = owns_latest() && !own_origin().loss.empty() ? latest().promoted_in() : 0;
  std::string text;
  for (const summary& each : members) {
    if (each.rule == lost_writes::unwanted && !core_.conflict(own, own, each)) continue;
    const bool is_reported = each.latest().epoch < std::max(own.log.last_write.epoch, reported_in);
    if (!succession::diverge(own, own, each) || (is_reported && !has_warned)) continue;
    const std::optional<index_t> shared = leaders().last_shared(each.log.leaders);
    text += "; " + each.name + " has other writes";
    text += shared && !each.has_forked ? " after record " + std::to_string(*shared) : ", also before that";
  }
  return text;
}

template <environment Env>
awaitable<void> basic_node<Env>::succeed(const std::vector<summary>& members, promotion& order) {
  const bool is_copy = is_detached();
  const std::optional<claim> led = owns_latest() ? std::optional(latest()) : std::nullopt;
  const std::string answered = own_origin().loss;  // a fetch may truncate that claim
  const std::string given_up = other_writes(members);
  std::vector<summary> logs = members;
  logs.push_back(own_summary());
  detail::replies promised = co_await collect_promises(members);
  for (;;) {
    const summary own = own_summary();
    const step next = core_.fenced(own, promised.all);
    if (next.next == step::to::refuse && promised.refusal) std::rethrow_exception(promised.refusal);
    require(next);
    if (next.next == step::to::begin) break;
    const summary source = *next.about;
    program_.report({about::leader, false,
                     "fetching the records up to " + std::to_string(source.log.last.index) + " from " + source.name});
    try {
      following_->fetch_from(source.address);
      co_await fetch_up_to(source.log.last);
    } catch (const std::runtime_error& why) {
      overrule(order, why);
    }
    if (is(phase::fetching)) following_->stop();
    co_await following_->come_to_rest();
    std::erase_if(promised.all, [&source](const summary& each) { return each.address == source.address; });
    for (summary& each : promised.all) each.has_forked = has_forked_from(each);
  }
  try {
    if (order.forces && promised.refusal) std::rethrow_exception(promised.refusal);
  } catch (const std::runtime_error& why) {
    overrule(order, why);
  }
  if (const std::optional<claim>& unheard = core_.unheard(); unheard && order.loss.empty()) {
    const auto is_it = [&unheard](const summary& each) { return each.name == unheard->leader; };
    const bool has_answered = unheard->leader == options_.name || std::any_of(members.begin(), members.end(), is_it);
    order.loss = has_answered ? "the last leader has lost its data, so any writes that only it had are missing; it is "
                              : "the last leader did not answer, so any writes that only it has are missing; it is ";
    order.loss += unheard->leader;
  }
  if (order.forces && !order.loss.empty()) {  // the members that did not answer may have left for good
    role_->others.clear();
    for (const summary& each : members) peers_.learn(each.name, each.address);
  }
  if (!given_up.empty()) order.loss += (order.loss.empty() ? "" : "; ") + given_up + ", which this node gives up";
  const std::string left = writes_left_with(logs, !order.loss.empty());
  if (order.loss.empty() && !left.empty()) order.loss = "the members have two histories";
  if (!order.loss.empty()) order.loss = with_last_write(order.loss) + left;
  const bool is_ordered = &order == promotion_.get();
  if (is_ordered) role_->rivals.clear();
  origin from = core_.origin_of_bid();
  if (is_ordered && !(given_up + left).empty()) from.lossy_epoch = core_.bid().epoch;  // so that their holders truncate
  // Until another node has led, the answer of this one's last promotion holds. Only an operator's order adds to it.
  from.loss = order.loss;
  if (led && (order.loss.empty() || !is_ordered)) {
    if (owns_latest()) from.loss = own_origin().loss;
    if (!owns_latest() && !latest().outranks(*led)) from.loss = answered;
  }
  std::optional<group_rule> rule =
      is_copy && latest().rule ? first_rule() : core_.rule_of_bid(own_summary(), own_seat());
  (rule ? rule->from : role_->from) = std::move(from);
  if (goes_by_options()) role_->min_followers = std::max(role_->min_followers, core_.inherited_min_followers());
  co_await begin_epoch(core_.bid().epoch, rule);
  order.answers = members.size();
  expect_members(members);
  core_.begun();
  take({});
}

// A record that the source lacks may have the same index, until this node has truncated it.
template <environment Env>
awaitable<void> basic_node<Env>::fetch_up_to(position last) {
  const auto is_there = [&] {
    const position at = store_.is_settled() ? log().last() : state_.at();
    return store_.snapshots().is_in_step() && at.epoch >= last.epoch && at.index >= last.index &&
           log().position_at(last.index).value_or(last) == last && !leaders().contradicts(last);
  };
  if (!is_there()) following_->hurry();
  const phase begun_in = core_.is();
  time_point deadline = saturating_add(env_.now(), options_.request_timeout);
  for (std::uint64_t progress = following_->progress(); !is_there();) {
    const bool has_received = std::exchange(progress, following_->progress()) != following_->progress();
    deadline =
        std::max(deadline, saturating_add(has_received ? env_.now() : progressed_at(), options_.request_timeout));
    if (!is(begun_in)) require({step::to::refuse, obstacle::other_candidate});
    if (env_.now() >= deadline || closing_.has_begun()) {
      const std::string& trouble = following_->trouble();
      const std::string why = following_->is_connected() || trouble.empty() ? "" : ": " + trouble;
      throw error(fault::unavailable, "cannot fetch the leader's last writes" + why);
    }
    co_await store_.wait_for_change(deadline);
  }
}

template <environment Env>
std::string basic_node<Env>::explain(const step& refused) const {
  const std::string other = refused.about ? refused.about->name : std::string("another node");
  std::string known = options_.name;
  for (const auto& [name, where] : peers_.by_name()) known += ", " + name;
  if (refused.among) known = detail::names_of(refused.among->seats, &seat::name);
  switch (refused.why) {
    case obstacle::none: break;
    case obstacle::no_copy: return options_.name + " has no copy of the database yet; promote another follower";
    case obstacle::too_few:
      return "it needs " + std::to_string(refused.needed) + " members that have their data, and reaches " +
             std::to_string(refused.counted) + " (it knows " + known + ")" +
             (refused.among && !refused.among->has(role_->directory) ? "; this node does not count, so try another"
                                                                     : "");
    case obstacle::conflict:
      return std::string(lockstep::detail::wire_text::two_histories) + ", one of them at " + other +
             "; a forced promotion keeps that of its node";
    case obstacle::other_guarantee: return other_guarantee(*refused.about);
    case obstacle::other_candidate: return "another promotion is under way";
    case obstacle::other_leader: return other + " is or follows another leader, of which this node may be a copy";
    case obstacle::not_fenced:
      return other + " has not handed over" + (refused.about->is_legacy() ? ", and runs an earlier version" : "");
  }
  return {};
}

template <environment Env>
void basic_node<Env>::require(const step& next) const {
  if (next.next != step::to::refuse) return;
  const bool may_pass =
      next.why == obstacle::no_copy || next.why == obstacle::too_few || next.why == obstacle::not_fenced;
  throw error(may_pass ? fault::unavailable : fault::refused, explain(next));
}

}  // namespace lockstep::shipping
