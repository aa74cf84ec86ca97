// A part of lockstep/compiled.hpp: Raft, with the service layer.
#pragma once

#include "lockstep/compiled/detail/lists.hpp"
#include "lockstep/compiled/service.hpp"
#include "lockstep/raft.hpp"
#include "lockstep/raft/detail/member/member_event_impl.hpp"
#include "lockstep/raft/detail/member/watcher_impl.hpp"
#include "lockstep/raft/detail/node/pending_impl.hpp"

namespace lockstep {

LOCKSTEP_DETAIL_RAFT(template, real::env);

}  // namespace lockstep
