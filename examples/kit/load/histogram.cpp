#include "kit/load/histogram.hpp"

#include <algorithm>
#include <bit>
#include <cmath>

namespace lockstep::load {

std::size_t histogram::bucket_of(nanoseconds latency) noexcept {
  const auto value = static_cast<std::uint64_t>(latency.count());
  const auto dropped_bits = static_cast<std::size_t>(std::bit_width(value >> (precision_bits + 1)));
  return (dropped_bits << precision_bits) + (value >> dropped_bits);
}

histogram::nanoseconds histogram::highest_in(std::size_t bucket) noexcept {
  const std::size_t dropped_bits = std::max<std::size_t>(bucket >> precision_bits, 1) - 1;
  const std::uint64_t kept = bucket - (dropped_bits << precision_bits);
  return nanoseconds(static_cast<nanoseconds::rep>(((kept + 1) << dropped_bits) - 1));
}

void histogram::record(nanoseconds latency) noexcept {
  latency = std::max(latency, nanoseconds(0));
  ++buckets_[bucket_of(latency)];
  min_ = count_ == 0 ? latency : std::min(min_, latency);
  max_ = std::max(max_, latency);
  sum_ns_ += static_cast<double>(latency.count());
  ++count_;
}

histogram::nanoseconds histogram::mean() const noexcept {
  return nanoseconds(count_ == 0 ? 0 : std::llround(sum_ns_ / static_cast<double>(count_)));
}

histogram::nanoseconds histogram::quantile(unsigned per_mille) const noexcept {
  const std::uint64_t rank = std::max<std::uint64_t>((count_ * per_mille + 999) / 1000, 1);
  std::uint64_t seen = 0;
  for (std::size_t bucket = 0; bucket < buckets_.size(); ++bucket) {
    seen += buckets_[bucket];
    if (seen >= rank) return std::min(highest_in(bucket), max_);
  }
  return max_;
}

std::uint64_t histogram::count_up_to(nanoseconds limit) const noexcept {
  if (limit < min_) return 0;
  std::uint64_t seen = 0;
  for (std::size_t bucket = 0; bucket <= bucket_of(limit); ++bucket) seen += buckets_[bucket];
  return seen;
}

}  // namespace lockstep::load
