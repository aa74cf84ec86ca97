// The bodies of log_history and delivered_prefix. See sim/check/prefix.hpp.
#pragma once

#include "lockstep/sim/check/prefix.hpp"
#include "lockstep/sim/detail/decl.hpp"

namespace lockstep::sim::check {

LOCKSTEP_SIM_DECL violation log_history::appended(const position& place, std::uint64_t payload_hash) {
  const position& previous = last();
  if (place.index != previous.index + 1) {
    return broken("appended record " + detail::text(place.index) + " after record " + detail::text(previous.index));
  }
  if (place.epoch < previous.epoch) {
    return broken("appended record " + detail::text(place.index) + " of epoch " + detail::text(place.epoch) +
                  " after one of epoch " + detail::text(previous.epoch));
  }
  records_.push_back({place, payload_hash});
  return std::nullopt;
}

LOCKSTEP_SIM_DECL violation log_history::acknowledged(index_t index) {
  if (index > last().index) {
    return broken("acknowledged record " + detail::text(index) + ", but the last one appended is " +
                  detail::text(last().index));
  }
  if (index > acknowledged_) acknowledged_ = index;
  return std::nullopt;
}

LOCKSTEP_SIM_DECL void log_history::truncating(index_t keep) {
  if (keep < acknowledged_) acknowledged_ = keep;
}

LOCKSTEP_SIM_DECL violation log_history::truncated(index_t keep) {
  if (keep < base_.index) {
    return broken("truncated after record " + detail::text(keep) + ", which is before its base, record " +
                  detail::text(base_.index));
  }
  truncating(keep);
  while (last().index > keep) records_.pop_back();
  return std::nullopt;
}

LOCKSTEP_SIM_DECL void log_history::compacting(index_t first_kept) {
  if (first_kept != 0 && first_kept - 1 > compactable_) compactable_ = first_kept - 1;
}

LOCKSTEP_SIM_DECL void log_history::reset(const position& base) {
  records_.clear();
  base_ = base;
  acknowledged_ = compactable_ = base.index;
}

LOCKSTEP_SIM_DECL violation log_history::recovered(const position& base, std::span<const logged_record> records) {
  return recovered(base, [&](auto&& sink) {
    for (const logged_record& each : records) sink(each.position, each.payload_hash);
  });
}

LOCKSTEP_SIM_DECL violation log_history::check_base(const position& base) const {
  if (base.index < base_.index) {
    return broken("the recovered log begins after record " + detail::text(base.index) +
                  ", before the history's base, record " + detail::text(base_.index));
  }
  if (base.index > compactable_ || base.index > last().index) {
    return broken("the recovered log begins after record " + detail::text(base.index) + ", but nothing after record " +
                  detail::text(compactable_) + " was compacted");
  }
  const position& known = base.index == base_.index ? base_ : at(base.index).position;
  if (base != known) {
    return broken("the recovered log begins after " + detail::text(base) + " where " + detail::text(known) +
                  " was appended");
  }
  return std::nullopt;
}

LOCKSTEP_SIM_DECL violation log_history::check_record(index_t previous, const logged_record& found) const {
  const position& place = found.position;
  if (place.index != previous + 1) {
    return broken("the recovered log has a gap: record " + detail::text(place.index) + " follows record " +
                  detail::text(previous));
  }
  if (place.index > last().index) {
    return broken("the recovered log holds " + detail::text(place) + ", which was never appended or was cut off");
  }
  const logged_record& known = at(place.index);
  if (place != known.position) {
    return broken("the recovered log holds " + detail::text(place) + " where " + detail::text(known.position) +
                  " was appended");
  }
  if (found.payload_hash != known.payload_hash) {
    return broken("the payload of recovered record " + detail::text(place.index) + " has hash " +
                  detail::hex(found.payload_hash) + " instead of " + detail::hex(known.payload_hash));
  }
  return std::nullopt;
}

LOCKSTEP_SIM_DECL void log_history::adopt(const position& base, index_t end) {
  while (last().index > end) records_.pop_back();
  while (base_.index < base.index) {
    base_ = records_.front().position;
    records_.pop_front();
  }
  acknowledged_ = end;
  compactable_ = base.index;
}

LOCKSTEP_SIM_DECL violation delivered_prefix::sent(std::uint64_t number, std::uint64_t hash) {
  if (number != next_sent_) {
    return broken("frame " + detail::text(number) + " was sent where frame " + detail::text(next_sent_) +
                  " was to follow");
  }
  ++next_sent_;
  in_flight_.push_back(hash);
  return std::nullopt;
}

LOCKSTEP_SIM_DECL violation delivered_prefix::delivered(std::uint64_t number, std::uint64_t hash) {
  const std::string frame = "frame " + detail::text(number);
  if (number < next_delivered_) return broken(frame + " was delivered twice");
  if (number >= next_sent_) return broken(frame + " was delivered but never sent");
  if (number != next_delivered_) {
    return broken(frame + " was delivered out of order, before frame " + detail::text(next_delivered_));
  }
  if (hash != in_flight_.front()) {
    return broken(frame + " was delivered with hash " + detail::hex(hash) + " but sent with hash " +
                  detail::hex(in_flight_.front()));
  }
  ++next_delivered_;
  in_flight_.pop_front();
  return std::nullopt;
}

LOCKSTEP_SIM_DECL violation delivered_prefix::all_delivered() const {
  if (in_flight_.empty()) return std::nullopt;
  return broken("frame " + detail::text(next_delivered_) + " was sent but never delivered, nor were the " +
                detail::text(in_flight_.size() - 1) + " after it");
}

LOCKSTEP_SIM_DECL log_history::log_history(std::string name, const position& base)
    : name_(std::move(name)), base_(base), acknowledged_(base.index), compactable_(base.index) {}

LOCKSTEP_SIM_DECL delivered_prefix::delivered_prefix(std::string name, std::uint64_t first)
    : name_(std::move(name)), next_sent_(first), next_delivered_(first) {}

}  // namespace lockstep::sim::check
