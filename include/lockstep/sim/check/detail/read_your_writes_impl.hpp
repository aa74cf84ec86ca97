// The bodies of read_your_writes. See sim/check/read_your_writes.hpp.
#pragma once

#include "lockstep/sim/check/read_your_writes.hpp"
#include "lockstep/sim/detail/decl.hpp"

namespace lockstep::sim::check {

LOCKSTEP_SIM_DECL violation read_your_writes::committed(std::string_view key, index_t index, value_id value) {
  std::vector<version>& all = entry_of(key).second;
  if (!all.empty() && index <= all.back().index) {
    return "misuse: a write of key '" + std::string(key) + "' was committed at index " + detail::text(index) +
           " after index " + detail::text(all.back().index);
  }
  all.push_back({index, value});
  return std::nullopt;
}

LOCKSTEP_SIM_DECL violation read_your_writes::read(std::uint64_t session, std::string_view key, index_t min_index,
                                                   index_t served_index, value_id value, moment now) {
  known& here = sessions_[session];
  const answer next{session, &entry_of(key), min_index, served_index, value, now};
  const auto must_hold = [&](index_t least, const std::string& why) -> violation {
    if (served_index == 0 || served_index >= least) return std::nullopt;
    return describe(next) + ", but " + why + " index " + detail::text(least);
  };
  if (min_index < here.written) {
    return describe(next) + " asked for index " + detail::text(min_index) + " or later, but its session wrote index " +
           detail::text(here.written);
  }
  if (violation found = must_hold(min_index, "it asked for at least")) return found;
  if (violation found = must_hold(here.seen, "its session saw before")) return found;
  raise(here.seen, std::max(min_index, served_index));
  answers_.push_back(next);
  return std::nullopt;
}

LOCKSTEP_SIM_DECL violation read_your_writes::finished() const {
  std::map<std::pair<std::uint64_t, const key_entry*>, std::size_t> seen;  // looked up only
  for (const answer& each : answers_) {
    const std::vector<version>& all = each.key->second;
    std::size_t& last = seen[{each.session, each.key}];
    const std::size_t least = std::max(last, held_at(all, each.min_index));
    const std::size_t most = each.served_index == 0 ? all.size() : held_at(all, each.served_index);
    std::size_t position = each.served_index == 0 ? least : most;
    while (position < most && value_at(all, position) != each.value) ++position;
    if (value_at(all, position) != each.value) return wrong(each, all, least, most);
    last = std::max(last, position);
  }
  return std::nullopt;
}

LOCKSTEP_SIM_DECL read_your_writes::key_entry& read_your_writes::entry_of(std::string_view key) {
  const auto found = keys_.find(key);
  return found != keys_.end() ? *found : *keys_.try_emplace(std::string(key)).first;
}

LOCKSTEP_SIM_DECL std::size_t read_your_writes::held_at(const std::vector<version>& all, index_t index) {
  const auto end = std::partition_point(all.begin(), all.end(), [&](const version& v) { return v.index <= index; });
  return static_cast<std::size_t>(end - all.begin());
}

LOCKSTEP_SIM_DECL value_id read_your_writes::value_at(const std::vector<version>& all, std::size_t held) {
  return held == 0 ? absent : all[held - 1].value;
}

LOCKSTEP_SIM_DECL std::string read_your_writes::describe(const answer& read) {
  return "session " + detail::text(read.session) + "'s read of key '" + read.key->first + "' at time " +
         detail::text(read.when) + " returned " + detail::value_text(read.value) +
         (read.served_index == 0 ? "" : " from index " + detail::text(read.served_index));
}

LOCKSTEP_SIM_DECL violation read_your_writes::wrong(const answer& read, const std::vector<version>& all,
                                                    std::size_t least, std::size_t most) {
  const auto version_text = [&](std::size_t held) {
    return detail::value_text(value_at(all, held)) +
           (held == 0 ? ", never written by then" : ", written at index " + detail::text(all[held - 1].index));
  };
  if (read.served_index != 0) return describe(read) + ", but its value there is " + version_text(most);
  return describe(read) + ", which is older than " + version_text(least) + ", or was never committed";
}

LOCKSTEP_SIM_DECL void read_your_writes::wrote(std::uint64_t session, index_t index) {
  raise(sessions_[session].written, index);
}

}  // namespace lockstep::sim::check
