#include "lockstep/service/batch_format.hpp"
