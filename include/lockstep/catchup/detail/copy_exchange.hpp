// How the two ends of a catch-up connection ask each other for the copies of damaged records.
#pragma once

#include "lockstep/async/task_group.hpp"
#include "lockstep/catchup/detail/messaging.hpp"
#include "lockstep/env/timed_waits.hpp"
#include "lockstep/log/detail/record_patch.hpp"
#include "lockstep/log/scrub_options.hpp"

#include <array>

namespace lockstep::detail {

/// The answer to a copy_request: the intact records in `directory`, up to `last`.
template <environment Env, class Stream>
byte_buffer encoded_copy(const std::string& directory, index_t last, const basic_channel<Env, Stream>& to,
                         const catchup::copy_request& asked) {
  const auto head = catchup::position_message{asked.before}.encode();
  const std::uint64_t limit = std::min<std::uint64_t>(asked.max_frame_bytes, to.options().max_frame_bytes);
  const std::uint64_t room = limit - std::min<std::uint64_t>(limit, head.size());
  const auto most = static_cast<std::size_t>(std::min<std::uint64_t>(room, reread_bytes));
  const byte_buffer records = segment_files<Env>(to.environment(), directory).intact_after(asked.before, last, most);
  byte_buffer answer;
  answer.append(bytes_view(head));
  if (records.size() <= room) answer.append(records.view());
  return answer;
}

/// Answers the copy_requests of a session, whose receiver must not wait for room in the channel.
class copy_supplier {
 public:
  /// Drops the request if earlier answers still wait. The other end then asks again later.
  template <class Log, class Channel>
  void answer(const Log& from, Channel& to, const catchup::copy_request& asked, bool vouches, task_group& tasks) {
    if (waiting_ == 2) return;
    byte_buffer copy = encoded_copy(from.directory(), from.acked().index, to, asked);
    const std::uint64_t id = vouches ? catchup::vouches_id : 0;
    if (to.try_send(kind, id, copy.view())) return;
    ++waiting_;
    tasks.spawn(send_later(to, id, std::move(copy)));
  }

 private:
  static constexpr auto kind = static_cast<std::uint8_t>(catchup::message::copy);

  template <class Channel>
  awaitable<void> send_later(Channel& to, std::uint64_t id, byte_buffer copy) {
    co_await to.send(kind, id, copy.view());
    --waiting_;
  }

  int waiting_ = 0;
};

template <environment Env, class Stream>
auto encoded_copy_request(const basic_channel<Env, Stream>& over, const position& before) {
  return catchup::copy_request{before, over.options().max_frame_bytes}.encode();
}

/// @return the records of a copy message; nothing if it answers another request.
/// @throws system_error: malformed.
inline std::optional<byte_buffer> decode_copy(bytes_view payload, const position& before) {
  const bytes_view head = payload.first(std::min(payload.size(), 3 * sizeof(std::uint64_t)));
  if (decode_catchup<catchup::position_message>(head, "copy").position != before) return std::nullopt;
  byte_buffer records;
  records.append(payload.subspan(head.size()));
  return records;
}

/// The log at the other end of a session. The session passes each copy message to on_copy().
template <environment Env, class Stream = typename Env::stream>
class connected_copy final : public log_copy {
 public:
  connected_copy(Env& env, const basic_channel<Env, Stream>& over)
      : log_copy(over.peer().node != 0 ? "node " + std::to_string(over.peer().node) : over.peer().address),
        env_(env),
        channel_(over.share()),
        answered_(env) {
    channel_.track_flow();
  }

  awaitable<byte_buffer> records_after(position before) override {
    const time_point asked = env_.now();
    const auto silent_at = [&] { return std::max(asked, channel_.flowed_at()) + std::chrono::seconds(2); };
    before_ = before;
    records_.reset();
    const auto request = encoded_copy_request(channel_, before);
    const std::array<bytes_view, 1> parts{bytes_view(request)};
    try {
      constexpr auto kind = static_cast<std::uint8_t>(catchup::message::copy_request);
      for (bool is_sent = false; !records_ && env_.now() < silent_at();) {
        if (is_sent) {
          (void)co_await answered_.wait(silent_at());
        } else {
          is_sent = co_await channel_.send_until(silent_at(), kind, 0, std::span<const bytes_view>(parts));
        }
      }
    } catch (const system_error&) {
      // The session reports the end of its connection.
    }
    byte_buffer records;
    if (records_) records = std::move(*records_);
    co_return records;
  }

  void on_copy(bytes_view payload) {
    if (std::optional<byte_buffer> records = decode_copy(payload, before_)) records_ = std::move(records);
    answered_.notify_all();
  }

 private:
  Env& env_;
  basic_channel<Env, Stream> channel_;
  position before_;
  std::optional<byte_buffer> records_;
  timed_waits<Env> answered_;
};

/// Lets `scrubber`, if any, ask the other end for as long as the session keeps `copy`.
template <environment Env, class Stream>
void offer_copy(std::shared_ptr<connected_copy<Env, Stream>>& copy, Env& env, const basic_channel<Env, Stream>& over,
                log_repairs* scrubber) {
  if (copy || !scrubber) return;
  copy = std::make_shared<connected_copy<Env, Stream>>(env, over);
  scrubber->add(copy);
}

template <environment Env, class Stream>
void pass_copy(const std::shared_ptr<connected_copy<Env, Stream>>& to, bytes_view payload) {
  if (!to) throw system_error(errc::malformed, "a copy that was not requested");
  to->on_copy(payload);
}

/// The log of a source to which this node connects only to ask for copies.
template <environment Env>
class dialed_copy final : public log_copy {
 public:
  using dial_type = std::function<awaitable<std::unique_ptr<basic_channel<Env>>>()>;

  dialed_copy(std::string kept_by, dial_type dial) : log_copy(std::move(kept_by)), dial_(std::move(dial)) {}

  awaitable<byte_buffer> records_after(position before) override {
    has_vouched_ = false;
    std::optional<byte_buffer> records;
    try {
      if (!channel_) channel_ = co_await dial_();
      const auto request = encoded_copy_request(*channel_, before);
      co_await channel_->send(static_cast<std::uint8_t>(catchup::message::copy_request), 0, bytes_view(request));
      const frame_view frame = co_await channel_->receive();
      if (frame.kind == static_cast<std::uint8_t>(catchup::message::copy)) records = decode_copy(frame.payload, before);
      has_vouched_ = records && frame.id == catchup::vouches_id;
    } catch (const std::runtime_error&) {
      // The source is unreachable, or refuses this node.
    }
    if (!records) {
      channel_.reset();
      records.emplace();
    }
    co_return std::move(*records);
  }

  /// Whether the source has answered the last request.
  [[nodiscard]] bool is_connected() const noexcept { return channel_ != nullptr; }
  /// Whether the last answer had catchup::vouches_id.
  [[nodiscard]] bool has_vouched() const noexcept { return has_vouched_; }

 private:
  const dial_type dial_;
  std::unique_ptr<basic_channel<Env>> channel_;
  bool has_vouched_ = false;
};

}  // namespace lockstep::detail
