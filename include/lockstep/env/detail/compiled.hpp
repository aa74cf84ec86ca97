// The part of lockstep/compiled.hpp below the blocks: coroutine primitives, real::env and run().
#pragma once

#include "lockstep/async/detail/close_once_impl.hpp"
#include "lockstep/async/detail/first_failure_impl.hpp"
#include "lockstep/async/detail/gate_impl.hpp"
#include "lockstep/async/detail/parked_impl.hpp"
#include "lockstep/async/detail/task_group_impl.hpp"
#include "lockstep/async/detail/wait_list_impl.hpp"
#include "lockstep/async/uncancellable.hpp"
#include "lockstep/env/alarm.hpp"
#include "lockstep/env/detail/disk_descriptors_impl.hpp"
#include "lockstep/env/detail/disk_threads_impl.hpp"
#include "lockstep/env/detail/env_threads_impl.hpp"
#include "lockstep/env/detail/name_lookups_impl.hpp"
#include "lockstep/env/detail/posix_file_impl.hpp"
#include "lockstep/env/detail/real_impl.hpp"
#include "lockstep/env/detail/run_impl.hpp"
#include "lockstep/env/detail/socket_impl.hpp"
#include "lockstep/env/detail/space_reclaimer_impl.hpp"
#include "lockstep/env/detail/stop_signal_impl.hpp"
#include "lockstep/env/timed_waits.hpp"

namespace lockstep {

#ifdef LOCKSTEP_SEPARATE_COMPILATION
template awaitable<void> uncancellable(awaitable<void>);
template awaitable<error_code> uncancellable(awaitable<error_code>);
template class detail::alarm<real::env>;
template class timed_waits<real::env>;
#endif

}  // namespace lockstep
