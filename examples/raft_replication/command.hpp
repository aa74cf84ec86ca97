// The commands of the shell and raft_ctl: their syntax, and the encoding of requests and replies. Pure.
//
//   request   | verb u8 | flags u8: 1 stale, 2 expected | key (text) | value (text) | expected (text) | node u64 |
//             | address (text) |
//   reply     | code u8 | index u64 | term u64 | flags u8: 1 value | value (text) | words (text) |
//   text      | length u32 | that many bytes |            integers are little-endian
#pragma once

#include "kit/kv/kv_codec.hpp"

#include <lockstep/base/bytes.hpp>
#include <lockstep/base/ids.hpp>

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace lockstep::raft_replication {

enum class verb : std::uint8_t {
  put = 1,
  get,
  del,
  cas,
  watch,
  status,
  members,
  add,
  promote,
  remove,
  transfer,
  snapshot,
  // Only the shell has these.
  unwatch,
  help,
  exit,
  keys,
};

struct request {
  verb what = verb::status;
  std::string key;  ///< for keys: the prefix
  std::string value;
  std::optional<std::string> expected;  ///< cas; nothing: the key must be absent
  node_id node = 0;                     ///< add, promote, remove, transfer
  std::string address;                  ///< add
  bool stale = false;                   ///< get: read this node's own state, which may lag

  /// Whether it changes the map or the group. If so, a missing reply leaves the outcome unknown.
  [[nodiscard]] bool changes() const noexcept;
  /// Whether a node that knows of no leader waits for one.
  [[nodiscard]] bool needs_leader() const noexcept { return changes() || (what == verb::get && !stale); }

  friend bool operator==(const request&, const request&) = default;
};

/// A put, del or cas. It does not own its texts.
struct write_view {
  /// @param of  a put, del or cas; must outlive the view.
  explicit write_view(const request& of) : write_view(of.what, of.key, of.value, of.expected) {}
  write_view(verb asked, std::string_view key, std::string_view value, std::optional<std::string_view> expected);

  verb what;
  raft::kv::command wanted;
};

enum class reply_code : std::uint8_t {
  ok = 0,
  absent = 1,           ///< get, del: there is no such key
  differs = 2,          ///< cas: the key is not as expected; nothing was changed
  refused = 3,          ///< the request is invalid; `words` has the reason, and nothing was changed
  no_leader = 4,        ///< no leader was found before the deadline; nothing was changed
  outcome_unknown = 5,  ///< it may have taken effect, and may yet
  failed = 6,
};

struct reply {
  reply_code code = reply_code::ok;
  index_t index = 0;  ///< the log entry of a change; for get, the entry that last changed the key
  epoch_t term = 0;   ///< the term of a change's entry
  std::optional<std::string> value;
  std::string words;  ///< a human-readable reason; JSON for status and members

  [[nodiscard]] bool ok() const noexcept { return code == reply_code::ok; }
  friend bool operator==(const reply&, const reply&) = default;
};

std::string_view name_of(verb what) noexcept;
std::string_view name_of(reply_code code) noexcept;

void encode(byte_buffer& to, const request& asked);
std::optional<request> decode_request(bytes_view bytes);
/// Like decode_request() without copying. @return a view into `bytes`; nothing unless they are a put, del or cas.
std::optional<write_view> decode_write(bytes_view bytes);
void encode(byte_buffer& to, const reply& answer);
std::optional<reply> decode_reply(bytes_view bytes);

/// Splits a line into words. A word in double quotes may contain spaces, `\"`, `\\` and `\xNN`. A word in single quotes
/// is taken literally, and so is an unquoted one, such as `{"a":1}` or `C:\data`.
/// @throws std::invalid_argument: an unclosed quote, text directly after a closing quote, or an unknown escape.
std::vector<std::string> split_words(std::string_view line);

/// Quotes `bytes` as one word from which split_words() reads the same bytes. The result is safe on a terminal.
std::string as_word(std::string_view bytes);

/// Parses a command. Its name is case-insensitive.
/// @throws std::invalid_argument with the mistake and the command's usage.
request parse_command(const std::vector<std::string>& words);

/// The names of all commands.
std::vector<std::string> command_names();

/// Lists all commands, one per line.
std::string help_text();

/// Formats a reply for the shell, without a final newline. Returns the JSON for status and members.
std::string describe(const request& asked, const reply& answer);

}  // namespace lockstep::raft_replication
