// lockstep: framed transport and rpc, a checksummed log, catch-up, election with a sequencer, and Raft, as C++20
// coroutines on standalone Asio.
//
// Includes everything except the simulator (lockstep/sim.hpp), a state under a leader with followers
// (lockstep/shipping/member.hpp) or under the sequencer (lockstep/sequencer/state_member.hpp), the host of many groups
// (lockstep/raft/host.hpp), and the client for threads (lockstep/raft/thread_client.hpp). Each folder has an umbrella
// of its own: lockstep/log.hpp, lockstep/frame.hpp, …
#pragma once

#include "lockstep/catchup.hpp"
#include "lockstep/core.hpp"
#include "lockstep/election.hpp"
#include "lockstep/env.hpp"
#include "lockstep/frame.hpp"
#include "lockstep/log.hpp"
#include "lockstep/membership.hpp"
#include "lockstep/raft.hpp"
#include "lockstep/rpc.hpp"
#include "lockstep/run.hpp"
#include "lockstep/sequencer.hpp"

#ifndef LOCKSTEP_SEPARATE_COMPILATION
#include <filesystem>  // programs may rely on getting it from here
#endif
