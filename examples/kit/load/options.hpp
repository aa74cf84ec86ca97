// The load that a `bench` command generates.
#pragma once

#include <chrono>
#include <cstdint>
#include <string>

namespace lockstep::load {

struct options {
  std::uint64_t clients = 16;     ///< each has one request in flight
  std::uint64_t connections = 0;  ///< shared by the clients; 0 until complete() has chosen
  std::uint64_t keys = 0;         ///< 0 until complete() has chosen
  std::uint64_t value_bytes = 100;
  std::uint64_t read_percent = 50;
  std::uint64_t rate = 0;  ///< requests a second, on a schedule; 0: as fast as the clients are answered
  std::chrono::nanoseconds length = std::chrono::seconds(10);
  std::string prefix = "bench/";  ///< of every key that is written
};

}  // namespace lockstep::load
