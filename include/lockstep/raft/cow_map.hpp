#include "lockstep/state/cow_map.hpp"
