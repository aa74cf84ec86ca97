#include "lockstep/mutant.hpp"
