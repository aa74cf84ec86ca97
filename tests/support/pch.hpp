// Precompiled for the test executables. A test still includes what it uses, its own header first. The checks in
// tests/headers prove that no header depends on this file.
#pragma once

#include "lockstep.hpp"
#include "lockstep/sim.hpp"

#include <algorithm>
#include <array>
#include <atomic>
#include <chrono>
#include <coroutine>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <exception>
#include <filesystem>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <random>
#include <span>
#include <stdexcept>
#include <string>
#include <string_view>
#include <thread>
#include <tuple>
#include <utility>
#include <variant>
#include <vector>

#include LOCKSTEP_ASIO(asio.hpp)

#include <gmock/gmock.h>
#include <gtest/gtest.h>
