#include "lockstep/service/sessions.hpp"
