#include "lockstep/service/session_table.hpp"
