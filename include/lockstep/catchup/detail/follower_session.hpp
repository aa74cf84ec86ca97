// follower_session: the follower's end of one connection. The contract is in catchup/follower.hpp.
#pragma once

#include "lockstep/async/task_group.hpp"
#include "lockstep/async/uncancellable.hpp"
#include "lockstep/catchup/detail/copy_exchange.hpp"
#include "lockstep/catchup/detail/diverged_records.hpp"
#include "lockstep/catchup/follower_options.hpp"
#include "lockstep/env/sleep.hpp"
#include "lockstep/log/append_log.hpp"

#include <algorithm>
#include <chrono>
#include <exception>
#include <memory>
#include <optional>
#include <string>
#include <vector>

namespace lockstep::detail {

/// The objects that all sessions of one follower use.
template <environment Env>
struct follower_parts {
  Env& env;
  basic_append_log<Env>& log;
  follower_events& events;
  const follower_options options;
};

/// The state that outlives a session.
struct follower_progress {
  static constexpr duration least_patience = std::chrono::seconds(10);

  duration patience = least_patience;  ///< with a silent source
  catchup::lag_tracker lag;
  wall_time last_contact{};
  position start;  ///< where a source has told this follower to begin
  bool running = false;
  bool connected = false;
  bool caught_up = false;
};

/// Runs the coroutines receive(), acknowledge(), watch_silence() and, in pull mode, fetch().
/// The session lives in the frame of basic_follower::run(). Its destructor touches only the shared progress.
template <environment Env, class Stream = typename Env::stream>
class follower_session {
 public:
  follower_session(const follower_parts<Env>& parts, std::shared_ptr<follower_progress> progress,
                   basic_channel<Env, Stream>& connection)
      : env_(parts.env),
        log_(parts.log),
        events_(parts.events),
        options_(parts.options),
        channel_(connection),
        progress_(std::move(progress)),
        records_staged_(env_.get_executor()),
        fetch_answered_(env_.get_executor()),
        tasks_(env_.get_executor()) {
    progress_->running = true;
    channel_.track_flow();
  }
  follower_session(const follower_session&) = delete;
  follower_session& operator=(const follower_session&) = delete;
  ~follower_session() { progress_->running = progress_->connected = progress_->caught_up = false; }

  /// Follows the source until an error occurs, and throws it.
  awaitable<void> run() {
    tasks_.spawn(receive_or_repair());
    tasks_.spawn(acknowledge());
    if (pulls()) tasks_.spawn(fetch());
    if (channel_.options().idle_timeout == duration(0)) tasks_.spawn(watch_silence());
    co_await tasks_.join_passing_cancellation();
  }

 private:
  enum class phase {
    subscribing,
    accepted,  // until the first heartbeat
    following,
    receiving_snapshot,
  };
  enum class fetch_state { due, pending, found_nothing };

  // An atomic group that spans frames. It waits here, so that the log never has a part of it.
  struct held_group {
    std::vector<std::byte> records;  // verified
    position last;
    bool is_whole = false;
  };

  [[nodiscard]] bool pulls() const noexcept { return options_.mode == catchup::mode::pull; }
  [[nodiscard]] bool is_subscribing() const noexcept { return phase_ == phase::subscribing; }
  [[nodiscard]] bool is_accepted() const noexcept { return phase_ == phase::accepted || phase_ == phase::following; }

  void enter(phase next) noexcept {
    phase_ = next;
    reading_ = 0;
    held_ = held_group();
    fetch_ = fetch_state::due;
    progress_->connected = is_accepted();
    progress_->caught_up = false;
  }

  // Damage in this log can stop the repair of a divergence. The source then never accepts a subscription, so the
  // scrubber needs this connection before it ends.
  awaitable<void> receive_or_repair() {
    try {
      co_await receive();
    } catch (const system_error& error) {
      if (!options_.scrubber || reading_ == 0 || !needs_other_copy(error)) throw;
      offer_copy(copy_, env_, channel_, options_.scrubber);
      tasks_.spawn(repair_and_throw(std::current_exception()));
    }
    is_listening_ = true;
    for (;;) {
      const frame_view frame = co_await channel_.receive();
      if (frame.kind == static_cast<std::uint8_t>(catchup::message::copy)) pass_copy(copy_, frame.payload);
    }
  }

