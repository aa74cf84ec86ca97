#include "lockstep/sequencer/node.hpp"
