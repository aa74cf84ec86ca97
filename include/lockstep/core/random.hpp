#include "lockstep/base/random.hpp"
