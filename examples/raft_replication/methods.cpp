// A replica's rpc methods, and its questions to the other members.
#include "raft_replication/replica.hpp"

namespace lockstep::raft_replication {

using namespace std::chrono_literals;

awaitable<void> replica::answer_ask(const rpc_request& in, rpc_reply& out) {
  field_reader from(in.arguments);
  const auto limit = std::chrono::milliseconds(from.number<std::uint32_t>());
  const reply answer = co_await carry_out_encoded(from.rest(), limit, in);
  encode(out.body(), answer);
}

// A write works on the bytes themselves, which must stay valid until it completes.
awaitable<reply> replica::carry_out_encoded(bytes_view bytes, duration limit, const rpc_request& call) {
  if (const std::optional<write_view> asked = decode_write(bytes)) {
    return finish(asked->what, /*changes=*/true, write(*asked, env_.now() + limit, &call));
  }
  std::optional<request> asked = decode_request(bytes);
  if (!asked) throw rpc_error(refused_malformed, "malformed request");
  return carry_out(std::move(*asked), limit, &call);
}

awaitable<void> replica::answer_watch(const rpc_request& in, rpc_item_writer& out) {
  key_watch watching(env_, store_, std::string(as_text(in.arguments)));
  byte_buffer item;
  for (;;) {
    const key_change change = co_await watching.next();
    item.clear();
    field_writer(item).number(change.index).number(static_cast<std::uint8_t>(change.value ? 1 : 0));
    field_writer(item).text(change.value.value_or(std::string())).number(static_cast<std::uint8_t>(change.gap ? 1 : 0));
    co_await out.write(item.view());
  }
}

awaitable<void> replica::answer_list(const rpc_request& in, rpc_item_writer& out) {
  field_reader from(in.arguments);
  const auto flags = from.number<std::uint8_t>();
  const auto limit = std::chrono::milliseconds(from.number<std::uint32_t>());
  const std::string prefix(from.text());
  if (!from.complete() || flags > 3) throw rpc_error(refused_malformed, "malformed request");
  if ((flags & 1U) == 0) {
    const reply current = co_await catch_up(env_.now() + limit);
    if (!current.ok()) throw rpc_error(refused_not_leader, current.words);
  } else if (const std::string why = without_data(); !why.empty()) {
    throw rpc_error(refused_not_leader, why);
  }
  raft::kv::machine::view pairs(store_.keys(), prefix, (flags & 2U) != 0);
  byte_buffer piece;
  field_writer(piece).number(node_->applied());
  co_await out.write(piece.view());
  for (bool more = true; more;) {
    piece.clear();
    more = pairs.read(piece);
    if (pairs.is_lost())
      throw rpc_error(refused_unknown, "its state was replaced by the leader's meanwhile; ask again");
    co_await out.write(piece.view());
  }
}

awaitable<void> replica::ask_status(node_id of, std::string where, duration limit, nlohmann::ordered_json& into) {
  byte_buffer arguments;
  field_writer(arguments).number(static_cast<std::uint32_t>(limit / 1ms));
  encode(arguments, request());
  byte_buffer result;
  const rpc_status status = co_await member_->call(of, ask_method, arguments.view(), result, limit);
  const std::optional<reply> answer = status.ok() ? decode_reply(result.view()) : std::nullopt;
  if (answer && answer->ok()) into = nlohmann::ordered_json::parse(answer->words, nullptr, false);
  if (!into.is_object()) into = nlohmann::ordered_json::object();
  into["reached"] = answer.has_value();
  into["id"] = of;
  into["address"] = where;
}

awaitable<nlohmann::ordered_json> replica::status_with_lags(duration limit) {
  nlohmann::ordered_json report = status();
  const auto& core = node_->core();
  const auto where = core.members().addresses.find(core.leader());
  if (core.leader() == options_.id || where == core.members().addresses.end()) co_return report;
  nlohmann::ordered_json of_leader;
  co_await ask_status(core.leader(), where->second, limit, of_leader);
  if (!of_leader.contains("peers")) co_return report;
  report["last_election"] = of_leader["last_election"];
  for (nlohmann::ordered_json& peer : report["peers"]) {
    if (peer["id"] == of_leader["id"]) peer["lag"] = 0;
    for (const nlohmann::ordered_json& known : of_leader["peers"]) {
      if (known["id"] != peer["id"] || !known.contains("lag")) continue;
      for (const char* const field : {"state", "match", "lag"}) peer[field] = known[field];
    }
  }
  co_return report;
}

awaitable<nlohmann::ordered_json> replica::group_status(duration limit) {
  const std::map<node_id, std::string> addresses = node_->core().members().addresses;
  std::map<node_id, nlohmann::ordered_json> found;
  task_group asking(env_.get_executor());
  for (const auto& [id, where] : addresses) {
    if (id != options_.id) asking.spawn(ask_status(id, where, limit, found[id]));
  }
  co_await asking.join_passing_cancellation();
  found[options_.id] = status();
  found[options_.id]["reached"] = true;
  nlohmann::ordered_json all = nlohmann::ordered_json::array();
  for (auto& [id, each] : found) all.push_back(std::move(each));
  co_return all;
}

}  // namespace lockstep::raft_replication
