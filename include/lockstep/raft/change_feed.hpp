#include "lockstep/state/change_feed.hpp"
