// program_arguments: the command line of a small program, as run(argc, argv, work) passes it on.
#pragma once

#include "lockstep/base/detail/os/numbers.hpp"

#include <cstddef>
#include <cstdint>
#include <stdexcept>
#include <string>
#include <string_view>
#include <system_error>
#include <vector>

namespace lockstep {

/// The arguments after the program's name.
struct program_arguments : std::vector<std::string> {
  using vector::vector;

  /// Whether `word` is the only argument.
  [[nodiscard]] bool is(std::string_view word) const { return size() == 1 && front() == word; }

  /// Parses the argument at index `index`, counted from 0.
  /// @throws invalid_argument if it is missing or is not a number of this type.
  template <class Number = std::uint64_t>
  [[nodiscard]] Number number(std::size_t index) const {
    const std::string expected = "argument " + std::to_string(index + 1) + " must be a number";
    if (index >= size()) throw std::invalid_argument(expected + ", and is missing");
    const std::string& text = (*this)[index];
    Number value{};
    if (!detail::os::parse_number(text, value)) throw std::invalid_argument(expected + ", not '" + text + "'");
    return value;
  }
};

}  // namespace lockstep
