// Calls and streams over channels, reconnecting links and clients, servers, and the mesh.
#pragma once

#include "lockstep/rpc/backoff.hpp"
#include "lockstep/rpc/client.hpp"
#include "lockstep/rpc/codec.hpp"
#include "lockstep/rpc/format.hpp"
#include "lockstep/rpc/link.hpp"
#include "lockstep/rpc/mesh.hpp"
#include "lockstep/rpc/mesh_calls.hpp"
#include "lockstep/rpc/method.hpp"
#include "lockstep/rpc/peer.hpp"
#include "lockstep/rpc/rpc_options.hpp"
#include "lockstep/rpc/serve.hpp"
#include "lockstep/rpc/server.hpp"
#include "lockstep/rpc/service.hpp"
#include "lockstep/rpc/status.hpp"
