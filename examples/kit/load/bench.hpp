// The action of a `bench` command: connects, writes the keys, measures, prints the result and removes the keys.
//
//   load::add_flags(program, command, options, {.most_bytes = max_value_bytes});
//   …
//   load::bench(options, format, [&](real::env& env) { return std::make_unique<my_connection>(env); });
#pragma once

#include "kit/load/connection.hpp"
#include "kit/load/options.hpp"
#include "kit/output.hpp"

namespace lockstep::load {

/// Appends a random id to the prefix, so that a run overwrites neither a user's keys nor those of another run.
/// SIGINT and SIGTERM end the measurement early, which is no failure.
/// @param load  as complete() leaves it.
/// @throws exit_error if a request has failed, with the highest code of all failures. Its text names the prefix if keys
///   may remain.
void bench(options load, examples::output_format format, const connector& connect);

}  // namespace lockstep::load
