#include "lockstep/base/bytes.hpp"
