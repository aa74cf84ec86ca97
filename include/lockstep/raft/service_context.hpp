#include "lockstep/service/context.hpp"
