#include "prkdb/core/conflicts.hpp"

#include "prkdb/core/encoding.hpp"

#include <algorithm>

namespace lockstep::prkdb {
namespace {

auto order_of(const revision& one) { return std::tie(one.time, one.origin); }

bool has_seen(const key_history& in, const revision& one) {
  const auto last = in.seen.find(one.origin);
  return last != in.seen.end() && last->second >= one.time;
}

bool holds(const key_history& in, const revision& one) {
  return std::any_of(in.concurrent.begin(), in.concurrent.end(),
                     [&](const revision& each) { return order_of(each) == order_of(one); });
}

// A revision that was written under another strategy has changed all of its fields.
std::map<std::string, std::uint64_t> times_of(const revision& one, const field_texts& fields) {
  std::map<std::string, std::uint64_t> times = one.field_times;
  for (const auto& [name, each] : fields) times.emplace(name, one.time);
  return times;
}

void stamp_fields(revision& next, const std::vector<revision>& replaced, std::string_view visible) {
  for (const revision& each : replaced) {
    for (const auto& [name, time] : times_of(each, fields_of(each.value)))
      next.field_times[name] = std::max(next.field_times[name], time);
  }
  const field_texts before = fields_of(visible);
  const field_texts after = fields_of(next.value);
  for (const field_texts* const side : {&before, &after}) {
    for (const auto& [name, each] : *side) {
      if (!before.contains(name) || !after.contains(name) ||
          !is_same_value(before.at(name).value, after.at(name).value))
        next.field_times[name] = next.time;
    }
  }
}

std::string newest_fields(const std::vector<revision>& all) {
  if (all.back().value.empty()) return {};
  field_texts merged;
  std::map<std::string, std::uint64_t> newest;
  for (const revision& each : all) {
    if (each.value.empty()) continue;
    const field_texts fields = fields_of(each.value);
    for (const auto& [name, time] : times_of(each, fields)) {
      if (time < newest[name]) continue;
      newest[name] = time;
      merged.erase(name);
      if (fields.contains(name)) merged[name] = fields.at(name);
    }
  }
  return object_text(merged);
}

std::string chosen_by(const strategy::function& choose, const std::vector<revision>& all) {
  std::optional<json> chosen;
  for (const revision& each : all) {
    std::optional<json> next;
    if (!each.value.empty()) next.emplace(json::parse(each.value));
    chosen = &each == &all.front() ? next : choose(chosen, next);
  }
  if (!chosen) return {};
  // The function has seen rounded numbers.
  for (auto each = all.rbegin(); each != all.rend(); ++each) {
    if (!each->value.empty() && json::parse(each->value) == *chosen) return each->value;
  }
  std::string text = document_text(*chosen);
  check_document(text);
  for (const revision& each : all) text = keep_unknown_fields(each.value, text, {});
  return text;
}

}  // namespace

key_history key_history::of(std::string_view value, std::string_view history, std::uint64_t version,
                            std::uint64_t database) {
  key_history made;
  if (!history.empty()) {
    made = from_bytes<key_history>(history);
  } else if (version != 0) {
    made.seen[std::to_string(database)] = version;
    made.concurrent.push_back({version, std::to_string(database), {}, {}});
  }
  if (made.concurrent.size() == 1) made.concurrent[0].value = value;
  return made;
}

std::string key_history::bytes() const {
  if (concurrent.size() != 1) return to_bytes(*this);
  const revision& only = concurrent[0];
  return to_bytes(key_history{seen, {{only.time, only.origin, {}, only.field_times}}});
}

void key_history::write(revision next, std::string_view visible, const strategy& by) {
  for (const auto& [origin, time] : seen) next.time = std::max(next.time, time + 1);
  if (by.by == strategy::rule::field_by_field) stamp_fields(next, concurrent, visible);
  seen[next.origin] = next.time;
  concurrent.clear();
  concurrent.push_back(std::move(next));
}

bool key_history::merge(const key_history& other) {
  bool has_changed = std::erase_if(concurrent, [&](const revision& each) {
                       return has_seen(other, each) && !holds(other, each);
                     }) != 0;
  for (const revision& each : other.concurrent) {
    if (!has_seen(*this, each)) concurrent.push_back(each);
  }
  for (const auto& [origin, time] : other.seen) {
    has_changed = has_changed || time > seen[origin];
    seen[origin] = std::max(seen[origin], time);
  }
  std::sort(concurrent.begin(), concurrent.end(),
            [](const revision& a, const revision& b) { return order_of(a) < order_of(b); });
  return has_changed;
}

std::string key_history::resolve(const strategy& by) const {
  if (concurrent.empty()) return {};
  if (concurrent.size() == 1 || by.by <= strategy::rule::last_write) return concurrent.back().value;
  std::string value = by.by == strategy::rule::custom ? chosen_by(by.choose, concurrent) : newest_fields(concurrent);
  if (!value.empty()) check_document(value);
  return value;
}

}  // namespace lockstep::prkdb
