#include "lockstep/service/feed_watch.hpp"
