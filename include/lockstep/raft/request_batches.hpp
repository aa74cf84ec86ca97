#include "lockstep/service/request_batches.hpp"
