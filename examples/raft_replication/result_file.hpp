// Forwards to common/result_file.hpp.
#pragma once

#include "common/result_file.hpp"

namespace lockstep::raft_replication {

using examples::result_file;

}  // namespace lockstep::raft_replication
