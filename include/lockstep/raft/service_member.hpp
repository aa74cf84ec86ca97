// The former path of service/typed_member.hpp.
#pragma once

#include "lockstep/raft/service.hpp"
#include "lockstep/service/typed_member.hpp"
