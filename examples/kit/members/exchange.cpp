#include "kit/members/exchange.hpp"

#include <lockstep/base/values.hpp>
#include <lockstep/rpc/client.hpp>

namespace lockstep::members {

awaitable<answer> ask(real::env& env, const service_name& service, const std::string& where, const request& asked,
                      const channel_options* member) {
  answer failed;
  failed.is = verdict::unreachable;
  const std::optional<address> parsed = address::parse(where);
  if (!parsed) {
    failed.text = "'" + where + "' is not an address";
    co_return failed;
  }
  constexpr duration margin = std::chrono::seconds(1);
  rpc_client_options options({*parsed}, service.purpose, service.cluster);
  if (member) {
    options.channel.node = member->node;
    options.channel.features = member->features;
  }
  options.waits_for_server = false;
  options.rpc.silence_limit = asked.limit + 2 * margin;
  rpc_client client(env, options);
  const std::shared_ptr<rpc_peer> node = co_await client.connection(env.now() + margin);
  if (!node) {
    failed.text = client.why_down();
    co_return failed;
  }
  byte_buffer arguments;
  write_value(arguments, asked);
  byte_buffer result;
  const rpc_status status = co_await node->call(members_method, arguments.view(), result, asked.limit + margin);
  std::optional<answer> told = status.ok() ? read_value<answer>(result.view()) : std::nullopt;
  if (told) co_return std::move(*told);
  failed.text = where + ": " + (status.ok() ? "malformed answer" : status.message());
  if (status.code() == errc::unknown_method) {
    failed.is = verdict::unsupported;
  } else if (asked.what != verb::list && (status.ok() || status.outcome_unknown())) {
    failed.is = verdict::outcome_unknown;
    if (!status.ok()) failed.text = where + ": " + (status.text().empty() ? status.code().message() : status.text());
  }
  co_return failed;
}

}  // namespace lockstep::members
