// The former path of service/typed_client.hpp.
#pragma once

#include "lockstep/raft/client.hpp"
#include "lockstep/raft/node_status.hpp"
#include "lockstep/service/typed_client.hpp"
