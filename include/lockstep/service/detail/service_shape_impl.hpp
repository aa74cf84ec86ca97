// The function bodies of lockstep/service/service_shape.hpp. See base/detail/linkage.hpp.
#pragma once

#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/service/detail/shape_impl.hpp"
#include "lockstep/service/service_shape.hpp"

#include <algorithm>
#include <array>
#include <charconv>

namespace lockstep::replicated::detail {

inline constexpr std::array<std::string_view, 6> service_part_words{"state",  "change", "rejection",
                                                                    "timers", "apply",  "read"};

inline bool is_request(service_part is) noexcept { return is >= service_part::apply; }

LOCKSTEP_DECL std::string part_shape::title() const {
  if (!is_request(is)) return std::string(service_part_words[static_cast<std::size_t>(is)]);
  return "request " + std::to_string(number) + (value.name.empty() ? "" : " (" + value.name + ")");
}

LOCKSTEP_DECL void service_shape::add(service_part is, std::uint8_t number, std::string name, shape value,
                                      shape answer) {
  value.name = std::move(name);
  const auto is_later = [&](const part_shape& each) { return std::pair(each.is, each.number) > std::pair(is, number); };
  parts.insert(std::find_if(parts.begin(), parts.end(), is_later), {is, number, std::move(value), std::move(answer)});
}

LOCKSTEP_DECL const part_shape* service_shape::find(service_part is, std::uint8_t number) const noexcept {
  for (const part_shape& each : parts) {
    if (each.is == is && each.number == number) return &each;
  }
  return nullptr;
}

LOCKSTEP_DECL std::string service_shape::title_of(service_part is, bytes_view bytes) const {
  if (bytes.empty()) return "an empty request";
  const auto number = static_cast<std::uint8_t>(bytes.front());
  const part_shape* const known = find(is, number);
  return known ? known->title() : "request " + std::to_string(number);
}

LOCKSTEP_DECL service_shape service_shape::with_state(const shape& state) const {
  service_shape copy = *this;
  for (part_shape& each : copy.parts) {
    if (each.is == service_part::state) each.value = state;
  }
  return copy;
}

// --- text

LOCKSTEP_DECL std::string service_shape::text(with_names names) const {
  std::string all = "version " + std::to_string(version) + "\n";
  for (const part_shape& each : parts) {
    all += service_part_words[static_cast<std::size_t>(each.is)];
    if (is_request(each.is)) all.append(" ").append(std::to_string(each.number));
    if (each.is != service_part::timers) {
      all += ' ';
      if (names == with_names::yes && !each.value.name.empty()) all.append(each.value.name).append(":");
      all += text_of(each.value, names);
    }
    if (is_request(each.is)) all.append(" ").append(text_of(each.answer, names));
    all += '\n';
  }
  return all;
}

LOCKSTEP_DECL std::optional<service_shape> service_shape::parse(std::string_view text) {
  std::string_view rest = text;
  const auto word = [&rest] {
    const std::string_view found = rest.substr(0, rest.find_first_of(" \n"));
    rest.remove_prefix(std::min(found.size() + 1, rest.size()));
    return found;
  };
  const auto number = [&word] {
    const std::string_view digits = word();
    unsigned value = 0;
    std::from_chars(digits.data(), digits.data() + digits.size(), value);
    return value;
  };
  service_shape found;
  (void)word();
  found.version = number();
  while (!rest.empty()) {
    const auto* const named = std::find(service_part_words.begin(), service_part_words.end(), word());
    if (named == service_part_words.end()) return std::nullopt;
    const auto is = static_cast<service_part>(named - service_part_words.begin());
    const auto its_number = static_cast<std::uint8_t>(is_request(is) ? number() : 0);
    const std::optional<shape> value = is == service_part::timers ? shape() : parse_shape(word());
    const std::optional<shape> answer = is_request(is) ? parse_shape(word()) : shape();
    if (!value || !answer || found.find(is, its_number)) return std::nullopt;
    found.add(is, its_number, value->name, *value, *answer);
  }
  if (found.text() != text) return std::nullopt;  // covers the words, numbers and separators above
  return found;
}

// --- comparing

/// The request of `in` whose type is called `name`.
inline const part_shape* request_called(const std::string& name, const service_shape& in) {
  for (const part_shape& each : in.parts) {
    if (!name.empty() && each.value.name == name) return &each;
  }
  return nullptr;
}

LOCKSTEP_DECL std::string conflict_in(const part_shape& part, const service_shape& own, const service_shape& other) {
  const part_shape* const theirs = other.find(part.is, part.number);
  const part_shape* const same_number = theirs ? theirs : &part;
  if (!theirs || theirs->value.name != part.value.name) {
    for (const part_shape* const named : {&part, same_number}) {
      const part_shape* const here = request_called(named->value.name, own);
      const part_shape* const there = request_called(named->value.name, other);
      if (!here || !there || here->number == there->number) continue;
      return named->value.name + " is request " + std::to_string(here->number) + " here, but request " +
             std::to_string(there->number) + " there";
    }
  }
  if (!theirs) return {};
  const std::string path = part.value.name.empty() ? part.title() : part.value.name;
  const std::string why = conflict_between(part.value, theirs->value, path);
  return why.empty() ? conflict_between(part.answer, theirs->answer, "the answer to " + path) : why;
}

LOCKSTEP_DECL std::string conflict_between(const service_shape& own, const service_shape& other) {
  for (const part_shape& each : own.parts) {
    if (std::string why = conflict_in(each, own, other); !why.empty()) return why;
  }
  return {};
}

LOCKSTEP_DECL service_shape common_part(const service_shape& one, const service_shape& other) {
  service_shape both;
  both.version = std::min(one.version, other.version);
  for (const part_shape& each : one.parts) {
    const part_shape* const theirs = other.find(each.is, each.number);
    if (!theirs) continue;
    both.parts.push_back(
        {each.is, each.number, common_part(each.value, theirs->value), common_part(each.answer, theirs->answer)});
  }
  return both;
}

LOCKSTEP_DECL service_shape combined(const service_shape& one, const service_shape& other) {
  service_shape either;
  either.version = std::max(one.version, other.version);
  for (const part_shape& each : one.parts) {
    const part_shape* const found = other.find(each.is, each.number);
    const part_shape& theirs = found ? *found : each;
    either.parts.push_back(
        {each.is, each.number, combined(each.value, theirs.value), combined(each.answer, theirs.answer)});
  }
  for (const part_shape& each : other.parts) {
    if (!one.find(each.is, each.number)) either.add(each.is, each.number, each.value.name, each.value, each.answer);
  }
  return either;
}

// A program may lack requests and their fields: it stops at the first record that has one.
LOCKSTEP_DECL std::string why_unfit(const service_shape& own, const service_shape& agreed) {
  const std::string conflict = conflict_between(own, agreed);
  if (!conflict.empty()) {
    const std::string versions =
        own.version == agreed.version ? "" : "; the group has version " + std::to_string(agreed.version);
    return "this program's types differ from the group's: " + conflict + versions;
  }
  if (own.version < agreed.version) {
    return "the group has reached version " + std::to_string(agreed.version) + ", and this program has version " +
           std::to_string(own.version);
  }
  if (agreed.find(service_part::timers) && !own.find(service_part::timers)) {
    return "the group's state has next_deadline(), and this program's has not";
  }
  const part_shape* const mine = own.find(service_part::state);
  const part_shape* const theirs = agreed.find(service_part::state);
  const std::string lacking = mine && theirs ? first_lacking(mine->value, theirs->value, "state") : "";
  return lacking.empty() ? "" : "the group has " + lacking + ", which this program lacks";
}

LOCKSTEP_DECL shape_plan plan_shapes(const service_shape& own, const service_shape* agreed,
                                     const std::vector<std::pair<node_id, std::string>>& others, bool are_all) {
  shape_plan plan;
  // A program that runs although its state does not fit the group's will migrate it.
  const part_shape* const state = own.find(service_part::state);
  const part_shape* const old_state = agreed ? agreed->find(service_part::state) : nullptr;
  const bool will_migrate = state && old_state && own.version > agreed->version && !why_unfit(own, *agreed).empty();
  plan.allowed = agreed ? common_part(will_migrate ? own.with_state(old_state->value) : own, *agreed) : own;
  service_shape shared = own;
  for (const auto& [id, text] : others) {
    std::optional<service_shape> theirs = service_shape::parse(text);
    const std::string why = theirs ? conflict_between(own, *theirs) : "it runs no service, or a later release";
    are_all = are_all && why.empty();
    if (why.empty()) shared = common_part(shared, *theirs);
    if (theirs && will_migrate) theirs = theirs->with_state(old_state->value);
    // A member that contradicts the agreed shape stops by itself. Without one, either side may be right.
    if (theirs && conflict_between(plan.allowed, *theirs).empty()) plan.allowed = common_part(plan.allowed, *theirs);
    if (!agreed && !why.empty())
      plan.blocked = "the leader's types differ from node " + std::to_string(id) + "'s: " + why;
  }
  if (!are_all) return plan;
  if (will_migrate) {
    const part_shape* const next = shared.find(service_part::state);
    if (next && shared.version == own.version) plan.next = combined(shared, agreed->with_state(next->value)).text();
    return plan;
  }
  plan.next = (agreed ? combined(shared, *agreed) : shared).text();
  if (agreed && plan.next == agreed->text()) plan.next.clear();
  return plan;
}

}  // namespace lockstep::replicated::detail
