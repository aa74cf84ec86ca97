#include "kit/json/json_values.hpp"

#include <fmt/format.h>

#include "kit/json/time_text.hpp"
#include "kit/output.hpp"

#include <algorithm>
#include <bit>
#include <charconv>
#include <cmath>
#include <limits>
#include <set>

namespace lockstep::ctl {

namespace {

using json = nlohmann::ordered_json;
using raft::detail::shape;

// --- shapes

std::uint64_t first_number_in(std::string_view text) {
  text.remove_prefix(std::min(text.find_first_of("0123456789"), text.size()));
  std::uint64_t number = 0;
  std::from_chars(text.data(), text.data() + text.size(), number);
  return number;
}

bool is_duration(const shape& it) { return it.kind == "ns" || it.kind.find('/') != std::string::npos; }

/// 0 unless it is a number.
std::size_t number_bytes(const shape& it) {
  constexpr std::array kinds{"u8", "u16", "u32", "u64", "i8", "i16", "i32", "i64", "f32", "f64"};
  if (it.kind == "char") return 1;
  return std::find(kinds.begin(), kinds.end(), it.kind) == kinds.end() ? 0 : first_number_in(it.kind) / 8;
}

bool is_scalar(const shape& it) {
  return it.kind == "string" || it.kind == "bool" || it.kind == "time" || is_duration(it) || number_bytes(it) != 0;
}

bool is_byte_sequence(const shape& it) {
  if (it.parts.size() != 1 || (it.kind != "list" && !it.kind.starts_with("array"))) return false;
  return it.parts[0].kind == "u8" || it.parts[0].kind == "char";
}

/// The keys of a struct's fields or a variant's alternatives: a unique name, or else the position.
std::vector<std::string> labels_of(const shape& of) {
  std::vector<std::string> labels;
  for (const shape& each : of.parts) {
    const auto is_same = [&](const shape& other) { return other.name == each.name; };
    const bool is_named = !each.name.empty() && std::count_if(of.parts.begin(), of.parts.end(), is_same) == 1;
    labels.push_back(is_named ? each.name : std::to_string(labels.size()));
  }
  return labels;
}

/// A shape, and the ones that contain it.
struct place {
  const shape& is;
  const place* outer = nullptr;
  std::size_t depth = 0;  // of the value, which grows in a type that contains itself

  [[nodiscard]] place part(std::size_t at) const {
    constexpr std::size_t deepest = 1000;
    if (depth == deepest) throw std::invalid_argument("the value is nested too deeply");
    if (at >= is.parts.size()) throw unknown_type();
    const shape& inner = is.parts[at];
    if (!inner.kind.starts_with("up")) return {inner, this, depth + 1};
    const place* meant = this;
    for (std::uint64_t left = first_number_in(inner.kind); left > 1 && meant; --left) meant = meant->outer;
    if (!meant) throw unknown_type();
    return {meant->is, meant->outer, depth + 1};
  }
  /// The number of elements of a tuple or an array, and the shape of each.
  [[nodiscard]] std::size_t length() const {
    if (is.kind != "tuple" && !is.kind.starts_with("array")) throw unknown_type();
    return is.kind == "tuple" ? is.parts.size() : first_number_in(is.kind);
  }
  [[nodiscard]] place element(std::size_t at) const { return part(is.kind == "tuple" ? at : 0); }
  [[nodiscard]] time_unit unit() const {
    const std::optional<time_unit> found = time_unit::parse(is.kind);
    if (!found) throw unknown_type();
    return *found;
  }

  [[nodiscard]] std::invalid_argument unknown_type() const {
    return std::invalid_argument("the type " + text_of(is) + " needs a later version of this program");
  }
};

// --- encoding

struct encoded {
  std::string bytes;
  nlohmann::json key = nlohmann::json::array();  // compares as the value does in C++

