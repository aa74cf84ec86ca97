// A learner gets a vote only when it has the files' contents. The log alone does not hold them, so promoting nodes and
// removing the old ones could otherwise lose files.
#include "kit/output.hpp"
#include "live_files/node.hpp"

#include <lockstep/env/sleep.hpp>

#include <fmt/format.h>

namespace lockstep::live_files {

awaitable<std::string> node::why_not_promote(node_id learner, time_point deadline) {
  constexpr duration interval = std::chrono::milliseconds(200);
  const byte_buffer index = value_bytes(self_.member().node().core().commit());
  std::string objection(raft::describe(replicated::change_error::not_caught_up));
  for (;;) {
    byte_buffer answer;
    const duration left = std::max(deadline - env_.now(), interval);
    rpc_status asked;
    if (self_.space().files.has_new_records())
      asked = co_await self_.member().call(learner, new_records_method, {}, answer, left);
    if (asked.ok()) asked = co_await self_.member().call(learner, lacks_method, index.view(), answer, left);
    if (asked.code() == errc::unknown_method) co_return fmt::format("node {} is of an older version", learner);
    const missing_files missing = asked.ok() ? decoded<missing_files>(answer.view()) : missing_files();
    if (missing.has_applied && missing.count == 0) co_return std::string();
    if (missing.has_applied) {
      objection = fmt::format("node {} still lacks {} of the files, such as {}: it gets no vote yet", learner,
                              missing.count, examples::escape(missing.first));
    }
    if (env_.now() + interval >= deadline) co_return objection;
    co_await sleep_for(env_, interval);
  }
}

}  // namespace lockstep::live_files
