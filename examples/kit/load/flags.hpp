// The flags that every `bench` command has.
#pragma once

#include "kit/cli.hpp"
#include "kit/load/options.hpp"

#include <cstdint>

namespace lockstep::load {

/// The description of a `bench` command, for the list of commands and its own --help.
inline constexpr const char* description = "Measure throughput and latency, on temporary keys of its own.";

struct value_limits {
  std::uint64_t least_bytes = 0;
  std::uint64_t most_bytes = 0;
};

/// Adds the flags to `command`, and calls complete() before its action. `target` must live as long as the program.
void add_flags(examples::program& of, CLI::App& command, options& target, value_limits values);

/// Chooses the numbers of connections and keys if they are 0.
/// @throws exit_error{usage} if the options contradict each other.
void complete(options& load);

}  // namespace lockstep::load
