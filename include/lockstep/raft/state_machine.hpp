#include "lockstep/state/state_machine.hpp"
