#include "raft_replication/command.hpp"

#include "kit/kv/kv_codec.hpp"
#include "kit/output.hpp"
#include "kit/peers.hpp"
#include "kit/utf8.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <cctype>
#include <charconv>
#include <stdexcept>

namespace lockstep::raft_replication {

namespace {

struct command_form {
  verb what;
  std::string_view name;
  std::string_view usage;
  std::string_view purpose;
  std::size_t words;  // the number of arguments after the name and its flag
};

constexpr std::array<command_form, 16> forms{{
    {verb::put, "PUT", "PUT <key> <value>", "set a key", 2},
    {verb::get, "GET", "GET [--stale] <key>", "read a key; --stale: from this node's copy, which may lag", 1},
    {verb::del, "DEL", "DEL <key>", "remove a key", 1},
    {verb::cas, "CAS", "CAS <key> <old> <new>",
     "set a key that has the value <old>; CAS --absent <key> <new>: only if it is absent", 3},
    {verb::keys, "KEYS", "KEYS [<prefix>]", "list the keys, or those that begin with <prefix>", 0},
    {verb::watch, "WATCH", "WATCH <key>", "print the key's changes from now on", 1},
    {verb::unwatch, "UNWATCH", "UNWATCH <key>", "stop printing them", 1},
    {verb::status, "STATUS", "STATUS", "show this node's role, log and peers", 0},
    {verb::members, "MEMBERS", "MEMBERS", "list the group's members", 0},
    {verb::add, "ADD", "ADD <id> <host:port>", "add a node as a learner, without a vote", 2},
    {verb::promote, "PROMOTE", "PROMOTE <id>", "make a learner a voter, once it has caught up", 1},
    {verb::remove, "REMOVE", "REMOVE <id>", "remove a node from the group", 1},
    {verb::transfer, "TRANSFER", "TRANSFER <id>", "transfer leadership to a node", 1},
    {verb::snapshot, "SNAPSHOT", "SNAPSHOT", "take a snapshot on this node, and compact its log", 0},
    {verb::help, "HELP", "HELP", "this list", 0},
    {verb::exit, "EXIT", "EXIT", "stop this node", 0},
}};

const command_form& form_of(const std::string& word) {
  std::string name = word;
  std::ranges::transform(name, name.begin(), [](unsigned char c) { return static_cast<char>(std::toupper(c)); });
  // Accept the names that other stores use.
  constexpr std::array<std::pair<std::string_view, std::string_view>, 4> other_names{
      {{"QUIT", "EXIT"}, {"SET", "PUT"}, {"DELETE", "DEL"}, {"?", "HELP"}}};
  for (const auto& [other, ours] : other_names) {
    if (name == other) name = ours;
  }
  const auto* const found = std::ranges::find(forms, name, &command_form::name);
  if (found == forms.end()) {
    throw std::invalid_argument("unknown command '" + examples::escape(word) + "'; HELP lists them");
  }
  return *found;
}

node_id parse_node(const std::string& word) {
  node_id id = 0;
  const auto [end, error] = std::from_chars(word.data(), word.data() + word.size(), id);
  if (error != std::errc() || end != word.data() + word.size() || id == 0) {
    throw std::invalid_argument("'" + examples::escape(word) + "': expected a node id, 1 or greater");
  }
  return id;
}

/// Returns the usage. If the words look like an unquoted value with spaces, it also shows the quoted form.
std::string usage_of(const command_form& form, const std::vector<std::string>& words, std::size_t wanted) {
  std::string text = fmt::format("usage: {}", form.usage);
  if (words.size() <= wanted || wanted == 0) return text;
  text += "; quote words that contain spaces";
  if (form.what != verb::put) return text;
  std::string value = words[1];
  for (std::size_t i = 2; i < words.size(); ++i) value += " " + words[i];
  constexpr std::size_t longest_shown = 200;
  return value.size() > longest_shown ? text : fmt::format("{}: PUT {} {}", text, as_word(words[0]), as_word(value));
}

char hex_digit(char c) {
  if (c >= '0' && c <= '9') return static_cast<char>(c - '0');
  const char lower = static_cast<char>(c | 0x20);
  if (lower >= 'a' && lower <= 'f') return static_cast<char>(lower - 'a' + 10);
  throw std::invalid_argument("a backslash in double quotes must be followed by \\, \" or xNN");
}

/// Decodes the escape sequence at `at`, and moves `at` to its last character.
char unescaped(std::string_view line, std::size_t& at) {
  const std::string_view rest = line.substr(at + 1);
  if (rest.starts_with('"') || rest.starts_with('\\')) return line[++at];
  if (rest.size() < 3 || rest[0] != 'x') {
    throw std::invalid_argument("a backslash in double quotes must be followed by \\, \" or xNN");
  }
  at += 3;
  return static_cast<char>(hex_digit(rest[1]) * 16 + hex_digit(rest[2]));
}

/// Includes Unicode spaces, which come from pasted web pages or a modifier key.
bool is_space_at(std::string_view line, std::size_t at) { return examples::leading_space(line.substr(at)) != 0; }

/// Reads the quoted word that begins at `at`, and moves `at` past its end.
std::string take_quoted(std::string_view line, std::size_t& at) {
  const char quote = line[at++];
  std::string word;
  for (; at < line.size() && line[at] != quote; ++at) {
    word += quote == '"' && line[at] == '\\' ? unescaped(line, at) : line[at];
  }
  if (at == line.size()) throw std::invalid_argument(std::string("missing closing ") + quote);
  if (++at < line.size() && !is_space_at(line, at)) {
    throw std::invalid_argument(
        std::string("after the closing ") + quote +
        R"( there must be a space; a quote within double quotes is typed \", and '{"a": "b c"}' is taken as it is)");
  }
  return word;
}

}  // namespace

bool request::changes() const noexcept {
  switch (what) {
    case verb::put:
    case verb::del:
    case verb::cas:
    case verb::add:
    case verb::promote:
    case verb::remove:
    case verb::transfer: return true;
    default: return false;
  }
}

std::string_view name_of(verb what) noexcept {
  switch (what) {
    case verb::put: return "put";
    case verb::get: return "get";
    case verb::del: return "del";
    case verb::cas: return "cas";
    case verb::watch: return "watch";
    case verb::status: return "status";
    case verb::members: return "members";
    case verb::add: return "add";
    case verb::promote: return "promote";
    case verb::remove: return "remove";
    case verb::transfer: return "transfer";
    case verb::snapshot: return "snapshot";
    case verb::unwatch: return "unwatch";
    case verb::help: return "help";
    case verb::exit: return "exit";
    case verb::keys: return "keys";
  }
  return "";
}

std::string_view name_of(reply_code code) noexcept {
  switch (code) {
    case reply_code::ok: return "ok";
    case reply_code::absent: return "absent";
    case reply_code::differs: return "differs";
    case reply_code::refused: return "refused";
    case reply_code::no_leader: return "no_leader";
    case reply_code::outcome_unknown: return "outcome_unknown";
    case reply_code::failed: return "failed";
  }
  return "";
}

void encode(byte_buffer& to, const request& asked) {
  field_writer fields(to);
  fields.number(static_cast<std::uint8_t>(asked.what));
  fields.number(static_cast<std::uint8_t>((asked.stale ? 1 : 0) | (asked.expected ? 2 : 0)));
  fields.text(asked.key).text(asked.value).text(asked.expected.value_or(std::string()));
  fields.number(asked.node).text(asked.address);
}

namespace {

struct request_fields {
  verb what = verb::status;
  std::string_view key, value, address;
  std::optional<std::string_view> expected;
  node_id node = 0;
  bool stale = false;
};

std::optional<request_fields> read_request(bytes_view bytes) {
  field_reader from(bytes);
  request_fields found;
  found.what = static_cast<verb>(from.number<std::uint8_t>());
  const auto flags = from.number<std::uint8_t>();
  found.key = from.text();
  found.value = from.text();
  const std::string_view expected = from.text();
  found.node = from.number<std::uint64_t>();
  found.address = from.text();
  if (!from.complete() || found.what < verb::put || found.what > verb::snapshot || flags > 3) return std::nullopt;
  found.stale = (flags & 1U) != 0;
  if ((flags & 2U) != 0) found.expected = expected;
  return found;
}

}  // namespace

std::optional<request> decode_request(bytes_view bytes) {
  const std::optional<request_fields> read = read_request(bytes);
  if (!read) return std::nullopt;
  request found;
  found.what = read->what;
  found.key = read->key;
  found.value = read->value;
  found.expected = read->expected;
  found.node = read->node;
  found.address = read->address;
  found.stale = read->stale;
  return found;
}

write_view::write_view(verb asked, std::string_view key, std::string_view value,
                       std::optional<std::string_view> expected)
    : what(asked), wanted{raft::kv::operation::cas, key, value, expected} {
  if (what == verb::put) wanted.op = raft::kv::operation::put;
  if (what == verb::del) wanted.op = raft::kv::operation::del;
}

std::optional<write_view> decode_write(bytes_view bytes) {
  const std::optional<request_fields> read = read_request(bytes);
  if (!read || (read->what != verb::put && read->what != verb::del && read->what != verb::cas)) return std::nullopt;
  return write_view(read->what, read->key, read->value, read->expected);
}

void encode(byte_buffer& to, const reply& answer) {
  field_writer fields(to);
  fields.number(static_cast<std::uint8_t>(answer.code)).number(answer.index).number(answer.term);
  fields.number(static_cast<std::uint8_t>(answer.value ? 1 : 0)).text(answer.value.value_or(std::string()));
  fields.text(answer.words);
}

std::optional<reply> decode_reply(bytes_view bytes) {
  field_reader from(bytes);
  reply found;
  found.code = static_cast<reply_code>(from.number<std::uint8_t>());
  found.index = from.number<std::uint64_t>();
  found.term = from.number<std::uint64_t>();
  const auto flags = from.number<std::uint8_t>();
  const std::string_view value = from.text();
  found.words = from.text();
  if (!from.complete() || found.code > reply_code::failed || flags > 1) return std::nullopt;
  if (flags == 1) found.value = value;
  return found;
}

std::vector<std::string> split_words(std::string_view line) {
  std::vector<std::string> words;
  for (std::size_t at = 0;;) {
    while (const std::size_t space = examples::leading_space(line.substr(at))) at += space;
    if (at == line.size()) return words;
    if (line[at] == '"' || line[at] == '\'') {
      words.push_back(take_quoted(line, at));
      continue;
    }
    const std::size_t begin = at;
    while (at < line.size() && !is_space_at(line, at)) ++at;
    words.emplace_back(line.substr(begin, at - begin));
  }
}

std::string as_word(std::string_view bytes) {
  std::string shown = examples::escape(bytes);
  const auto backslashes = static_cast<std::size_t>(std::ranges::count(bytes, '\\'));
  const bool is_printable = shown.size() == bytes.size() + backslashes;  // only backslashes were escaped
  const bool begins_quoted = bytes.starts_with('"') || bytes.starts_with('\'');
  bool has_space = false;
  for (std::size_t at = 0; at < bytes.size(); ++at) has_space = has_space || is_space_at(bytes, at);
  if (is_printable && !bytes.empty() && !begins_quoted && !has_space) return std::string(bytes);
  for (std::size_t at = 0; (at = shown.find('"', at)) != std::string::npos; at += 2) shown.insert(at, 1, '\\');
  return "\"" + shown + "\"";
}

request parse_command(const std::vector<std::string>& words) {
  if (words.empty()) throw std::invalid_argument("an empty command");
  const command_form& form = form_of(words[0]);
  std::vector<std::string> rest(words.begin() + 1, words.end());
  request made;
  made.what = form.what;
  std::size_t wanted = form.words;
  if (made.what == verb::get && !rest.empty() && rest[0] == "--stale") {
    made.stale = true;
    rest.erase(rest.begin());
  }
  const bool absent = made.what == verb::cas && !rest.empty() && rest[0] == "--absent";
  if (absent) {
    rest.erase(rest.begin());
    --wanted;
  }
  if (made.what == verb::keys && rest.size() == 1) wanted = 1;
  if (rest.size() != wanted) throw std::invalid_argument(usage_of(form, rest, wanted));
  switch (made.what) {
    case verb::put:
    case verb::cas:
      made.value = rest.back();
      if (made.what == verb::cas && !absent) made.expected = rest[1];
      [[fallthrough]];
    case verb::get:
    case verb::del:
    case verb::watch:
    case verb::unwatch:
      made.key = rest[0];
      if (made.key.empty()) throw std::invalid_argument("a key cannot be empty");
      if (made.key.size() > raft::kv::max_key_bytes) throw std::invalid_argument("a key has at most 64 KiB");
      if (std::max(made.value.size(), made.expected.value_or("").size()) > raft::kv::max_value_bytes) {
        throw std::invalid_argument("a value has at most 3 MiB");
      }
      break;
    case verb::add: made.address = examples::parse_member_address(rest[1]).to_string(); [[fallthrough]];
    case verb::promote:
    case verb::remove:
    case verb::transfer: made.node = parse_node(rest[0]); break;
    case verb::keys:
      if (!rest.empty()) made.key = rest[0];
      break;
    default: break;
  }
  return made;
}

std::vector<std::string> command_names() {
  std::vector<std::string> names;
  for (const command_form& each : forms) names.emplace_back(each.name);
  return names;
}

std::string help_text() {
  std::string text;
  for (const command_form& each : forms) {
    text += fmt::format("{}{:<22} {}", text.empty() ? "" : "\n", each.usage, each.purpose);
  }
  return text;
}

std::string describe(const request& asked, const reply& answer) {
  const auto with_value = [&] { return fmt::format("{} -> {}", as_word(asked.key), as_word(*answer.value)); };
  switch (answer.code) {
    case reply_code::absent: return as_word(asked.key) + " -> not found";
    case reply_code::differs:
      return answer.value ? with_value() + " (differs, unchanged)" : as_word(asked.key) + " -> not found";
    case reply_code::ok:
      if (asked.what == verb::get) return with_value();
      if (asked.what == verb::status || asked.what == verb::members || asked.what == verb::keys) return answer.words;
      if (!answer.words.empty()) return "OK " + examples::escape(answer.words);
      return fmt::format("OK index={} term={}", answer.index, answer.term);
    default: return "ERROR " + examples::escape(answer.words);
  }
}

}  // namespace lockstep::raft_replication
