#include "raft_replication/asking.hpp"

#include "kit/exit_codes.hpp"
#include "raft_replication/protocol.hpp"

#include <lockstep/base/fields.hpp>

#include <utility>

namespace lockstep::raft_replication {

using namespace std::chrono_literals;
using examples::exit_code;
using examples::exit_error;
using json = nlohmann::ordered_json;

std::string why_not(const rpc_client& nodes, const rpc_status& status) {
  const bool was_asked =
      status.outcome_unknown() || (status.code() != errc::closed && status.code() != errc::timed_out);
  return was_asked ? nodes.where().to_string() + ": " + status.message() : nodes.why_down();
}

awaitable<reply> ask(rpc_client& nodes, const request& asked, duration limit, rpc_repeat repeat) {
  byte_buffer arguments;
  field_writer(arguments).number(
      static_cast<std::uint32_t>(std::chrono::ceil<std::chrono::milliseconds>(limit).count()));
  encode(arguments, asked);
  byte_buffer result;
  if (!asked.changes()) repeat = rpc_repeat::always;
  // The extra second lets the node report why it timed out.
  const rpc_status status = co_await nodes.call(ask_method, arguments.view(), result, limit + 1s, repeat);
  if (!status.ok()) {
    const bool unknown = status.outcome_unknown() && (asked.changes() || status.code() == errc::timed_out);
    const exit_code code = unknown                                 ? exit_code::outcome_unknown
                           : status.code() == errc::remote_failure ? exit_code::failure
                                                                   : exit_code::unreachable;
    throw exit_error(code, why_not(nodes, status));
  }
  std::optional<reply> found = decode_reply(result.view());
  if (!found) throw exit_error(exit_code::failure, nodes.where().to_string() + ": malformed answer");
  co_return std::move(*found);
}

json parse_words(const reply& answer) {
  try {
    return json::parse(answer.words);
  } catch (const json::parse_error& error) {
    throw exit_error(exit_code::failure, std::string("malformed answer: ") + error.what());
  }
}

awaitable<json> status_of(rpc_client& nodes, duration limit) {
  const request status;
  const reply answer = co_await ask(nodes, status, limit);
  co_return parse_words(answer);
}

}  // namespace lockstep::raft_replication
