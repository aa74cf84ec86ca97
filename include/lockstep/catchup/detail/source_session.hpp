// source_session: the source's end of one connection. The contract is in catchup/source.hpp.
#pragma once

#include "lockstep/async/task_group.hpp"
#include "lockstep/catchup/detail/copy_exchange.hpp"
#include "lockstep/catchup/detail/snapshot_sender.hpp"
#include "lockstep/catchup/source_options.hpp"
#include "lockstep/frame/channel.hpp"
#include "lockstep/log/cursor.hpp"
#include "lockstep/log/verified_records.hpp"

#include <algorithm>
#include <chrono>
#include <list>
#include <memory>
#include <optional>
#include <string>
#include <vector>

namespace lockstep::detail {

/// The objects that all sessions of one source use.
template <environment Env>
struct source_parts {
  Env& env;
  basic_append_log<Env>& log;
  const source_options options;
  snapshot_provider* const snapshots;
};

/// Runs three coroutines: receive(), ship() and send_heartbeats().
/// The session lives in the frame of basic_source::serve(). Its destructor touches only the shared list of followers.
template <environment Env, class Stream = typename Env::stream>
class source_session {
 public:
  using follower_list = std::list<follower_status>;

  source_session(const source_parts<Env>& parts, std::shared_ptr<follower_list> listed_in,
                 basic_channel<Env, Stream>& connection)
      : env_(parts.env),
        log_(parts.log),
        options_(parts.options),
        snapshots_(parts.snapshots, connection),
        channel_(connection),
        followers_(std::move(listed_in)),
        status_(followers_->emplace(followers_->end())),
        may_ship_(env_.get_executor()),
        timer_(env_),
        tasks_(env_.get_executor()) {
    status_->node = connection.peer().node;
    status_->address = connection.peer().address;
    channel_.track_flow();
  }
  source_session(const source_session&) = delete;
  source_session& operator=(const source_session&) = delete;
  ~source_session() { followers_->erase(status_); }

  /// Serves the follower until an error occurs, and throws it.
  awaitable<void> run() {
    tasks_.spawn(receive());
    tasks_.spawn(ship());
    tasks_.spawn(send_heartbeats());
    co_await tasks_.join_passing_cancellation();
  }

  /// Sends the error to the follower, if that is possible without waiting.
  void report_failure(error_code why) {
    if (is_cancelled(why)) return;
    catchup::failed_message message;
    message.code = lockstep::detail::is_lockstep_error(why) ? static_cast<std::uint64_t>(why.value()) : 0;
    message.at = reading_;
    const auto bytes = message.encode();
    (void)channel_.try_send(static_cast<std::uint8_t>(catchup::message::failed), 0, bytes_view(bytes));
  }

 private:
  enum class phase { idle, asking_progress, searching, repairing, shipping, sending_snapshot };

  // The system may still read a segment's pages. While a batch keeps it mapped, its file is neither reused nor shrunk.
  struct sent_file {
    const char* path;
    record_batch last;
  };

  // --- the log, as followers may see it

  [[nodiscard]] visibility shipped() const {
    if (!options_.ships_staged) return options_.ship;
    return options_.ships_staged() ? visibility::staged : visibility::durable;
  }
  [[nodiscard]] const position& shippable() const {
    return shipped() == visibility::durable ? log_.acked() : log_.last();
  }
  [[nodiscard]] std::optional<position> shippable_at(index_t index) const {
    if (index < log_.base().index || index > shippable().index) return std::nullopt;
    return log_.position_at(index);
  }
  [[nodiscard]] bool nothing_to_ship() const { return reader_->next_index() > shippable().index; }

  [[nodiscard]] bool awaits_acks() const { return options_.awaits_acks && options_.awaits_acks(); }

  // The largest payload that both sides accept.
  [[nodiscard]] std::size_t frame_limit() const {
    return static_cast<std::size_t>(
        std::min<std::uint64_t>(channel_.options().max_frame_bytes, subscription_.max_frame_bytes));
  }

  // --- sending

  awaitable<void> send_heartbeat() {
    next_heartbeat_ = env_.now() + heartbeat_interval();
    catchup::heartbeat_message message;
    message.last = shippable();
    const auto clock = env_.wall_now().time_since_epoch();
    message.clock_ns = static_cast<std::uint64_t>(std::max<std::int64_t>(clock.count(), 0));
    const auto interval_s = static_cast<std::uint64_t>(heartbeat_interval() / std::chrono::seconds(1));
    return send_catchup(channel_, catchup::message::heartbeat, message, interval_s);
  }