  awaitable<void> repair_and_throw(std::exception_ptr damage) {
    (void)co_await options_.scrubber->repair(reading_);
    std::rethrow_exception(damage);
  }

  awaitable<void> receive() {
    co_await subscribe();
    for (;;) {
      is_listening_ = true;
      const frame_view frame = co_await channel_.receive();
      is_listening_ = false;
      progress_->last_contact = env_.wall_now();
      check_not_rewound();
      switch (static_cast<catchup::message>(frame.kind)) {
        case catchup::message::records: {  // the hot path, so it has no coroutine of its own
          check_requested(frame.payload);
          const index_t first = log_.last().index + 1;
          const std::size_t bytes = held_.records.size() + frame.payload.size();
          for (bytes_view rest = frame.payload; !stage_records(rest);) co_await log_.make_room();
          if (bytes != held_.records.size()) events_.received(first, log_.last().index, bytes - held_.records.size());
          if (pulls() && (frame.flags & catchup::continues_flag) == 0) end_fetch(fetch_state::due);
          break;
        }
        case catchup::message::heartbeat: on_heartbeat(frame); break;
        case catchup::message::accepted: on_accepted(frame); break;
        case catchup::message::start: co_await on_start(frame.payload); break;
        case catchup::message::probe: co_await on_probe(frame.payload); break;
        case catchup::message::diverged: co_await on_diverged(frame); break;
        case catchup::message::snapshot: co_await on_snapshot(frame); break;
        case catchup::message::ask_progress: co_await on_ask_progress(frame.payload); break;
        case catchup::message::snapshot_chunk: co_await on_snapshot_chunk(frame.payload); break;
        case catchup::message::snapshot_end: co_await on_snapshot_end(frame.payload); break;
        case catchup::message::copy_request: on_copy_request(frame.payload); break;
        case catchup::message::copy: pass_copy(copy_, frame.payload); break;
        case catchup::message::failed: throw_source_error(frame.payload);
        default:
          if (frame.kind < catchup::first_other_kind || !events_.other_frame(frame.kind, frame.payload))
            throw system_error(errc::malformed, "catch-up message " + std::to_string(frame.kind));
      }
    }
  }

  // Counts its own ticks, so that a pause of this process is no silence of the source.
  awaitable<void> watch_silence() {
    constexpr duration tick = std::chrono::seconds(1);
    const duration poll = pulls() ? std::max(options_.long_poll, duration(0)) : duration(0);
    duration silence{0};
    while (silence - poll < progress_->patience) {
      const std::uint64_t signs = channel_.signs_of_life();
      co_await sleep_for(env_, tick);
      const bool expects_message = is_listening_ && !(pulls() && may_fetch());
      silence = expects_message && signs == channel_.signs_of_life() ? silence + tick : duration(0);
    }
    progress_->patience *= 2;  // the source may only be slow, for example while it makes a snapshot
    throw system_error(errc::idle_timeout, "the source was silent for " + std::to_string(silence / tick) + " s");
  }

  // --- subscribing

  // The source takes the subscription's position as an acknowledgement, so that record must be durable.
  awaitable<void> subscribe() {
    enter(phase::subscribing);
    co_await log_.durable(log_.last().index);
    catchup::subscribe_message message;
    message.have = log_.last();
    message.base = subscribed_base_ = log_.base().index;
    subscribed_rewinds_ = log_.rewinds();
    message.mode = options_.mode;
    message.max_frame_bytes = channel_.options().max_frame_bytes;
    acknowledged_ = message.have.index;
    progress_->lag.has(acknowledged_);
    std::uint8_t flags = is_new() ? catchup::is_new_flag : frame_flag::none;
    if (partial_.name != 0) flags |= catchup::resumes_flag;
    subscribed_at_ = env_.now();
    co_await send_catchup(channel_, catchup::message::subscribe, message, catchup::supplies_id, flags);
  }

