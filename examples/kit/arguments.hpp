// Passes arguments to CLI11's options exactly as they were typed. Otherwise CLI11 takes `++` for the end of a command
// and `[a,b]` for a list, and reads 010 as eight and -1 as the largest number.
#pragma once

#include <string>
#include <vector>

#include <CLI/App.hpp>

namespace lockstep::examples {

/// Returns the arguments in reverse order, as CLI::App::parse() expects a vector.
std::vector<std::string> guarded_arguments(int argc, const char* const* argv);

/// Moves each option that precedes the command that owns it, so that `-o json status` reads as `status -o json`. CLI11
/// itself accepts only the opposite case, a parent's option after a command. Both vectors are in reverse order.
std::vector<std::string> with_options_after_commands(const CLI::App& root, std::vector<std::string> arguments);

/// Makes the options of `app` and its commands accept guarded arguments. Call it once, after all are added.
void accept_guarded_arguments(CLI::App& app);

/// Removes the guard from an argument.
std::string as_typed(std::string argument);

}  // namespace lockstep::examples
