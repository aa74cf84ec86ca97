#include "prkdb/node/service.hpp"

#include "kit/output.hpp"
#include "prkdb/node/membership.hpp"

namespace lockstep::prkdb {
namespace {

template <class T>
T argument(bytes_view bytes) {
  std::optional<T> value = read_value<T>(bytes);
  if (!value) throw error(fault::invalid, "the request is malformed, or of a later version of PrkDB");
  return std::move(*value);
}

writer writer_of(const rpc_request& call) {
  return writer::of(call.peer, (call.peer->features & patient_feature) != 0 ? time_point::max() : call.deadline);
}

awaitable<void> answer_write(node& self, bytes_view in, const rpc_request& call, byte_buffer& out) {
  const auto batch = argument<write_batch>(in);
  const write_token written = co_await self.write(batch, writer_of(call));
  write_value(out, written);
}

awaitable<void> answer_write_many(node& self, bytes_view in, const rpc_request& call, byte_buffer& out) {
  const std::optional<replicated::batch_requests> requests = replicated::batch_requests::decode(in);
  if (!requests) throw error(fault::invalid, "the request is malformed");
  field_writer(out).number(self.config.partition.index).number(self.config.partition.count);
  replicated::batch_answers answers(out);
  co_await self.write_many(requests->all, answers, writer_of(call));
}

template <class Request, awaitable<page> (node::*Read)(const Request&)>
awaitable<void> answer_read(node& self, bytes_view in, byte_buffer& out) {
  const auto asked = argument<Request>(in);
  const page found = co_await (self.*Read)(asked);
  out.append(as_bytes(pack(to_bytes(found), asked.with_history)));
}

template <nlohmann::ordered_json (node_status::*Part)() const>
awaitable<void> answer_status(node& self, bytes_view /*in*/, byte_buffer& out) {
  out.append(as_bytes(examples::json_text((self.status().*Part)())));
  co_return;
}

awaitable<void> answer_promote(node& self, bytes_view in, byte_buffer& out) {
  promotion made;
  made.loss = co_await self.running().promote(argument<promote_request>(in).forces);
  write_value(out, made);
}

awaitable<void> answer_hand_over(node& self, bytes_view in, byte_buffer& out) {
  const auto successor = argument<claim>(in);
  const handed_over done = co_await self.running().hand_over(successor);
  write_value(out, done);
}

awaitable<void> answer_introduce(node& self, bytes_view /*in*/, byte_buffer& out) {
  self.require_leader();
  if (!self.role->is_current()) co_await self.role->barrier();
  write_value(out, introduction{self.config.self_node.id, self.role->database(), self.in.wall_now(), self.http_address,
                                is_encrypted(self.in), self.wanted_settings()});
}

awaitable<void> answer_configure(node& self, bytes_view in, byte_buffer& out) {
  const auto changes = argument<database_settings>(in);
  co_await self.change_settings(changes);
  write_value(out, self.data.settings());
}

awaitable<void> answer_write_with_version(node& self, bytes_view in, const rpc_request& call, byte_buffer& out) {
  const auto batch = argument<write_batch>(in);
  const write_token written = co_await self.write(batch, writer_of(call));
  write_value(out, versioned_write{written, self.version_of(written)});
}

awaitable<void> answer_renew_versions(node& self, bytes_view /*in*/, byte_buffer& /*out*/) {
  self.require_leader();
  self.needs_era = true;
  co_await self.prepare();
}

awaitable<void> answer_merge(node& self, bytes_view in, byte_buffer& /*out*/) {
  const auto items = argument<std::vector<item>>(in);
  co_await self.merge(items);
}

awaitable<void> answer_meet(node& self, bytes_view in, byte_buffer& out) {
  const auto theirs = argument<standing>(in);
  const standing own = co_await self.role->meet(theirs);  // also while it stops, for a follower that is promoted
  write_value(out, own);
}

awaitable<void> answer_consult(node& self, bytes_view in, const rpc_request& call, byte_buffer& out) {
  const auto asked = argument<shipping::question>(in);
  const shipping::summary own = co_await self.role->answer(asked, call.peer->address);
  write_value(out, own);
}

awaitable<void> answer_members(node& self, bytes_view in, byte_buffer& out) {
  const auto asked = argument<members_request>(in);
  membership* const cluster = self.running().members();
  // A client follows a referral only to a node that answers this question.
  if (cluster == nullptr && !asked.latest)
    throw error(fault::invalid, self.config.self_node.id + " is not in a cluster");
  if (cluster == nullptr) co_return write_value(out, self.role->known_members());
  const member_list found = co_await cluster->list(asked);
  write_value(out, found);
}

awaitable<void> answer_change_members(node& self, bytes_view in, byte_buffer& out) {
  const auto wanted = argument<member_change>(in);
  if (membership* const cluster = self.running().members()) {
    co_await cluster->change(wanted);
    co_return write_value(out, cluster->known());
  }
  wanted.check();
  if (wanted.what != member_change::kind::remove)
    throw error(fault::invalid, self.config.self_node.id + " is not in a cluster; a follower joins when it connects");
  const std::string warning = co_await self.role->retire(wanted.name);
  member_list now = self.role->known_members();
  if (!warning.empty()) now.warning.emplace(warning);
  write_value(out, now);
}

struct served_method {
  method number;
  std::optional<right> needs;
  awaitable<void> (*answer)(node&, bytes_view, byte_buffer&);
  awaitable<void> (*answer_peer)(node&, bytes_view, const rpc_request&, byte_buffer&) = nullptr;
};

constexpr std::array<served_method, 17> served_methods{{
    {method::write, right::write, nullptr, answer_write},
    {method::scan, right::read, answer_read<scan_request, &node::scan>},
    {method::changes, right::read, answer_read<changes_request, &node::changes>},
    {method::state, std::nullopt, answer_status<&node_status::state_json>},
    {method::health, std::nullopt, answer_status<&node_status::health_json>},
    {method::promote, right::replicate, answer_promote},
    {method::merge, right::replicate, answer_merge},
    {method::meet, right::replicate, answer_meet},
    {method::members, right::read, answer_members},
    {method::change_members, right::replicate, answer_change_members},
    {method::hand_over, right::replicate, answer_hand_over},
    {method::introduce, right::read, answer_introduce},
    {method::configure, right::replicate, answer_configure},
    {method::write_with_version, right::write, nullptr, answer_write_with_version},
    {method::renew_versions, right::write, answer_renew_versions},
    {method::write_many, right::write, nullptr, answer_write_many},
    {method::consult, right::replicate, nullptr, answer_consult},
}};

awaitable<void> answer_call(node& self, const served_method& called, const rpc_request& in, rpc_reply& out) {
  if (called.number == method::scan || called.number == method::changes) out.allow_repeat();
  try {
    field_reader from(in.arguments);
    const std::string_view token = from.text();
    if (called.needs) self.config.access.require(*called.needs, token);
    if (called.answer_peer != nullptr) co_await called.answer_peer(self, from.rest(), in, out.body());
    if (called.answer != nullptr) co_await called.answer(self, from.rest(), out.body());
  } catch (const error& why) {
    out.fail(static_cast<std::uint32_t>(why.kind()), why.leader() + "\n" + why.what());
  }
}

}  // namespace

rpc_service service_of(node& self) {
  rpc_service made;
  made.progressed_at = [&self] { return self.role->progressed_at(); };
  for (const served_method& each : served_methods) {
    made.on(static_cast<std::uint32_t>(each.number),
            [&self, &each](const rpc_request& in, rpc_reply& out) { return answer_call(self, each, in, out); });
  }
  if (membership* const cluster = self.role->members()) cluster->serve_operators(made);
  return made;
}

}  // namespace lockstep::prkdb