  [[nodiscard]] bool is_new() const noexcept { return log_.last() == progress_->start; }

  awaitable<void> on_start(bytes_view payload) {
    const auto message = decode_catchup<catchup::position_message>(payload, "start", is_subscribing() && is_new());
    const position base = message.position;
    if (base.index <= log_.last().index || base.epoch > max_epoch) throw system_error(errc::malformed, "start");
    co_await uncancellable(log_.reset(base));
    progress_->start = base;
    co_await subscribe();
  }

  // The source continues after the records that it has sent. If it is idle, no record would reveal that they are gone.
  void check_not_rewound() const {
    if (log_.rewinds() != subscribed_rewinds_) throw system_error(errc::log_rewound, log_.directory());
  }

  void on_accepted(const frame_view& frame) {
    const auto message = decode_catchup<catchup::position_message>(frame.payload, "accepted", is_subscribing());
    if (message.position != log_.last()) throw system_error(errc::malformed, "accepted another position");
    if (frame.id == catchup::supplies_id) offer_copy(copy_, env_, channel_, options_.scrubber);
    is_distant_ = env_.now() - subscribed_at_ >= std::chrono::milliseconds(2);
    enter(phase::accepted);
  }

  void on_copy_request(bytes_view payload) {
    const auto asked = decode_catchup<catchup::copy_request>(payload, "copy request");
    supplier_.answer(log_, channel_, asked, false, tasks_);
  }

  void reject_stale_source(epoch_t source_epoch) const {
    if (source_epoch >= log_.last().epoch) return;
    if (events_.follows_older_source()) return;
    throw system_error(errc::stale_epoch, "the source is at epoch " + std::to_string(source_epoch) + ", this log at " +
                                              std::to_string(log_.last().epoch) +
                                              ": the source was replaced by a later one, or restored from an "
                                              "older copy (to follow it anyway, begin with an empty directory here)");
  }

  [[noreturn]] static void throw_source_error(bytes_view payload) {
    const auto message = decode_catchup<catchup::failed_message>(payload, "failure");
    const auto code = static_cast<errc>(message.code);
    if (code == errc::snapshot_required) throw system_error(code, "the source has no snapshot");
    std::string why = message.code == 0 ? "an error" : make_error_code(code).message();
    if (message.at != 0) why += ", at record " + std::to_string(message.at);
    throw system_error(errc::remote_failure, "the source failed: " + why);
  }

  // --- following

  void check_requested(bytes_view records) const {
    if (phase_ != phase::following || records.empty() || (pulls() && fetch_ != fetch_state::pending)) {
      throw system_error(errc::malformed, "records that were not requested");
    }
  }

  // Verifies and stages records, and removes them from `records`. Returns false if the log has no room for all.
  bool stage_records(bytes_view& records) {
    try {
      if (!held_.records.empty()) continue_group(records);
      if (log_.append_encoded(records, channel_.read_buffer()) != log_codec::record_verdict::ok) hold_group(records);
    } catch (const system_error& error) {
      if (error.code() != errc::overloaded) throw;
    }
    records_staged_.notify_all();
    return records.empty() && !held_.is_whole;
  }

  void continue_group(bytes_view& records) {
    if (!held_.is_whole) hold_group(records);
    if (!held_.is_whole) return;
    bytes_view group = held_.records;
    const log_codec::record_verdict verdict = log_.append_encoded(group);
    if (verdict != log_codec::record_verdict::ok) reject_record(log_.last().index + 1, verdict);
    held_ = held_group();
  }

  // Moves records to held_, up to the end of their group or of the frame. Throws at a bad one.
  void hold_group(bytes_view& records) {
    const group_walk walk = walk_group(records, last_received());
    held_.is_whole = walk.verdict == log_codec::record_verdict::ok;
    if (!held_.is_whole && walk.bytes != records.size()) reject_record(walk.last.index + 1, walk.verdict);
    if (held_.records.size() + walk.bytes > log_.options().max_payload_bytes) {
      throw system_error(errc::record_too_large,
                         "the atomic group from record " + std::to_string(log_.last().index + 1));
    }
    held_.records.insert(held_.records.end(), records.data(), records.data() + walk.bytes);
    held_.last = walk.last;
    records = records.subspan(walk.bytes);
  }

