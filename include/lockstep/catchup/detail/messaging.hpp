// Sends and decodes the fixed-size messages of catchup/core.hpp, for the source and the follower.
#pragma once

#include "lockstep/catchup/core.hpp"
#include "lockstep/frame/channel.hpp"

namespace lockstep::detail {

template <environment Env, class Stream, class Message>
awaitable<void> send_catchup(basic_channel<Env, Stream>& to, catchup::message kind, Message message,
                             std::uint64_t id = 0, std::uint8_t flags = frame_flag::none) {
  const auto bytes = message.encode();
  co_await to.send(static_cast<std::uint8_t>(kind), id, bytes_view(bytes), flags);
}

/// @throws system_error: errc::malformed, with `name`, if the message is invalid or not expected in this phase.
template <class Message>
Message decode_catchup(bytes_view payload, const char* name, bool expected = true) {
  const std::optional<Message> decoded = Message::decode(payload);
  if (!expected || !decoded) throw system_error(errc::malformed, name);
  return *decoded;
}

}  // namespace lockstep::detail
