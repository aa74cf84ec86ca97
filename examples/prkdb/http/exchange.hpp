// Forwards to monitoring/http_listener.hpp.
#pragma once

#include "monitoring/http_listener.hpp"

namespace lockstep::prkdb {

using examples::http_exchange;
using examples::http_listener;

}  // namespace lockstep::prkdb
