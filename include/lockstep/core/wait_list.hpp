#include "lockstep/async/wait_list.hpp"
