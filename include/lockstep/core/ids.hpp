#include "lockstep/base/ids.hpp"
