#include "lockstep/quorum/id_set.hpp"
