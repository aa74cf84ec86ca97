// What a shipping node does while its group may have members of earlier releases: it goes by its options, and answers
// their calls. detail/older_peers.hpp has the part on the wire.
#pragma once

#include "lockstep/shipping/node.hpp"

namespace lockstep::shipping {

// --- a group that goes by its options

template <environment Env>
bool basic_node<Env>::goes_by_options() const {
  return !latest().rule && (!state_.claim_kind() || role_->has_older_members);
}

// A higher number lets a successor ask fewer members, which is safe only once they have the earlier writes.
template <environment Env>
void basic_node<Env>::require_followers(std::uint64_t count) {
  if (count < role_->min_followers) report_lowering(role_->min_followers, count);
  const bool rises = count > std::exchange(role_->min_followers, count);
  const bool was_known = std::exchange(knows_min_followers_, true);
  if (rises && was_known && !was_leader_) role_->must_reach = detail::role::not_known;
}

template <environment Env>
std::string basic_node<Env>::other_guarantee(const summary& other) const {
  return other.name + " has min_followers = " + std::to_string(other.min_followers) + ", and " + options_.name +
         " has " + std::to_string(options_.min_followers);
}

// For a role's file that is new, or of 0.4.0. A lineage that begins after record 1 is that of a restored backup.
template <environment Env>
void basic_node<Env>::complete_older_role() {
  const std::vector<position>& claims = leaders().epochs;
  role_->has_older_members = log().last().index != 0 && (claims.empty() || claims.front().index == 1);
  role_->proposed = role_->min_followers;
}

template <environment Env>
void basic_node<Env>::note_older_member() {
  if (!latest().rule) role_->has_older_members = true;
}

// These two are for a follower whose next leader has no rule.
template <environment Env>
void basic_node<Env>::check_options_of_source() const {
  const bool must_agree = options_.start == start_as::member && knows_source() && source_->goes_by_options();
  if (must_agree && source_->min_followers != options_.min_followers)
    throw error(fault::refused, other_guarantee(*source_));
}

template <environment Env>
void basic_node<Env>::adopt_options_of_source() {
  role_->has_older_members = !knows_source() || detail::shows_older_member(*source_);
  if (knows_source() && source_->goes_by_options()) require_followers(source_->min_followers);
}

// --- when its leader begins to record rules

// The members that this leader knows of, except those that follow it now and know rules.
template <environment Env>
std::string basic_node<Env>::older_members() const {
  std::map<std::string, std::string> known = peers_.by_name();
  for (const seat& each : followers_.identified()) {
    if (followers_.has_caught_up(each)) known.erase(each.name);
  }
  return detail::names_of(known, [](const auto& each) { return each.first; });
}

template <environment Env>
bool basic_node<Env>::has_only_new_members() const {
  const std::size_t present = followers_.identified().size();
  return present == followers_.count() && present >= std::max<std::size_t>(wanted_followers(), 1) &&
         older_members().empty();
}

// A member that is gone for good would keep the rule out of the log unnoticed.
template <environment Env>
void basic_node<Env>::report_older_members() {
  if (!is_writer_ || !goes_by_options() || !state_.claim_kind() || min_followers() == 0) return;
  const std::string names = older_members();
  if (env_.now() - started_at_ < std::chrono::seconds(10) || names.empty()) return;
  if (std::exchange(has_reported_older_, true)) return;
  program_.report({about::leader, true,
                   "the log cannot record min_followers until these members follow with this release: " + names});
}

template <environment Env>
void basic_node<Env>::review_options() {
  if (state_.claim_kind() && has_only_new_members()) role_->has_older_members = false;
  if (!goes_by_options() || role_->min_followers == wanted_followers()) return;
  require_followers(wanted_followers());
  followers_.require(followers_in_force(), own_seat(), state_.at().index);
}

// --- the calls of 0.3.0

template <environment Env>
awaitable<standing> basic_node<Env>::meet(standing other) {
  standing own{latest(), leads() || (own_summary().is_candidate() && !other.leads)};
  if (was_leader_) own.latest.address = options_.address;
  summary theirs = detail::legacy_summary(other, other.leads ? other.latest.address : std::string());
  const bool must_store = !is_closed_ && other.latest.database == latest().database && note_meeting(theirs);
  if (must_store) co_await store_role();
  co_return own;
}

template <environment Env>
awaitable<position> basic_node<Env>::tell_last() {
  if (closing_.has_begun()) throw error(fault::unavailable, options_.name + " is stopping");
  co_return state_.at();
}

template <environment Env>
awaitable<handed_over> basic_node<Env>::yield_to(claim successor) {
  if (!was_leader_) throw not_leader();
  if (successor.database != latest().database || successor.leader == options_.name) {
    throw error(fault::invalid, "the successor is no follower of " + options_.name);
  }
  const claim highest = own_summary().highest();
  const bool is_repeated = !leads() && highest.leader == successor.leader && highest.epoch > latest().epoch;
  const bool is_whole = leads() || is_repeated;
  successor.epoch = is_repeated ? highest.epoch : core_.epoch_after(std::max(highest.epoch, role_->successor.epoch));
  co_await promise(successor);
  if (!core_.promised().is(successor)) require({step::to::refuse, obstacle::other_candidate});
  supplies_ = true;
  co_return handed_over{successor.epoch, log().last(), is_whole};
}

}  // namespace lockstep::shipping
