#include "prkdb/core/exact_text.hpp"

#include "prkdb/core/document.hpp"

#include <algorithm>
#include <charconv>
#include <deque>

namespace lockstep::prkdb {
namespace {

std::size_t length_of_string(std::string_view text) {
  std::size_t at = 1;
  while (text[at] != '"') at += text[at] == '\\' ? 2 : 1;
  return at + 1;
}

std::size_t length_of_value(std::string_view text) {
  if (text[0] == '"') return length_of_string(text);
  if (text[0] != '{' && text[0] != '[') return text.find_first_of(",]} \t\r\n");
  std::size_t at = 0;
  for (int depth = 0; depth != 0 || at == 0;) {
    depth += (text[at] == '{' || text[at] == '[' ? 1 : 0) - (text[at] == '}' || text[at] == ']' ? 1 : 0);
    at += text[at] == '"' ? length_of_string(text.substr(at)) : 1;
  }
  return at;
}

/// The elements of an array; the names and values of an object, in turn.
std::vector<std::string_view> parts_of(std::string_view container) {
  std::vector<std::string_view> parts;
  for (container.remove_prefix(1);; container.remove_prefix(parts.back().size())) {
    container.remove_prefix(container.find_first_not_of(",: \t\r\n"));
    if (container[0] == '}' || container[0] == ']') return parts;
    parts.push_back(container.substr(0, length_of_value(container)));
  }
}

std::string decoded(std::string_view quoted) {
  if (quoted.find('\\') != std::string_view::npos) return json::parse(quoted).get<std::string>();
  return std::string(quoted.substr(1, quoted.size() - 2));
}

bool is_number(std::string_view value) { return value[0] == '-' || (value[0] >= '0' && value[0] <= '9'); }

/// The significant digits with their sign, and the power of ten.
std::pair<std::string, std::int64_t> normal_number(std::string_view text) {
  std::int32_t exponent = 0;
  const std::size_t mark = text.find_first_of("eE");
  if (mark != std::string_view::npos) {
    const std::string_view given = text.substr(mark + (text[mark + 1] == '+' ? 2 : 1));
    if (std::from_chars(given.begin(), given.end(), exponent).ec != std::errc()) return {std::string(text), 0};
  }
  std::string digits(text.substr(0, mark));
  const std::size_t point = std::min(digits.find('.'), digits.size());
  digits.erase(point, 1);
  const std::size_t first = digits.find_first_not_of("-0");
  if (first == std::string::npos) return {};
  return {(text[0] == '-' ? "-" : "") + digits.substr(first, digits.find_last_not_of('0') + 1 - first),
          exponent + static_cast<std::int64_t>(point) - static_cast<std::int64_t>(first)};
}

// An integer field could not read 1.0.
bool reads_as(std::string_view old, std::string_view next) {
  if (old[0] == '"' && next[0] == '"') return decoded(old) == decoded(next);
  if (!is_number(old) || !is_number(next)) return false;
  const json before = json::parse(old);
  const json after = json::parse(next);
  return after.is_number_float() && before == after;
}

class text_keeper {
 public:
  explicit text_keeper(const std::vector<std::string>& pointers) : structs_(pointers.begin(), pointers.end()) {
    std::sort(structs_.begin(), structs_.end());
  }

  [[nodiscard]] std::string value(std::string_view old, std::string_view next, const json::json_pointer& at) const {
    if (old == next) return std::string(old);
    if (old[0] == '{' && next[0] == '{') return object(old, next, at);
    if (old[0] == '[' && next[0] == '[') return array(old, next, at);
    return std::string(reads_as(old, next) ? old : next);
  }

  [[nodiscard]] std::string object(std::string_view old, std::string_view next, const json::json_pointer& at) const {
    const bool keeps_unknown = std::binary_search(structs_.begin(), structs_.end(), at.to_string());
    field_texts fields = fields_of(next);
    std::deque<std::string> made;
    for (const auto& [name, before] : fields_of(old)) {
      const auto found = fields.find(name);
      if (found != fields.end()) {
        found->second.value = made.emplace_back(value(before.value, found->second.value, at / name));
      } else if (keeps_unknown) {
        fields[name] = before;
      }
    }
    return object_text(fields);
  }

 private:
  [[nodiscard]] std::string array(std::string_view old, std::string_view next, const json::json_pointer& at) const {
    const std::vector<std::string_view> before = parts_of(old);
    const std::vector<std::string_view> after = parts_of(next);
    std::string made = "[";
    for (std::size_t i = 0; i < after.size(); ++i)
      made.append(i == 0 ? "" : ",").append(value(i < before.size() ? before[i] : after[i], after[i], at / i));
    return made + "]";
  }

  std::vector<std::string_view> structs_;
};

}  // namespace

field_texts fields_of(std::string_view object) {
  field_texts fields;
  if (object.empty()) return fields;
  const std::vector<std::string_view> parts = parts_of(object.substr(object.find('{')));
  for (std::size_t i = 0; i < parts.size(); i += 2) fields[decoded(parts[i])] = {parts[i], parts[i + 1]};
  return fields;
}

std::string object_text(const field_texts& fields) {
  std::string made = "{";
  for (const auto& [name, each] : fields)
    made.append(made.size() == 1 ? "" : ",").append(each.name).append(":").append(each.value);
  return made + "}";
}

bool is_same_value(std::string_view one, std::string_view other) {
  if (one == other) return true;
  if (is_number(one) && is_number(other)) return normal_number(one) == normal_number(other);
  if (one[0] != other[0]) return false;
  if (one[0] == '"') return decoded(one) == decoded(other);
  if (one[0] == '[') {
    const std::vector<std::string_view> mine = parts_of(one), theirs = parts_of(other);
    return std::equal(mine.begin(), mine.end(), theirs.begin(), theirs.end(), is_same_value);
  }
  const field_texts mine = fields_of(one), theirs = fields_of(other);
  return std::equal(mine.begin(), mine.end(), theirs.begin(), theirs.end(), [](const auto& a, const auto& b) {
    return a.first == b.first && is_same_value(a.second.value, b.second.value);
  });
}

std::string keep_unknown_fields(std::string_view old, std::string_view next, const std::vector<std::string>& pointers) {
  return text_keeper(pointers).object(old, next, json::json_pointer());
}

}  // namespace lockstep::prkdb
