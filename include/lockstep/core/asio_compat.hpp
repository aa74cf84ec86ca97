#include "lockstep/async/asio_compat.hpp"
