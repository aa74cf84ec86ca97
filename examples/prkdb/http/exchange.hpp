// Forwards to kit/http/http_listener.hpp.
#pragma once

#include "kit/http/http_listener.hpp"

namespace lockstep::prkdb {

using examples::http_exchange;
using examples::http_listener;

}  // namespace lockstep::prkdb
