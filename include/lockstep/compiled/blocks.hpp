// A part of lockstep/compiled.hpp: the environment, frames, rpc, the log and catch-up. Also the configurations,
// sessions, change feeds and facts of a member, which a program can use without Raft.
#pragma once

#include "lockstep/catchup.hpp"
#include "lockstep/catchup/detail/core_impl.hpp"
#include "lockstep/compiled/detail/lists.hpp"
#include "lockstep/env/detail/compiled.hpp"
#include "lockstep/frame.hpp"
#include "lockstep/log.hpp"
#include "lockstep/log/detail/hot_tail_impl.hpp"
#include "lockstep/log/detail/staging_impl.hpp"
#include "lockstep/quorum/detail/confchange_impl.hpp"
#include "lockstep/quorum/detail/config_impl.hpp"
#include "lockstep/rpc.hpp"
#include "lockstep/rpc/detail/service_impl.hpp"
#include "lockstep/service/detail/session_command_impl.hpp"
#include "lockstep/service/detail/session_table_impl.hpp"
#include "lockstep/state/detail/change_feed_impl.hpp"
#include "lockstep/state/detail/peer_facts_impl.hpp"

namespace lockstep {

LOCKSTEP_DETAIL_BLOCKS(template, real::env);

}  // namespace lockstep
