// Forwards to kit/kv/kv.hpp.
#pragma once

#include "kit/kv/kv.hpp"
