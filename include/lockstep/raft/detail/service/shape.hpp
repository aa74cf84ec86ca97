#include "lockstep/service/shape.hpp"
