#include "chat/protocol.hpp"

#include "kit/flat.hpp"

namespace lockstep::chat {
namespace {

using namespace examples;

enum class event_kind : std::uint8_t { ordered_message = 1, truncated = 2, status = 3 };

template <class T>
std::optional<T> if_complete(const field_reader& from, T found) {
  if (!from.complete()) return std::nullopt;
  return found;
}

}  // namespace

byte_buffer encode(const message& of) {
  byte_buffer bytes;
  field_writer(bytes).number(of.client);
  bytes.append(as_bytes(of.text));
  return bytes;
}

std::optional<message> decode_message(bytes_view payload) {
  field_reader from(payload);
  message found;
  found.client = from.number<std::uint64_t>();
  found.text = as_text(from.rest());
  return if_complete(from, found);
}

void encode(byte_buffer& to, const sequencer::submission& of) {
  field_writer(to).number(of.sender).number(of.n).number(of.since_ns);
  to.append(of.payload);
}

std::optional<sequencer::submission> decode_submission(bytes_view bytes) {
  field_reader from(bytes);
  sequencer::submission found;
  found.sender = from.number<std::uint64_t>();
  found.n = from.number<std::uint64_t>();
  found.since_ns = from.number<std::uint64_t>();
  found.payload = from.rest();
  if (found.n == 0) return std::nullopt;
  return if_complete(from, found);
}

void encode(byte_buffer& to, const sequencer::answer& of) { write_flat(to, of); }

std::optional<sequencer::answer> decode_answer(bytes_view bytes) {
  const auto found = from_flat<sequencer::answer>(bytes);
  return found && found->status <= sequencer::submit_status::not_leader ? found : std::nullopt;
}

void encode(byte_buffer& to, const listen_request& of) { write_flat(to, of); }
std::optional<listen_request> decode_listen_request(bytes_view bytes) { return from_flat<listen_request>(bytes); }

void encode(byte_buffer& to, const node_status& of) { write_flat(to, of); }
std::optional<node_status> decode_node_status(bytes_view bytes) { return from_flat<node_status>(bytes); }

void encode(byte_buffer& to, const std::vector<client_status>& of) {
  for (const client_status& each : of) write_flat(to, each);
}

std::optional<std::vector<client_status>> decode_clients(bytes_view bytes) {
  field_reader from(bytes);
  std::vector<client_status> found;
  while (from.good() && from.left() != 0) read_flat(from, found.emplace_back());
  return if_complete(from, std::move(found));
}

void encode_event(byte_buffer& to, const ordered_message& of) {
  field_writer write(to);
  write.number(static_cast<std::uint8_t>(event_kind::ordered_message)).at(of.at).number(of.time_ns);
  write.number(of.client).text(of.text);
}

void encode_event(byte_buffer& to, const event& of) {
  field_writer write(to);
  if (const ordered_message* const ordered = std::get_if<ordered_message>(&of)) {
    encode_event(to, *ordered);
  } else if (const truncated* const back = std::get_if<truncated>(&of)) {
    write.number(static_cast<std::uint8_t>(event_kind::truncated)).number(back->keep);
  } else {
    write.number(static_cast<std::uint8_t>(event_kind::status));
    encode(to, std::get<node_status>(of));
  }
}

std::optional<std::vector<event>> decode_events(bytes_view item) {
  std::vector<event> found;
  field_reader from(item);
  while (from.good() && from.left() != 0) {
    const auto kind = static_cast<event_kind>(from.number<std::uint8_t>());
    if (kind == event_kind::ordered_message) {
      ordered_message ordered;
      ordered.at = from.at();
      ordered.time_ns = from.number<std::uint64_t>();
      ordered.client = from.number<std::uint64_t>();
      ordered.text = from.text();
      found.emplace_back(std::move(ordered));
    } else if (kind == event_kind::truncated) {
      found.emplace_back(truncated{from.number<std::uint64_t>()});
    } else if (kind == event_kind::status) {
      read_flat(from, std::get<node_status>(found.emplace_back(node_status())));
    } else {
      return std::nullopt;
    }
  }
  return if_complete(from, std::move(found));
}

}  // namespace lockstep::chat
