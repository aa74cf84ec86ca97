#include "live_files/host.hpp"

namespace lockstep::live_files {
namespace {

// A call ends when its peer falls silent. Without a limit, it waits for a busy leader instead of being refused.
constexpr duration no_limit = duration::max();
constexpr duration retry_pause = std::chrono::milliseconds(100);

}  // namespace

std::vector<node_id> host::peers() const {
  std::vector<node_id> all;
  for (const auto& [id, where] : member->node().core().members().addresses) {
    if (id != member->node().core().id()) all.push_back(id);
  }
  return all;
}

std::set<node_id> host::voters() const {
  const auto& all = member->node().core().members().voters.incoming;
  return {all.begin(), all.end()};
}

awaitable<void> host::catch_up(index_t at_least) {
  for (;;) {
    const std::error_code late = co_await member->read_barrier(no_limit);
    if (!late) break;
    if (late != errc::not_leader) throw std::system_error(late);
    co_await sleep_for(in, retry_pause);  // a removed node is refused at once
  }
  co_await wait_until_applied(at_least);
}

awaitable<byte_buffer> host::commit(bytes_view command) {
  for (;;) {
    while (is_removed()) co_await sleep_for(in, retry_pause);
    replicated::group_answer done = co_await member->apply(command, no_limit);
    if (done.ok()) {
      co_await wait_until_applied(done.at.index);
      co_return std::move(done.result);
    }
    co_await sleep_for(in, retry_pause);  // a leader with a full disk refuses at once
    if (done.effect() != replicated::call_effect::not_applied) co_return byte_buffer();
  }
}

awaitable<std::error_code> host::call(node_id to, std::uint32_t method, bytes_view arguments, byte_buffer& result) {
  const time_point asked = now();
  if (method == content_method) delays_.on_request();
  allow_delay();
  rpc_status status(errc::closed);
  std::exception_ptr cancelled;
  try {
    status = co_await member->call(to, method, arguments, result, no_limit);
  } catch (...) {
    cancelled = std::current_exception();
  }
  if (method == content_method) delays_.on_answer(status.ok() ? result.size() : 0, asked, now());
  allow_delay();
  if (cancelled) std::rethrow_exception(cancelled);
  blocks_from(to).set_bypassed(status.code() == errc::closed);  // or each block would wait for a dead peer in turn
  co_return status.code();
}

void host::on_block_served() {
  delays_.on_served(now());
  allow_delay();
}

void host::allow_delay() { member->node().allow_delay(delays_.allowed(leads(), now())); }

awaitable<void> host::follow_links() {
  for (;;) {
    const time_point asked = now();
    const int trips = leads() ? 1 : 2;
    const std::error_code late = co_await member->node().read_barrier(link_delays::most);
    if (!late) delays_.on_round_trip((now() - asked) / trips);
    allow_delay();
    co_await sleep_for(in, std::chrono::seconds(1));
  }
}

awaitable<void> host::wait_until_applied(index_t index) {
  const std::error_code late = co_await member->node().applied(index, no_limit);
  if (late) throw std::system_error(late);
}

awaitable<void> bell::wait(time_point deadline) {
  const std::error_code ended = co_await waits_.wait(deadline);
  if (is_cancelled(ended)) throw std::system_error(ended);
}

}  // namespace lockstep::live_files
