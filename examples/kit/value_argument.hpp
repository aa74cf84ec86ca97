// Values as bytes: given on the command line or by a file, and given back exactly.
//
//   put K V                 V, as typed; `--` goes before one that begins with a dash
//   put K --file F          the bytes of F
//   put K -                 the bytes of standard input; so does --file -
//   get K                   the value and a newline; escaped when a terminal shows it
//   get K --file F          the exact bytes into F; `-` is standard output
//
//   add_value(p, put, "value", request.value, {.most = 3 << 20});
//   add_value_file(get, file);                    ... and in the action: write_value(value, file, raw);
#pragma once

#include <cstddef>
#include <string>
#include <string_view>

#include "kit/cli.hpp"

namespace lockstep::examples {

struct value_rules {
  std::size_t most = 0;  ///< bytes
  std::string description = "The value; - reads standard input";
  std::string file_option = "--file";
};

/// A positional `name` of `app`, or an option that names a file; exactly one of them is required. `target` has the
/// bytes when the action of `app` begins. More than `rules.most` bytes, or a file that cannot be read, are usage
/// errors. For the second value of a command give the file's option another name.
/// @param target  outlives the program.
void add_value(program& p, CLI::App& app, const std::string& name, std::string& target, value_rules rules);

/// `--file FILE` of a command that prints a value.
CLI::Option* add_value_file(CLI::App& app, std::string& target);

/// Prints a value, or writes it to `file`.
/// @param file  if empty, prints the value and a newline, escaped on a terminal. If "-", prints the exact bytes.
///   Otherwise replaces the file atomically; a device or a pipe is written directly.
/// @param raw  like a `file` of "-", but a terminal still gets the newline.
/// @throws std::system_error naming the file; as write_out().
void write_value(std::string_view bytes, const std::string& file, bool raw = false);

/// All bytes of a file; `-` is standard input.
/// @throws std::invalid_argument: it cannot be read, or has more than `most` bytes, which the message names.
std::string read_bytes(const std::string& path, std::size_t most);

}  // namespace lockstep::examples
