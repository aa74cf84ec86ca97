#include "lockstep/base/address.hpp"
