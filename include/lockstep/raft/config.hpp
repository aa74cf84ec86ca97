#include "lockstep/quorum/config.hpp"
