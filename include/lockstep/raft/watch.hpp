#include "lockstep/service/watch.hpp"
