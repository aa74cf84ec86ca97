// How a shipping node writes as a leader, and admits its followers. See shipping/node.hpp.
#pragma once

#include "lockstep/shipping/node.hpp"

namespace lockstep::shipping {

template <environment Env>
void basic_node<Env>::require_writable() const {
  if (!leads()) throw not_leader();
  if (closing_.has_begun()) throw error(fault::unavailable, options_.name + " is stopping");
  if (!draining_.empty()) throw error(fault::unavailable, options_.name + " hands over");
  if (is(phase::comparing)) throw error(fault::unavailable, options_.name + " asks the others whether it still leads");
  if (followers_.counting() < min_followers()) throw error(fault::unavailable, missing_followers());
  if (is_unreachable_) throw error(fault::unavailable, lockstep::detail::why_not_ready(env_, false, {}));
  if (!store_.trouble().empty()) throw error(fault::unavailable, store_.trouble());
  if (followers_.are_silent()) throw error(fault::unavailable, "too few followers have this leader's records");
  if (must_change_ && write_failure_)
    throw error(fault::unavailable, std::string("cannot write: ") + write_failure_->what());
  if (is_changing()) throw error(fault::unavailable, "too few members have stored this leader's epoch");
}

template <environment Env>
std::string basic_node<Env>::missing_followers() const {
  const std::size_t connected = followers_.count(), counting = followers_.counting();
  std::string text = "a write needs " + std::to_string(min_followers()) + " followers, and " +
                     std::to_string(connected) + " are connected";
  if (counting == connected) return text;
  text += "; only " + std::to_string(counting) + " of them count. A new one must catch up";
  std::vector<seat> absent = members();
  std::erase_if(absent, [this](const seat& it) { return it.name == options_.name || followers_.counts(it.name); });
  if (absent.empty()) return text;
  const auto name_of = [this](const seat& it) { return name_of_absent(it.name); };
  text += ", and enough members must store that it joins; absent: " + detail::names_of(absent, name_of) +
          ". Start or retire them";
  return text;
}

// Whether a write need only wait for a change that is making progress.
template <environment Env>
bool basic_node<Env>::awaits_change() const {
  if (!is_changing() || !is(phase::leading) || closing_.has_begun() || !store_.trouble().empty()) return false;
  if (must_change_) return !write_failure_ && !is_stalled();
  return !followers_.are_silent() && (!store_.holds() || followers_.can_confirm());
}

template <environment Env>
awaitable<void> basic_node<Env>::change_within(time_point deadline) {
  while (awaits_change() && env_.now() < deadline)
    co_await store_.wait_for_change(std::min(deadline, env_.now() + patrol_interval));
}

template <environment Env>
awaitable<void> basic_node<Env>::become_current() {
  co_await comparison();
  if (!is_current()) co_await change_within(time_point::max());
  if (!leads()) throw not_leader();
  if (!is_current()) require_writable();
}

// No write must wait for its turn behind records that do not move.
template <environment Env>
void basic_node<Env>::update_intake() {
  intake_.set_leading(moves_records());
}

template <environment Env>
bool basic_node<Env>::moves_records() const {
  return is_writer_ && !closing_.has_begun() && !is_changing() && !is_unreachable_ && store_.trouble().empty() &&
         followers_.counting() >= min_followers() && !followers_.are_silent();
}

template <environment Env>
awaitable<position> basic_node<Env>::commit_until(time_point deadline, std::span<const bytes_view> payload,
                                                  record_kind kind) {
  std::size_t bytes = 0;
  for (const bytes_view each : payload) bytes += each.size();
  const bool is_patient = options_.start != start_as::member;  // a member has stamped the record, and tries again
  if (is_patient && is(phase::comparing)) co_await comparison_within(deadline - env_.now());
  if (is_patient && is_changing()) co_await change_within(deadline);
  position at;
  try {
    require_writable();
    room_claim room(room_, bytes);
    if (!room.try_enter(env_.now())) {
      const std::function<bool()> is_stuck = [this] { return !moves_records(); };
      const replicated::group_answer granted = co_await room.wait(deadline, &is_stuck);
      require_writable();
      if (granted.is_busy) throw error(fault::unavailable, overloaded_text);
      if (!granted.ok()) throw detail::no_room_error();
    }
    while (!log().has_room_for(log_format::record_bytes(bytes))) {
      require_writable();
      if (env_.now() >= deadline) throw error(fault::unavailable, lockstep::detail::stalled_disk_text);
      if (disk_waits_.is_running()) {
        (void)co_await disk_waits_.wait_for_room(deadline);
      } else {
        co_await log().make_room();
      }
      if (is_patient && is_changing()) co_await change_within(deadline);
    }
    require_writable();
    at = log().append(latest().epoch, payload, kind);
    room_.on_applied(bytes);
  } catch (const system_error& why) {
    throw error(fault::unavailable, note_write_failure(why, bytes));
  }
  co_await acknowledged(at, bytes, deadline);
  co_return at;
}

template <environment Env>
awaitable<void> basic_node<Env>::commit_many(std::span<const bytes_view> payloads, std::vector<position>& appended) {
  if (append(payloads, appended) != 0)
    co_await acknowledged(appended.back(), payloads.front().size(), time_point::max());
}

template <environment Env>
log_role basic_node<Env>::role() {
  log_role now;
  now.term = latest().epoch;
  now.promised = std::max(now.term, core_.promised().epoch);
  if (is(phase::leading)) now.tenure = tenures_ + now.term;  // a forced promotion of the leader raises only its epoch
  now.appends = is(phase::leading) && moves_records();
  now.has_state = store_.is_readable();
  return now;
}

template <environment Env>
bool basic_node<Env>::claim_room_now(std::size_t bytes) {
  if (!is(phase::leading) || !moves_records() || !draining_.empty()) return false;
  if (!room_claim(room_, bytes).try_enter(env_.now())) return false;
  room_.on_applied(bytes);
  return true;
}

template <environment Env>
bool basic_node<Env>::stage(std::span<const bytes_view> pieces, record_kind kind, std::size_t bytes) {
  try {
    (void)log().append(latest().epoch, pieces, kind);
    return true;
  } catch (const system_error& why) {
    if (why.code() != errc::overloaded && why.code() != errc::record_too_large) (void)note_write_failure(why, bytes);
    return false;
  }
}

template <environment Env>
std::size_t basic_node<Env>::append(std::span<const bytes_view> payloads, std::vector<position>& appended) {
  appended.clear();
  if (!claim_room_now(load_of(payloads).bytes + payloads.size() * log_format::record_bytes(0))) return 0;
  for (const bytes_view& each : payloads) {
    if (!stage({&each, 1}, data_record, each.size())) break;
    appended.push_back(log().last());
  }
  return appended.size();
}

template <environment Env>
bool basic_node<Env>::append(std::span<const bytes_view> pieces, record_kind kind) {
  const std::size_t bytes = load_of(pieces).bytes;
  return claim_room_now(bytes) && stage(pieces, kind, bytes);
}

template <environment Env>
awaitable<bool> basic_node<Env>::confirm(position last, time_point deadline) {
  try {
    co_await acknowledged(last, 0, deadline);
  } catch (const error&) {
    co_return false;
  } catch (const replicated::apply_failed&) {  // it stops the node too
    co_return false;
  }
  co_return true;
}

/// Call it in the handler of `why`. @return the text for the caller.
template <environment Env>
std::string basic_node<Env>::note_write_failure(const system_error& why, std::size_t bytes) {
  if (is_cancelled(why.code())) throw;
  write_failure_ = why;
  write_failed_at_ = env_.now();
  refused_bytes_ = bytes;
  return std::string("cannot write: ") + why.what();
}

template <environment Env>
awaitable<void> basic_node<Env>::acknowledged(position at, std::size_t bytes, time_point deadline) {
  const bool needs_followers = followers_.are_awaited() || (!is_writer_ && min_followers() != 0);
  const std::uint64_t truncations = log().rewinds(), tenure = tenures_;
  intake_.on_appended(at.index);
  try {
    while (deadline != time_point::max() && disk_waits_.is_running() &&
           log().acked().index < std::min(at.index, log().last().index)) {
      if (env_.now() >= deadline) throw error(fault::outcome_unknown, "the write is not durable yet; outcome unknown");
      (void)co_await disk_waits_.wait(deadline);
    }
    co_await log().durable(at.index);
  } catch (const system_error& why) {
    throw error(fault::outcome_unknown, note_write_failure(why, bytes) + "; outcome unknown");
  }
  write_failure_.reset();
  bool is_acknowledged = true;
  if (needs_followers) is_acknowledged = co_await followers_.acknowledge(at.index, deadline);
  try {
    while (state_.at().index < at.index) {
      if (!store_.has_backlog()) {
        if (!store_.apply_some()) break;
      } else if (env_.now() < deadline) {
        co_await store_.wait_for_change(deadline);
      } else {
        throw error(fault::outcome_unknown, "the write is not applied yet; outcome unknown");
      }
    }
  } catch (const system_error& why) {  // keep_applying() meets it too
    if (is_cancelled(why.code())) throw;
    throw error(fault::outcome_unknown, std::string("cannot write: ") + why.what() + "; outcome unknown");
  }
  if (is_acknowledged && state_.at().index >= at.index && truncations == log().rewinds() && tenure == tenures_) {
    has_acknowledged_ = is_writer_;
    co_return;
  }
  throw error(fault::outcome_unknown,
              "the leader has the write, but too few followers have acknowledged it; outcome unknown");
}

template <environment Env>
awaitable<void> basic_node<Env>::admit(std::string name, claim follower_claim) {
  co_await comparison();
  const standing follower{follower_claim, false};
  if (follower_claim.leader != name) (void)co_await meet(follower);
  const bool is_successor = supplies_ && name == core_.promised().leader;
  if (!ships() || (!is_successor && !is(phase::leading))) throw not_leader();
  if (!is_successor && follower_claim.outranks(latest()))
    throw error(fault::not_leader, options_.name + " is not the leader that this follower has accepted");
  if (needs_epoch_) throw error(fault::unavailable, options_.name + " cannot write the record that begins its epoch");
  if (name == options_.name) throw error(fault::invalid, "the follower has the leader's id");
  if (follower_claim.database != 0 && follower_claim.database != latest().database) {
    throw error(fault::other_history, options_.name + " has another database, or has lost its data; promote the " +
                                          "follower, or give it an empty directory");
  }
}

template <environment Env>
awaitable<void> basic_node<Env>::serve(std::string name, basic_channel<Env>& connection) {
  if (!ships()) co_return;
  co_await followers_.serve(std::move(name), connection);
  peers_.doubt_all();
  update_intake();
}

// The failure must pass by itself, because a load balancer sends an unready node no write that could clear it.
template <environment Env>
std::optional<system_error> basic_node<Env>::write_failure() {
  if (!write_failure_) return std::nullopt;
  if (!is_disk_full(write_failure_->code())) {
    return env_.now() - write_failed_at_ < std::chrono::seconds(30) ? write_failure_ : std::nullopt;
  }
  if (room_.is_full()) return write_failure_;
  try {
    basic_new_file<Env> probe(env_, options_.directory + "/room.tmp");
    probe.reserve(refused_bytes_ + 2 * log_format::segment_header_bytes);
    probe.remove();
    return std::nullopt;
  } catch (const system_error&) {
    return write_failure_;
  }
}

}  // namespace lockstep::shipping