  [[nodiscard]] const position& last_received() const noexcept {
    return held_.records.empty() ? log_.last() : held_.last;
  }

  [[noreturn]] static void reject_record(index_t index, log_codec::record_verdict verdict) {
    using log_codec::record_verdict;
    const bool damaged = verdict == record_verdict::bad_chain || verdict == record_verdict::bad_header ||
                         verdict == record_verdict::bad_padding;
    throw system_error(damaged ? errc::corrupt : errc::malformed,
                       "record " + std::to_string(index) + " from the source: " + log_codec::explain(verdict));
  }

  // Sends one acknowledgement for each group commit. The records may already be durable when this wakes up.
  awaitable<void> acknowledge() {
    for (;;) {
      while (!ack_is_due() && log_.acked().index >= log_.last().index) {
        const error_code ec = co_await records_staged_.wait();
        if (ec) throw system_error(ec);
      }
      co_await log_.durable(log_.last().index);
      if (!ack_is_due()) continue;  // the next subscription carries the position
      catchup::position_message message;
      message.position = log_.acked();
      acknowledged_ = message.position.index;
      update_caught_up();
      co_await send_catchup(channel_, catchup::message::ack, message);
    }
  }
  [[nodiscard]] bool ack_is_due() const noexcept { return is_accepted() && log_.acked().index > acknowledged_; }

  void on_heartbeat(const frame_view& frame) {
    const auto message = decode_catchup<catchup::heartbeat_message>(frame.payload, "heartbeat", is_accepted());
    const auto interval = std::chrono::seconds(std::min<std::uint64_t>(frame.id, 1'000'000));
    progress_->patience = follower_progress::least_patience + 2 * interval;
    reject_stale_source(message.last.epoch);
    progress_->lag.heard(message.last.index, std::chrono::nanoseconds(static_cast<std::int64_t>(message.clock_ns)));
    const bool first = phase_ == phase::accepted;
    if (first) {
      enter(phase::following);
      events_.subscribed(log_.last(), message.last.index);
    }
    events_.heartbeat_heard(message.last.index);
    update_caught_up();
    if (!pulls()) return;
    if (first) return end_fetch(fetch_state::due);
    if (message.last.index > last_received().index) return;  // records follow
    if (fetch_ != fetch_state::pending) throw system_error(errc::malformed, "an answer without a fetch");
    end_fetch(fetch_state::found_nothing);
  }

  void update_caught_up() {
    progress_->lag.has(log_.acked().index);
    const bool before = progress_->caught_up;
    progress_->caught_up = phase_ == phase::following && progress_->lag.records() == 0;
    if (progress_->caught_up && !before) events_.caught_up(log_.acked());
  }

  // --- pulling

  // Sends one fetch at a time.
  awaitable<void> fetch() {
    typename Env::timer timer(env_);
    for (;;) {
      while (!may_fetch()) {
        const error_code ec = co_await fetch_answered_.wait();
        if (ec) throw system_error(ec);
      }
      if (fetch_ == fetch_state::found_nothing && options_.long_poll.count() == 0) {
        timer.expires_after(options_.poll_interval);
        (void)co_await timer.wait();
        if (!may_fetch()) continue;
      }
      fetch_ = fetch_state::pending;
      events_.fetch_begun();
      catchup::fetch_message message;
      message.max_bytes = options_.max_batch_bytes;
      message.wait_ns = static_cast<std::uint64_t>(std::max<duration>(options_.long_poll, duration(0)).count());
      const std::uint8_t flags = is_distant_ ? catchup::continues_flag : frame_flag::none;
      co_await send_catchup(channel_, catchup::message::fetch, message, 0, flags);
    }
  }
  [[nodiscard]] bool may_fetch() const noexcept { return phase_ == phase::following && fetch_ != fetch_state::pending; }