  [[nodiscard]] duration heartbeat_interval() const {
    return std::max<duration>(options_.heartbeat_interval, std::chrono::milliseconds(1));
  }

  void enter(phase next) {
    phase_ = next;
    status_->subscribed = next == phase::shipping;
    may_ship_.notify_all();
  }

  // --- receiving

  awaitable<void> receive() {
    for (;;) {
      const frame_view frame = co_await channel_.receive();
      switch (static_cast<catchup::message>(frame.kind)) {
        case catchup::message::ack: on_ack(frame.payload); break;
        case catchup::message::fetch: on_fetch(frame); break;
        case catchup::message::subscribe: co_await on_subscribe(frame); break;
        case catchup::message::progress: co_await on_progress(frame.payload); break;
        case catchup::message::probe_reply: co_await on_probe_reply(frame.payload); break;
        case catchup::message::copy_request: on_copy_request(frame.payload); break;
        case catchup::message::copy: pass_copy(copy_, frame.payload); break;
        default:
          if (frame.kind < catchup::first_other_kind || !options_.on_other_frame)
            throw system_error(errc::malformed, "catch-up message " + std::to_string(frame.kind));
          options_.on_other_frame(frame.kind, frame.payload);
      }
    }
  }

  // A follower may acknowledge only records that were shipped, and never fewer than before.
  void on_ack(bytes_view payload) {
    const position durable = decode_catchup<catchup::position_message>(payload, "ack", reader_.has_value()).position;
    const bool possible = durable.index >= status_->acked.index && durable.index < reader_->next_index();
    const bool ours = durable.index != shippable().index || durable == shippable() || rewinds_ != log_.rewinds();
    if (!possible || !ours) throw system_error(errc::malformed, "ack of record " + std::to_string(durable.index));
    if (fetch_ && awaits_acks()) fetch_deadline_ = std::max(fetch_deadline_, env_.now() + heartbeat_interval());
    note_acked(durable);
  }

  void note_acked(const position& durable) {
    status_->acked = durable;
    snapshots_.on_acked(durable.index, shippable().index);
    std::erase_if(sent_files_, [&](const sent_file& each) { return each.last.last() <= durable.index; });
    if (options_.on_ack) options_.on_ack(*status_);
  }

  void on_fetch(const frame_view& frame) {
    const bool pulling = phase_ == phase::shipping && subscription_.mode == catchup::mode::pull;
    const auto asked = decode_catchup<catchup::fetch_message>(frame.payload, "fetch", pulling && !fetch_);
    constexpr duration longest = std::chrono::hours(1);
    const auto wait = static_cast<std::int64_t>(std::min<std::uint64_t>(asked.wait_ns, longest.count()));
    fetch_ = asked;
    may_continue_ = (frame.flags & catchup::continues_flag) != 0;
    fetch_deadline_ = env_.now() + std::max(duration(wait), awaits_acks() ? heartbeat_interval() : duration(0));
    may_ship_.notify_all();
    if (fetch_deadline_ < timer_due_) timer_.cancel();  // wakes send_heartbeats()
  }

  // --- answering a subscription

  awaitable<void> on_subscribe(const frame_view& frame) {
    // A follower subscribes during a search if it has compacted the probed record.
    const bool expected = phase_ == phase::idle || phase_ == phase::searching;
    subscription_ = decode_catchup<catchup::subscribe_message>(frame.payload, "subscribe", expected);
    if (frame.id == catchup::supplies_id) offer_copy(copy_, env_, channel_, options_.scrubber);
    if ((frame.flags & catchup::resumes_flag) != 0 && snapshots_.has_provider()) {
      enter(phase::asking_progress);
      return channel_.send(static_cast<std::uint8_t>(catchup::message::ask_progress), 0, bytes_view());
    }
    const bool is_new = (frame.flags & catchup::is_new_flag) != 0;
    if (!is_new || snapshots_.has_provider() || subscription_.have.index >= log_.base().index) return answer();
    enter(phase::idle);
    return send_catchup(channel_, catchup::message::start, catchup::position_message{log_.base()});
  }

  awaitable<void> on_progress(bytes_view payload) {
    const bool expected = phase_ == phase::asking_progress;
    snapshots_.on_progress(decode_catchup<catchup::progress_message>(payload, "progress", expected));
    return answer();
  }

