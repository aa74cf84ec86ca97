// [building material] The server's side of a batch of requests (service/request_batches.hpp). Pure.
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

struct batch_requests {
  std::uint32_t method = 0;
  std::vector<bytes_view, lockstep::detail::cached_allocator<bytes_view>> all;  ///< views of the arguments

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
  explicit batch_answers(byte_buffer& to) : to_(to), begin_(to.size()) { field_writer(to).number(std::uint32_t{0}); }

  void add(const position& at, bytes_view answer) { field_writer(to_).at(at).text(as_text(answer)); }
  /// For basic_node_base::propose_many(), which appends answers in this format.
  [[nodiscard]] byte_buffer& bytes() const noexcept { return to_; }
  void set_taken(std::size_t count) noexcept { store_le(to_.data() + begin_, static_cast<std::uint32_t>(count)); }

 private:
  byte_buffer& to_;
  std::size_t begin_;
};

}  // namespace lockstep::replicated
