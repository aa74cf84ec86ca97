#include "lockstep/service/group_calls.hpp"