  void end_fetch(fetch_state next) {
    fetch_ = next;
    fetch_answered_.notify_all();
  }

  // --- repairing a divergence
  //
  // Truncations and resets are uncancellable, because the next session must not find one half done.

  // If so, a new subscription restarts the search with the remaining records.
  [[nodiscard]] bool compacted_since_subscribing(index_t index) const {
    return index >= subscribed_base_ && index < log_.base().index;
  }

  awaitable<void> on_probe(bytes_view payload) {
    const auto message = decode_catchup<catchup::probe_message>(payload, "probe", is_subscribing());
    if (compacted_since_subscribing(message.index)) return subscribe();
    reading_ = message.index;
    const std::optional<position> own = log_.position_at(message.index);
    if (!own) throw system_error(errc::malformed, "probe for an index that this log does not hold");
    return send_catchup(channel_, catchup::message::probe_reply, catchup::position_message{*own});
  }

  awaitable<void> on_diverged(const frame_view& frame) {
    const auto message = decode_catchup<catchup::diverged_message>(frame.payload, "diverged", is_subscribing());
    reject_stale_source(message.source_epoch);
    const position common = message.common;
    if (common == position{} && log_.base().index != 0) {  // the source will send its whole history
      co_await give_up_records(log_.base(), common);
      co_await uncancellable(log_.reset(common));
    } else if (!compacted_since_subscribing(common.index)) {
      reading_ = common.index;
      const position kept = last_common_boundary(common);
      reading_ = kept.index;
      if (frame.id == catchup::is_behind_id && common.index != 0) co_await keep_records_after(common);
      co_await give_up_records(kept, kept);
      co_await uncancellable(log_.truncate_suffix(kept.index));
    }
    co_await subscribe();
  }

  // Two different atomic groups may begin with the same records.
  [[nodiscard]] position last_common_boundary(const position& common) const {
    const std::optional<position> boundary = log_.group_boundary(common.index);
    const bool is_own = boundary == common || log_.position_at(common.index) == common;
    if (common.index >= log_.last().index || !is_own) throw system_error(errc::malformed, "diverged");
    return *boundary;
  }

  // A source that is only behind may be under repair, or may have lost these records.
  awaitable<void> keep_records_after(position common) {
    co_await events_.diverged(common, common.index + 1, log_.last().index, std::string());
    throw system_error(errc::diverged, "records " + std::to_string(common.index + 1) + " to " +
                                           std::to_string(log_.last().index) +
                                           " are not the source's, whose log ends before them");
  }

  // Saves the records after `kept`, which the caller then removes. Throws errc::diverged if repair is not allowed.
  awaitable<void> give_up_records(position kept, position common, index_t source_last = 0) {
    const index_t first_lost = kept.index + 1;
    const index_t last_lost = log_.last().index;
    repair chosen = options_.on_divergence;
    const bool unrelated = common == position{};
    if (chosen != repair::stop && unrelated) chosen = events_.nothing_common(first_lost, last_lost, source_last);
    if (chosen == repair::stop) {
      co_await events_.diverged(common, first_lost, last_lost, std::string());
      throw system_error(errc::diverged, "records " + std::to_string(first_lost) + " to " + std::to_string(last_lost) +
                                             " are not the source's" +
                                             (unrelated ? ", and nothing else is common" : ""));
    }
    std::string saved;
    if (first_lost <= last_lost) saved = co_await save_diverged_records(env_, log_, kept);
    co_await events_.diverged(common, first_lost, last_lost, saved);
  }

  // --- installing a snapshot

  awaitable<void> on_ask_progress(bytes_view payload) {
    if (!is_subscribing() || partial_.name == 0 || !payload.empty())
      throw system_error(errc::malformed, "ask_progress");
    return send_catchup(channel_, catchup::message::progress, partial_);
  }

