#include "lockstep/quorum/majority.hpp"
