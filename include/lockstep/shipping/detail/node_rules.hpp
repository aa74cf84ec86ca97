// How a shipping leader changes its members and min_followers. See shipping/rule.hpp and shipping/node.hpp.
//
// Options, arriving followers and retire() only propose. The leader appends a claim with the new rule, and takes no
// write until that is confirmed. So its epoch is never more than one ahead of the last that its successor must find.
#pragma once

#include "lockstep/shipping/node.hpp"

namespace lockstep::shipping {

// A member that is absent, although a node of its name may be connected.
template <environment Env>
std::string basic_node<Env>::name_of_absent(const std::string& name) const {
  return followers_.is_connected(name) ? "the earlier " + name : name;
}

template <environment Env>
std::string basic_node<Env>::warning_of(const group_rule& made) const {
  if (made.overruled.empty()) return {};
  return "the change was forced, so do not promote these members before they have followed again: " +
         detail::names_of(made.overruled, [this](const std::string& name) { return name_of_absent(name); });
}

template <environment Env>
std::size_t basic_node<Env>::followers_in_force() const {
  return static_cast<std::size_t>(latest().rule ? latest().rule->now.min_followers : role_->min_followers);
}

template <environment Env>
std::size_t basic_node<Env>::wanted_followers() const {
  return lowers_ ? options_.min_followers : std::max(options_.min_followers, followers_in_force());
}

template <environment Env>
void basic_node<Env>::report_lowering(std::uint64_t from, std::uint64_t to) {
  program_.report({about::own_trouble, true,
                   "min_followers is lowered from " + std::to_string(from) + " to " + std::to_string(to)});
}

template <environment Env>
origin basic_node<Env>::own_origin() const {
  if (latest().rule) return latest().rule->from;
  const epoch_t epoch = latest().epoch, step = options_.promotion_step;
  const bool is_noted = owns_latest() && role_->from.promoted_in != 0 && role_->from.promoted_in / step == epoch / step;
  return is_noted ? role_->from : origin{epoch, epoch};
}

template <environment Env>
seat basic_node<Env>::own_seat() const {
  return {options_.name, options_.address, role_->directory, options_.start == start_as::member};
}

template <environment Env>
std::vector<seat> basic_node<Env>::members() const {
  return latest().rule && followers_in_force() != 0 ? latest().rule->now.seats : std::vector<seat>();
}

// Whether the directory is a copy without its role, and has not followed since. The log's members are the original's.
template <environment Env>
bool basic_node<Env>::is_detached() const {
  if (!latest().rule || options_.start == start_as::member || !role_->others.empty()) return false;
  const auto is_own = [this](const seat& it) {
    return it.directory == role_->directory || (it.name == options_.name && it.address == options_.address);
  };
  const std::vector<seat> all = members();
  return !all.empty() && std::none_of(all.begin(), all.end(), is_own);
}

// --- what the leader proposes

template <environment Env>
roster basic_node<Env>::wanted_roster() const {
  roster next{wanted_followers(), members()};
  if (next.min_followers == 0) return {};
  const auto is_unlisted = [this](const seat& it) {
    const auto names_it = [&it](const auto& each) { return each.first == it.name; };
    return it.is_listed && it.name != options_.name && !followers_.is_connected(it.name) &&
           (options_.start == start_as::member || !options_.rivals.empty()) &&
           std::none_of(options_.rivals.begin(), options_.rivals.end(), names_it);
  };
  if (!next.has(role_->directory)) take_seat(next, own_seat());
  for (const seat& each : followers_.identified()) {
    const bool may_join = next.seats.size() < detail::most_members && followers_.has_caught_up(each);
    if ((may_join || next.has(each.directory)) && each.directory != role_->directory) take_seat(next, each);
  }
  if (next.seats.size() - static_cast<std::size_t>(std::count_if(next.seats.begin(), next.seats.end(), is_unlisted)) >
      next.min_followers)
    std::erase_if(next.seats, is_unlisted);
  std::erase_if(next.seats, [this](const seat& it) { return it.directory == retiring_; });
  return next;
}

// The members that follow now, or have just answered and are about to.
template <environment Env>
std::vector<seat> basic_node<Env>::present_members() const {
  std::vector<seat> all = followers_.identified();
  all.push_back(own_seat());
  if (env_.now() < expected_until_) all.insert(all.end(), expected_.begin(), expected_.end());
  return all;
}

template <environment Env>
void basic_node<Env>::expect_members(const std::vector<summary>& answers) {
  expected_.clear();
  for (const summary& each : answers) {
    if (each.details && detail::knows_rules(each))
      expected_.push_back(followers_.seat_for(each.name, each.address, each.details->directory));
  }
  expected_until_ = saturating_add(env_.now(), options_.request_timeout);
}

// @return the rule of the claim that this leader must append now, if any.
template <environment Env>
std::optional<group_rule> basic_node<Env>::plan_change() {
  if (!is_writer_ || !is(phase::leading) || goes_by_options()) return std::nullopt;
  const roster wanted = wanted_roster();
  if (!latest().rule) return wanted.min_followers == 0 ? std::nullopt : std::optional(group_rule{wanted});

  const group_rule& last = *latest().rule;
  const bool is_confirmed = store_.is_confirmed();
  const std::vector<seat> present = present_members();
  std::vector<stored_copy> reached;
  reached.reserve(present.size());
  for (const seat& each : present) reached.push_back({&each, 1});
  const auto is_unmet = [&reached](const roster& it) { return it.stored_by(reached) == 0; };
  group_rule next = last.followed_by(wanted, is_confirmed);

  const auto is_overruled = [&](const roster& it) {
    const bool is_lowered = may_force_ && it.min_followers > wanted.min_followers;
    return is_unmet(it) && (is_lowered || it.has(retiring_));
  };
  if (std::any_of(next.before.begin(), next.before.end(), is_overruled)) {
    if (!is_confirmed) next.overruled = last.overruled;
    next.overrule(present);
    return next;
  }
  if (!is_confirmed) return std::nullopt;
  const bool differs = wanted != last.now && (wanted.min_followers != 0 || last.now.min_followers != 0);
  // A claim that cannot be confirmed would stop the writes for nothing, unless they must stop anyway.
  const bool is_urgent = wanted.min_followers > last.now.min_followers || !last.now.has(role_->directory);
  if (differs && (is_urgent || next.stored_by(reached, false) != 0)) return next;
  return needs_epoch_ ? std::optional(last.followed_by(last.now, true)) : std::nullopt;
}

// Call it whenever the answer of plan_change() may have changed.
template <environment Env>
void basic_node<Env>::review_rule() {
  if (store_.is_confirmed() && followers_in_force() <= options_.min_followers) lowers_ = may_force_ = false;
  if (!is_writer_) return;
  if (goes_by_options()) review_options();
  if (const bool must = plan_change().has_value(); std::exchange(must_change_, must) != must) note_change();
  // The operator has judged the members as they were at this start. A later partition must force nothing.
  if (!must_change_ && env_.now() >= expected_until_) may_force_ = false;
}

// --- changing the rule

// The followers must have no record that this leader could still lose, or two claims could get one epoch.
template <environment Env>
awaitable<void> basic_node<Env>::change_rule() {
  co_await log().sync();
  const error_code cancelled = co_await promising_.wait_until_empty();
  if (cancelled) throw system_error(cancelled);
  std::optional<group_rule> next = log().acked() == log().last() ? plan_change() : std::nullopt;
  if (!next) co_return review_rule();
  const std::size_t followers_before = followers_in_force();
  const std::vector<seat> members_before = members();
  next->from = own_origin();
  bool is_refused = false;
  try {
    append_claim(latest().epoch + 1, next);
  } catch (const system_error& why) {
    if (store_.has_failed()) throw;
    (void)note_write_failure(why, 0);
    is_refused = true;
  }
  if (is_refused) co_return co_await sleep_for(env_, std::chrono::seconds(1));
  write_failure_.reset();
  needs_epoch_ = false;
  inherited_ = log().last().index;
  was_changing_ = true;
  report_change(followers_before, *next);
  for (const seat& each : members_before) {
    if (followers_in_force() != 0 && !seat_named(next->now.seats, each.name)) role_->others.erase(each.name);
  }
  for (const seat& each : followers_.identified()) {
    if (next->now.has(each.directory)) peers_.learn(each.name, each.address);
  }
  followers_.require(followers_in_force(), own_seat(), state_.at().index);
  review_rule();
  ask_all_again();
  note_change();
  co_await log().sync();
  followers_.count_acks();
}

template <environment Env>
void basic_node<Env>::report_change(std::uint64_t followers_before, const group_rule& made) {
  const std::uint64_t now = made.now.min_followers;
  const std::string counted = now == 0 ? "" : ", with the members " + detail::names_of(made.now.seats, &seat::name);
  program_.report(
      {about::leader, false,
       "epoch " + std::to_string(latest().epoch) + " has min_followers = " + std::to_string(now) + counted});
  if (now < followers_before) report_lowering(followers_before, now);
  if (!made.overruled.empty()) program_.report({about::leader, true, warning_of(made)});
}

template <environment Env>
awaitable<std::string> basic_node<Env>::retire(std::string name) {
  co_await comparison();
  if (!is(phase::leading)) throw not_leader();
  if (options_.start == start_as::member) throw error(fault::refused, "the options list the members; edit those");
  if (name == options_.name) throw error(fault::refused, name + " leads; promote another node first");
  if (retiring_ != 0) throw error(fault::unavailable, "another member is being retired");
  const std::vector<seat> before = members();
  const seat* const place = seat_named(before, name);
  const std::uint64_t directory = place ? place->directory : 0;  // a namesake may be waiting for the seat
  const auto counts = [&] { return has_seat(members(), directory); };
  if (!counts() && !peers_.by_name().contains(name)) throw error(fault::refused, name + " is not a member");
  if (counts() ? followers_.counts(name) : followers_.is_connected(name))
    throw error(fault::refused, name + " is connected, and would join again; stop it");
  const roster wanted = wanted_roster();
  if (counts() && wanted.seats.size() - (wanted.has(directory) ? 1 : 0) <= wanted.min_followers) {
    throw error(fault::refused, "a write needs " + std::to_string(wanted_followers()) + " followers, and fewer would " +
                                    "remain; start another follower first, or lower min_followers");
  }
  const time_point deadline = saturating_add(env_.now(), options_.request_timeout);
  retiring_ = directory;
  review_rule();
  const auto is_done = [&] { return !counts() && !is_changing(); };
  first_failure failure;
  while (is(phase::leading) && !is_done() && env_.now() < deadline && !failure.has_failed())
    co_await failure.of(store_.wait_for_change(deadline));
  retiring_ = 0;
  failure.rethrow();
  review_rule();
  if (counts()) throw error(fault::unavailable, "too few members are connected to store the change");
  if (!is(phase::leading) || !store_.is_confirmed())
    throw error(fault::outcome_unknown, "too few members have stored the change; outcome unknown");
  std::string warning = directory != 0 ? warning_of(*latest().rule) : std::string();
  if (!followers_.is_connected(name)) role_->others.erase(name);
  ask_all_again();
  co_await store_role();
  co_return warning;
}

}  // namespace lockstep::shipping
