// The methods of protocol.hpp.
#pragma once

#include "prkdb/node/node.hpp"

namespace lockstep::prkdb {

rpc_service service_of(node& self);

}  // namespace lockstep::prkdb
