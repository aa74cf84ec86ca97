// The server's side of a batch of requests (service/request_batches.hpp). Pure.
//
//   arguments   | method u32 | request (text) | … |
//   result      | taken u32 | at (position) | answer (text) | … |
//
// A server takes the requests from the first on, and stops at one that would need a wait or a refusal. It answers the
// first of those that it has taken; the others may still take effect. If it refuses the call with a code, it has taken
// none.
#pragma once

#include "lockstep/base/detail/block_cache.hpp"
#include "lockstep/base/fields.hpp"
#include "lockstep/service/group_calls.hpp"

#include <optional>
#include <vector>

namespace lockstep::replicated {

/// A client sends at most so many requests together. Their small answers fit into a cached block, and a client's window
/// has several batches in flight.
inline constexpr std::size_t usual_batch_requests = 64;

/// The requests of one batch, which all call the same method.
struct batch_requests {
  std::uint32_t method = 0;
  std::vector<bytes_view, lockstep::detail::cached_allocator<bytes_view>> all;  ///< views of the arguments

  /// Splits a batch without copying its requests.
  /// @return nothing if `arguments` are malformed.
  static std::optional<batch_requests> decode(bytes_view arguments) {
    field_reader from(arguments);
    batch_requests found;
    found.method = from.number<std::uint32_t>();
    found.all.reserve(usual_batch_requests);
    while (from.good() && from.left() != 0 && found.all.size() < max_batch_requests) {
      found.all.push_back(as_bytes(from.text()));
    }
    if (!from.complete()) return std::nullopt;
    return found;
  }
};

/// Appends the result of a batch to a buffer. At first it says that no request was taken.
class batch_answers {
 public:
  /// Begins a result at the end of `buffer`, which must outlive this.
  explicit batch_answers(byte_buffer& buffer) : to_(buffer), begin_(buffer.size()) {
    field_writer(buffer).number(std::uint32_t{0});
  }

  /// Appends the answer to the next request, with the position that it reflects.
  void add(const position& place, bytes_view answer) { field_writer(to_).at(place).text(as_text(answer)); }
  /// For basic_node_base::propose_many(), which appends answers in this format.
  [[nodiscard]] byte_buffer& bytes() const noexcept { return to_; }
  /// States how many requests were taken. Those of them without an answer may still take effect.
  void set_taken(std::size_t count) noexcept { store_le(to_.data() + begin_, static_cast<std::uint32_t>(count)); }

 private:
  byte_buffer& to_;
  std::size_t begin_;
};

}  // namespace lockstep::replicated
