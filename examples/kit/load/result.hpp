// What a run has measured.
#pragma once

#include "kit/exit_codes.hpp"
#include "kit/load/histogram.hpp"

#include <chrono>
#include <cstdint>
#include <map>
#include <string>

namespace lockstep::load {

struct result {
  struct errors_of_a_kind {
    std::uint64_t count = 0;
    std::string first;  ///< the first one's message
  };

  std::chrono::nanoseconds elapsed{0};
  bool interrupted = false;
  histogram puts;  ///< of the requests that succeeded
  histogram gets;
  std::uint64_t misses = 0;  ///< gets that did not find their key
  std::uint64_t unsent = 0;  ///< with a rate: requests that were due at the end, but found no free client
  std::map<examples::exit_code, errors_of_a_kind> errors;

  [[nodiscard]] std::uint64_t succeeded() const noexcept { return puts.count() + gets.count(); }
  [[nodiscard]] std::uint64_t failed() const noexcept {
    std::uint64_t sum = 0;
    for (const auto& [code, kind] : errors) sum += kind.count;
    return sum;
  }
};

}  // namespace lockstep::load
