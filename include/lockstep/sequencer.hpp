// The sequencer: one leader puts all senders' messages in one order.
#pragma once

#include "lockstep/sequencer/codec.hpp"
#include "lockstep/sequencer/core.hpp"
#include "lockstep/sequencer/member.hpp"
#include "lockstep/sequencer/node.hpp"
#include "lockstep/sequencer/session.hpp"

// Not needed here, but programs may rely on getting them.
#include "lockstep/log/directory.hpp"
#include "lockstep/raft/hard_state_file.hpp"
