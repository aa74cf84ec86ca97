// A part of lockstep/sim/compiled.hpp: the simulator itself.
#pragma once

#include "lockstep/sim/explore.hpp"
#include "lockstep/sim/trace.hpp"

// g++ warns that coroutine frames in a header hold local types. That is harmless here: only one unit defines them.
#if defined(__GNUC__) && !defined(__clang__)
#pragma GCC diagnostic push
#pragma GCC diagnostic ignored "-Wsubobject-linkage"
#endif

#include "lockstep/sim/check/detail/commit_order_impl.hpp"
#include "lockstep/sim/check/detail/convergence_impl.hpp"
#include "lockstep/sim/check/detail/kv_history_impl.hpp"
#include "lockstep/sim/check/detail/linearizability_impl.hpp"
#include "lockstep/sim/check/detail/prefix_impl.hpp"
#include "lockstep/sim/check/detail/read_your_writes_impl.hpp"
#include "lockstep/sim/check/detail/total_order_impl.hpp"
#include "lockstep/sim/detail/connection_impl.hpp"
#include "lockstep/sim/detail/disk_crashes_impl.hpp"
#include "lockstep/sim/detail/disk_impl.hpp"
#include "lockstep/sim/detail/disk_state_impl.hpp"
#include "lockstep/sim/detail/env_impl.hpp"
#include "lockstep/sim/detail/event_impl.hpp"
#include "lockstep/sim/detail/explore_impl.hpp"
#include "lockstep/sim/detail/faults_impl.hpp"
#include "lockstep/sim/detail/inode_impl.hpp"
#include "lockstep/sim/detail/network_impl.hpp"
#include "lockstep/sim/detail/node_impl.hpp"
#include "lockstep/sim/detail/simulation_impl.hpp"
#include "lockstep/sim/detail/svg_trace_impl.hpp"
#include "lockstep/sim/detail/trace_impl.hpp"
#include "lockstep/sim/detail/trace_words_impl.hpp"
#include "lockstep/sim/detail/world_impl.hpp"

#if defined(__GNUC__) && !defined(__clang__)
#pragma GCC diagnostic pop
#endif