  void add(encoded part) {
    bytes += part.bytes;
    key.push_back(std::move(part.key));
  }
};

std::string little_endian(std::uint64_t bits, std::size_t size) {
  std::string bytes;
  for (std::size_t i = 0; i < size; ++i) bytes += static_cast<char>(bits >> (8 * i));
  return bytes;
}

encoded with_size(encoded it) {
  it.bytes.insert(0, little_endian(it.bytes.size(), 4));
  return it;
}

[[noreturn]] void expected(const std::string& path, const std::string& wanted) {
  throw std::invalid_argument(path + " must be " + wanted);
}

std::string indexed(const std::string& path, std::size_t at) { return fmt::format("{}[{}]", path, at); }

encoded encode_integer(const shape& as, const json& value, const std::string& path) {
  const std::size_t size = number_bytes(as);
  const bool is_signed = as.kind.front() == 'i';
  const std::uint64_t most = std::numeric_limits<std::uint64_t>::max() >> (64 - 8 * size + (is_signed ? 1 : 0));
  const std::int64_t least = is_signed ? -static_cast<std::int64_t>(most) - 1 : 0;
  const bool fits = value.is_number_unsigned()  ? value.get<std::uint64_t>() <= most
                    : value.is_number_integer() ? value.get<std::int64_t>() >= least
                                                : false;
  if (!fits) expected(path, fmt::format("an integer from {} to {}", least, most));
  const auto bits = value.get<std::uint64_t>();
  return {little_endian(bits, size),
          is_signed ? nlohmann::json(static_cast<std::int64_t>(bits)) : nlohmann::json(bits)};
}

bool is_special_float(const json& value) {
  return value.is_string() && (value == "nan" || value == "inf" || value == "-inf");
}

encoded encode_float(const shape& as, const json& value, const std::string& path) {
  const bool is_special = is_special_float(value);
  if (!value.is_number() && !is_special) expected(path, "a number");
  const double number = is_special ? std::stod(value.get<std::string>()) : value.get<double>();
  if (as.kind == "f64") return {little_endian(std::bit_cast<std::uint64_t>(number), 8), number};
  const auto narrow = static_cast<float>(number);
  if (std::isinf(narrow) && !is_special) expected(path, "in the range of f32");
  return {little_endian(std::bit_cast<std::uint32_t>(narrow), 4), narrow};
}

/// Reads {"hex": "00ff"}.
std::optional<std::string> from_hex(const json& value) {
  if (value.size() != 1 || !value.contains("hex") || !value["hex"].is_string()) return std::nullopt;
  const auto& digits = value["hex"].get_ref<const std::string&>();
  if (digits.size() % 2 != 0) return std::nullopt;
  std::string bytes(digits.size() / 2, '\0');
  const char* next = digits.data();
  for (char& each : bytes) {
    std::uint8_t byte = 0;
    if (std::from_chars(next, next + 2, byte, 16).ptr != next + 2) return std::nullopt;
    each = static_cast<char>(byte);
    next += 2;
  }
  return bytes;
}

encoded encode_string(const json& value, const std::string& path) {
  std::optional<std::string> bytes = value.is_string() ? value.get<std::string>() : from_hex(value);
  if (!bytes) expected(path, R"(a string, or bytes as {"hex": "00ff"})");
  return with_size({*bytes, std::move(*bytes)});
}

std::string from_byte_array(const json& value, const std::string& path) {
  std::string bytes;
  for (const json& each : value) {
    const std::int64_t byte = each.is_number_integer() ? each.get<std::int64_t>() : -1;
    if (byte < 0 || byte > 255) expected(indexed(path, bytes.size()), "an integer from 0 to 255");
    bytes += static_cast<char>(byte);
  }
  return bytes;
}

encoded encode_byte_sequence(const place& at, const json& value, const std::string& path) {
  std::optional<std::string> bytes = value.is_array() ? from_byte_array(value, path) : from_hex(value);
  if (!bytes) expected(path, R"(an array, or bytes as {"hex": "00ff"})");
  if (at.is.kind == "list") return with_size({*bytes, std::move(*bytes)});
  if (bytes->size() != at.length()) expected(path, fmt::format("an array of {} bytes", at.length()));
  return {*bytes, std::move(*bytes)};
}

/// Counts `span` in the unit of the duration `at`.
json count_of(const place& at, const time_span& span, const std::string& path) {
  if (at.part(0).is.kind.starts_with('f')) {
    const double count = span.roughly(at.unit());
    if (std::isinf(count)) expected(path, "in the range of " + at.part(0).is.kind);
    return count;
  }
  const std::optional<std::uint64_t> count = span.exactly(at.unit());
  if (!count || (span.is_negative && *count > std::uint64_t{1} << 63)) {
    expected(path, fmt::format("a whole number of the unit {}, in the range of {}", at.is.kind, at.part(0).is.kind));
  }
  return span.is_negative ? json(static_cast<std::int64_t>(0 - *count)) : json(*count);
}

/// The keys of an object are strings, also for numbers.
json key_from(const std::string& text, const shape& as) {
  if (as.kind == "string") return text;
  json parsed = json::parse(text, nullptr, false);
  if (parsed.is_discarded() && is_scalar(as)) return text;
  return parsed;
}

class encoder {
 public:
  encoder(element_order order, const warning_handler& warn) : order_(order), warn_(warn) {}

