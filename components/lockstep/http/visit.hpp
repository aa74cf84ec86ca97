// What the HTTP listener knows of an open connection, and the bounds on the bytes that all connections hold.
#pragma once

#include <lockstep/env/env.hpp>

#include <algorithm>
#include <memory>
#include <optional>
#include <utility>

namespace lockstep::detail::http {

/// One message's part of a sum that a listener's connections share. The destructor gives it back.
class byte_share {
 public:
  explicit byte_share(std::shared_ptr<std::size_t> sum) : sum_(std::move(sum)) {}
  /// Moves the bytes to a new share.
  byte_share take() { return byte_share(sum_, std::exchange(own_, 0)); }
  byte_share(const byte_share&) = delete;
  ~byte_share() { set(0); }

  /// Probes and other short messages always fit.
  [[nodiscard]] bool has_room_for(std::size_t bytes) const {
    return bytes <= std::max<std::size_t>(own_, 64 << 10) || *sum_ < (256 << 20);
  }
  void set(std::size_t bytes) noexcept { *sum_ += bytes - std::exchange(own_, bytes); }
  bool try_grow_to(std::size_t bytes) {
    if (!has_room_for(bytes)) return false;
    set(std::max(own_, bytes));
    return true;
  }

 private:
  byte_share(std::shared_ptr<std::size_t> sum, std::size_t own) : sum_(std::move(sum)), own_(own) {}

  const std::shared_ptr<std::size_t> sum_;
  std::size_t own_ = 0;
};

struct http_visit {
  void on_response(std::size_t bytes) { response.set(unwritten += bytes); }
  void on_written(std::size_t bytes) {
    write_time_left.reset();
    unwritten -= std::min(bytes, unwritten);
    if (unwritten == 0) response.set(0);
  }

  int socket = -1;
  byte_share upload;    // of the request that is being read; its exchange takes it over
  byte_share response;  // until all of it is written
  std::size_t unwritten = 0;
  std::optional<duration> time_left{};  // for the request that is being read; it stands still during a write
  std::optional<duration> write_time_left{};
};

}  // namespace lockstep::detail::http
