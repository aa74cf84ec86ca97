// How a shipping node starts, stops, writes as a leader and admits its followers. See shipping/node.hpp.
#pragma once

#include "lockstep/shipping/node.hpp"

namespace lockstep::shipping {

template <environment Env>
basic_node<Env>::basic_node(Env& env, node_options options, state& data, basic_program<Env>& around)
    : env_(env),
      options_(std::move(options)),
      state_(data),
      program_(around),
      store_(env, options_, data, around),
      followers_(env, options_, store_, around),
      role_changed_(env),
      tasks_(env.get_executor()) {
  service_.on(meet_method, [this](const standing& other) { return meet(other); });
  service_.on(last_method, [this](rpc_nothing) { return answer(tell_last()); });
  service_.on(hand_over_method, [this](const claim& successor) { return answer(yield_to(successor)); });
}

template <environment Env>
awaitable<void> basic_node<Env>::open(mend_options<Env> mending) {
  mending.names = {"snapshot", "log"};
  mending.on_damage = [this](const std::string& text) { program_.report({about::own_trouble, true, text}); };
  const open_attempt attempt = [this] { return store_.try_open(); };
  const std::uint64_t repairs = co_await open_or_mend(env_, mending, attempt);
  repairs_ = repairs;
  following_.emplace(env_, options_, store_, state_, program_);
  first_failure failure;
  co_await failure.of(take_role());
  if (failure.has_failed()) co_await failure.of(store_.close());
  failure.rethrow();
}

template <environment Env>
awaitable<void> basic_node<Env>::take_role() {
  if (const auto stored = map_file(env_, options_.directory + "/successor")) {
    const std::optional<claim> found = read_value<claim>(stored->bytes());
    if (!found) throw system_error(errc::corrupt, options_.directory + "/successor");
    successor_ = *found;
    co_await sync_names(env_, options_.directory);  // the last process may have died right after the rename
  }
  const start_as start = options_.start;
  const bool is_new = latest().database == 0, has_led = latest().leader == options_.name;
  if (start == start_as::leader && !is_new && !has_led) {
    throw error(fault::invalid, "the last leader of this data is " + latest().leader + "; start " + options_.name +
                                    " as a follower, and promote it");
  }
  const bool begins =
      start == start_as::new_leader ? !successor_.outranks(latest()) : start == start_as::leader && is_new;
  if (begins) co_await begin_epoch(latest().epoch + 1);
  is_leader_ = start == start_as::member ? has_led : start != start_as::follower;
  if (start == start_as::member && is_leader_) unasked_ = options_.rivals.size();
  if (!is_leader_) following_->start();
}

template <environment Env>
awaitable<void> basic_node<Env>::begin_epoch(epoch_t epoch) {
  const claim own{latest().database != 0 ? latest().database : env_.random() | 1, epoch, options_.name,
                  options_.address};
  byte_buffer payload;
  const record_kind kind = state_.write_claim(own, payload);
  const position at = log().append(epoch, payload.view(), kind);
  co_await log().sync();
  while (state_.at().index < at.index && store_.apply_some()) continue;
  program_.report({about::leader, false, "leading in epoch " + std::to_string(epoch)});
}

template <environment Env>
awaitable<void> basic_node<Env>::run() {
  tasks_.spawn(store_.keep_applying());
  tasks_.spawn(store_.snapshots().run([this] { return followers_.needed_after(); },
                                      [this] { return program_.cannot_snapshot(*store_.snapshots().failure()); }));
  tasks_.spawn(store_.scrubber().run());
  tasks_.spawn(play_role());
  for (const auto& [name, where] : options_.rivals) tasks_.spawn(look_for_rival(name, where));
  co_await tasks_.join_passing_cancellation();
}

template <environment Env>
awaitable<void> basic_node<Env>::close_parts() {
  following_->stop();
  store_.notify();
  first_failure failure;
  if (is_leader_ && !tasks_.cancelled() && !store_.has_failed()) co_await failure.of(followers_.let_finish());
  is_closed_ = true;
  followers_.dismiss_all();
  tasks_.cancel();
  co_await failure.of(tasks_.join());
  co_await failure.of(store_.close());
  failure.rethrow();
}

template <environment Env>
awaitable<void> basic_node<Env>::play_role() {
  const auto must_follow = [this] {
    return options_.start == start_as::member && is_fenced() && successor_leads_ && !is_succeeding_ &&
           !closing_.has_begun();
  };
  for (;;) {
    store_.apply_before_sync(!is_leader_ && options_.applies_before_sync);
    co_await following_->run();
    while (!is_promoted_ && !must_follow()) (void)co_await role_changed_.wait(time_point::max());
    if (is_promoted_) {
      co_await store_.settle();
      if (latest().database == 0 && is_succeeding_) {
        throw system_error(errc::diverged, "promoted while it gave up its copy; start it again as a follower");
      }
      co_await begin_epoch(std::max(next_epoch(), succession_.epoch));
    } else {
      following_->start();
    }
    is_leader_ = std::exchange(is_promoted_, false);
    successor_leads_ = awaits_successor_ = false;
    note_change();
  }
}

template <environment Env>
void basic_node<Env>::become_leader() {
  is_promoted_ = true;
  following_->stop();
  role_changed_.notify_all();
}

template <environment Env>
void basic_node<Env>::note_change() {
  role_changed_.notify_all();
  store_.notify();
  program_.changed();
}

// --- the leader

template <environment Env>
void basic_node<Env>::require_writable() const {
  if (!leads()) throw not_leader();
  if (closing_.has_begun()) throw error(fault::unavailable, options_.name + " is stopping");
  if (unasked_ != 0) throw error(fault::unavailable, options_.name + " asks the others whether it still leads");
  if (followers_.count() < options_.min_followers) {
    throw error(fault::unavailable, "a write needs " + std::to_string(options_.min_followers) + " followers, and " +
                                        std::to_string(followers_.count()) + " are connected");
  }
  if (!store_.trouble().empty()) throw error(fault::unavailable, store_.trouble());
}

template <environment Env>
awaitable<position> basic_node<Env>::commit(std::span<const bytes_view> payload, record_kind kind) {
  std::size_t bytes = 0;
  for (const bytes_view each : payload) bytes += each.size();
  position at;
  try {
    while (!log().has_room_for(log_format::record_bytes(bytes))) co_await log().make_room();
    require_writable();
    at = log().append(latest().epoch, payload, kind);
  } catch (const system_error& why) {
    throw error(fault::unavailable, note_write_failure(why, bytes));
  }
  co_await acknowledged(at, bytes);
  co_return at;
}

template <environment Env>
awaitable<void> basic_node<Env>::commit_many(std::span<const bytes_view> payloads, std::vector<position>& appended) {
  appended.clear();
  try {
    require_writable();
    for (const bytes_view each : payloads) appended.push_back(log().append(latest().epoch, each));
  } catch (const std::runtime_error&) {
    // commit() waits for room, or reports the reason.
  }
  if (!appended.empty()) co_await acknowledged(appended.back(), payloads.front().size());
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
awaitable<void> basic_node<Env>::acknowledged(position at, std::size_t bytes) {
  try {
    co_await log().durable(at.index);
  } catch (const system_error& why) {
    throw error(fault::outcome_unknown, note_write_failure(why, bytes) + "; outcome unknown");
  }
  write_failure_.reset();
  try {
    while (state_.at().index < at.index && store_.apply_some()) continue;
  } catch (const system_error& why) {  // keep_applying() meets it too
    throw error(fault::outcome_unknown, std::string("cannot write: ") + why.what() + "; outcome unknown");
  }
  bool is_acknowledged = is_leader_ && state_.at().index >= at.index;
  if (is_acknowledged && options_.min_followers != 0) is_acknowledged = co_await followers_.acknowledge(at.index);
  if (is_acknowledged) co_return;
  throw error(fault::outcome_unknown,
              "the leader has the write, but too few followers have acknowledged it; outcome unknown");
}

template <environment Env>
awaitable<void> basic_node<Env>::admit(std::string name, claim theirs) {
  const standing follower{theirs, false};
  (void)co_await meet(follower);
  if (!ships() || theirs.outranks(latest())) throw not_leader();
  if (name == options_.name) throw error(fault::invalid, "the follower has the leader's id");
  if (theirs.database != 0 && theirs.database != latest().database) {
    throw error(fault::other_history, options_.name + " has another database, or has lost its data; promote the " +
                                          "follower, or give it an empty directory");
  }
}

template <environment Env>
awaitable<void> basic_node<Env>::serve(std::string name, basic_channel<Env>& to) {
  if (ships()) co_await followers_.serve(std::move(name), to);
}

// --- state

template <environment Env>
std::string basic_node<Env>::leader_address() const {
  if (!is_leader_) return following_->leader_address();
  return leads() ? options_.address : successor_.address;
}

template <environment Env>
error basic_node<Env>::not_leader() const {
  return {fault::not_leader, options_.name + " is not the leader; the leader is at " + leader_address()};
}

template <environment Env>
std::string basic_node<Env>::why_fenced() const {
  const std::string fact = successor_.leader + " leads since epoch " + std::to_string(successor_.epoch);
  return options_.start == start_as::member ? fact
                                            : fact + "; restart this node as a follower of " + successor_.address;
}

// The failure must pass by itself, because a load balancer sends an unready node no write that could clear it.
template <environment Env>
std::optional<system_error> basic_node<Env>::write_failure() {
  if (!write_failure_) return std::nullopt;
  if (!is_disk_full(write_failure_->code())) {
    return env_.now() - write_failed_at_ < std::chrono::seconds(30) ? write_failure_ : std::nullopt;
  }
  try {
    basic_new_file<Env> probe(env_, options_.directory + "/room.tmp");
    probe.reserve(refused_bytes_ + 2 * log_format::segment_header_bytes);
    probe.remove();
    return std::nullopt;
  } catch (const system_error&) {
    return write_failure_;
  }
}

template <environment Env>
std::string basic_node<Env>::not_ready() {
  if (is_fenced()) return "fenced: " + why_fenced();
  if (!store_.trouble().empty()) return store_.trouble();
  if (const auto failed = write_failure()) return std::string("cannot write: ") + failed->what();
  if (!is_leader_ && !following_->is_connected()) return "no leader: " + following_->trouble();
  if (!is_leader_ && !following_->has_caught_up()) return "this node lacks records of its leader";
  if (!store_.is_readable()) return "this node restores its state";
  try {
    if (is_leader_) require_writable();
  } catch (const error& why) {
    return why.what();
  }
  return {};
}

}  // namespace lockstep::shipping