  [[nodiscard]] encoded any(const place& at, const json& value, const std::string& path) {
    const std::string& kind = at.is.kind;
    if (number_bytes(at.is) != 0) return (kind.front() == 'f' ? encode_float : encode_integer)(at.is, value, path);
    if (kind == "string") return encode_string(value, path);
    if (kind == "struct") return with_size(fields(at, value, path));
    if (kind == "optional") return optional(at, value, path);
    if (kind == "variant") return variant(at, value, path);
    if (kind == "time" || is_duration(at.is)) return timed(at, value, path);
    if (is_byte_sequence(at.is)) return encode_byte_sequence(at, value, path);
    if (kind == "list" || kind == "set" || kind == "map") return container(at, value, path);
    if (kind == "bool") {
      if (!value.is_boolean()) expected(path, "true or false");
      return {little_endian(value.get<bool>() ? 1 : 0, 1), value.get<bool>()};
    }
    if (kind == "void") {
      if (!value.is_null()) expected(path, "null");
      return {};
    }
    if (!value.is_array() || value.size() != at.length()) expected(path, fmt::format("an array of {}", at.length()));
    encoded all;
    for (std::size_t i = 0; i < value.size(); ++i) all.add(any(at.element(i), value[i], indexed(path, i)));
    return all;
  }

  [[nodiscard]] encoded fields(const place& at, const json& value, const std::string& path) {
    if (!value.is_object()) expected(path, "an object");
    const std::vector<std::string> labels = labels_of(at.is);
    for (const auto& each : value.items()) {
      if (std::find(labels.begin(), labels.end(), each.key()) != labels.end()) continue;
      throw std::invalid_argument(fmt::format("{} has no field '{}'; it has: {}", path, each.key(),
                                              labels.empty() ? "none" : fmt::to_string(fmt::join(labels, ", "))));
    }
    encoded all;
    for (std::size_t i = 0, left = value.size(); left != 0; ++i) {
      const std::string inner = path + "." + labels[i];
      if (value.contains(labels[i])) {
        all.add(any(at.part(i), value[labels[i]], inner));
        --left;
      } else if (at.part(i).is.kind == "optional") {
        all.add(any(at.part(i), nullptr, inner));
      } else {
        throw std::invalid_argument(inner + " is missing; only optional fields and the last ones may be left out");
      }
    }
    return all;
  }

 private:
  [[nodiscard]] encoded timed(const place& at, const json& value, const std::string& path) {
    const bool is_time = at.is.kind == "time";
    const place length = is_time ? at.part(0) : at;
    const std::string_view wanted =
        is_time ? R"(a date with its zone, such as "2030-01-31T12:00:00Z", or the time since the epoch, such as "10s")"
                : R"(a number and a unit (ns, us, ms, s, m, h, d), such as "10s")";
    if (value.is_number() || is_special_float(value) || number_bytes(length.part(0).is) == 0) {
      encoded count = any(length.part(0), value, path);
      if (warn_ && value.is_number() && value != 0 && warned_of_.insert(&at.is).second) {
        warn_(fmt::format("{} has no unit, and counts as {}{}: give {}", path, value.dump(), length.unit().suffix(),
                          wanted));
      }
      return count;
    }
    const std::string text = value.is_string() ? value.get<std::string>() : "";
    std::optional<time_span> span = time_span::parse(text);
    if (!span && is_time) span = time_span::parse_date(text);
    if (!span) expected(path, std::string(wanted));
    return any(length.part(0), count_of(length, *span, path), path + ", in units of 1" + length.unit().suffix() + ",");
  }