  awaitable<void> answer() {
    status_->mode = subscription_.mode;
    fetch_.reset();
    differs_from_ = 0;
    if (subscription_.have.index < shippable().index && finds_damage(subscription_.have.index + 1)) co_return;
    const catchup::decision decided =
        catchup::decide(subscription_, log_.base(), shippable(), shippable_at(subscription_.have.index));
    differs_from_ = decided.differs_from;
    switch (decided.answer) {
      case catchup::answer::accept: {
        note_acked(subscription_.have);
        snapshots_.on_progress({});
        reader_.emplace(log_, subscription_.have.index + 1);
        rewinds_ = log_.rewinds();
        catchup::position_message accepted;
        accepted.position = subscription_.have;
        co_await send_catchup(channel_, catchup::message::accepted, accepted, catchup::supplies_id);
        co_await send_heartbeat();
        enter(phase::shipping);
        break;
      }
      case catchup::answer::search:
        search_.emplace(decided.lowest, decided.highest);
        last_at_search_ = shippable();
        enter(phase::searching);
        co_await probe();
        break;
      case catchup::answer::snapshot_required: enter(phase::sending_snapshot); break;
    }
  }

  awaitable<void> on_probe_reply(bytes_view payload) {
    const position theirs =
        decode_catchup<catchup::position_message>(payload, "probe reply", phase_ == phase::searching).position;
    const auto expected = search_->next_probe();
    if (!expected || theirs.index != *expected) throw system_error(errc::malformed, "probe reply");
    if (*expected < log_.base().index) return answer();  // compacted since the probe: restart the search
    return compare(theirs);
  }

  // A damaged chain would look like a divergence, and cost the follower its intact records.
  awaitable<void> compare(position theirs) {
    if (finds_damage(theirs.index)) co_return;
    const bool agree = shippable_at(theirs.index) == theirs;
    if (agree) common_ = theirs;
    search_->answer(theirs.index, agree);
    co_await probe();
  }

  awaitable<void> probe() {
    if (const auto index = search_->next_probe()) {
      catchup::probe_message message;
      message.index = *index;
      co_await send_catchup(channel_, catchup::message::probe, message);
    } else if (!search_->common()) {
      differs_from_ = search_->differs_from();
      enter(phase::sending_snapshot);
    } else if (search_is_outdated()) {
      co_await answer();
    } else {
      co_await send_diverged(common_);
    }
  }

  // The common record was compacted or truncated meanwhile, or its successor is new and was not compared.
  [[nodiscard]] bool search_is_outdated() const {
    return shippable_at(common_.index) != common_ || (common_ == last_at_search_ && common_ != shippable());
  }

  awaitable<void> send_diverged(position common) {
    catchup::diverged_message message;
    message.common = common;
    message.source_epoch = shippable().epoch;
    enter(phase::idle);  // first, because the follower may subscribe again before the send completes
    return send_catchup(channel_, catchup::message::diverged, message,
                        common == shippable() ? catchup::is_behind_id : 0);
  }

  // --- repairing

  void on_copy_request(bytes_view payload) {
    const auto asked = decode_catchup<catchup::copy_request>(payload, "copy request");
    const index_t index = asked.before.index;
    const bool has_it = index < log_.base().index || (is_intact(log_, index) && shippable_at(index) == asked.before);
    const bool vouches = has_it && (!options_.is_complete || options_.is_complete());
    supplier_.answer(log_, channel_, asked, vouches, tasks_);
  }

  // ship() does the repair, because receive() must stay free for the follower's copy.
  bool finds_damage(index_t index) {
    if (is_intact(log_, index)) return false;
    reading_ = index;
    enter(phase::repairing);
    return true;
  }

  awaitable<void> repair() {
    bool is_repaired = false;
    if (options_.scrubber) is_repaired = co_await options_.scrubber->repair(reading_);
    if (is_repaired) {
      co_await answer();
      co_return;
    }
    const index_t needed = std::max(reading_, differs_from_ != 0 ? 0 : subscription_.have.index + 1);
    const std::optional<snapshot_image> image = snapshots_.choose(std::max(needed, log_.base().index));
    const bool covers = image && image->upto.index >= needed && image->upto.index <= shippable().index;
    // The damage may hide the snapshot's own record.
    if (!covers || (is_intact(log_, image->upto.index) && shippable_at(image->upto.index) != image->upto)) {
      throw system_error(errc::corrupt, log_.directory() + ": record " + std::to_string(reading_));
    }
    co_await send_image(*image);
  }

