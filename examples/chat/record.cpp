#include "chat/record.hpp"

#include "kit/output.hpp"

#include <lockstep/base/checksum.hpp>
#include <lockstep/log/codec.hpp>

#include <fmt/chrono.h>
#include <fmt/format.h>
#include <nlohmann/json.hpp>

#include <algorithm>
#include <cerrno>
#include <charconv>
#include <chrono>
#include <ctime>
#include <system_error>

#include <fcntl.h>
#include <unistd.h>

namespace lockstep::chat {
namespace {

constexpr std::uint64_t second_ns = 1'000'000'000;

std::string format_time(std::uint64_t time_ns) {
  const std::tm utc = fmt::gmtime(static_cast<std::time_t>(time_ns / second_ns));
  return fmt::format("{:%Y-%m-%dT%H:%M:%S}.{:09}Z", utc, time_ns % second_ns);
}

std::optional<std::uint64_t> parse_time(const std::string& text) {
  std::tm utc{};
  const char* const fraction = ::strptime(text.c_str(), "%Y-%m-%dT%H:%M:%S.", &utc);
  if (!fraction) return std::nullopt;
  std::uint64_t rest_ns = 0;
  const char* const end = text.c_str() + text.size();
  const auto [stopped, error] = std::from_chars(fraction, end, rest_ns);
  if (error != std::errc() || stopped - fraction != 9 || std::string_view(stopped) != "Z") return std::nullopt;
  return static_cast<std::uint64_t>(::timegm(&utc)) * second_ns + rest_ns;
}

/// Reads lines in exactly the form that append_json() writes, ten times faster than a JSON parser.
class line_scanner {
 public:
  explicit line_scanner(std::string_view line) : rest_(line) {}

