#include "lockstep/base/values.hpp"
