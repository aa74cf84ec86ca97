// kv_history: the requests that clients made to a key-value map, with their times and responses. Pure.
#pragma once

#include "lockstep/sim/check/violation.hpp"

#include <cstddef>
#include <limits>
#include <map>
#include <span>
#include <string>
#include <string_view>
#include <vector>

namespace lockstep::sim::check {

/// Identifies a value, by a counter or a hash. No two writes of a key may use the same one.
using value_id = std::uint64_t;
/// The value of a key before it is written and after it is erased.
inline constexpr value_id absent = 0;

inline constexpr moment never = std::numeric_limits<moment>::max();

enum class kv_action { put, get, erase, compare_swap };

enum class kv_outcome {
  unknown,  ///< no conclusive response: it may take effect once, at any time after its invocation, or never
  done,     ///< took effect as the response states
  failed,   ///< certainly had no effect
};

/// One request in a kv_history, with its response if it got one.
struct kv_operation {
  std::uint64_t client = 0;
  std::size_t key = 0;  ///< see kv_history::key_name
  kv_action action = kv_action::get;
  kv_outcome outcome = kv_outcome::unknown;
  value_id expected = absent;  ///< of a compare_swap
  value_id value = absent;     ///< written by a put or compare_swap; read by a get that is done
  bool swapped = false;        ///< of a compare_swap that is done
  moment invoked = 0;
  moment returned = never;  ///< `never` while unknown
  /// For a write, its place in the commit order. For a get or a compare_swap that did not swap, the last commit of the
  /// state that served it. 0 if unknown.
  std::uint64_t commit = 0;

  /// Whether it certainly took effect. False for a failure and for an unknown outcome.
  [[nodiscard]] bool is_done() const noexcept { return outcome == kv_outcome::done; }
  /// Changes the map, or may do so.
  [[nodiscard]] bool writes() const noexcept;
  /// Whether it completed and observed the map without changing it.
  [[nodiscard]] bool only_observes() const noexcept { return is_done() && !writes(); }
};

/// A history of operations on a map whose keys are independent and absent at first. Operations of one client may
/// overlap.
///
/// @code
/// check::kv_history history;
/// const auto op = history.put(client, "x", 17, now);
/// history.done(op, now, commit_index);              // or failed(op, now); no call: outcome unknown
/// const auto got = history.get(client, "x", now);
/// history.read(got, 17, now);
/// auto broken = check_linearizable(history).broken();   // linearizability.hpp; or commit_order.hpp, which is linear
/// @endcode
class kv_history {
 public:
  using op = std::size_t;

  // --- invocations
  /// Records the start of a write. Pass the result to done() or failed().
  op put(std::uint64_t client, std::string_view key, value_id value, moment now) {
    return invoked(client, key, kv_action::put, absent, value, now);
  }
  /// Records the start of a read. Pass the result to read() or failed().
  op get(std::uint64_t client, std::string_view key, moment now) {
    return invoked(client, key, kv_action::get, absent, absent, now);
  }
  /// Records the start of a delete. Pass the result to done() or failed().
  op erase(std::uint64_t client, std::string_view key, moment now) {
    return invoked(client, key, kv_action::erase, absent, absent, now);
  }
  /// Writes `value` when the key has `expected`, which may be `absent`.
  op compare_swap(std::uint64_t client, std::string_view key, value_id expected, value_id value, moment now) {
    return invoked(client, key, kv_action::compare_swap, expected, value, now);
  }

  // --- responses (an operation without one may or may not have taken effect)
  /// A put or an erase succeeded.
  void done(op operation, moment now, std::uint64_t commit = 0) { answered(operation, kv_outcome::done, now, commit); }
  /// A get returned `value`. @param state  the last commit of the state it was answered from.
  void read(op operation, value_id value, moment now, std::uint64_t state = 0) {
    answered(operation, kv_outcome::done, now, state).value = value;
  }
  /// A compare_swap found what it expected, or did not. @param commit  its own, or that of the state it found.
  void swapped(op operation, bool success, moment now, std::uint64_t commit = 0) {
    answered(operation, kv_outcome::done, now, commit).swapped = success;
  }
  /// It had no effect and never will.
  void failed(op operation, moment now) { answered(operation, kv_outcome::failed, now, 0); }
  /// Reports that the system's own record shows the write at `commit`, whether or not its client knows.
  void committed(op operation, std::uint64_t commit) { operations_[operation].commit = commit; }

  // --- accessors
  /// All operations in the order of recording. An `op` is an index into them.
  [[nodiscard]] std::span<const kv_operation> operations() const noexcept { return operations_; }
  /// The number of different keys. They are numbered from 0.
  [[nodiscard]] std::size_t keys() const noexcept { return names_.size(); }
  /// The text of the key with this number; see kv_operation::key.
  [[nodiscard]] const std::string& key_name(std::size_t key) const { return names_[key]; }
  /// The operations on a key, in the order in which they were recorded.
  [[nodiscard]] std::span<const op> of_key(std::size_t key) const { return by_key_[key]; }

 private:
  op invoked(std::uint64_t client, std::string_view key, kv_action action, value_id expected, value_id value,
             moment now);

  kv_operation& answered(op which, kv_outcome outcome, moment now, std::uint64_t commit);

  std::size_t number_of(std::string_view key);

  std::vector<kv_operation> operations_;
  std::map<std::string, std::size_t, std::less<>> numbers_;
  std::vector<std::string> names_;       // by number, in order of their first operation
  std::vector<std::vector<op>> by_key_;  // by number
};

namespace detail {

inline std::string value_text(value_id value) { return value == absent ? "nothing" : text(value); }

/// "compare-and-swap 3 -> 4"
std::string request_text(const kv_operation& op);

std::string answer_text(const kv_operation& op);

/// "client 3's put 5 (time 10 to 20, commit 4: done)"
std::string operation_text(const kv_operation& op);

}  // namespace detail
}  // namespace lockstep::sim::check

#ifndef LOCKSTEP_SEPARATE_SIMULATOR
#include "lockstep/sim/check/detail/kv_history_impl.hpp"
#endif