  [[nodiscard]] encoded optional(const place& at, const json& value, const std::string& path) {
    encoded made{little_endian(value.is_null() ? 0 : 1, 1)};
    if (value.is_null()) return made;
    const place inner = at.part(0);
    const bool is_wrapped = inner.is.kind == "optional";
    if (is_wrapped && (!value.is_array() || value.size() != 1)) expected(path, "null, or an array of 1");
    made.add(any(inner, is_wrapped ? value[0] : value, path));
    return made;
  }

  [[nodiscard]] encoded variant(const place& at, const json& value, const std::string& path) {
    const std::vector<std::string> labels = labels_of(at.is);
    for (std::size_t i = 0; i < labels.size() && value.size() == 1; ++i) {
      if (!value.contains(labels[i])) continue;
      encoded made;
      made.add({little_endian(i, 1), i});
      made.add(any(at.part(i), value[labels[i]], path + "." + labels[i]));
      return made;
    }
    expected(path, fmt::format("an object with one of the keys {}", fmt::join(labels, ", ")));
  }

  [[nodiscard]] encoded encode_key(const place& at, const json& key, const std::string& path) {
    return any(at.part(0), key, "the key of " + path);
  }

  [[nodiscard]] encoded entry(const place& at, encoded key, const json& mapped, const std::string& path) {
    key.bytes += any(at.part(1), mapped, path).bytes;
    return key;
  }

  [[nodiscard]] std::vector<encoded> elements(const place& at, const json& value, const std::string& path) {
    const bool is_map = at.is.kind == "map";
    if (!value.is_array() && !(is_map && value.is_object())) expected(path, is_map ? "an object" : "an array");
    std::vector<encoded> all;
    std::set<std::string> keys;
    for (auto each = value.begin(); each != value.end(); ++each) {
      const std::string inner = indexed(path, all.size());
      if (value.is_object()) {
        encoded key = encode_key(at, key_from(each.key(), at.part(0).is), inner);
        if (!keys.insert(key.bytes).second) throw std::invalid_argument(path + "." + each.key() + " is given twice");
        all.push_back(entry(at, std::move(key), *each, inner));
      } else if (is_map) {
        if (!each->is_array() || each->size() != 2) expected(inner, "an array of a key and its value");
        all.push_back(entry(at, encode_key(at, (*each)[0], inner), (*each)[1], inner));
      } else {
        all.push_back(any(at.part(0), *each, inner));
      }
    }
    return all;
  }

  [[nodiscard]] encoded container(const place& at, const json& value, const std::string& path) {
    std::vector<encoded> parts = elements(at, value, path);
    if (at.is.kind != "list" && order_ == element_order::sorted) {
      std::stable_sort(parts.begin(), parts.end(), [](const encoded& a, const encoded& b) { return a.key < b.key; });
    }
    encoded all{little_endian(parts.size(), 4)};
    for (encoded& each : parts) all.add(std::move(each));
    return all;
  }

  const element_order order_;
  const warning_handler& warn_;
  std::set<const shape*> warned_of_;
};

// --- decoding

class decoder {
 public:
  decoder(bytes_view from, time_style times) : from_(from), times_(times) {}

  decoded_json whole(const shape& as) {
    decoded_json made;
    made.value = as.kind == "struct" ? fields({as}) : any({as});
    if (!from_.empty()) throw std::invalid_argument(fmt::format("{} bytes follow the value", from_.size()));
    made.has_unknown_fields = has_skipped_;
    return made;
  }

