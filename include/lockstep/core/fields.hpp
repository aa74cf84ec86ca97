#include "lockstep/base/fields.hpp"
