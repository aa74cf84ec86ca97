// Forwards to kit/kv/kv_codec.hpp.
#pragma once

#include "kit/kv/kv_codec.hpp"
