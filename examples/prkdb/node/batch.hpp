// Commits a batch of records by the way into the log that each engine's node has.
#pragma once

#include "prkdb/node/node.hpp"

#include <lockstep/flow/admission_window.hpp>

namespace lockstep::prkdb {

/// See replicator::commit_many(). Records that are taken and get no answer have an unknown outcome.
/// @param until  ends the wait for their acknowledgement.
template <class Engine>
awaitable<void> commit_batch(node& of, Engine& engine, std::span<const bytes_view> records,
                             replicated::batch_answers& answers, writer by, time_point until) {
  if (records.empty()) co_return;
  typename Engine::pass pass(engine, load_of(records), std::min(by.deadline, until));
  if (!pass.try_enter(of.in.now())) co_await pass.wait(by.client);
  std::vector<position> appended;
  if (!pass.is_admitted() || engine.append(records, appended) == 0) co_return;
  const bool is_confirmed = co_await engine.confirm(appended.back(), until);
  if (is_confirmed) {
    if (appended.size() == records.size() && engine.role().appends) pass.finish();
    for (const position& at : appended) answers.add(at, as_bytes(of.data.was_rejected(at.index) ? "!" : ""));
  }
  answers.set_taken(appended.size());
}

}  // namespace lockstep::prkdb
