// The replicated map, and watches of its keys.
#pragma once

#include "kit/kv/kv.hpp"

#include <lockstep/env/real.hpp>
#include <lockstep/service/feed_watch.hpp>

#include <optional>
#include <string>
#include <string_view>
#include <utility>

namespace lockstep::raft_replication {

/// Wraps raft::kv::machine, and publishes each change as a raft::kv::result whose topic is the key.
/// Thread safety: none.
class store {
 public:
  store()
      : keys_([this](std::string_view key, const raft::kv::item* now) {
          became_.clear();
          encode(became_, now ? raft::kv::result{raft::kv::outcome::ok, now->revision, now->value}
                              : raft::kv::result{raft::kv::outcome::absent, 0, {}});
          changes_.publish(key, as_text(became_.view()));
        }) {}

  /// See raft::kv::machine::find().
  [[nodiscard]] const raft::kv::item* find(std::string_view key) const { return keys_.find(key); }
  /// The whole map, for exports and listings.
  [[nodiscard]] raft::kv::machine& keys() noexcept { return keys_; }
  [[nodiscard]] replicated::change_feed& changes() noexcept { return changes_; }

  void apply(const replicated::entry& next, byte_buffer& result) { keys_.apply(next, result); }
  /// Answers raft::client::read(). A query is a raft::kv::command that gets a key.
  void read(bytes_view query, byte_buffer& answer) const {
    using raft::kv::outcome, raft::kv::result;
    const std::optional<raft::kv::command> wanted = raft::kv::decode_command(query);
    if (!wanted || wanted->op != raft::kv::operation::get) return encode(answer, result{outcome::malformed, 0, {}});
    const raft::kv::item* const now = find(wanted->key);
    encode(answer, now ? result{outcome::ok, now->revision, now->value} : result{outcome::absent, 0, {}});
  }
  awaitable<void> snapshot(replicated::snapshot_sink& to) { return keys_.snapshot(to); }
  awaitable<void> restore(replicated::snapshot_source& from) { return keys_.restore(from); }

 private:
  replicated::change_feed changes_;
  byte_buffer became_;  // reused
  raft::kv::machine keys_;
};

static_assert(replicated::state_machine<store> && replicated::publishing_machine<store>);

/// A key's new state.
struct key_change {
  index_t index = 0;                 ///< the entry that changed it; 0 after a gap
  std::optional<std::string> value;  ///< nothing: it was deleted
  bool gap = false;                  ///< changes before it may be missing
};

/// Returns a key's changes as this node applies them. After a gap it returns the key's current value.
class key_watch {
 public:
  /// @param env, in  outlive this.
  key_watch(real::env& env, store& in, std::string key)
      : in_(in), key_(std::move(key)), changes_(env, in.changes(), key_, in.changes().last()) {}

  /// Cancellation: no change is lost.
  awaitable<key_change> next() {
    for (;;) {
      const replicated::watched<replicated::published_change> event = co_await changes_.next();
      if (!event.change) {
        const raft::kv::item* const now = in_.find(key_);
        known_ = in_.changes().last();
        co_return key_change{0, now ? std::optional(now->value) : std::nullopt, true};
      }
      const auto became = raft::kv::decode_result(as_bytes(event.change->body));
      if (!became || event.index <= known_) continue;
      const bool is_there = became->is == raft::kv::outcome::ok;
      co_return key_change{event.index, is_there ? std::optional<std::string>(became->value) : std::nullopt, false};
    }
  }

 private:
  store& in_;
  const std::string key_;
  index_t known_ = 0;  // changes up to here were covered by reading the state
  replicated::basic_feed_watch<real::env> changes_;
};

}  // namespace lockstep::raft_replication
