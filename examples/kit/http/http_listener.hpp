// Forwards to the HTTP listener in components/.
#pragma once

#include <lockstep/http/listener.hpp>

namespace lockstep::examples {

using lockstep::detail::http::bad_request;
using lockstep::detail::http::http_exchange;
using lockstep::detail::http::http_listener;
using lockstep::detail::http::http_options;

}  // namespace lockstep::examples
