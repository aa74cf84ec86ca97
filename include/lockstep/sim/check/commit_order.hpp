// check_commit_order: checks that the commit order reported by the system explains every response. Takes linear time,
// apart from sorting. Pure.
#pragma once

#include "lockstep/sim/check/kv_history.hpp"

#include <algorithm>
#include <cstddef>
#include <string>
#include <unordered_map>
#include <utility>
#include <vector>

namespace lockstep::sim::check {

/// Checks that the commit order that the system reports explains every response. Returns the first violation.
///
/// The order is a witness, so no search is needed. One order covers all keys, as in a replicated log. The history gives
/// the commit of each successful write. For a read it may give the last commit of the state that served it; other reads
/// are matched by their value.
///
/// "A precedes B" means that A returned before B was invoked. The rules are:
/// - Each write has its own commit. A write that precedes another has the lower commit.
/// - A read returns the value left by the last write of its key in the state that served it.
/// - That state contains every write that precedes the read, and no write that the read precedes.
/// - A read never sees an older write of its key than a preceding read saw.
/// - A successful compare-and-swap found the expected value just before its own commit.
///
/// A write with an unknown outcome counts as applied if kv_history::committed() reported its commit, or if its value
/// was seen by a swap or by a read that reports its state. Report all commits from the system's own record: an applied
/// but unreported delete, for example, makes correct responses look wrong.
violation check_commit_order(const kv_history& history);

}  // namespace lockstep::sim::check

#ifndef LOCKSTEP_SEPARATE_SIMULATOR
#include "lockstep/sim/check/detail/commit_order_impl.hpp"
#endif
