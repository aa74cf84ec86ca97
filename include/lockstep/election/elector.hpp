// The former path of election/node.hpp.
#pragma once

#include "lockstep/election/node.hpp"

// Programs may rely on getting it from here.
#include "lockstep/raft/hard_state_file.hpp"

/// Superseded by the node_storage::state_layout of this type.
template <>
struct lockstep::raft::stored_hard_state<lockstep::election::stored_state>
    : node_storage::state_layout<election::stored_state> {};
