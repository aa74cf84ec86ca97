#include "lockstep/service/leader_route.hpp"
