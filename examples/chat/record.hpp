// An ordered message as a node keeps it: a record in the log, and a line of JSON. Pure.
//
//   {"seq":6,"term":2,"time":"2024-10-21T12:34:58.123456789Z","client":9999,"text":"Ordering should continue!",
//    "sender":"6f1c…","n":3,"chain":"a3b0…"}                                                          (in one line)
//
// `chain` is the checksum of the message's record in the log (lockstep/log/format.hpp), and covers all messages before
// it too. So a file proves its own order, and two files with the same chain at a number are equal up to there.
#pragma once

#include "chat/protocol.hpp"

#include <lockstep/base/ids.hpp>
#include <lockstep/sequencer/entry.hpp>

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace lockstep::chat {

/// @param of  holds a message (protocol.hpp). Any other payload becomes the text of client 0.
ordered_message to_ordered_message(const position& at, const sequencer::entry& of);

/// The chain that `of` has when it follows `before`.
std::uint64_t chain_of(const position& before, const ordered_message& of);

/// Appends the line, with its newline.
void append_json(std::string& to, const ordered_message& of);

/// Appends the messages to a file, which is created if missing, and syncs it.
/// @throws system_error naming the file, which is then unchanged.
void save_messages(const std::string& path, const std::vector<ordered_message>& of);

/// @param line  without its newline. @return nothing if it is malformed.
std::optional<ordered_message> parse_json(std::string_view line);

}  // namespace lockstep::chat
