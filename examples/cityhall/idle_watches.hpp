// idle_watches: the watches that have read the whole log, by prefix. A change costs one lookup, however many watches
// wait for other keys. Pure.
#pragma once

#include <algorithm>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <utility>

namespace lockstep::cityhall {

/// Thread safety: none.
class idle_watches {
  using by_prefix = std::multimap<std::string, std::function<void()>, std::less<>>;

 public:
  /// Registers a watch until it is destroyed. It may outlive the idle_watches.
  class registration {
   public:
    /// @param wake  is called for each change of a key that begins with `prefix`. It must not add or remove a watch.
    registration(idle_watches& in, std::string prefix, std::function<void()> wake)
        : watches_(in.watches_), place_(watches_->emplace(std::move(prefix), std::move(wake))) {}
    registration(const registration&) = delete;
    registration& operator=(const registration&) = delete;
    ~registration() { watches_->erase(place_); }

   private:
    const std::shared_ptr<by_prefix> watches_;
    const by_prefix::iterator place_;
  };

  /// Wakes the watches of each prefix of `key`.
  void wake(std::string_view key) const {
    for (auto after = watches_->upper_bound(key); after != watches_->begin();) {
      const auto& [prefix, wake_watch] = *--after;
      if (key.starts_with(prefix)) {
        wake_watch();
      } else {
        // A prefix of the key that sorts before this one is a prefix of both.
        key = std::string_view(key.begin(), std::ranges::mismatch(key, prefix).in1);
        after = watches_->upper_bound(key);
      }
    }
  }

  void wake_all() const {
    for (const auto& [prefix, wake_watch] : *watches_) wake_watch();
  }

 private:
  // Shared, because an executor that shuts down may destroy a waiting coroutine after the store.
  const std::shared_ptr<by_prefix> watches_ = std::make_shared<by_prefix>();
};

}  // namespace lockstep::cityhall
