// The function bodies of lockstep/service/session_table.hpp. See base/detail/linkage.hpp.
#pragma once

#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/service/detail/session_command_impl.hpp"
#include "lockstep/service/session_table.hpp"

namespace lockstep::replicated {

LOCKSTEP_DECL std::size_t session_table::response_queue::place_of(std::uint64_t sequence) const noexcept {
  if (kept_.empty() || kept_.back().sequence < sequence) return kept_.size();
  const std::span<const response> live = all();
  const auto is_before = [sequence](const response& each) { return each.sequence < sequence; };
  return first_ + static_cast<std::size_t>(std::partition_point(live.begin(), live.end(), is_before) - live.begin());
}

LOCKSTEP_DECL auto session_table::response_queue::find(std::uint64_t sequence) const noexcept -> const response* {
  const std::size_t place = place_of(sequence);
  return place != kept_.size() && kept_[place].sequence == sequence ? &kept_[place] : nullptr;
}

LOCKSTEP_DECL auto session_table::response_queue::add(std::uint64_t sequence) -> kept_response& {
  const std::size_t place = place_of(sequence);
  response& added =
      place == kept_.size() ? kept_.emplace_back() : *kept_.emplace(kept_.begin() + static_cast<std::ptrdiff_t>(place));
  added.sequence = sequence;
  return added.bytes;
}

LOCKSTEP_DECL void session_table::response_queue::forget_up_to(std::uint64_t sequence) {
  while (first_ != kept_.size() && kept_[first_].sequence <= sequence) kept_[first_++].bytes.reset();
  if (first_ == 0 || first_ < kept_.size() - first_) return;
  kept_.erase(kept_.begin(), kept_.begin() + static_cast<std::ptrdiff_t>(std::exchange(first_, 0)));
}

LOCKSTEP_DECL std::vector<session_id> session_table::take_ended() { return std::exchange(ended_, {}); }

LOCKSTEP_DECL bool session_table::contains(session_id id) const { return sessions_.contains(id); }

LOCKSTEP_DECL void session_table::note_end(session_id gone) {
  if (collects_ended_) ended_.push_back(gone);
}

LOCKSTEP_DECL void session_table::advance(index_t index, std::uint64_t time_ns) {
  assert(by_use_.empty() || index > by_use_.rbegin()->first);
  index_ = index;
  if (time_ns > time_ns_) time_ns_ = time_ns;
  while (!by_use_.empty() && time_ns_ - sessions_.at(by_use_.begin()->second).used_ns > limits_.expiry_ns) {
    forget_oldest();
  }
  if (!by_expiry_.empty() && by_expiry_.begin()->first <= time_ns_) expire_by_own_limits();
}

LOCKSTEP_DECL std::uint64_t session_table::expiry_of(const session& each) const noexcept {
  const std::uint64_t longest = ~std::uint64_t{0} - 1 - each.used_ns;
  return each.used_ns + std::min(limits_of(each).expiry_ns, longest) + 1;
}

LOCKSTEP_DECL void session_table::file(session_id id, session& each) {
  by_expiry_.erase({each.filed_ns, id});
  each.filed_ns = expiry_of(each);
  by_expiry_.emplace(each.filed_ns, id);
}

// A session is removed only under its true time. So the order is the same on a node that has restored the table.
LOCKSTEP_DECL void session_table::expire_by_own_limits() {
  while (next_expiry_ns(time_ns_).value_or(~std::uint64_t{0}) <= time_ns_) (void)close({by_expiry_.begin()->second});
}

LOCKSTEP_DECL std::optional<std::uint64_t> session_table::next_expiry_ns(std::uint64_t now_ns) {
  if (!by_use_.empty()) return expiry_of(sessions_.at(by_use_.begin()->second));
  while (!by_expiry_.empty()) {
    const auto [filed_ns, id] = *by_expiry_.begin();
    if (filed_ns > now_ns || expiry_of(sessions_.at(id)) == filed_ns) return filed_ns;
    file(id, sessions_.at(id));
  }
  return std::nullopt;
}

LOCKSTEP_DECL void session_table::keep_own_limits() {
  if (std::exchange(has_own_limits_, true)) return;
  by_use_.clear();
  for (auto& [id, each] : sessions_) {
    each.own = limits_;
    file(id, each);
  }
}

LOCKSTEP_DECL void session_table::begin_history(index_t index, std::uint64_t time_ns, std::uint32_t group,
                                                std::uint64_t id_base, bool has_predecessor) {
  const std::uint32_t before = std::exchange(group_, group);
  if (before != group) id_base_ = id_base;
  if (before != group && (before != 0 || has_predecessor)) {
    lost_before_ = index;
    renew_all(time_ns);
  }
  advance(index, time_ns);
}

LOCKSTEP_DECL void session_table::renew_all(std::uint64_t time_ns) {
  for (auto& [id, renewed] : sessions_) renewed.used_ns = std::max(time_ns_, time_ns);
}

LOCKSTEP_DECL std::uint64_t session_table::usable_until(const keep_session_alive& request,
                                                        std::uint64_t used_ns) const {
  const auto owner = sessions_.find(request.session);
  if (!has_own_limits_ || owner == sessions_.end()) return 0;
  const session& its = owner->second;
  if (its.used < lost_before_ || detail::are_of_two_clients(its.acknowledged, request.acknowledged)) return 0;
  return std::max(expiry_of(its), used_ns + its.own.expiry_ns);  // an overflow only gives an earlier time
}

LOCKSTEP_DECL session_id session_table::open(const session_limits& limits) {
  if (limits.max_sessions == detail::own_limits_mark) keep_own_limits();
  limits_ = limits;
  while (!has_own_limits_ && sessions_.size() >= limits_.max_sessions) forget_oldest();
  const session_id id = id_base_ + index_;
  session& opened = sessions_[id];
  opened.used = index_;
  opened.used_ns = time_ns_;
  opened.own = limits;
  if (has_own_limits_) {
    file(id, opened);
  } else {
    by_use_.emplace_hint(by_use_.end(), index_, index_);
  }
  return id;
}

LOCKSTEP_DECL std::optional<session_table::known_answer> session_table::answer_to(const session_command& command) {
  const session* const known = use(command.session, command.acknowledged);
  if (!known) return known_answer{session_status::unknown_session, {}};
  if (command.sequence <= known->acknowledged) return known_answer{session_status::forgotten, {}};
  if (const response* const found = known->responses.find(command.sequence)) {
    if (!found->bytes) return known_answer{session_status::forgotten, {}};
    return known_answer{session_status::done, *found->bytes};
  }
  const std::uint32_t window = limits_of(*known).window;
  if (command.sequence - known->acknowledged > window) return known_answer{session_status::outside_window, {}};
  return std::nullopt;
}

LOCKSTEP_DECL auto session_table::kept_answer(const session_command& command) const -> std::optional<known_answer> {
  const auto owner = sessions_.find(command.session);
  if (owner == sessions_.end() || owner->second.used < lost_before_) return std::nullopt;
  const response* const kept = owner->second.responses.find(command.sequence);
  if (!kept) return std::nullopt;
  return kept->bytes ? known_answer{session_status::done, *kept->bytes} : known_answer{session_status::forgotten, {}};
}

LOCKSTEP_DECL void session_table::keep_response(const session_command& command, bytes_view answer) {
  session& owner = sessions_.at(command.session);
  kept_response& kept = owner.responses.add(command.sequence);
  if (answer.size() <= limits_of(owner).max_response_bytes) kept.emplace(as_text(answer));
}

LOCKSTEP_DECL session_status session_table::keep_alive(const keep_session_alive& request) {
  return use(request.session, request.acknowledged) ? session_status::done : session_status::unknown_session;
}

LOCKSTEP_DECL session_status session_table::close(const close_session& request) {
  const auto found = sessions_.find(request.session);
  if (found == sessions_.end()) return session_status::unknown_session;
  by_use_.erase(found->second.used);
  by_expiry_.erase({found->second.filed_ns, request.session});
  sessions_.erase(found);
  note_end(request.session);
  return session_status::done;
}

LOCKSTEP_DECL session_table::session* session_table::use(session_id id, std::uint64_t acknowledged) {
  const auto found = sessions_.find(id);
  if (found == sessions_.end()) return nullptr;
  session& used = found->second;
  if (used.used < lost_before_) return nullptr;
  const bool has_client = used.acknowledged != 0 || !used.responses.all().empty();
  if (has_client && detail::are_of_two_clients(used.acknowledged, acknowledged)) return nullptr;
  if (!has_own_limits_) {
    auto place = by_use_.extract(used.used);
    place.key() = index_;
    by_use_.insert(by_use_.end(), std::move(place));
  }
  used.used = index_;
  used.used_ns = time_ns_;
  used.acknowledged = std::max(used.acknowledged, acknowledged);
  used.responses.forget_up_to(used.acknowledged);
  return &used;
}

LOCKSTEP_DECL void session_table::forget_oldest() {
  const auto oldest = by_use_.begin();
  note_end(oldest->second);
  sessions_.erase(oldest->second);
  by_use_.erase(oldest);
}

namespace detail {
inline constexpr std::uint8_t session_table_version = 1;
inline constexpr std::uint8_t session_table_version_with_own_limits = 2;
inline constexpr std::uint8_t session_table_version_with_history = 3;
inline constexpr std::uint8_t session_table_version_with_grace = 4;
}  // namespace detail

LOCKSTEP_DECL void session_table::encode(byte_buffer& buffer, responses_are responses) const {
  session_id after = encode_piece(buffer, responses, 0);
  while (after != 0) after = encode_piece(buffer, responses, after);
}

LOCKSTEP_DECL session_id session_table::encode_piece(byte_buffer& buffer, responses_are responses,
                                                     session_id resume_id) const {
  const std::size_t piece_end = buffer.size() + (std::size_t{64} << 10);
  field_writer fields(buffer);
  const auto count = static_cast<std::uint32_t>(sessions_.size());
  if (has_own_limits_ && resume_id == 0) {
    fields.number(grace_term_   ? detail::session_table_version_with_grace
                  : group_ != 0 ? detail::session_table_version_with_history
                                : detail::session_table_version_with_own_limits);
    fields.number(time_ns_).text(agreed_);
    if (group_ != 0) fields.number(group_).number(id_base_).number(lost_before_);
    if (grace_term_) fields.number(*grace_term_);
    fields.number(count);
  }
  if (has_own_limits_) {
    for (auto each = resume_id == 0 ? sessions_.begin() : sessions_.upper_bound(resume_id); each != sessions_.end();
         ++each) {
      write_session(fields, each->first, responses);
      if (buffer.size() >= piece_end && each->first != 0) return each->first;
    }
    return 0;
  }
  fields.number(detail::session_table_version).number(time_ns_);
  detail::write_limits(fields, limits_);
  fields.number(count);
  for (const auto& [used, id] : by_use_) write_session(fields, id, responses);
  return 0;
}

LOCKSTEP_DECL void session_table::write_session(field_writer to, session_id id, responses_are responses) const {
  const session& each = sessions_.at(id);
  if (has_own_limits_) detail::write_limits(to, each.own);
  to.number(id).number(each.used).number(each.used_ns).number(each.acknowledged);
  to.number(static_cast<std::uint32_t>(each.responses.all().size()));
  for (const auto& [sequence, bytes] : each.responses.all()) {
    const bool is_kept = bytes && responses == responses_are::kept;
    to.number(sequence).number(static_cast<std::uint8_t>(is_kept ? 1 : 0));
    if (is_kept) to.text(*bytes);
  }
}

LOCKSTEP_DECL std::optional<session_table> session_table::decode(bytes_view bytes) {
  session_table table;
  field_reader from(bytes);
  const auto version = from.number<std::uint8_t>();
  const bool has_grace = version == detail::session_table_version_with_grace;
  const bool has_history = has_grace || version == detail::session_table_version_with_history;
  table.has_own_limits_ = has_history || version == detail::session_table_version_with_own_limits;
  if (version != detail::session_table_version && !table.has_own_limits_) return std::nullopt;
  table.time_ns_ = from.number<std::uint64_t>();
  if (table.has_own_limits_) {
    table.agreed_ = from.text();
  } else {
    table.limits_ = detail::read_limits(from);
  }
  if (has_history) {
    table.group_ = from.number<std::uint32_t>();
    table.id_base_ = from.number<std::uint64_t>();
    table.lost_before_ = from.number<std::uint64_t>();
    if (has_grace) table.grace_term_ = from.number<epoch_t>();
    if (table.group_ == 0) return std::nullopt;
  }
  const auto count = from.number<std::uint32_t>();
  if (!table.limits_.sound() || (!table.has_own_limits_ && count > table.limits_.max_sessions)) return std::nullopt;
  for (std::uint32_t i = 0; i < count; ++i) {
    if (!table.read_session(from)) return std::nullopt;
  }
  if (!from.complete()) return std::nullopt;
  return table;
}

/// Decodes one session. Returns false if it is malformed or out of order.
LOCKSTEP_DECL bool session_table::read_session(field_reader& from) {
  session next;
  next.own = has_own_limits_ ? detail::read_limits(from) : limits_;
  const auto id = from.number<std::uint64_t>();
  next.used = from.number<std::uint64_t>();
  next.used_ns = from.number<std::uint64_t>();
  next.acknowledged = from.number<std::uint64_t>();
  std::uint64_t last = next.acknowledged;
  for (auto left = from.number<std::uint32_t>(); left != 0; --left) {
    const auto sequence = from.number<std::uint64_t>();
    const auto kept = from.number<std::uint8_t>();
    if (sequence <= last || kept > 1) return false;
    last = sequence;
    kept_response& bytes = next.responses.add(sequence);
    if (kept == 1) bytes.emplace(from.text());
  }
  if (!from.good() || id == 0 || (group_ == 0 && id > next.used) || next.used_ns > time_ns_) return false;
  if (has_own_limits_) {
    if (!next.own.sound() || (!sessions_.empty() && id <= sessions_.rbegin()->first)) return false;
    file(id, sessions_.emplace_hint(sessions_.end(), id, std::move(next))->second);
    return true;
  }
  if (!by_use_.empty()) {
    const auto& [used, before] = *by_use_.rbegin();
    if (next.used <= used || next.used_ns < sessions_.at(before).used_ns) return false;
  }
  by_use_.emplace_hint(by_use_.end(), next.used, id);
  return sessions_.emplace(id, std::move(next)).second;
}

}  // namespace lockstep::replicated
