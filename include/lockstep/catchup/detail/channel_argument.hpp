// channel_argument: a reference to a channel on any type of stream. A function that takes one is no template and has no
// overloads, so that programs can pass its address to std::bind_front().
#pragma once

#include "lockstep/frame/channel.hpp"

#include <functional>

namespace lockstep::detail {

template <class Env, class User>
class channel_argument {
 public:
  channel_argument(basic_channel<Env>& given) noexcept : channel_(&given) {}
  channel_argument(std::reference_wrapper<basic_channel<Env>> given) noexcept : channel_(&given.get()) {}
  template <class Stream>
  channel_argument(basic_channel<Env, Stream>& given) noexcept : channel_(&given), pass_(&pass<Stream>) {}

  /// Calls `user.use(channel)`.
  awaitable<void> pass_to(User& user) const {
    if (pass_) return pass_(user, channel_);
    return pass<typename Env::stream>(user, channel_);  // compiled with the user, not with its caller
  }

 private:
  template <class Stream>
  static awaitable<void> pass(User& user, void* channel) {
    return user.use(*static_cast<basic_channel<Env, Stream>*>(channel));
  }

  void* channel_;
  awaitable<void> (*pass_)(User&, void*) = nullptr;
};

}  // namespace lockstep::detail
