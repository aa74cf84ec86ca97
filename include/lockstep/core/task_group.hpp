#include "lockstep/async/task_group.hpp"
