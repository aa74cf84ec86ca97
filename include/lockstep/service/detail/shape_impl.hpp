// The function bodies of lockstep/service/shape.hpp. See base/detail/linkage.hpp.
#pragma once

#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/base/fields.hpp"
#include "lockstep/base/values.hpp"
#include "lockstep/service/shape.hpp"

#include <algorithm>
#include <charconv>

namespace lockstep::replicated::detail {

// --- text

LOCKSTEP_DECL std::string text_of(const shape& of, with_names names) {
  const bool is_struct = of.kind == "struct";
  if (!is_struct && of.parts.empty()) return of.kind;
  std::string text = is_struct ? "{" : of.kind + "<";
  for (const shape& each : of.parts) {
    if (&each != of.parts.data()) text += ',';
    if (names == with_names::yes && !each.name.empty()) text.append(each.name).append(":");
    text += text_of(each, names);
  }
  return text + (is_struct ? '}' : '>');
}

/// Takes one shape off the front of `text`.
inline bool take_shape(std::string_view& text, shape& into, std::size_t depth) {
  constexpr std::size_t deepest = 256;
  const auto word = [&text] {
    const std::string_view found = text.substr(0, text.find_first_of("{}<>,: \n"));
    text.remove_prefix(found.size());
    return std::string(found);
  };
  const auto takes = [&text](char sign) {
    const bool is_there = text.starts_with(sign);
    if (is_there) text.remove_prefix(1);
    return is_there;
  };
  into.kind = word();
  if (takes(':')) into.name = std::exchange(into.kind, word());
  const bool is_struct = into.kind.empty();
  if (!takes(is_struct ? '{' : '<')) return !is_struct;
  if (is_struct) into.kind = "struct";
  if (is_struct && takes('}')) return true;
  do {
    if (depth == deepest || !take_shape(text, into.parts.emplace_back(), depth + 1)) return false;
  } while (takes(','));
  return takes(is_struct ? '}' : '>');
}

LOCKSTEP_DECL std::optional<shape> parse_shape(std::string_view text) {
  shape found;
  if (!take_shape(text, found, 0) || !text.empty()) return std::nullopt;
  return found;
}

LOCKSTEP_DECL std::string last_identifier(std::string_view signature) {
  std::size_t end = signature.find_last_not_of(")}] ") + 1;
  for (int open = 0; end != 0 && (open != 0 || signature[end - 1] == '>'); --end) {  // a type's own arguments
    if (signature[end - 1] == '>') ++open;
    if (signature[end - 1] == '<') --open;
  }
  const std::size_t begin = signature.substr(0, end).find_last_of(" :.&()<>{},") + 1;
  return std::string(signature.substr(begin, end - begin));
}

// --- comparing

LOCKSTEP_DECL bool is_alike(const shape& one, const shape& other) {
  return one.kind == other.kind &&
         std::equal(one.parts.begin(), one.parts.end(), other.parts.begin(), other.parts.end(), is_alike);
}

inline std::string path_to(const std::string& path, const shape& part) {
  return part.name.empty() ? path : path + "." + part.name;
}

/// The position of the part called `name`, from 1; 0: there is none.
inline std::size_t position_of(const std::string& name, const shape& in) {
  for (std::size_t i = 0; i < in.parts.size() && !name.empty(); ++i) {
    if (in.parts[i].name == name) return i + 1;
  }
  return 0;
}

LOCKSTEP_DECL std::string conflict_between(const shape& own, const shape& other, const std::string& path) {
  const bool may_grow = own.kind == "struct" || own.kind == "variant";
  if (own.kind != other.kind || (!may_grow && own.parts.size() != other.parts.size())) {
    return path + " is " + text_of(own) + " here, but " + text_of(other) + " there";
  }
  for (std::size_t i = 0; i < std::min(own.parts.size(), other.parts.size()); ++i) {
    const shape& mine = own.parts[i];
    const shape& theirs = other.parts[i];
    for (const shape* const named : {&mine, &theirs}) {
      const std::size_t here = position_of(named->name, own);
      const std::size_t there = position_of(named->name, other);
      if (mine.name == theirs.name || here == 0 || there == 0 || here == there) continue;
      return path_to(path, *named) + " is at position " + std::to_string(here) + " here, but at " +
             std::to_string(there) + " there";
    }
    if (std::string why = conflict_between(mine, theirs, path_to(path, mine)); !why.empty()) return why;
  }
  return {};
}

LOCKSTEP_DECL std::string first_lacking(const shape& smaller, const shape& larger, const std::string& path) {
  for (std::size_t i = 0; i < larger.parts.size(); ++i) {
    std::string inner = path_to(path, larger.parts[i]);
    if (i < smaller.parts.size()) inner = first_lacking(smaller.parts[i], larger.parts[i], inner);
    if (!inner.empty()) return inner;
  }
  return {};
}

LOCKSTEP_DECL shape common_part(const shape& one, const shape& other) {
  shape both{one.name, one.kind, {}};
  for (std::size_t i = 0; i < std::min(one.parts.size(), other.parts.size()); ++i) {
    both.parts.push_back(common_part(one.parts[i], other.parts[i]));
  }
  return both;
}

LOCKSTEP_DECL shape combined(const shape& one, const shape& other) {
  shape either = one;
  for (std::size_t i = 0; i < other.parts.size(); ++i) {
    if (i < one.parts.size()) {
      either.parts[i] = combined(one.parts[i], other.parts[i]);
    } else {
      either.parts.push_back(other.parts[i]);
    }
  }
  return either;
}

// --- narrowing

/// Copies encoded values along a shape. Each function returns false if the bytes do not fit it.
class narrower {
 public:
  /// @param around  the shapes that contain the one to copy, the outermost first.
  narrower(bytes_view from, byte_buffer& to, std::vector<const shape*> around)
      : from_(from), to_(to), around_(std::move(around)) {}

