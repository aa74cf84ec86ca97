// backlog: bounds the bytes of a connection's requests and unsent answers, and decides when a handler may go on.
//
// A handler waits while many bytes are unsent. The reader never waits, so those bytes drain whatever the handlers of
// either side do. A handler that suspends may build its answer later, so it counts with its method's recent answers.
// If that guess was far too low, the answer is discarded: see is_overfull() and must_shed().
#pragma once

#include "lockstep/async/detail/parked.hpp"
#include "lockstep/rpc/service.hpp"

#include <algorithm>
#include <chrono>
#include <map>
#include <memory>
#include <utility>
#include <vector>

namespace lockstep::detail {

/// What the next answer of a method may cost.
struct answer_guess {
  std::size_t bytes = 0;
  bool is_learned = false;
  std::size_t largest = 0;

  void learn(std::size_t answered) noexcept {
    largest = std::max(largest, answered);
    bytes = std::exchange(is_learned, true) ? std::max(answered, bytes - bytes / 8) : answered;
  }
  [[nodiscard]] bool is_large() const noexcept { return is_learned && bytes >= large_bytes; }

  static constexpr std::size_t large_bytes = 64 << 10;
};

/// The sum over the connections of one server.
struct server_backlog {
  std::size_t bytes = 0;
  std::map<const rpc_service::entry*, answer_guess> guesses;

  /// Then each connection gets one large request or answer at a time.
  [[nodiscard]] bool is_crowded() const noexcept { return bytes >= 128 << 20; }
  /// Then only small calls are served.
  [[nodiscard]] bool is_full() const noexcept { return bytes >= 256 << 20; }
};

class backlog {
 public:
  /// One method on this connection.
  struct method_load {
    answer_guess* guess = nullptr;  ///< of all connections
    answer_guess own;               ///< other clients may ask for much smaller answers
    std::size_t running = 0;

    void learn(std::size_t answered) noexcept {
      guess->learn(answered);
      own.learn(answered);
    }
    [[nodiscard]] std::size_t expected() const noexcept { return std::max(guess->bytes, own.bytes); }
  };

  /// A waiting handler. Is stored in its frame.
  struct turn {
    method_load* starts = nullptr;  ///< null: it has started already
    std::size_t argument_bytes = 0;
    bool passes = false;
    parked* waiter = nullptr;
  };

  /// Running handlers may wait for a held request. So a guess that holds one back is halved this often.
  static constexpr duration guess_half_life = std::chrono::milliseconds(250);

  /// @param of  null: the connection belongs to no server.
  explicit backlog(std::shared_ptr<server_backlog> of)
      : first_guess_(of ? most_guessed / 8 : 0), server_(of ? std::move(of) : std::make_shared<server_backlog>()) {}

  method_load& load_of(const rpc_service::entry& method) {
    method_load& found = methods_[&method];
    if (!found.guess) {
      const answer_guess first{method.unary ? first_guess_ : 0, false};
      found.guess = &server_->guesses.try_emplace(&method, first).first->second;
      found.own.bytes = std::min(found.guess->largest, first_guess_);
    }
    return found;
  }

  // --- bytes

  [[nodiscard]] bool accepts(const method_load& method, std::size_t argument_bytes) const noexcept {
    if (server_->is_full()) return argument_bytes <= small_request && !method.guess->is_large();
    if (argument_bytes <= small_request) return true;
    if (server_->is_crowded()) return arguments_ < answer_guess::large_bytes;
    return arguments_ < most_arguments && (held_ < most_held || has_room());
  }
  void add_arguments(std::size_t bytes) noexcept { add(arguments_, bytes); }
  void remove_arguments(std::size_t bytes) noexcept { remove(arguments_, bytes); }
  void add_unsent(std::size_t bytes) noexcept { add(unsent_, bytes); }
  void remove_unsent(std::size_t bytes) noexcept { remove(unsent_, bytes); }

