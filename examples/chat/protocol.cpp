#include "chat/protocol.hpp"

namespace lockstep::chat {
namespace {

enum class event_kind : std::uint8_t { ordered_message = 1, truncated = 2, status = 3 };

template <class T>
std::optional<T> if_complete(const field_reader& from, T found) {
  if (!from.complete()) return std::nullopt;
  return found;
}

node_status read_status(field_reader& from) {
  node_status found;
  found.node = from.number<std::uint64_t>();
  found.leader = from.number<std::uint64_t>();
  found.term = from.number<std::uint64_t>();
  found.last = from.at();
  found.log_time_ns = from.number<std::uint64_t>();
  found.trouble = from.text();
  for (auto left = from.number<std::uint32_t>(); left != 0 && from.good(); --left) {
    member_status& each = found.members.emplace_back();
    each.id = from.number<std::uint64_t>();
    each.where = from.text();
    each.connected = from.number<std::uint8_t>() != 0;
  }
  for (auto left = from.number<std::uint32_t>(); left != 0 && from.good(); --left) {
    client_status& each = found.clients.emplace_back();
    each.id = from.number<std::uint64_t>();
    each.at = from.number<std::uint64_t>();
  }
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

void encode(byte_buffer& to, const sequencer::answer& of) {
  field_writer(to).number(of.sender).number(of.n).number(static_cast<std::uint8_t>(of.status)).number(of.index);
}

std::optional<sequencer::answer> decode_answer(bytes_view bytes) {
  field_reader from(bytes);
  sequencer::answer found;
  found.sender = from.number<std::uint64_t>();
  found.n = from.number<std::uint64_t>();
  const auto status = from.number<std::uint8_t>();
  if (status > static_cast<std::uint8_t>(sequencer::submit_status::not_leader)) return std::nullopt;
  found.status = static_cast<sequencer::submit_status>(status);
  found.index = from.number<std::uint64_t>();
  return if_complete(from, found);
}

void encode(byte_buffer& to, const listen_request& of) { field_writer(to).number(of.client).number(of.from); }

std::optional<listen_request> decode_listen_request(bytes_view bytes) {
  field_reader from(bytes);
  listen_request found;
  found.client = from.number<std::uint64_t>();
  found.from = from.number<std::uint64_t>();
  return if_complete(from, found);
}

void encode(byte_buffer& to, const node_status& of) {
  field_writer write(to);
  write.number(of.node).number(of.leader).number(of.term).at(of.last).number(of.log_time_ns).text(of.trouble);
  write.number(static_cast<std::uint32_t>(of.members.size()));
  for (const member_status& each : of.members) {
    write.number(each.id).text(each.where).number(static_cast<std::uint8_t>(each.connected));
  }
  write.number(static_cast<std::uint32_t>(of.clients.size()));
  for (const client_status& each : of.clients) write.number(each.id).number(each.at);
}

std::optional<node_status> decode_node_status(bytes_view bytes) {
  field_reader from(bytes);
  node_status found = read_status(from);
  return if_complete(from, std::move(found));
}

void encode(byte_buffer& to, const std::vector<client_status>& of) {
  field_writer write(to);
  for (const client_status& each : of) write.number(each.id).number(each.at);
}

std::optional<std::vector<client_status>> decode_clients(bytes_view bytes) {
  field_reader from(bytes);
  std::vector<client_status> found;
  while (from.good() && from.left() != 0) {
    client_status& each = found.emplace_back();
    each.id = from.number<std::uint64_t>();
    each.at = from.number<std::uint64_t>();
  }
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
      found.emplace_back(read_status(from));
    } else {
      return std::nullopt;
    }
  }
  return if_complete(from, std::move(found));
}

}  // namespace lockstep::chat