  void skip(std::string_view what) {
    good_ = good_ && rest_.starts_with(what);
    if (good_) rest_.remove_prefix(what.size());
  }
  std::uint64_t number(int base = 10) {
    std::uint64_t value = 0;
    const auto [end, error] = std::from_chars(rest_.data(), rest_.data() + rest_.size(), value, base);
    good_ = good_ && error == std::errc();
    if (good_) rest_.remove_prefix(static_cast<std::size_t>(end - rest_.data()));
    return value;
  }
  std::uint64_t digits(std::size_t count) {
    good_ = good_ && rest_.size() > count;
    if (!good_) return 0;
    std::uint64_t value = 0;
    for (const char each : rest_.substr(0, count)) {
      good_ = good_ && each >= '0' && each <= '9';
      value = value * 10 + static_cast<std::uint64_t>(each - '0');
    }
    rest_.remove_prefix(count);
    return value;
  }
  std::uint64_t time_ns() {
    const auto year = static_cast<int>(digits(4));
    skip("-");
    const auto month = static_cast<unsigned>(digits(2));
    skip("-");
    const auto day = static_cast<unsigned>(digits(2));
    skip("T");
    std::uint64_t seconds = digits(2) * 3600;
    skip(":");
    seconds += digits(2) * 60;
    skip(":");
    seconds += digits(2);
    skip(".");
    const std::uint64_t rest_ns = digits(9);
    const std::chrono::year_month_day date{std::chrono::year(year), std::chrono::month(month), std::chrono::day(day)};
    good_ = good_ && date.ok() && year >= 1970;
    const auto days = std::chrono::sys_days(date).time_since_epoch().count();
    return (static_cast<std::uint64_t>(days) * 86'400 + seconds) * second_ns + rest_ns;
  }
  /// Reads a string without escapes, up to its closing quote.
  std::string text() {
    const std::size_t end = rest_.find_first_of("\"\\");
    good_ = good_ && end != std::string_view::npos && rest_[end] == '"';
    if (!good_) return {};
    const std::string_view found = rest_.substr(0, end);
    rest_.remove_prefix(end);
    return std::string(found);
  }
  [[nodiscard]] bool is_complete() const { return good_ && rest_.empty(); }

 private:
  std::string_view rest_;
  bool good_ = true;
};

std::optional<ordered_message> parse_plain_line(std::string_view line) {
  line_scanner from(line);
  ordered_message found;
  from.skip("{\"seq\":");
  found.at.index = from.number();
  from.skip(",\"term\":");
  found.at.epoch = from.number();
  from.skip(",\"time\":\"");
  found.time_ns = from.time_ns();
  from.skip("Z\",\"client\":");
  found.client = from.number();
  from.skip(",\"text\":\"");
  found.text = from.text();
  from.skip("\",\"sender\":\"");
  found.sender = from.number(16);
  from.skip("\",\"n\":");
  found.n = from.number();
  from.skip(",\"chain\":\"");
  found.at.chain = from.number(16);
  from.skip("\"}");
  return from.is_complete() ? std::optional(std::move(found)) : std::nullopt;
}

std::optional<std::uint64_t> parse_hex(const std::string& text) {
  std::uint64_t value = 0;
  const char* const end = text.data() + text.size();
  const auto [stopped, error] = std::from_chars(text.data(), end, value, 16);
  if (error != std::errc() || stopped != end) return std::nullopt;
  return value;
}

/// Returns a JSON string in which characters that a terminal would obey or hide are `\uXXXX`. Invalid UTF-8 was already
/// rejected at submission.
std::string quoted(const std::string& text) {
  const auto dump = [](std::string_view of, bool as_ascii) {
    return nlohmann::json(of).dump(-1, ' ', as_ascii, nlohmann::json::error_handler_t::replace);
  };
  const std::string plain = dump(text, false);
  const auto is_ascii = [](char each) { return static_cast<unsigned char>(each) < 0x7f; };
  if (std::all_of(plain.begin(), plain.end(), is_ascii)) return plain;
  std::string safe;
  for (std::size_t at = 0, end = 0; at != plain.size(); at = end) {
    const auto continues = [&plain](std::size_t i) { return i < plain.size() && (plain[i] & '\xc0') == '\x80'; };
    for (end = at + 1; continues(end);) ++end;
    const std::string character = plain.substr(at, end - at);
    const bool is_joiner = character == "\u200c" || character == "\u200d";
    if (is_ascii(character.front()) || is_joiner || examples::escape(character) == character) {
      safe += character;
    } else {
      const std::string escaped = dump(character, true);
      safe.append(escaped, 1, escaped.size() - 2);
    }
  }
  return safe;
}

}  // namespace

ordered_message to_ordered_message(const position& at, const sequencer::entry& of) {
  const message content = decode_message(of.payload).value_or(message{0, as_text(of.payload)});
  ordered_message made;
  made.at = at;
  made.time_ns = of.time_ns;
  made.client = content.client;
  made.text = content.text;
  made.sender = of.sender;
  made.n = of.n;
  return made;
}

std::uint64_t chain_of(const position& before, const ordered_message& of) {
  sequencer::entry head;
  head.sender = of.sender;
  head.n = of.n;
  head.time_ns = of.time_ns;
  byte_buffer payload;
  payload.reserve(sequencer::entry_head_bytes + sizeof of.client + of.text.size());
  payload.append(sequencer::encode_head(head));
  field_writer(payload).number(of.client);
  payload.append(as_bytes(of.text));
  return log_codec::chain(before.chain, payload.size(), of.at.index, of.at.epoch << 8 | data_record,
                          xxh3_64(payload.view()));
}

void append_json(std::string& to, const ordered_message& of) {
  fmt::format_to(
      std::back_inserter(to),
      R"({{"seq":{},"term":{},"time":"{}","client":{},"text":{},"sender":"{:016x}","n":{},"chain":"{:016x}"}})"
      "\n",
      of.at.index, of.at.epoch, format_time(of.time_ns), of.client, quoted(of.text), of.sender, of.n, of.at.chain);
}

void save_messages(const std::string& path, const std::vector<ordered_message>& of) {
  std::string lines;
  for (const ordered_message& each : of) append_json(lines, each);
  const int file = ::open(path.c_str(), O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0644);
  const off_t before = file < 0 ? -1 : ::lseek(file, 0, SEEK_END);
  bool is_saved = before >= 0;
  for (std::size_t done = 0; is_saved && done != lines.size();) {
    const ssize_t n = ::write(file, lines.data() + done, lines.size() - done);
    is_saved = n > 0 || errno == EINTR;
    done += n > 0 ? static_cast<std::size_t>(n) : 0;
  }
  is_saved = is_saved && ::fdatasync(file) == 0;
  const int error = errno;
  if (!is_saved && before >= 0) (void)!::ftruncate(file, before);
  if (file >= 0) ::close(file);
  if (!is_saved) throw std::system_error(error, std::generic_category(), "cannot save messages in " + path);
}

std::optional<ordered_message> parse_json(std::string_view line) {
  if (std::optional<ordered_message> plain = parse_plain_line(line)) return plain;
  ordered_message found;
  try {
    const nlohmann::json from = nlohmann::json::parse(line);
    found.at.index = from.at("seq").get<std::uint64_t>();
    found.at.epoch = from.at("term").get<std::uint64_t>();
    found.client = from.at("client").get<std::uint64_t>();
    found.text = from.at("text").get<std::string>();
    found.n = from.at("n").get<std::uint64_t>();
    const auto time = parse_time(from.at("time").get<std::string>());
    const auto sender = parse_hex(from.at("sender").get<std::string>());
    const auto chain = parse_hex(from.at("chain").get<std::string>());
    if (!time || !sender || !chain) return std::nullopt;
    found.time_ns = *time;
    found.sender = *sender;
    found.at.chain = *chain;
  } catch (const nlohmann::json::exception&) {
    return std::nullopt;
  }
  return found;
}

}  // namespace lockstep::chat
