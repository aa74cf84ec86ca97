#include "lockstep/async/first_failure.hpp"