 private:
  json any(const place& at) {
    const std::string& kind = at.is.kind;
    if (number_bytes(at.is) != 0) return number(at.is);
    if (kind == "bool") return choice(2) == 1;
    if (kind == "void") return nullptr;
    if (kind == "string") return examples::json_bytes(as_text(take(count())));
    if (kind == "time") return any(at.part(0));
    if (is_duration(at.is)) return timed(at);
    if (is_byte_sequence(at.is)) return byte_array(take(kind == "list" ? count() : at.length()));
    if (kind == "map") return map(at);
    if (kind == "struct") {
      const bytes_view inner = take(count());
      const bytes_view after = std::exchange(from_, inner);
      json found = fields(at);
      from_ = after;
      return found;
    }
    if (kind == "optional") {
      if (choice(2) == 0) return nullptr;
      return at.part(0).is.kind == "optional" ? json::array({any(at.part(0))}) : any(at.part(0));
    }
    json found;
    if (kind == "variant") {
      const std::size_t chosen = choice(at.is.parts.size());
      found[labels_of(at.is)[chosen]] = any(at.part(chosen));
      return found;
    }
    found = json::array();
    const std::size_t length = kind == "list" || kind == "set" ? count() : at.length();
    while (found.size() < length) found.push_back(any(at.element(found.size())));
    return found;
  }

  json timed(const place& at) {
    json found = any(at.part(0));
    if (times_ == time_style::counts || !found.is_number()) return found;
    return found.dump() + at.unit().suffix();
  }

  static json byte_array(bytes_view bytes) {
    json::array_t found;
    found.reserve(bytes.size());
    for (const std::byte each : bytes) found.emplace_back(std::to_integer<std::uint64_t>(each));
    return found;
  }

  json fields(const place& at) {
    json found = json::object();
    for (const std::string& label : labels_of(at.is)) {
      const place field = at.part(found.size());
      if (from_.empty() && field.is.kind != "void") break;
      found[label] = any(field);
    }
    if (!take(from_.size()).empty()) has_skipped_ = true;
    return found;
  }

  // An object, unless its keys are compound, binary or repeated.
  json map(const place& at) {
    json pairs = json::array();
    bool fits_object = is_scalar(at.part(0).is);
    for (std::size_t left = count(); left != 0; --left) {
      json key = any(at.part(0));
      fits_object = fits_object && key.is_primitive() && (pairs.empty() || pairs.back()[0] != key);
      pairs.push_back(json::array({std::move(key), any(at.part(1))}));
    }
    if (!fits_object) return pairs;
    json::object_t entries;  // emplace() would search all earlier keys
    entries.reserve(pairs.size());
    for (json& each : pairs) {
      entries.emplace_back(each[0].is_string() ? each[0].get<std::string>() : each[0].dump(), std::move(each[1]));
    }
    return entries;
  }

  json number(const shape& as) {
    const std::size_t size = number_bytes(as);
    const std::uint64_t found = bits(size);
    const std::size_t unused = 64 - 8 * size;
    if (as.kind.front() == 'i') return static_cast<std::int64_t>(found << unused) >> unused;
    if (as.kind.front() != 'f') return found;
    const double real =
        size == 8 ? std::bit_cast<double>(found) : std::bit_cast<float>(static_cast<std::uint32_t>(found));
    return std::isfinite(real) ? json(real) : json(std::isnan(real) ? "nan" : real > 0 ? "inf" : "-inf");
  }

  bytes_view take(std::size_t size) {
    if (size > from_.size()) throw std::invalid_argument("the value ends early");
    return std::exchange(from_, from_.subspan(size)).first(size);
  }
  std::uint64_t bits(std::size_t size) {
    std::uint64_t found = 0;
    for (std::size_t i = 0; i < size; ++i) found |= std::to_integer<std::uint64_t>(take(1).front()) << (8 * i);
    return found;
  }
  std::size_t count() {
    const std::size_t found = bits(4);
    if (found > from_.size()) throw std::invalid_argument("the value ends early");
    return found;
  }
  std::size_t choice(std::size_t among) {
    const std::size_t found = bits(1);
    if (found >= among) throw std::invalid_argument(fmt::format("the alternative {} is unknown", found));
    return found;
  }

  bytes_view from_;
  const time_style times_;
  bool has_skipped_ = false;
};

}  // namespace

std::string bytes_of(const json& value, const shape& as, const std::string& path, element_order order,
                     const warning_handler& warn) {
  encoder by(order, warn);
  return (as.kind == "struct" ? by.fields({as}, value, path) : by.any({as}, value, path)).bytes;
}

decoded_json json_of(bytes_view bytes, const shape& as, time_style times) { return decoder(bytes, times).whole(as); }

}  // namespace lockstep::ctl
