// The snapshots of a service's state that has no snapshot() of its own: its encoding by base/values.hpp, in the shape
// that the group has agreed on. Containers that are fields of the state are written and read in pieces. Only a cow_map
// may change meanwhile.
#pragma once

#include "lockstep/service/detail/shape_of.hpp"
#include "lockstep/state/cow_map.hpp"
#include "lockstep/state/state_machine.hpp"

#include <algorithm>
#include <deque>
#include <functional>
#include <list>
#include <memory>
#include <stdexcept>

namespace lockstep::replicated::detail {

inline constexpr std::size_t snapshot_piece = std::size_t{64} << 10;

template <class T>
inline constexpr bool is_cow_map = false;
template <class Key, class Value, class Compare>
inline constexpr bool is_cow_map<cow_map<Key, Value, Compare>> = true;

template <class T>
concept is_plain_container =
    lockstep::detail::value_container<T> && !lockstep::detail::value_converted<T> &&
    !lockstep::detail::value_hash_table<T> && !std::same_as<T, std::string> && !std::is_const_v<T> && !is_cow_map<T>;

template <class State>
concept is_made_of_fields = lockstep::detail::value_aggregate<State> && !lockstep::detail::value_converted<State> &&
                            !lockstep::detail::value_container<State>;

/// Calls `visit(field, its number)` for each field of an aggregate.
template <class State, class Visit>
void for_each_field(State& state, Visit visit) {
  [[maybe_unused]] std::size_t number = 0;
  std::apply([&](auto&... each) { (visit(each, number++), ...); }, lockstep::detail::tie_fields(state));
}

inline void require_fit(narrowed result) {
  if (result != narrowed::invalid) return;
  throw std::runtime_error("the state holds an alternative of a variant that not every member has yet");
}

using lockstep::detail::value_check;

/// Such as "state.total".
template <class State>
std::string field_title([[maybe_unused]] std::size_t number) {
  if constexpr (is_made_of_fields<State>) {
    return "state." + shape_of<State>().parts.at(number).name;
  } else {
    return "the state";
  }
}
using field_titles = std::string (*)(std::size_t number);

// --- writing

/// A state at one moment: encoded bytes, between containers that are yet to be encoded.
class captured_state {
 public:
  /// @param as  null: the state's own shape.
  /// @param hold  if not null, release() must follow.
  template <class State>
  captured_state(const State& state, const shape* as, value_check check, state_hold* hold = nullptr)
      : check_(check), title_(&field_title<State>), hold_(hold) {
    if (hold) hold->begin();
    if (as) as_ = *as;
    if constexpr (is_made_of_fields<State>) {
      for_each_field(state, [this](const auto& field, std::size_t number) {
        if (!as_ || number < as_->parts.size()) this->add_field(field, number);
      });
    } else {
      encode<lockstep::detail::value_depth::outermost>(as ? scratch_ : parts_.back().bytes, 0, state);
      if (as) require_fit(narrow(scratch_.view(), *as, parts_.back().bytes));
      note_size(0, parts_.back().bytes.size());
    }
  }
  captured_state(const captured_state&) = delete;

  /// Reads the plain containers, and ends the hold.
  /// @param hash  if not null, it is the sink of write(), and gets what it can at once: a copy takes twice as long.
  /// @return advice for the programmer if commands have waited for long; otherwise nothing.
  awaitable<std::string> release(snapshot_sink* hash) {
    for (part& next : parts_) {
      if (!next.held_field) {
        hash = nullptr;
        continue;
      }
      std::size_t bytes = 0;
      while (next.read_more(next.bytes)) {
        bytes += next.bytes.size();
        if (hash) {
          co_await hash->write(next.bytes.view());
          next.bytes.clear();
        } else {
          next.copied.push_back(std::exchange(next.bytes, byte_buffer(snapshot_piece + snapshot_piece / 8)));
        }
        co_await hold_->between_pieces();
      }
      next.read_more = nullptr;
      note_size(*next.held_field, bytes + next.bytes.size());
      if (!hash) continue;
      co_await hash->write(next.bytes.view());
      next.bytes.clear();
    }
    co_return advice_after(hold_->end());
  }

  awaitable<void> write(snapshot_sink& to) {
    for (; !parts_.empty(); parts_.pop_front()) {
      part& next = parts_.front();
      for (; !next.copied.empty(); next.copied.pop_front()) co_await to.write(next.copied.front().view());
      for (bool has_more = true; has_more; next.bytes.clear()) {
        has_more = next.read_more && next.read_more(next.bytes);
        for (bytes_view rest = next.bytes.view(); !rest.empty();) {
          const bytes_view piece = rest.first(std::min(rest.size(), 2 * snapshot_piece));
          co_await to.write(piece);
          rest = rest.subspan(piece.size());
        }
      }
    }
  }

 private:
  struct part {
    std::list<byte_buffer> copied;  // these precede `bytes`
    byte_buffer bytes;
    std::function<bool(byte_buffer&)> read_more;  // appends a piece of a container; false: it was the last
    std::optional<std::size_t> held_field;        // set if read_more() needs the hold
  };

