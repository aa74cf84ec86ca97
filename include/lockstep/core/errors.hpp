#include "lockstep/base/errors.hpp"
