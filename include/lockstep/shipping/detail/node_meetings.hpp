// What a shipping node tells other nodes, what it promises them, and whom it follows. See shipping/node.hpp.
#pragma once

#include "lockstep/shipping/node.hpp"

namespace lockstep::shipping {

template <environment Env>
bool basic_node<Env>::owns_latest() const {
  // A program whose leader may begin on any data has no stable names.
  const std::string& last = latest().leader;
  return latest().database != 0 && (last == options_.name || (options_.promotion_step > 1 && last == role_->led_as));
}

template <environment Env>
summary basic_node<Env>::own_summary() {
  summary made;
  made.instance = instance_;
  made.name = options_.name;
  made.address = options_.address;
  made.is = core_.is();
  made.log = store_.summarize();
  made.log.is_filled = detail::condition_of(*role_, made.log.last).may(replicated::detail::right::count);
  if (latest().database == 0 || latest().database == core_.promised().database) made.promised = core_.promised();
  const bool is_serving = is(phase::leading) && has_acknowledged_ && followers_.counting() >= min_followers();
  made.leader = {core_.authority(),    owns_latest(), is_serving,
                 closing_.has_begun(), log().acked(), followers_.acknowledged_by(1)};
  made.has_leader = following_->is_connected();
  if (made.has_leader && source_) made.leader_instance = source_->instance;
  const bool has_ever_led = role_->is == last_role::deposed || !role_->led_as.empty();
  if (made.has_leader && has_ever_led && !rules().has_fixed_members) made.referral = leader_address();
  made.rule = program_.rule_for_lost_writes();
  made.min_followers = wanted_followers();
  if (goes_by_options()) made.min_followers = rules().has_fixed_members ? options_.min_followers : role_->min_followers;
  if (role_->min_followers != 0 && made.min_followers > role_->min_followers) made.log.is_filled = false;
  made.others = peers_.by_name();
  if (!state_.claim_kind()) return made;
  const bool holds = store_.holds();
  made.details.emplace({role_->directory, holds, store_.is_confirmed(),
                        holds ? store_.last_kept() : made.log.last_write, goes_by_options(), followers_.known()});
  return made;
}

template <environment Env>
bool basic_node<Env>::has_forked_from(const summary& other) {
  const position& theirs = other.log.last_write;
  return theirs.chain != 0 && store_.summarize().has_writes_of(other.log) &&
         store_.known_position(theirs.index).value_or(theirs) != theirs;
}

// Adds what only this node knows of the two.
template <environment Env>
void basic_node<Env>::complete(summary& other) {
  other.has_forked = other.has_forked || has_forked_from(other);
  if (!other.leads() && core_.is_rival(other, role_->rivals)) other.leader.is_serving = true;
}

// --- answering

template <environment Env>
awaitable<summary> basic_node<Env>::answer(question request, std::string seen_at) {
  if (is_closed_) throw error(fault::unavailable, options_.name + " is stopping");
  summary& other = request.from;
  request.wanted.address = other.address = detail::reachable_address(other.address, seen_at);
  summary own = own_summary();
  note_stranger(other);
  if (other.instance == instance_ || !own.may_share_database(other)) co_return detail::answer_for(other, own);
  if (!detail::knows_rules(other) && latest().rule) co_return detail::answer_for(other, own);
  if (request.wanted.epoch != 0) {
    co_await promise(request.wanted);
  } else {
    if (other.is == phase::following) co_await comparison_within(options_.request_timeout / 4);
    const bool must_store = note_meeting(other);
    if (must_store) co_await store_role();
    if (other.is == phase::following) co_await comparison_within(options_.request_timeout / 4);
  }
  if (is_closed_) throw error(fault::unavailable, options_.name + " is stopping");
  if (!own.leads() || !other.leads()) own = summary_for(other);  // two leaders decide by the same facts
  own.has_forked = has_forked_from(other);
  if (detail::reads_rivals(other)) add_rivals(own);
  co_return detail::answer_for(other, own);
}

template <environment Env>
awaitable<void> basic_node<Env>::promise(claim wanted) {
  const error_code cancelled = co_await promising_.wait_until_empty();
  if (cancelled) throw system_error(cancelled);
  const gate::holder alone(promising_);
  if (closing_.has_begun()) throw error(fault::unavailable, options_.name + " is stopping");
  if (!succession::may_promise(own_summary(), wanted)) co_return;
  if (wanted.is(core_.promised())) co_return co_await following_->come_to_rest();
  role_->promised = wanted;
  try {
    co_await role_.store();
    if (is_writer_) {  // otherwise the clients of its last writes could not be told their outcome
      const gate::holder without_writes(draining_);
      const index_t last = log().last().index;
      co_await log().durable(last);
      // The successor must not take this node for as silent as its followers.
      if (followers_.counting() >= min_followers()) co_await followers_.drain(last, options_.request_timeout / 2);
    }
  } catch (const system_error& why) {
    role_->promised = core_.promised();
    if (is_cancelled(why.code())) throw;
    throw error(fault::refused, options_.name + " cannot store that it is fenced: " + why.code().message());
  }
  const bool has_led = leads();
  const bool is_given = core_.promise(own_summary(), wanted);
  role_->promised = core_.promised();
  if (!is_given) co_return;
  stop_writing();
  supplies_ = is(phase::following);
  if (supplies_ && latest().database != 0) note_successor(wanted);
  if (has_led) {
    program_.report({about::leader, false,
                     "handing over to " + wanted.leader + ", which leads in epoch " + std::to_string(wanted.epoch)});
  }
  take({});
  supplies_ ? following_->start(std::chrono::seconds(1)) : following_->stop();
  co_await following_->come_to_rest();
  if (is(phase::fencing)) co_await store_.settle();
}

template <environment Env>
template <class Result>
awaitable<Result> basic_node<Env>::for_rpc(awaitable<Result> call) {
  try {
    co_return co_await std::move(call);
  } catch (const error& why) {
    throw rpc_error(static_cast<std::uint32_t>(why.kind()), why.what());
  }
}

template <environment Env>
awaitable<void> basic_node<Env>::answer_call(const rpc_request& in, rpc_reply& out) {
  const std::optional<question> asked = read_value<question>(in.arguments);
  if (!asked) throw rpc_error(static_cast<std::uint32_t>(fault::invalid), "malformed question");
  awaitable<summary> answering = answer(*asked, in.peer->address);
  const summary own = co_await for_rpc(std::move(answering));
  write_value(out.body(), own);
}

template <environment Env>
bool basic_node<Env>::was_promoted(const claim& leader) const {
  return leader.promoted_in() > 1 && leader.promoted_in() >= options_.promotion_step;
}

// Whether this leader has founded its database in ignorance of that of `stranger`, which counts it as a member. A
// promotion confirms a database, and so does a restore. Where any node may follow, so does a follower, unless the
// stranger was promoted.
template <environment Env>
bool basic_node<Env>::has_founded_beside(const summary& stranger) const {
  if (was_promoted(latest()) || role_->others.contains(stranger.name)) return false;
  if (rules().has_fixed_members) {
    return leaders().epochs.front().index == 1 && peers_.by_name().contains(stranger.name) &&
           stranger.log.last_write.index != 0;
  }
  if (!stranger.others.contains(options_.name) && stranger.latest().leader != options_.name) return false;
  if (stranger.leads() && was_promoted(stranger.latest())) return true;
  return options_.start == start_as::leader && role_->others.empty() && followers_.count() == 0;
}

template <environment Env>
void basic_node<Env>::note_stranger(const summary& other) {
  if (!owns_latest() || other.latest().database == 0 || other.latest().database == latest().database) return;
  const bool is_member = other.others.contains(options_.name) || peers_.by_name().contains(other.name);
  const bool is_second = has_founded_beside(other);
  const bool was_led_here = other.latest().leader == options_.name && other.rule != lost_writes::unwanted;
  if (is_second || (was_led_here && !was_promoted(latest()))) note_rival(other);
  if (!leads()) return;
  const bool stops = is(phase::leading) && !promotion_ && is_second;
  if (stops || (other.leads() && is_member && reported_.emplace(other.latest().database, other.name).second)) {
    program_.split_brain(other.name + (other.leads() ? " leads" : " has") + " another database" +
                         (stops ? ", so this node stops" : "") +
                         ". If a former leader has lost its disk, empty it again, and start it as a follower");
  }
  if (!stops) return;
  if (other.leads()) note_successor(detail::locate(other.latest(), other));
  core_ = succession(rules(), core_.promised(), false);
  take({});
}

// The address of a namesake must not replace that of the node with a seat or a connection. @return whether it is news.
template <environment Env>
bool basic_node<Env>::learn_address(const seat& of) {
  const auto has_name = [&](const std::vector<seat>& all) {
    return std::any_of(all.begin(), all.end(), [&](const seat& it) { return keeps_out(it, of, latest()); });
  };
  return !has_name(members()) && !has_name(followers_.identified()) && peers_.learn(of.name, of.address);
}

// @return whether the role's file has changed.
template <environment Env>
bool basic_node<Env>::note_meeting(summary& other) {
  complete(other);
  const summary own = own_summary();
  const seat its = followers_.seat_for(other.name, other.address, other.details ? other.details->directory : 0);
  const bool is_new = own.leads() && !other.is_legacy() && learn_address(its);
  if (own.leads() && !other.is_legacy() && !detail::knows_rules(other)) note_older_member();
  if (is_new) ask_all_again();
  const step next = was_leader_ ? core_.met(own, other) : step();
  take(next);
  const claim& theirs = other.highest();
  const bool is_overruled = !other.leads() && latest().lossy_epoch() > other.latest().epoch;  // it will truncate
  const bool is_conflict = (!is_overruled && core_.conflict(own, own, other)) || core_.has_gone_on(own, own, other);
  if (is_conflict) note_rival(other);
  if (own.log.has_writes_of(other.log) && !other.has_forked && role_->rivals.erase(other.name) != 0) ask_all_again();
  if (is(phase::leading) && (is_conflict || !succession::may_follow(other, latest()))) is_challenged_ = true;
  if (is(phase::leading) && (other.leads() || is_conflict) && reported_.emplace(theirs.epoch, theirs.leader).second) {
    program_.split_brain(is_conflict ? explain({step::to::refuse, obstacle::conflict, &other})
                                     : theirs.leader + " was still leading in epoch " + std::to_string(theirs.epoch) +
                                           ", and is fenced now");
  }
  const bool has_leader = is(phase::following) && other.leads();
  if (has_leader) hear_of_leader(other);
  return is_new || is_conflict || has_leader || next.next == step::to::follow;
}

template <environment Env>
void basic_node<Env>::hear_of_leader(const summary& leader) {
  if (following_->is_connected()) {
    if (!leader.is_legacy() && leader.instance == tried_.first) adopt(leader);
    return;
  }
  const std::pair now(leader.instance, leader.latest().epoch);
  if (!succession::may_follow(own_summary(), leader.latest()) || std::exchange(tried_, now) == now) return;
  const bool is_successor =
      leader.latest().leader != latest().leader || leader.latest().epoch > latest().epoch || was_leader_;
  if ((latest().database != 0 || was_leader_) && is_successor) {
    claim by = leader.latest();
    by.address = leader.address;
    note_successor(by);
  }
  following_->is_calling(leader.address) ? following_->hurry() : following_->start();
}

template <environment Env>
void basic_node<Env>::note_successor(const claim& next) {
  role_->successor = next;
  if (next.address != options_.address) following_->prefer(next.address);
}

// --- a leader asks those that do not follow it: one may have been promoted, or may not know of this one

template <environment Env>
awaitable<void> basic_node<Env>::patrol() {
  for (;;) {
    for (const std::string& where : is(phase::leading) ? peers_.addresses() : std::set<std::string>()) {
      detail::peer& other = peers_.at(where);
      if (!other.is_loyal && !std::exchange(other.is_asked, true)) tasks_.spawn(visit(where));
    }
    // Its followers cannot connect again, so an operator will take it for dead.
    is_unreachable_ = min_followers() == 0 && !peers_.addresses().empty() && !certificate_trouble(env_).empty();
    review_rule();
    report_older_members();
    followers_.tell(state_.at().index);
    if (followers_.are_awaited()) followers_.expect(log().acked().index);
    update_intake();
    const std::uint64_t round = rounds_;
    co_await store_role();
    if (round == rounds_) (void)co_await role_changed_.wait(env_.now() + patrol_interval);
  }
}

template <environment Env>
awaitable<void> basic_node<Env>::visit(std::string where) {
  for (std::uint64_t round = 0; is(phase::leading) && std::exchange(round, rounds_) != rounds_;) {
    question asked{own_summary(), {}};
    const bool tells_rivals = peers_.at(where).reads_rivals;
    if (tells_rivals) add_rivals(asked.from);
    std::optional<summary> theirs;
    try {
      theirs = co_await peers_.ask(where, asked);
    } catch (const std::runtime_error&) {
      // That node does not take part.
    }
    peers_.at(where).reads_rivals = theirs && detail::reads_rivals(*theirs);
    if (!tells_rivals && peers_.at(where).reads_rivals && knows_rivals()) round = 0;  // it is asked again
    if (theirs) note_stranger(*theirs);
    if (!theirs || is_closed_ || theirs->latest().database != latest().database) break;
    const bool is_self = theirs->instance == instance_;
    if (round == rounds_ && (is_self || (theirs->has_leader && theirs->latest().is(latest()))))
      peers_.at(where).is_loyal = true;
    if (!is_self && asked.from.latest().is(latest())) note_meeting(*theirs);
  }
  peers_.at(where).is_asked = false;
}

template <environment Env>
void basic_node<Env>::ask_all_again() {
  ++rounds_;
  peers_.doubt_all();
  role_changed_.notify_all();
}

// --- before it follows

template <environment Env>
awaitable<void> basic_node<Env>::introduce(std::string where) {
  const question asked{own_summary(), {}};
  source_.reset();
  try {
    source_ = co_await detail::consult(program_, where, asked);
  } catch (const std::runtime_error&) {
    // The greeting meets the same refusal.
  }
  if (!source_) co_return;
  source_->address = where;
  if (source_->latest().database == latest().database) co_await note_own_loss({&*source_, 1});
  if (source_->latest().is(latest())) learn_rivals({&*source_, 1});  // its leader may be waiting in a conflict
  const std::string& next = source_->referral;
  if (next.empty() || next == options_.address || next == leader_address() || !asked.from.may_share_database(*source_))
    co_return;
  following_->prefer(next);
}

template <environment Env>
awaitable<std::optional<detail::identity>> basic_node<Env>::accept(const lineage& theirs, const address& where) {
  const bool is_known = knows_source(), is_fixed = options_.start == start_as::member;
  const bool knows_rules = state_.claim_kind() && source_ && detail::knows_rules(*source_) && source_->details;
  if (theirs.latest.rule && !knows_rules) throw error(fault::unavailable, "it has not answered this node's call");
  if (!is(phase::fetching)) {
    if ((is_fixed && !source_) || (is_known && !source_->leads())) throw error(fault::not_leader, "it does not lead");
    if (!theirs.latest.rule) check_options_of_source();
    if (const summary own = own_summary(); !succession::may_follow(own, theirs.latest)) {
      throw error(fault::refused, "it leads in epoch " + std::to_string(theirs.latest.epoch) +
                                      ", and this node has accepted " + own.highest().leader + " for epoch " +
                                      std::to_string(own.highest().epoch) + "; if that one is gone, promote a node");
    }
    if (knows_rules) check_own_entry(*source_->details, theirs.latest);
    supplies_ = was_leader_ = false;
    followers_.dismiss_all();
    note_deposed();
    const bool is_listed = std::count(options_.leaders.begin(), options_.leaders.end(), where) != 0;
    const bool is_first = !is_listed || role_->successor.address == where.to_string();  // at the next start
    role_->successor = theirs.latest;
    role_->successor.address = is_first ? where.to_string() : std::string();
    role_->rivals.clear();
    if (is_known) {
      tried_ = {source_->instance, theirs.latest.epoch};
      adopt(*source_);
    }
    if (!theirs.latest.rule) adopt_options_of_source();
  }
  const bool is_unfilled = log().last().index == 0 || role_->must_reach == detail::role::not_known;
  if (is_unfilled) role_->must_reach = is_known ? source_->leader.durable : position{theirs.latest.epoch, 0, 0};
  // The leader may count on its directory. Otherwise a full disk must not keep it from following.
  const bool must_store = is_unfilled || (theirs.latest.rule && !role_.has_stored_directory());
  awaitable<void> storing = must_store ? role_.store() : store_role();
  co_await std::move(storing);
  if (!knows_rules) co_return std::nullopt;
  co_return detail::identity{role_->directory, options_.address};
}

template <environment Env>
void basic_node<Env>::forget_directory() {
  draw_directory();
  program_.report({about::own_trouble, true,
                   "this node lacks records that it has acknowledged, and counts again once it has them"});
}

// Compares this node with what its next leader remembers. @throws error if a namesake is connected.
template <environment Env>
void basic_node<Env>::check_own_entry(const summary_details& of_leader, const claim& its_claim) {
  const std::optional<address> own = address::parse(options_.address);
  for (const known_follower& each : of_leader.followers) {
    // The leader knows this node by another address if its own is a wildcard, and then decides by itself.
    if (each.is_connected && own && !own->is_wildcard() && keeps_out(each.is, own_seat(), its_claim)) {
      throw error(fault::refused, "another follower has this id, " + options_.name + ", at " + each.is.address +
                                      "; give this one another");
    }
    if (each.is.directory != role_->directory) continue;
    if (each.acknowledged > log().last().index) forget_directory();
    return;
  }
}

template <environment Env>
awaitable<void> basic_node<Env>::truncate(const claim& source, index_t shared) {
  const summary own = own_summary();
  const truncation found = succession::truncation_for(own, source, shared);
  if (found == truncation::refused) {
    throw system_error(
        errc::diverged,
        "the leader of epoch " + std::to_string(source.epoch) + " lacks this node's writes after record " +
            std::to_string(shared) +
            ", and only a later epoch replaces them; force the promotion of the node whose writes are to stay");
  }
  const gate::holder frozen = co_await store_.snapshots().freeze();
  if (found == truncation::given_up || !store_.snapshots().can_rewind_to(shared)) {
    co_await program_.give_up(shared);
  } else if (own.log.last_write.index > shared) {
    const std::string saved = co_await store_.save_records_after(shared);
    // Its last leader may have begun the epoch of a forced promotion too.
    const bool may_be_acknowledged = source.lossy_epoch() > std::min(own.log.last_write.epoch, latest().lossy_epoch());
    program_.report({about::divergence, may_be_acknowledged,
                     "the leader lacks the records after " + std::to_string(shared) + "; they are saved in " + saved +
                         (may_be_acknowledged ? "" : ", and none of them was acknowledged")});
  }
  if (!store_.snapshots().can_rewind_to(shared) && (latest().rule || source.rule)) {
    draw_directory();
    co_await role_.store();
  }
  co_await store_.truncate(shared);
}

template <environment Env>
awaitable<void> basic_node<Env>::start_over() {
  store_.snapshots().abandon_install();
  draw_directory();
  co_await store_.truncate(0);
  co_await store_.settle();
  if (!is(phase::following)) co_return;
  role_->promised = role_->successor = {};
  role_->rivals.clear();
  core_ = succession(rules(), {}, false);
}

}  // namespace lockstep::shipping