  [[nodiscard]] narrowed result(bool fits) const {
    if (!fits || !from_.empty()) return narrowed::invalid;
    return is_shortened_ ? narrowed::shortened : narrowed::unchanged;
  }

  bool value(const shape& as) {
    if (as.kind.starts_with("up")) return enclosing(number_in(as.kind));
    around_.push_back(&as);
    const bool fits = as.kind == "struct" ? sized_struct(as) : as.parts.empty() ? atom(as.kind) : compound(as);
    around_.pop_back();
    return fits;
  }
  bool parts(const shape& of) {
    return std::all_of(of.parts.begin(), of.parts.end(), [this](const shape& each) { return value(each); });
  }
  /// Consumes all remaining bytes.
  bool fields(const shape& of) {
    for (const shape& each : of.parts) {
      if (!from_.empty() && !value(each)) return false;
    }
    if (!std::exchange(from_, {}).empty()) is_shortened_ = true;
    return true;
  }

 private:
  static constexpr std::size_t most_recursions = 2 * lockstep::detail::request_levels;  // a state may nest a request

  static std::size_t number_in(std::string_view kind) {
    kind.remove_prefix(std::min(kind.find_first_of("0123456789"), kind.size()));
    std::size_t number = 0;
    std::from_chars(kind.data(), kind.data() + kind.size(), number);
    return number;
  }
  bool copy(std::size_t count) {
    if (count > from_.size()) return false;
    to_.append(from_.first(count));
    from_ = from_.subspan(count);
    return true;
  }
  template <class Number>
  [[nodiscard]] std::size_t peek() const {
    return field_reader(from_).number<Number>();
  }

  bool atom(const std::string& kind) {
    if (kind == "string") return copy(4 + peek<std::uint32_t>());
    return copy(kind == "bool" || kind == "char" ? 1 : number_in(kind) / 8);
  }
  bool compound(const shape& as) {
    if (as.kind == "optional" || as.kind == "variant") {
      const std::size_t chosen = peek<std::uint8_t>();
      if (as.kind == "optional") return copy(1) && (chosen == 0 || value(as.parts[0]));
      return copy(1) && chosen < as.parts.size() && value(as.parts[chosen]);
    }
    const bool is_counted = as.kind == "list" || as.kind.ends_with("set") || as.kind.ends_with("map");
    std::size_t count = is_counted ? peek<std::uint32_t>() : as.kind.starts_with("array") ? number_in(as.kind) : 1;
    if (is_counted && (!copy(4) || count > from_.size())) return false;
    while (count != 0 && parts(as)) --count;
    return count == 0;
  }
  bool sized_struct(const shape& as) {
    const std::size_t size = peek<std::uint32_t>();
    if (!copy(4) || size > from_.size()) return false;
    const std::size_t begin = to_.size();
    const bytes_view after = from_.subspan(size);
    from_ = from_.first(size);
    const bool fits = fields(as);
    from_ = after;
    store_le(to_.data() + begin - 4, static_cast<std::uint32_t>(to_.size() - begin));
    return fits;
  }
  bool enclosing(std::size_t levels) {
    if (levels == 0 || levels > around_.size() || recursions_ == most_recursions) return false;
    const std::vector<const shape*> inner = around_;
    around_.resize(inner.size() - levels);
    ++recursions_;
    const bool fits = value(*inner[around_.size()]);
    --recursions_;
    around_ = inner;
    return fits;
  }

  bytes_view from_;
  byte_buffer& to_;
  std::vector<const shape*> around_;
  std::size_t recursions_ = 0;
  bool is_shortened_ = false;
};

LOCKSTEP_DECL narrowed narrow(bytes_view from, const shape& as, byte_buffer& to) {
  if (as.kind == "struct") {  // the outermost one has no size
    narrower copier(from, to, {&as});
    return copier.result(copier.fields(as));
  }
  narrower copier(from, to, {});
  return copier.result(copier.value(as));
}

LOCKSTEP_DECL narrowed narrow_field(bytes_view from, const shape& of, std::size_t field, byte_buffer& to) {
  narrower copier(from, to, {&of});
  return copier.result(copier.value(of.parts[field]));
}

LOCKSTEP_DECL narrowed narrow_entry(bytes_view from, const shape& of, std::size_t field, byte_buffer& to) {
  narrower copier(from, to, {&of, &of.parts[field]});
  return copier.result(copier.parts(of.parts[field]));
}

}  // namespace lockstep::replicated::detail
