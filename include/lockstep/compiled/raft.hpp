// A part of lockstep/compiled.hpp: Raft.
#pragma once

#include "lockstep/compiled/detail/lists.hpp"
#include "lockstep/raft.hpp"
#include "lockstep/raft/detail/change_feed_impl.hpp"
#include "lockstep/raft/detail/confchange_impl.hpp"
#include "lockstep/raft/detail/config_impl.hpp"
#include "lockstep/raft/detail/node_pending_impl.hpp"
#include "lockstep/raft/detail/session_command_impl.hpp"
#include "lockstep/raft/detail/session_table_impl.hpp"

namespace lockstep {

LOCKSTEP_DETAIL_RAFT(template, real::env);

}  // namespace lockstep
