// Says in words where two encoded values of one shape differ. docs/formats.md has the encoding.
#pragma once

#include "lockstep/base/fields.hpp"
#include "lockstep/base/member_event.hpp"
#include "lockstep/service/shape.hpp"

#include <algorithm>
#include <bit>
#include <sstream>
#include <string>
#include <vector>

namespace lockstep::sim::detail {

struct decoded_value {
  std::string label;  ///< continues the path of its parent, such as ".name" or "[3]"
  std::string text;   ///< of a value without parts
  std::vector<decoded_value> parts;

  [[nodiscard]] std::string shown() const {
    constexpr std::size_t most = 120;
    std::string all = text;
    for (std::size_t at = 0; at != parts.size() && all.size() <= most; ++at)
      all += (at == 0 ? "" : ", ") + parts[at].shown();
    if (all.size() > most) all = all.substr(0, most) + "...";
    return text.empty() ? "{" + all + "}" : all;
  }
};

class value_decoder {
  using shape = replicated::detail::shape;

 public:
  static decoded_value decode(bytes_view bytes, const shape& of) {
    field_reader from(bytes);
    return value_decoder().read(from, of, {});
  }

 private:
  decoded_value read(field_reader& from, const shape& of, std::string label) {
    if (of.kind.starts_with("up")) {
      const std::vector<const shape*> inner = around_;
      const shape& outer = *inner.at(inner.size() - std::stoul(of.kind.substr(2)));
      around_.erase(std::find(around_.begin(), around_.end(), &outer), around_.end());
      decoded_value found = read(from, outer, std::move(label));
      around_ = inner;
      return found;
    }
    decoded_value found{std::move(label), plain_text(from, of.kind), {}};
    if (!found.text.empty()) return found;
    around_.push_back(&of);
    read_parts(from, of, found);
    around_.pop_back();
    return found;
  }

  void read_parts(field_reader& from, const shape& of, decoded_value& into) {
    const auto add = [&](field_reader& source, const shape& part, const std::string& label) {
      into.parts.push_back(read(source, part, label));
    };
    const auto label_of = [&of](std::size_t at) {
      return "." + (of.parts[at].name.empty() ? std::to_string(at) : of.parts[at].name);
    };
    if (of.kind == "struct") {
      field_reader fields(around_.size() == 1 && !std::exchange(is_inside_, true) ? from.rest()
                                                                                  : as_bytes(from.text()));
      for (std::size_t at = 0; at != of.parts.size() && fields.left() != 0; ++at)
        add(fields, of.parts[at], label_of(at));
      return;
    }
    is_inside_ = true;
    if (of.kind == "tuple") {
      for (std::size_t at = 0; at != of.parts.size(); ++at) add(from, of.parts[at], label_of(at));
    } else if (of.kind == "variant") {
      const std::size_t at = from.number<std::uint8_t>();
      if (at < of.parts.size()) add(from, of.parts[at], label_of(at));
    } else if (of.kind == "optional") {
      if (from.number<std::uint8_t>() != 0) add(from, of.parts.front(), "");
    } else if (of.kind == "list" || of.kind == "set" || of.kind == "map" || of.kind.starts_with("array")) {
      const std::size_t count =
          of.kind.starts_with("array") ? std::stoul(of.kind.substr(5)) : from.number<std::uint32_t>();
      for (std::size_t at = 0; at != count && from.good(); ++at) {
        const std::string key = of.kind == "map" ? read(from, of.parts.front(), {}).shown() : std::to_string(at);
        add(from, of.parts.back(), "[" + key + "]");
      }
    } else {  // a duration or a time point
      into.text = read(from, of.parts.front(), {}).text + (of.kind == "time" ? "" : " " + of.kind);
    }
  }

  /// Empty, and reads nothing, if that kind has parts.
  static std::string plain_text(field_reader& from, const std::string& kind) {
    if (kind == "void") return "nothing";
    if (kind == "string") return '"' + lockstep::detail::without_controls(std::string(from.text())) + '"';
    if (kind == "bool") return from.number<std::uint8_t>() != 0 ? "true" : "false";
    if (kind == "char") return std::to_string(from.number<std::uint8_t>());
    if (kind == "f32") return exactly(std::bit_cast<float>(from.number<std::uint32_t>()), 9);
    if (kind == "f64") return exactly(std::bit_cast<double>(from.number<std::uint64_t>()), 17);
    if (kind.size() < 2 || (kind[0] != 'u' && kind[0] != 'i') || kind[1] < '1' || kind[1] > '9') return {};
    const auto bits = static_cast<unsigned>(std::stoul(kind.substr(1)));
    std::uint64_t value = 0;
    for (unsigned at = 0; at != bits; at += 8) value |= std::uint64_t{from.number<std::uint8_t>()} << at;
    if (kind[0] == 'u') return std::to_string(value);
    return std::to_string(static_cast<std::int64_t>(value << (64 - bits)) >> (64 - bits));
  }
  static std::string exactly(double value, int digits) {
    std::ostringstream text;
    text.precision(digits);
    text << value;
    return text.str();
  }

  std::vector<const shape*> around_;
  bool is_inside_ = false;  // only a struct that is the whole value has no size
};

struct value_difference {
  std::string path;
  std::string one;
  std::string other;
};

/// Leaves out most of a long beginning that both texts have.
inline std::string shown_beside(const decoded_value& it, const decoded_value& other) {
  constexpr std::size_t context = 40;
  const auto differing = std::mismatch(it.text.begin(), it.text.end(), other.text.begin(), other.text.end()).first;
  const auto common = static_cast<std::size_t>(differing - it.text.begin());
  if (common <= 2 * context) return it.shown();
  return decoded_value{{}, "..." + it.text.substr(common - context), {}}.shown();
}

/// The innermost part in which they first differ. @pre they differ.
inline value_difference first_difference(const decoded_value& one, const decoded_value& other, std::string path = {}) {
  const auto is_equal = [](const auto& self, const decoded_value& a, const decoded_value& b) -> bool {
    const auto deeper = [&self](const decoded_value& x, const decoded_value& y) { return self(self, x, y); };
    return a.label == b.label && a.text == b.text &&
           std::equal(a.parts.begin(), a.parts.end(), b.parts.begin(), b.parts.end(), deeper);
  };
  const auto [mine, theirs] =
      std::mismatch(one.parts.begin(), one.parts.end(), other.parts.begin(), other.parts.end(),
                    [&is_equal](const decoded_value& a, const decoded_value& b) { return is_equal(is_equal, a, b); });
  const bool has_mine = mine != one.parts.end(), has_theirs = theirs != other.parts.end();
  if (!has_mine && !has_theirs) return {std::move(path), shown_beside(one, other), shown_beside(other, one)};
  if (has_mine && has_theirs && mine->label == theirs->label)
    return first_difference(*mine, *theirs, path + mine->label);
  const auto is_mine = [label = has_mine ? mine->label : ""](const decoded_value& it) { return it.label == label; };
  if (has_mine && std::none_of(theirs, other.parts.end(), is_mine))
    return {path + mine->label, mine->shown(), "missing"};
  return {path + theirs->label, "missing", theirs->shown()};
}

}  // namespace lockstep::sim::detail
