#include "lockstep/service/service_shape.hpp"
