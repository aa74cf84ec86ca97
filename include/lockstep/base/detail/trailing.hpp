// trailing: an optional last field of a struct, which takes no bytes in a value while it is empty. An earlier release
// that lacks the field can then still read the struct.
#pragma once

#include <optional>
#include <utility>

namespace lockstep::detail {

template <class T>
class trailing {
 public:
  explicit operator bool() const noexcept { return value_.has_value(); }
  const T& operator*() const noexcept { return *value_; }
  const T* operator->() const noexcept { return &*value_; }
  T* operator->() noexcept { return &*value_; }

  T& emplace(T value = {}) { return value_.emplace(std::move(value)); }
  void reset() noexcept { value_.reset(); }

 private:
  std::optional<T> value_;
};

template <class T>
inline constexpr bool is_trailing = false;
template <class T>
inline constexpr bool is_trailing<trailing<T>> = true;

}  // namespace lockstep::detail
