#include "lockstep/service/cluster.hpp"
