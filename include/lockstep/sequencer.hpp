// The sequencer: one leader puts all senders' messages in one order.
#pragma once

#include "lockstep/election/elector.hpp"
#include "lockstep/sequencer/client.hpp"
#include "lockstep/sequencer/codec.hpp"
#include "lockstep/sequencer/core.hpp"
#include "lockstep/sequencer/gateway.hpp"
#include "lockstep/sequencer/member.hpp"
#include "lockstep/sequencer/node.hpp"
#include "lockstep/sequencer/session.hpp"
