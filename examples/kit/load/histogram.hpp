// histogram: counts latencies in fixed memory. Pure.
//
// Each power of two is divided into 128 buckets, as in HdrHistogram, so a bucket is narrower than 1% of its values.
#pragma once

#include <array>
#include <chrono>
#include <cstddef>
#include <cstdint>

namespace lockstep::load {

class histogram {
 public:
  using nanoseconds = std::chrono::nanoseconds;

  /// Never allocates. A negative latency counts as 0.
  void record(nanoseconds latency) noexcept;

  [[nodiscard]] std::uint64_t count() const noexcept { return count_; }
  /// min(), mean() and max() are exact, and 0 while the histogram is empty.
  [[nodiscard]] nanoseconds min() const noexcept { return min_; }
  [[nodiscard]] nanoseconds mean() const noexcept;
  [[nodiscard]] nanoseconds max() const noexcept { return max_; }

  /// The latency that `per_mille` of 1,000 samples do not exceed (nearest rank). It is up to 1% too high, never too
  /// low.
  [[nodiscard]] nanoseconds quantile(unsigned per_mille) const noexcept;
  /// The number of samples up to `limit`. It includes those that exceed `limit` within the same bucket.
  [[nodiscard]] std::uint64_t count_up_to(nanoseconds limit) const noexcept;

 private:
  static constexpr unsigned precision_bits = 7;

  static std::size_t bucket_of(nanoseconds latency) noexcept;
  static nanoseconds highest_in(std::size_t bucket) noexcept;

  std::array<std::uint64_t, std::size_t{64 - precision_bits} << precision_bits> buckets_{};
  std::uint64_t count_ = 0;
  double sum_ns_ = 0;
  nanoseconds min_{0};
  nanoseconds max_{0};
};

}  // namespace lockstep::load
