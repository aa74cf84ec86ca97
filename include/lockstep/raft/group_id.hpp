#include "lockstep/state/group_id.hpp"
