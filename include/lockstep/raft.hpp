// Raft: a log that a majority agrees on, and the state machine that it drives.
// For many groups in one process, also include lockstep/raft/host.hpp; for futures, lockstep/raft/thread_client.hpp.
#pragma once

#include "lockstep/quorum/confchange.hpp"
#include "lockstep/quorum/config.hpp"
#include "lockstep/raft/client.hpp"
#include "lockstep/raft/core.hpp"
#include "lockstep/raft/hard_state_file.hpp"
#include "lockstep/raft/heal.hpp"
#include "lockstep/raft/member.hpp"
#include "lockstep/raft/mesh_member.hpp"
#include "lockstep/raft/moved_members.hpp"
#include "lockstep/raft/node.hpp"
#include "lockstep/raft/operators.hpp"
#include "lockstep/raft/recover.hpp"
#include "lockstep/raft/service.hpp"
#include "lockstep/raft/snapshot_store.hpp"
#include "lockstep/service/session_command.hpp"
#include "lockstep/service/sessions.hpp"
#include "lockstep/state/state_machine.hpp"
