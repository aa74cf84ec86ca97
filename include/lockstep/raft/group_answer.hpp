#include "lockstep/state/group_answer.hpp"
