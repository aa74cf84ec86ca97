// The basic types (bytes, checksums, errors, ids) and the coroutine primitives.
#pragma once

#include "lockstep/async/asio_compat.hpp"
#include "lockstep/async/first_failure.hpp"
#include "lockstep/async/gate.hpp"
#include "lockstep/async/recycled_frames.hpp"
#include "lockstep/async/task_group.hpp"
#include "lockstep/async/uncancellable.hpp"
#include "lockstep/async/wait_list.hpp"
#include "lockstep/base/address.hpp"
#include "lockstep/base/bytes.hpp"
#include "lockstep/base/checksum.hpp"
#include "lockstep/base/endian.hpp"
#include "lockstep/base/errors.hpp"
#include "lockstep/base/fields.hpp"
#include "lockstep/base/ids.hpp"
#include "lockstep/base/values.hpp"
#include "lockstep/mutant.hpp"
