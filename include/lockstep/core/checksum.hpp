#include "lockstep/base/checksum.hpp"
