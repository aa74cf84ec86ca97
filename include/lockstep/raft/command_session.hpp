#include "lockstep/service/command_session.hpp"
