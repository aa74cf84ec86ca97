#include "probe.hpp"

#include <lockstep/log.hpp>
#include <lockstep/rpc/status.hpp>
#include <lockstep/run.hpp>
#include <lockstep/service/context.hpp>
#include <lockstep/sim/disk.hpp>
#include <lockstep/sim/process.hpp>
#include <lockstep/state/group_answer.hpp>
#include <lockstep/tls.hpp>

using namespace lockstep;

struct __attribute__((visibility("default"))) overdrawn {};

namespace {

template <class Error, class Make>
probe::exception caught_as(Make /*make*/) {
  const auto catches = [](void (*raise)()) {
    try {
      raise();
    } catch (const Error&) {
      return true;
    } catch (...) {
    }
    return false;
  };
  return {[] { throw Make()(); }, catches};
}

const void* wait_registry(real::env& env) {
  return &asio::use_service<detail::wait_registry>(asio::query(env.get_executor(), asio::execution::context));
}

awaitable<std::uint64_t> append(real::env& env) {
  auto opened = co_await append_log::open(env, "shared.log");
  const position at = opened.log->append(1, as_bytes("record"));
  co_await opened.log->durable(at.index);
  co_await opened.log->close();
  co_return at.index;
}

awaitable<void> only_append(real::env& env) { (void)co_await append(env); }

}  // namespace

const probe* own_probe() {
  using rejection = replicated::rejected_for<overdrawn>;
  static const probe own{
      .codes = {{"timed_out", errc::timed_out},
                {"a simulated crash", sim::crashed_error()},
                {"a refused certificate", tls::detail::refused_certificate::because_of(1)},
                {"an errno", os_error(EIO)},
                {"operation_aborted", asio::error::operation_aborted},
                {"eof", asio::error::eof},
                {"host_not_found", asio::error::host_not_found},
                {"stream_truncated", asio::ssl::error::stream_truncated}},
      .addresses = {{"the reserve of descriptors", &real::detail::descriptor_reserve::of_process()},
                    {"the parser of TLS flags", &real::detail::take_encryption},
                    {"the running world", &sim::detail::running_world}},
      .types = {{"Asio's executor", &typeid(asio::io_context::executor_type)},
                {"the simulator's executor", &typeid(sim::process::executor_type)},
                {"call_error", &typeid(replicated::call_error)}},
      .exceptions = {{"system_error", caught_as<system_error>([] { return unreadable_file(os_error(EIO)); })},
                     {"unreadable_file", caught_as<unreadable_file>([] { return unreadable_file(os_error(EIO)); })},
                     {"rpc_error", caught_as<rpc_error>([] { return rpc_error(1, "no"); })},
                     {"rejected", caught_as<replicated::rejected>([] { return rejection(overdrawn()); })},
                     {"rejected_for", caught_as<rejection>([] { return rejection(overdrawn()); })}},
      .unique_number = [] { return sim::detail::unique_number(); },
      .cached_bytes = [] { return detail::block_cache::kept_bytes(); },
      .wait_registry = wait_registry,
      .append = append,
      .append_alone = [] { return run(only_append); }};
  return &own;
}
