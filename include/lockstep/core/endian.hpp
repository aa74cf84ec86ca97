#include "lockstep/base/endian.hpp"