  void note_size(std::size_t field, std::size_t bytes) { largest_ = std::max(largest_, std::pair(bytes, field)); }
  [[nodiscard]] std::string advice_after(std::chrono::nanoseconds pause) const {
    const auto pause_ms = pause / std::chrono::milliseconds(1);
    if (pause_ms < 25 || largest_.first < 16 * snapshot_piece) return {};  // with a small state, the machine was busy
    return "commands have waited for " + std::to_string(pause_ms) + " ms while " + title_(largest_.second) +
           " was read for a snapshot or a comparison: keep large data in a raft::cow_map, as a field of the state";
  }

  template <class Field>
  void add_held(const Field& field, std::size_t number) {
    write_value(parts_.back().bytes, static_cast<std::uint32_t>(field.size()));
    parts_.back().held_field = number;
    parts_.back().read_more = [this, number, next = field.begin(), end = field.end()](byte_buffer& more) mutable {
      for (; next != end && more.size() < snapshot_piece; ++next) {
        this->encode<lockstep::detail::value_depth::nested, typename Field::value_type>(more, number, *next);
      }
      return next != end;
    };
    parts_.emplace_back();
  }

  template <class Field>
  void add_field(const Field& field, std::size_t number) {
    byte_buffer& to = parts_.back().bytes;
    if constexpr (is_cow_map<Field>) {
      write_value(to, static_cast<std::uint32_t>(field.size()));
      parts_.back().read_more = [this, number,
                                 view = std::make_shared<typename Field::view>(field)](byte_buffer& more) {
        return view->read([&](const auto& key, const auto& value) {
          this->append(more, &narrow_entry, number, key, value);
          return more.size() < snapshot_piece;
        });
      };
      parts_.emplace_back();
    } else {
      if constexpr (is_plain_container<Field>) {
        if (hold_ && !as_) return add_held(field, number);
      }
      const std::size_t before = to.size();
      append(to, &narrow_field, number, field);
      note_size(number, to.size() - before);
    }
  }

  template <class... Values>
  void append(byte_buffer& to, decltype(&narrow_field) narrowing, std::size_t field, const Values&... values) {
    scratch_.clear();
    (encode<lockstep::detail::value_depth::nested>(as_ ? scratch_ : to, field, values), ...);
    if (as_) require_fit(narrowing(scratch_.view(), *as_, field, to));
  }

  template <lockstep::detail::value_depth Depth, class Value>
  void encode(byte_buffer& to, std::size_t field, const Value& value) const {
    try {
      lockstep::detail::value_writer(to, check_).write<Depth>(value);
    } catch (const std::exception& error) {
      throw unrestorable_state("cannot take a snapshot, because " + title_(field) +
                               " could not be restored: " + error.what());
    }
  }

  value_check check_;
  field_titles title_;
  state_hold* hold_;
  std::pair<std::size_t, std::size_t> largest_;  // bytes and number of a field that is no cow_map
  std::optional<shape> as_;
  std::deque<part> parts_{1};
  byte_buffer scratch_;
};

// --- reading

/// Decodes values from a snapshot, and holds little more than the largest one in memory.
class snapshot_values {
 public:
  /// Takes values off the front of `rest`. @return false if it needs more bytes.
  using step = std::function<bool(bytes_view& rest)>;

  template <class T>
  static bool take(bytes_view& rest, T& into) {
    return take_with(rest, [&into](lockstep::detail::value_reader& reader) { reader.read(into); });
  }

  template <class Field>
  static step step_for(Field& field) {
    if constexpr (is_cow_map<Field> || is_plain_container<Field>) {
      return [&field, left = std::optional<std::uint32_t>()](bytes_view& rest) mutable {
        if (std::uint32_t count = 0; !left && take(rest, count)) {
          left = count;
          field.clear();
        }
        while (left.value_or(0) != 0 && take_entry(rest, field)) --*left;
        return left == 0U;
      };
    } else {
      return [&field](bytes_view& rest) { return take(rest, field); };
    }
  }

  /// Runs the steps in turn. The snapshot may end before any of them, but not within one.
  static awaitable<void> read(snapshot_source& from, std::vector<step> steps, field_titles title) {
    byte_buffer bytes;
    bool has_ended = false;
    for (std::size_t field = 0; field < steps.size(); ++field) {
      if (bytes.empty()) has_ended = co_await read_more(from, bytes, snapshot_piece);
      if (bytes.empty()) co_return;
      for (;;) {
        bytes_view rest = bytes.view();
        const bool is_done = run(steps[field], rest, title, field);
        bytes.consume(bytes.size() - rest.size());
        if (is_done) break;
        if (has_ended) throw undecodable(title(field) + " is incomplete or invalid");
        has_ended = co_await read_more(from, bytes, std::max(snapshot_piece, 3 * bytes.size()));
      }
    }
    if (bytes.empty()) (void)co_await read_more(from, bytes, 1);
    if (!bytes.empty()) throw undecodable();
  }

