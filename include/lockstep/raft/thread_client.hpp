// The former path of service/thread_client.hpp.
#pragma once

#include "lockstep/raft/service.hpp"
#include "lockstep/service/thread_client.hpp"
