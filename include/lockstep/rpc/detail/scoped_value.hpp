// scoped_value: sets a member of an object for the length of a scope in one of its coroutines.
#pragma once

#include "lockstep/async/gate.hpp"

#include <utility>

namespace lockstep::detail {

/// Holds the owner's gate. The destructor resets the member to `T()`, unless the owner was destroyed first.
template <class T>
class scoped_value {
 public:
  scoped_value(gate& owner, T& target, T value) : inside_(owner), target_(target) { target_ = std::move(value); }
  scoped_value(const scoped_value&) = delete;
  ~scoped_value() {
    if (!inside_.owner_is_gone()) target_ = T();
  }

 private:
  const gate::holder inside_;
  T& target_;
};

}  // namespace lockstep::detail