  /// Appends at least `wanted` bytes. @return true if the source has ended before that.
  static awaitable<bool> read_more(snapshot_source& from, byte_buffer& to, std::size_t wanted) {
    for (const std::size_t begin = to.size(); to.size() - begin < wanted;) {
      const std::size_t before = to.size();
      const mutable_bytes room(to.extend(snapshot_piece), snapshot_piece);
      const std::size_t count = co_await from.read(room);
      to.resize(before + count);
      if (count == 0) co_return true;
    }
    co_return false;
  }

  static system_error undecodable(const std::string& why = "a program with other fields in it may have written it") {
    return {errc::malformed, "cannot decode the service's state; " + why};
  }

  template <is_plain_container Field>
  static bool take_entry(bytes_view& rest, Field& into) {
    return take_with(rest, [&into](lockstep::detail::value_reader& reader) { reader.read_next_of(into); });
  }
  template <class Map>
  static bool take_entry(bytes_view& rest, Map& into) {
    using key_type = typename Map::key_type;
    using mapped_type = typename Map::mapped_type;
    return take_with(rest, [&into](lockstep::detail::value_reader& reader) {
      reader.read_new<key_type>([&](key_type&& key) {
        if (!into.empty() && !into.key_comp()(into.rbegin()->first, key))
          throw std::invalid_argument("its keys are out of order");
        reader.read_new<mapped_type>(
            [&](mapped_type&& value) { into.emplace_hint(into.end(), std::move(key), std::move(value)); });
      });
    });
  }

 private:
  template <class Read>
  static bool take_with(bytes_view& rest, Read read_from) {
    std::string refusal;
    lockstep::detail::value_reader reader(rest, &refusal);
    read_from(reader);
    if (!refusal.empty()) throw std::invalid_argument(refusal);
    if (reader.good()) rest = rest.last(reader.left());
    return reader.good();
  }

  static bool run(step& next, bytes_view& rest, field_titles title, std::size_t field) {
    try {
      return next(rest);
    } catch (const std::logic_error& error) {
      throw undecodable(title(field) + " is refused: " + error.what());
    }
  }
};

// A class, because g++ 12 warns about a free coroutine whose State is in an anonymous namespace.
template <class State>
struct state_snapshots {
  static awaitable<void> restore(snapshot_source& from, State& into) {
    if constexpr (is_made_of_fields<State>) {
      const auto made = std::make_unique<State>();
      std::vector<snapshot_values::step> steps;
      for_each_field(*made, [&steps](auto& field, std::size_t) { steps.push_back(snapshot_values::step_for(field)); });
      co_await snapshot_values::read(from, std::move(steps), &field_title<State>);
      into = std::move(*made);
    } else {
      byte_buffer bytes;
      (void)co_await snapshot_values::read_more(from, bytes, ~std::size_t{0});
      std::optional<State> made = read_value<State>(bytes.view());
      if (!made) throw snapshot_values::undecodable();
      into = std::move(*made);
    }
  }

  static awaitable<State> read(snapshot_source& from) {
    State value{};
    co_await restore(from, value);
    co_return value;
  }
  static awaitable<void> write(snapshot_sink& to, State value) {
    captured_state captured(value, nullptr, value_check::restorable);
    co_await captured.write(to);
  }
};

// --- upgrading

/// Moves one entry at a time, so that the map is never in memory twice.
template <class Map>
void move_narrowed(Map& from, const shape& as, std::size_t field, Map& to) {
  byte_buffer own;
  byte_buffer shorter;
  to.clear();
  for (; !from.empty(); from.erase(from.begin())) {
    own.clear();
    shorter.clear();
    lockstep::detail::value_writer(own).write(*from.begin());
    require_fit(narrow_entry(own.view(), as, field, shorter));
    bytes_view rest = shorter.view();
    if (!snapshot_values::take_entry(rest, to)) throw snapshot_values::undecodable();
  }
}

/// Gives the fields that `as` lacks their default values. Encodes only the fields of the state that contain such ones.
template <class State>
void reset_new_fields(State& state, const shape& own, const shape& as) {
  byte_buffer whole;
  byte_buffer shorter;
  if constexpr (is_made_of_fields<State>) {
    const auto defaults = std::make_unique<State>();
    std::vector<void*> default_fields;
    for_each_field(*defaults, [&](auto& field, std::size_t) { default_fields.push_back(std::addressof(field)); });
    for_each_field(state, [&]<class Field>(Field& field, std::size_t number) {
      Field& fresh = *static_cast<Field*>(default_fields[number]);
      if (number < as.parts.size()) {
        if (is_alike(own.parts[number], as.parts[number])) return;
        if constexpr (is_cow_map<Field>) {
          move_narrowed(field, as, number, fresh);
        } else {
          whole.clear();
          shorter.clear();
          lockstep::detail::value_writer(whole).write(field);
          require_fit(narrow_field(whole.view(), as, number, shorter));
          bytes_view rest = shorter.view();
          if (!snapshot_values::take(rest, fresh)) throw snapshot_values::undecodable();
        }
      }
      field = std::move(fresh);
    });
  } else {
    write_value(whole, state);
    require_fit(narrow(whole.view(), as, shorter));
    state = read_value<State>(shorter.view()).value();
  }
}

}  // namespace lockstep::replicated::detail
