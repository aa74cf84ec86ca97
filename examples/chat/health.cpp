#include "chat/health.hpp"

#include "chat/protocol.hpp"

#include "kit/converse.hpp"
#include "kit/output.hpp"

#include <fmt/format.h>
#include <nlohmann/json.hpp>

#include <utility>

namespace lockstep::chat {

using examples::exit_code;
using examples::exit_error;

examples::exit_code ask_health(const address& of, duration timeout, examples::output_format format) {
  node_status told;
  const examples::conversation ask = [&](rpc_peer& node) -> awaitable<void> {
    byte_buffer reply;
    const rpc_status asked = co_await node.call(status_method, bytes_view(), reply, timeout);
    std::optional<node_status> answer = decode_node_status(reply.view());
    if (!asked.ok()) throw exit_error(exit_code::unreachable, of.to_string() + ": " + asked.message());
    if (!answer) throw exit_error(exit_code::failure, of.to_string() + ": an answer of another version");
    told = std::move(*answer);
  };
  const examples::contact node{of, cluster_name, question_purpose, timeout};
  examples::run_client([&](real::env& env) { return examples::converse(env, node, ask); });
  if (format == examples::output_format::json) {
    nlohmann::ordered_json shown{{"node", told.node},
                                 {"leader", told.leader},
                                 {"term", told.term},
                                 {"last_seq", told.last.index},
                                 {"not_ready", nullptr}};
    if (!told.trouble.empty()) shown["not_ready"] = told.trouble;
    examples::write_out(examples::json_text(shown) + "\n");
  } else if (!told.trouble.empty()) {
    examples::write_out(fmt::format("unhealthy: node_{}: {}\n", told.node, examples::escape(told.trouble)));
  } else {
    examples::write_out(fmt::format("healthy: node_{}, leader=node_{}, term={}, last_seq={}\n", told.node, told.leader,
                                    told.term, told.last.index));
  }
  return told.trouble.empty() ? exit_code::ok : exit_code::negative;
}

}  // namespace lockstep::chat