  [[nodiscard]] bool has_unsent() const noexcept { return unsent_ != 0; }
  [[nodiscard]] bool is_crowded() const noexcept { return server_->is_crowded(); }
  [[nodiscard]] bool has_room() const noexcept { return unsent_ < (is_crowded() ? 1 : most_unsent); }
  /// Whether this answer should be built again later, if its handler allows that.
  [[nodiscard]] bool is_overfull(std::size_t answer_bytes) const noexcept {
    return answer_bytes >= answer_guess::large_bytes && unsent_ >= (is_crowded() ? 1 : most_unsent + most_guessed);
  }
  /// Whether this answer must go even at the cost of its call.
  [[nodiscard]] bool must_shed(std::size_t answer_bytes) const noexcept {
    return answer_bytes >= answer_guess::large_bytes && server_->is_full() && unsent_ >= most_unsent + most_guessed;
  }

  // --- turns

  [[nodiscard]] bool has_waiters() const noexcept { return !waiting_.empty(); }
  [[nodiscard]] bool is_free_for(const turn& asked) const noexcept {
    return waiting_.empty() && has_room() && fits(asked);
  }

  /// Requests start in their order. Only a question without arguments, such as for a status, passes the others.
  void enter(turn& added) {
    added.passes = added.starts && added.argument_bytes == 0 && !added.starts->guess->is_large();
    const auto is_passed = [&](const turn* each) { return added.passes && !each->passes; };
    waiting_.insert(std::find_if(waiting_.begin(), waiting_.end(), is_passed), &added);
    held_ += added.argument_bytes;
  }
  void leave(turn& gone) noexcept {
    std::erase(waiting_, &gone);
    held_ -= gone.argument_bytes;
  }

  /// @return null if no handler may go on.
  [[nodiscard]] parked* next() const noexcept {
    if (!has_room()) return nullptr;
    bool is_behind = false;
    for (const turn* const each : waiting_) {
      if (!each->waiter || (each->starts && is_behind)) continue;
      if (fits(*each)) return each->waiter;
      is_behind = !each->passes;
    }
    return nullptr;
  }

  void halve_guesses() noexcept {
    for (auto& each : methods_) {
      if (!has_room() || fits(each.second)) continue;
      each.second.guess->bytes /= 2;
      each.second.own.bytes /= 2;
    }
  }

  /// Ends the waits of the handlers that have not started.
  void dismiss(error_code why, parked::batch& woken) noexcept {
    for (const turn* const each : waiting_) {
      if (each->starts && each->waiter) woken.add(each->waiter, why);
    }
  }

 private:
  static constexpr std::size_t most_unsent = 2 << 20;
  static constexpr std::size_t most_guessed = 16 << 20;    // for the running handlers of one method
  static constexpr std::size_t most_held = 24 << 20;       // arguments of handlers that have not started
  static constexpr std::size_t most_arguments = 64 << 20;  // twice the widest admission_window
  static constexpr std::size_t small_request = 1 << 10;

  [[nodiscard]] bool fits(const method_load& method) const noexcept {
    if (is_crowded() && method.guess->is_large()) return method.running == 0;
    return std::uint64_t{method.running} * method.expected() < most_guessed;
  }
  // To hold back a request that is about as large as its answer would save little, and most_arguments bounds those.
  [[nodiscard]] bool fits(const turn& asked) const noexcept {
    if (!asked.starts || fits(*asked.starts)) return true;
    const method_load& method = *asked.starts;
    return asked.argument_bytes >= (method.own.is_learned ? method.expected() / 2 : answer_guess::large_bytes);
  }

  void add(std::size_t& to, std::size_t bytes) noexcept {
    to += bytes;
    server_->bytes += bytes;
  }
  void remove(std::size_t& from, std::size_t bytes) noexcept {
    from -= bytes;
    server_->bytes -= bytes;
  }

  const std::size_t first_guess_;
  const std::shared_ptr<server_backlog> server_;
  std::map<const rpc_service::entry*, method_load> methods_;
  std::vector<turn*> waiting_;
  std::size_t arguments_ = 0;
  std::size_t held_ = 0;  // of arguments_
  std::size_t unsent_ = 0;
};

}  // namespace lockstep::detail
