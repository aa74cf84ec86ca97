// A key-value store as a Raft state machine. Snapshots and listings do not block apply() (kv_view.hpp).
#pragma once

#include "kit/kv/kv_codec.hpp"
#include "kit/kv/kv_shortcuts.hpp"
#include "kit/kv/kv_view.hpp"

#include <lockstep/base/errors.hpp>
#include <lockstep/state/state_machine.hpp>

#include <functional>
#include <list>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>

namespace lockstep::raft::kv {

/// apply() calls this for each change of a key, in log order. The arguments are valid until it returns, and it must not
/// use the machine. restore() does not call it, so a watcher must then read the state again.
using watcher = std::function<void(std::string_view key, const item* now)>;  // null: deleted

/// A state_machine. Thread safety: none.
class machine {
 public:
  explicit machine(watcher watch = {}) : watch_(std::move(watch)) {}
  machine(const machine&) = delete;
  machine& operator=(const machine&) = delete;

  /// @return null when there is no such key; valid until the next apply() or restore().
  [[nodiscard]] const item* find(std::string_view key) const {
    const auto found = items_.find(key);
    return found == items_.end() ? nullptr : &found->second;
  }

  void apply(const entry& next, byte_buffer& to) {
    const std::optional<command> wanted = decode_command(next.payload);
    if (!wanted) return encode(to, result{outcome::malformed, 0, {}});
    const auto place = shortcuts_.lower_bound(wanted->key);
    const item* const now = place != items_.end() && place->first == wanted->key ? &place->second : nullptr;
    result answer = now ? result{outcome::ok, now->revision, now->value} : result{outcome::absent, 0, {}};
    if (wanted->op == operation::cas && (now ? wanted->expected != now->value : wanted->expected.has_value())) {
      answer.is = outcome::differs;
    } else if (wanted->op == operation::put || wanted->op == operation::cas) {
      put(now ? place : insert(place, wanted->key), wanted->value, next.at.index);
      answer = {outcome::ok, next.at.index, {}};
    } else if (wanted->op == operation::del && now) {
      erase(place);
      answer = {outcome::ok, 0, {}};
    }
    encode(to, answer);
  }

  /// A pairs_view of this machine.
  class view : public pairs_view {
   public:
    /// @param of  must outlive the view. @param keys_alone  omits the values.
    explicit view(machine& of, std::string prefix = {}, bool keys_alone = false)
        : pairs_view(of.items_, std::move(prefix), keys_alone),
          of_(of),
          place_(of.views_.insert(of.views_.end(), this)) {}
    view(const view&) = delete;
    ~view() { of_.views_.erase(place_); }

   private:
    machine& of_;
    std::list<pairs_view*>::iterator place_;
  };

  awaitable<void> snapshot(snapshot_sink& to) {
    view of_now(*this);
    byte_buffer piece;
    for (bool more = true; more; piece.clear()) {
      more = of_now.read(piece);
      co_await to.write(piece.view());
    }
  }

  awaitable<void> restore(snapshot_source& from) {
    for (pairs_view* const each : views_) each->lose();
    items_.clear();
    shortcuts_.clear();
    byte_buffer bytes;
    bool ended = false;
    for (std::size_t count = 1; count != 0;) {
      const mutable_bytes room(bytes.extend(piece_bytes), piece_bytes);
      count = co_await from.read(room);
      bytes.resize(bytes.size() - piece_bytes + count);
      if (!ended) ended = read_pairs(bytes);
    }
    if (!ended || !bytes.empty()) throw system_error(errc::malformed);
  }

 private:
  pairs::iterator insert(pairs::iterator before, std::string_view key) {
    const auto added = items_.emplace_hint(before, key, item());
    keep_in_views(added->first, nullptr);  // a view keeps only a key's first state, so put() adds nothing to it
    return added;
  }

  void put(pairs::iterator place, std::string_view value, index_t revision) {
    item& now = place->second;
    keep_in_views(place->first, &now);
    now.set(value, revision);
    if (watch_) watch_(place->first, &now);
  }

  void erase(pairs::iterator place) {
    keep_in_views(place->first, &place->second);
    if (watch_) watch_(place->first, nullptr);
    shortcuts_.forget(place->first);
    items_.erase(place);
  }

  void keep_in_views(const std::string& key, const item* old) {
    for (pairs_view* const each : views_) each->keep(key, old);
  }

  /// Takes whole pairs off the front. @return whether the last was the snapshot's end.
  bool read_pairs(byte_buffer& bytes) {
    field_reader from(bytes.view());
    std::size_t unread = from.left();
    std::optional<stored_pair> pair;
    while ((pair = take_pair(from))) {
      unread = from.left();
      if (pair->key.empty()) break;
      if (!items_.empty() && pair->key <= items_.rbegin()->first) throw system_error(errc::malformed);
      items_.emplace_hint(items_.end(), pair->key, item{std::string(pair->value), pair->revision});
    }
    bytes.consume(bytes.size() - unread);
    return pair.has_value();
  }

  watcher watch_;
  pairs items_;
  shortcuts shortcuts_{items_};
  std::list<pairs_view*> views_;
};

static_assert(state_machine<machine>);

}  // namespace lockstep::raft::kv
