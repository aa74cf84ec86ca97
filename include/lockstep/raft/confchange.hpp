#include "lockstep/quorum/confchange.hpp"
