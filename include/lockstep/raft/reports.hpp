#include "lockstep/state/reports.hpp"