  // --- shipping

  awaitable<void> ship() {
    for (;;) {
      if (phase_ == phase::sending_snapshot) {
        co_await send_snapshot();
        continue;
      }
      if (phase_ == phase::repairing) {
        co_await repair();
        continue;
      }
      const bool pulling = subscription_.mode == catchup::mode::pull;
      if (phase_ != phase::shipping || (pulling && !fetch_)) {
        const error_code ec = co_await may_ship_.wait();
        if (ec) throw system_error(ec);
        continue;
      }
      if (log_.must_load(reader_->next_index(), options_.max_batch_bytes)) {
        co_await log_.load(reader_->next_index(), options_.max_batch_bytes);
        continue;
      }
      const record_batch batch = next_batch();
      if (phase_ != phase::shipping) continue;  // the follower's next record was compacted
      if (batch.empty()) {
        const error_code ec = co_await log_.readable(reader_->next_index(), shipped());
        if (ec) throw system_error(ec, log_.directory());
        continue;
      }
      place_in_file place = is_large(batch.bytes().size()) ? reader_->place_of(batch) : place_in_file();
      const bool continues = pulling && may_continue_ && (!nothing_to_ship() || awaits_acks());
      if (!continues) fetch_.reset();
      if (continues) fetch_deadline_ = time_point::max();  // the heartbeat that ends the answer must follow this batch
      if (pulling && env_.now() >= next_heartbeat_) {
        co_await send_heartbeat();
        place = {};  // a truncation may have replaced the file
      }
      // The batch keeps the log's chunk or mapping alive while the socket sends from it.
      co_await send_records(batch, place, continues);
      if (continues) fetch_deadline_ = env_.now() + heartbeat_interval();
      if (is_large(batch.bytes().size())) co_await asio::post(env_.get_executor(), use_awaitable);
    }
  }

  awaitable<void> send_records(const record_batch& batch, place_in_file place, bool continues) {
    const auto flags = static_cast<std::uint8_t>(frame_flag::self_checked | (continues ? catchup::continues_flag : 0));
    constexpr auto kind = static_cast<std::uint8_t>(catchup::message::records);
    if (!place.path) return channel_.send(kind, 0, batch.bytes(), flags);
    if (sent_files_.empty() || sent_files_.back().path != place.path) sent_files_.push_back({place.path, {}});
    sent_files_.back().last = batch;
    return channel_.send_from_file(kind, 0, batch.bytes(), place, flags);
  }

  // A large send ends the turn. To a fast follower it does not suspend, so a long transfer would stop the log's
  // writers.
  static bool is_large(std::size_t sent_bytes) noexcept { return sent_bytes >= std::size_t{64} << 10; }

  // Never suspends, so that a heartbeat that is sent right afterwards covers the batch.
  record_batch next_batch() {
    reading_ = reader_->next_index();
    reader_->see(shipped());
    try {
      if (rewinds_ != log_.rewinds()) check_rewind();
      const std::size_t limit = frame_limit();
      std::size_t most = std::min(options_.max_batch_bytes, limit);
      if (fetch_) most = static_cast<std::size_t>(std::min<std::uint64_t>(fetch_->max_bytes, most));
      if (fetch_ && options_.max_fetch_records != 0) most = bytes_of_next(options_.max_fetch_records, most);
      record_batch batch = reader_->try_next_unverified(most);
      if (batch.bytes().size() > limit) {
        throw system_error(errc::frame_too_large, "record " + std::to_string(batch.first()) + " takes " +
                                                      std::to_string(batch.bytes().size()) +
                                                      " bytes, and frames to follower " + status_->address +
                                                      " at most " + std::to_string(limit));
      }
      return batch;
    } catch (const system_error& error) {
      if (error.code() != errc::compacted) throw;
      enter(phase::sending_snapshot);
      return {};
    }
  }

  // A cursor detects a rewind by the last record that it read. Until it has read one, the subscription serves instead.
  void check_rewind() {
    rewinds_ = log_.rewinds();
    const index_t last = reader_->next_index() - 1;
    const bool unread = last == subscription_.have.index && last >= log_.base().index;
    if (unread && log_.position_at(last) != subscription_.have) {
      throw system_error(errc::diverged, "record " + std::to_string(last) + " was truncated at the source");
    }
  }

