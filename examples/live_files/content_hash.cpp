#include "live_files/content_hash.hpp"

#include <lockstep/base/checksum.hpp>

#include <fmt/format.h>

namespace lockstep::live_files {

// The state is on the heap, because it needs more alignment than a coroutine frame has.
struct content_hasher::state {
  XXH3_state_t of;
};

content_hasher::content_hasher() : state_(std::make_unique<state>()) { XXH3_128bits_reset(&state_->of); }
content_hasher::~content_hasher() = default;

void content_hasher::add(bytes_view bytes) { XXH3_128bits_update(&state_->of, bytes.data(), bytes.size()); }

content_hash content_hasher::result() const {
  const XXH128_hash_t found = XXH3_128bits_digest(&state_->of);
  return {found.low64, found.high64};
}

content_hash hash_of(bytes_view bytes) {
  const XXH128_hash_t found = XXH3_128bits(bytes.data(), bytes.size());
  return {found.low64, found.high64};
}

std::string to_text(const content_hash& of) { return fmt::format("{:016x}{:016x}", of.high, of.low); }

}  // namespace lockstep::live_files
