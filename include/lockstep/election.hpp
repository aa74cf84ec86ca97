// Election: leader election among members, and failure detection.
#pragma once

#include "lockstep/election/codec.hpp"
#include "lockstep/election/core.hpp"
#include "lockstep/election/elector.hpp"
#include "lockstep/election/failure_detector.hpp"

// Not needed here, but programs may rely on getting them.
#include "lockstep/log/directory.hpp"
#include "lockstep/raft/hard_state_file.hpp"
