#include "lockstep/base/program_arguments.hpp"
