#include "kit/converse.hpp"

#include <memory>
#include <system_error>

#include <lockstep/async/first_failure.hpp>
#include <lockstep/run.hpp>

#include "kit/encryption.hpp"
#include "kit/output.hpp"

namespace lockstep::examples {

awaitable<std::shared_ptr<rpc_peer>> connected(rpc_client& client) {
  std::shared_ptr<rpc_peer> server = co_await client.connection(time_point::max());
  if (!server) throw unreachable(client.report());
  co_return server;
}

awaitable<void> converse(real::env& env, const contact& with, const conversation& talk) {
  rpc_client_options options({with.where}, with.purpose, with.cluster);
  options.rpc = with.rpc;
  options.connect_timeout = with.connect_timeout;
  options.waits_for_server = false;
  rpc_client client(env, options);
  const std::shared_ptr<rpc_peer> server = co_await connected(client);
  first_failure failure;
  co_await failure.of(talk(*server));
  client.reset();  // does not wait for outstanding answers
  co_await client.close();
  failure.rethrow();
}

exit_error unreachable(const link_report& last) {
  const std::string ending = ": " + last.error.message();
  std::string text = last.text;
  if (text.ends_with(ending)) {
    const std::string before = text.substr(0, text.size() - ending.size());
    text = describe(std::system_error(last.error, before));
    if (text.ends_with(ending)) text = before + ": " + describe(last.error);
  }
  return {exit_code::unreachable, text};
}

void run_client(const std::function<awaitable<void>(real::env&)>& work) {
  try {
    lockstep::run_or_throw(network_options(), work);
  } catch (const exit_error& error) {
    throw exit_error(error.code(), escape(error.what()));
  }
}

}  // namespace lockstep::examples
