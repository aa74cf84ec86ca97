// Computes a content_hash incrementally.
#pragma once

#include "live_files/tree.hpp"

#include <lockstep/base/bytes.hpp>

#include <memory>
#include <string>

namespace lockstep::live_files {

/// Thread safety: none.
class content_hasher {
 public:
  content_hasher();
  ~content_hasher();
  content_hasher(const content_hasher&) = delete;

  void add(bytes_view bytes);
  [[nodiscard]] content_hash result() const;

 private:
  struct state;
  const std::unique_ptr<state> state_;
};

content_hash hash_of(bytes_view bytes);
/// 32 hexadecimal digits.
std::string to_text(const content_hash& of);

}  // namespace lockstep::live_files
