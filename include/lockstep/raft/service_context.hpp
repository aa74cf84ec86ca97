// The former path of service/context.hpp.
#pragma once

#include "lockstep/raft/node_status.hpp"
#include "lockstep/service/context.hpp"
