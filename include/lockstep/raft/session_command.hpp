#include "lockstep/service/session_command.hpp"