  // While a callback works on the snapshot, partial_ has no name, so one that fails leaves nothing to resume.
  awaitable<void> on_snapshot(const frame_view& frame) {
    const auto message =
        decode_catchup<catchup::snapshot_message>(frame.payload, "snapshot", phase_ != phase::receiving_snapshot);
    reject_stale_source(message.source_epoch);
    const bool resumes = (frame.flags & catchup::resumes_flag) != 0;
    const catchup::progress_message had = std::exchange(partial_, {});
    const bool may_resume = had.name != 0 && had.name == frame.id && had.received <= message.size;
    if (!is_plausible(message) || (resumes && !may_resume)) {
      throw system_error(errc::malformed, "snapshot up to record " + std::to_string(message.upto.index));
    }
    enter(phase::receiving_snapshot);
    if (message.differs_from != 0) co_await give_up_records(log_.base(), position{}, message.upto.index);
    snapshot_upto_ = message.upto;
    if (resumes) {
      events_.snapshot_resumed(message.upto);
    } else {
      co_await events_.snapshot_begin(message.upto, message.size);
    }
    partial_ = {frame.id, resumes ? had.received : 0};
    snapshot_bytes_left_ = message.size - partial_.received;
  }

  [[nodiscard]] bool is_plausible(const catchup::snapshot_message& snapshot) const noexcept {
    if (snapshot.upto == snapshot_upto_) return false;  // already installed
    if (snapshot.upto.epoch > snapshot.source_epoch) return false;
    if (snapshot.differs_from != 0) return snapshot.differs_from <= log_.last().index;
    return snapshot.upto.index > log_.last().index;
  }

  awaitable<void> on_snapshot_chunk(bytes_view chunk) {
    if (phase_ != phase::receiving_snapshot || chunk.empty() || chunk.size() > snapshot_bytes_left_) {
      throw system_error(errc::malformed, "snapshot chunk");
    }
    snapshot_bytes_left_ -= chunk.size();
    const catchup::progress_message had = std::exchange(partial_, {});
    co_await events_.snapshot_chunk(chunk);
    partial_ = {had.name, had.received + chunk.size()};
    events_.snapshot_advanced();
  }

  awaitable<void> on_snapshot_end(bytes_view payload) {
    partial_ = {};
    const auto message =
        decode_catchup<catchup::position_message>(payload, "snapshot end", phase_ == phase::receiving_snapshot);
    if (message.position != snapshot_upto_ || snapshot_bytes_left_ != 0) {
      throw system_error(errc::malformed, "snapshot cut short");
    }
    co_await events_.snapshot_end();
    co_await uncancellable(log_.reset(snapshot_upto_));
    co_await subscribe();
  }

  Env& env_;
  basic_append_log<Env>& log_;
  follower_events& events_;
  const follower_options& options_;
  basic_channel<Env, Stream>& channel_;
  const std::shared_ptr<follower_progress> progress_;

  phase phase_ = phase::subscribing;
  bool is_listening_ = false;             // receive() waits for the channel
  index_t subscribed_base_ = 0;           // the base in the latest subscription
  std::uint64_t subscribed_rewinds_ = 0;  // the log's rewinds() at that time
  index_t acknowledged_ = 0;              // the index in the latest acknowledgement or subscription
  index_t reading_ = 0;                   // the own record that the repair of a divergence last needed
  wait_list records_staged_;
  held_group held_;

  time_point subscribed_at_{};
  bool is_distant_ = false;  // one frame for each round trip would leave the link idle
  fetch_state fetch_ = fetch_state::due;
  wait_list fetch_answered_;

  position snapshot_upto_;  // this session's latest snapshot; index 0 if there was none
  std::uint64_t snapshot_bytes_left_ = 0;
  catchup::progress_message unkept_;
  catchup::progress_message& partial_ = events_.partial_snapshot() ? *events_.partial_snapshot() : unkept_;

  std::shared_ptr<connected_copy<Env, Stream>> copy_;  // the source's log, if a scrubber may ask for it
  copy_supplier supplier_;

  task_group tasks_;  // last, because its coroutines use the other members
};

}  // namespace lockstep::detail