  [[nodiscard]] std::size_t bytes_of_next(std::size_t records, std::size_t max_bytes) const {
    const record_batch ahead = basic_cursor<Env>(*reader_).try_next_unverified(max_bytes);
    return ahead.count() <= records ? max_bytes : ahead.up_to(ahead.first() + records - 1).bytes().size();
  }

  // Sends periodic heartbeats in push mode. In pull mode, answers a fetch for which no record came in time.
  awaitable<void> send_heartbeats() {
    for (;;) {
      const time_point now = env_.now();
      const bool pushing = subscription_.mode == catchup::mode::push;
      if (heartbeat_is_due(now)) {
        fetch_.reset();
        co_await send_heartbeat();
        continue;
      }
      timer_due_ = now + heartbeat_interval();
      if (pushing && phase_ == phase::shipping) timer_due_ = next_heartbeat_;
      if (fetch_ && fetch_deadline_ > now) timer_due_ = std::min(timer_due_, fetch_deadline_);
      timer_.expires_at(timer_due_);
      (void)co_await timer_.wait();
    }
  }

  [[nodiscard]] bool heartbeat_is_due(time_point now) const {
    if (phase_ != phase::shipping) return false;
    if (subscription_.mode == catchup::mode::push) return now >= next_heartbeat_;
    if (status_->acked.index < shippable().index && awaits_acks()) return false;  // its ack lets the next writes in
    return fetch_ && now >= fetch_deadline_ && nothing_to_ship();
  }

  // --- snapshots

  awaitable<void> send_snapshot() {
    std::optional<snapshot_image> image = snapshots_.choose(log_.base().index);
    if (image && finds_damage(image->upto.index)) co_return;
    if (image && (image->upto.index == 0 || shippable_at(image->upto.index) != image->upto)) image.reset();
    if (!image && log_.base() == position{}) {  // this log is complete, so the follower can start empty
      co_await send_diverged(position{});
      co_return;
    }
    if (!image) throw system_error(errc::snapshot_required, missing_snapshot_text());
    co_await send_image(*image);
  }

  awaitable<void> send_image(const snapshot_image& image) {
    catchup::snapshot_message announced;
    announced.upto = image.upto;
    announced.size = image.bytes.size();
    announced.differs_from = differs_from_;
    announced.source_epoch = shippable().epoch;
    co_await snapshots_.send(image, announced, std::min(options_.max_batch_bytes, frame_limit()));
    catchup::position_message end;
    end.position = image.upto;
    enter(phase::idle);  // first, because the follower may subscribe again before the send completes
    co_await send_catchup(channel_, catchup::message::snapshot_end, end);
  }

  [[nodiscard]] std::string missing_snapshot_text() const {
    std::string why = "follower " + status_->address;
    if (differs_from_ != 0) why += ", whose records differ from " + std::to_string(differs_from_) + " on,";
    return why + " cannot be served from record " + std::to_string(log_.first_index()) +
           " on, the first that is kept, and there is no snapshot";
  }

  Env& env_;
  basic_append_log<Env>& log_;
  const source_options& options_;
  snapshot_sender<Env, Stream> snapshots_;
  basic_channel<Env, Stream>& channel_;
  const std::shared_ptr<follower_list> followers_;
  const follower_list::iterator status_;

  phase phase_ = phase::idle;
  wait_list may_ship_;                       // notified when phase_ or fetch_ changes
  catchup::subscribe_message subscription_;  // the latest
  std::optional<basic_cursor<Env>> reader_;
  std::vector<sent_file> sent_files_;                 // until the follower has acknowledged them
  index_t reading_ = 0;                               // the first record that is or was being read or repaired
  std::uint64_t rewinds_ = 0;                         // the log's rewinds() when reader_ was last checked
  std::optional<catchup::divergence_search> search_;  // while searching
  position last_at_search_;                           // shippable() when it began
  position common_;                                   // the highest position that agreed, when there is one
  index_t differs_from_ = 0;                          // while sending_snapshot, see snapshot_message

  std::shared_ptr<connected_copy<Env, Stream>> copy_;  // the follower's log, if a scrubber may ask for it
  copy_supplier supplier_;

  std::optional<catchup::fetch_message> fetch_;  // pull: the unanswered fetch
  bool may_continue_ = false;                    // it has catchup::continues_flag
  time_point fetch_deadline_{};
  time_point next_heartbeat_{};
  time_point timer_due_{};
  typename Env::timer timer_;
  task_group tasks_;  // last, because its coroutines use the other members
};

}  // namespace lockstep::detail
