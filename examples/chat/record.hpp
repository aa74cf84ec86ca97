// stored_message: a message as a node keeps it, and its form as a line of JSON. Pure.
//
//   {"seq":6,"term":2,"time":"2024-10-21T12:34:58.123456789Z","client":9999,"text":"Ordering should continue!",
//    "sender":"6f1c…","n":3,"chain":"a3b0…"}                                                          (in one line)
//
// `chain` is the checksum of the message's record in the log (lockstep/log/format.hpp), and covers all messages before
// it too. So a file proves its own order, and two files with the same chain at a number are equal up to there.
#pragma once

#include <lockstep/base/ids.hpp>
#include <lockstep/sequencer/entry.hpp>

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace lockstep::chat {

struct stored_message {
  position at;  ///< at.index is the message's number, seq
  std::uint64_t time_ns = 0;
  std::uint64_t client = 0;
  std::string text;
  sequencer::sender_id sender = 0;
  std::uint64_t n = 0;

  friend bool operator==(const stored_message&, const stored_message&) = default;
};

/// @param of  holds a message (protocol.hpp). Any other payload becomes the text of client 0.
stored_message to_stored_message(const position& at, const sequencer::entry& of);

/// The chain that `of` has when it follows `before`.
std::uint64_t chain_of(const position& before, const stored_message& of);

/// Appends the line, with its newline.
void append_json(std::string& to, const stored_message& of);

/// Appends the messages to a file, which is created if missing, and syncs it.
/// @throws system_error naming the file, which is then unchanged.
void save_messages(const std::string& path, const std::vector<stored_message>& of);

/// @param line  without its newline. @return nothing if it is malformed.
std::optional<stored_message> parse_json(std::string_view line);

}  // namespace lockstep::chat
