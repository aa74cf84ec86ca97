// The function bodies of lockstep/catchup/core.hpp. See base/detail/linkage.hpp.
#pragma once

#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/catchup/core.hpp"

namespace lockstep::catchup {

LOCKSTEP_DECL std::optional<subscribe_message> subscribe_message::decode(bytes_view bytes) noexcept {
  const auto raw = words<6>::decode(bytes);
  if (!raw || raw->values[4] > 1 || raw->values[3] > raw->values[1]) return std::nullopt;
  return subscribe_message{{raw->values[0], raw->values[1], raw->values[2]},
                           raw->values[3],
                           static_cast<catchup::mode>(raw->values[4]),
                           raw->values[5]};
}

LOCKSTEP_DECL std::optional<position_message> position_message::decode(bytes_view bytes) noexcept {
  const auto raw = words<3>::decode(bytes);
  if (!raw) return std::nullopt;
  return position_message{{raw->values[0], raw->values[1], raw->values[2]}};
}

LOCKSTEP_DECL std::optional<probe_message> probe_message::decode(bytes_view bytes) noexcept {
  const auto raw = words<1>::decode(bytes);
  if (!raw) return std::nullopt;
  return probe_message{raw->values[0]};
}

LOCKSTEP_DECL std::optional<fetch_message> fetch_message::decode(bytes_view bytes) noexcept {
  const auto raw = words<2>::decode(bytes);
  if (!raw) return std::nullopt;
  return fetch_message{raw->values[0], raw->values[1]};
}

LOCKSTEP_DECL std::optional<diverged_message> diverged_message::decode(bytes_view bytes) noexcept {
  const auto raw = words<4>::decode(bytes);
  if (!raw) return std::nullopt;
  return diverged_message{{raw->values[0], raw->values[1], raw->values[2]}, raw->values[3]};
}

LOCKSTEP_DECL std::optional<snapshot_message> snapshot_message::decode(bytes_view bytes) noexcept {
  const auto raw = words<6>::decode(bytes);
  if (!raw || raw->values[1] == 0) return std::nullopt;
  return snapshot_message{
      {raw->values[0], raw->values[1], raw->values[2]}, raw->values[3], raw->values[4], raw->values[5]};
}

LOCKSTEP_DECL std::optional<progress_message> progress_message::decode(bytes_view bytes) noexcept {
  const auto raw = words<2>::decode(bytes);
  if (!raw) return std::nullopt;
  return progress_message{raw->values[0], raw->values[1]};
}

LOCKSTEP_DECL std::optional<heartbeat_message> heartbeat_message::decode(bytes_view bytes) noexcept {
  const auto raw = words<4>::decode(bytes);
  if (!raw || raw->values[3] > static_cast<std::uint64_t>(std::numeric_limits<std::int64_t>::max())) {
    return std::nullopt;
  }
  return heartbeat_message{{raw->values[0], raw->values[1], raw->values[2]}, raw->values[3]};
}

LOCKSTEP_DECL std::optional<failed_message> failed_message::decode(bytes_view bytes) noexcept {
  const auto raw = words<2>::decode(bytes);
  if (!raw) return std::nullopt;
  return failed_message{raw->values[0], raw->values[1]};
}

LOCKSTEP_DECL std::optional<copy_request> copy_request::decode(bytes_view bytes) noexcept {
  const auto raw = words<4>::decode(bytes);
  if (!raw) return std::nullopt;
  return copy_request{{raw->values[0], raw->values[1], raw->values[2]}, raw->values[3]};
}

LOCKSTEP_DECL std::optional<index_t> divergence_search::next_probe() const noexcept {
  const index_t agreed_end = agreed_ ? *agreed_ + 1 : lowest_;
  if (agreed_end >= differs_from_) return std::nullopt;
  return agreed_end + (differs_from_ - agreed_end) / 2;
}

LOCKSTEP_DECL void divergence_search::answer(index_t probe, bool agree) noexcept {
  if (agree) {
    agreed_ = probe;
  } else {
    differs_from_ = probe;
  }
}

LOCKSTEP_DECL decision decide(const subscribe_message& subscription, const position& base, const position& last,
                              const std::optional<position>& source_position) noexcept {
  decision result;
  const index_t have = subscription.have.index;
  const bool both_have = source_position && have >= base.index && have <= last.index;
  if (both_have && *source_position == subscription.have) return result;
  result.lowest = std::max(subscription.base, base.index);
  result.highest = std::min(have, last.index);
  if (result.lowest > result.highest) {
    // The source has compacted the records after `have`, or its log ends before the follower's base.
    result.answer = answer::snapshot_required;
    if (have > last.index) result.differs_from = last.index + 1;
  } else if (!both_have) {
    result.answer = answer::search;
  } else if (result.lowest == have) {
    result.answer = answer::snapshot_required;
    result.differs_from = have;
  } else {
    result.answer = answer::search;
    --result.highest;  // was just compared
  }
  return result;
}

LOCKSTEP_DECL void lag_tracker::heard(index_t source_last, time clock) noexcept {
  if (heard_ && clock > clock_) passed_ += std::min(clock - clock_, time::max() - passed_);
  heard_ = true;
  clock_ = clock;
  while (count_ != 0 && samples_[count_ - 1].last > source_last) --count_;  // the source truncated its log
  source_last_ = source_last;
  if (source_last > have_ && (count_ == 0 || samples_[count_ - 1].last < source_last)) remember(source_last);
}

LOCKSTEP_DECL void lag_tracker::has(index_t index) noexcept {
  have_ = index;
  std::size_t had = 0;
  while (had < count_ && samples_[had].last <= index) ++had;
  drop(0, had);
}

LOCKSTEP_DECL void lag_tracker::remember(index_t last) noexcept {
  if (count_ == most_samples) forget_one();
  samples_[count_++] = {last, passed_};
}

LOCKSTEP_DECL void lag_tracker::forget_one() noexcept {
  std::size_t least = 1;
  const auto gap = [this](std::size_t i) { return samples_[i + 1].when - samples_[i - 1].when; };
  for (std::size_t i = 2; i + 1 < count_; ++i) {
    if (gap(i) < gap(least)) least = i;
  }
  drop(least, least + 1);
}

LOCKSTEP_DECL void lag_tracker::drop(std::size_t from, std::size_t to) noexcept {
  const auto begin = samples_.begin();
  std::copy(begin + static_cast<std::ptrdiff_t>(to), begin + static_cast<std::ptrdiff_t>(count_),
            begin + static_cast<std::ptrdiff_t>(from));
  count_ -= to - from;
}

}  // namespace lockstep::catchup
