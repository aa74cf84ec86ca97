// lockstep: framed transport and rpc, a checksummed log, catch-up, election with a sequencer, and Raft, as C++20
// coroutines on standalone Asio or Boost.Asio.
//
// A smaller umbrella, such as lockstep/log.hpp or lockstep/rpc.hpp, compiles faster. These need their own include:
// - lockstep/service.hpp: a typed service under any engine
// - lockstep/service/thread_client.hpp: its client for plain threads
// - lockstep/shipping/member.hpp: a state under a leader with followers
// - lockstep/sequencer/state_member.hpp: a state under the sequencer
// - lockstep/raft/host.hpp: many Raft groups in one process
// - lockstep/log/journal.hpp: one sync for many logs
// - lockstep/tls.hpp: encryption
// - lockstep/sim.hpp: the simulator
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
