// typed_machine: decodes a service's requests, passes them to its state, and encodes the answers and snapshots.
#pragma once

#include "lockstep/raft/detail/service/requests.hpp"
#include "lockstep/raft/detail/service/rules.hpp"
#include "lockstep/raft/detail/service/snapshots.hpp"
#include "lockstep/raft/node_status.hpp"

#include <algorithm>
#include <chrono>
#include <memory>
#include <optional>
#include <type_traits>
#include <utility>

namespace lockstep::raft::detail {

/// Adapts a state and its requests to the state_machine concept.
/// A command is `| request number u8 | request |`, and its result is `| verdict u8 | answer or rejection |`.
template <class State, class... Entries>
class typed_machine : public service_rules {
  using list = request_list<Entries...>;

 public:
  static_assert(
      (is_served<State, Entries> && ...),
      "the state has no apply(const Request&, const raft::context&) and no read(const Request&) const for one "
      "of the requests");
  static_assert(!stored_machine<State> || has_snapshots<State>, "a state on disk needs snapshot() and restore() too");
  static constexpr bool is_service = true;

  typed_machine() : typed_machine(std::make_unique<State>()) {}
  /// @param state  must outlive the machine.
  explicit typed_machine(State& state)
      : service_rules(list::template whole_shape<State>(), list::retired_numbers()), state_(state) {}

  // --- requests

  /// @throws apply_failed: the command is not a request of this program, or the state has thrown.
  void apply(const entry& next, byte_buffer& result) {
    if (!rejected_records.empty() && must_reject(next.at.index)) {
      return write_rejection(result, result.size(), "an operator has rejected this request", nullptr);
    }
    const context now = context_of(next);
    bool is_known = false;
    try {
      is_known = answer_or_reject(result, [&] { return (try_apply<Entries>(next.payload, now, result) || ...); });
    } catch (const std::exception& error) {
      throw apply_failed(next.at.index, own().title_of(service_part::apply, next.payload) + " threw: " + error.what());
    }
    if (!is_known) throw apply_failed(next.at.index, why_unknown(next.payload, own()) + " in this program");
  }
  void read(bytes_view query, byte_buffer& result) {
    const bool is_known = answer_or_reject(result, [&] { return (try_read<Entries>(query, result) || ...); });
    if (!is_known) write_value(result, service_verdict::unknown_request);
  }
  [[nodiscard]] change_feed& changes() noexcept requires publishes<State> { return feed_; }

  // --- calls from raft::sessions

  void session_ended(session_id gone, const entry& by) {
    [[maybe_unused]] const context now = context_of(by);
    if constexpr (requires { state_.session_ended(gone, now, out_); }) {
      state_.session_ended(gone, now, out_);
    } else if constexpr (requires { state_.session_ended(gone, now); }) {
      state_.session_ended(gone, now);
    }
  }

  /// Calls the state at its deadlines up to the time of `next`, but not before `since_ns`. A deadline that does not
  /// advance waits for the following record, so that it cannot hang the member.
  void pass_time([[maybe_unused]] std::uint64_t since_ns, [[maybe_unused]] const entry& next) {
    if constexpr (has_timers<State>) {
      const std::uint64_t until_ns = std::max(since_ns, next.time_ns);
      for (std::optional<std::uint64_t> due = next_deadline_ns(); due && *due <= until_ns;) {
        const context now = context_of(entry{next.at, std::max(*due, since_ns), {}, 0});
        if constexpr (publishes_on_deadline<State>) {
          state_.on_deadline(now, out_);
        } else {
          state_.on_deadline(now);
        }
        const std::uint64_t called = *due;
        due = next_deadline_ns();
        if (due <= called) break;
      }
    }
  }
  [[nodiscard]] std::optional<std::uint64_t> next_deadline_ns() const override {
    if constexpr (has_timers<State>) {
      const std::optional<log_time> due =
          runs_timers() ? std::as_const(state_).next_deadline() : std::optional<log_time>();
      if (due) return static_cast<std::uint64_t>(std::max(*due, log_time()).time_since_epoch().count());
    }
    return std::nullopt;
  }

  void upgrade(const std::string& text, const entry& by) {
    const unsigned before = version();
    if constexpr (has_snapshots<State>) {
      agree(text);
    } else {
      const part_shape* const smaller_state = smaller(service_part::state);
      const std::optional<shape> old = smaller_state ? std::optional(smaller_state->value) : std::nullopt;
      agree(text);
      // Each member has filled the new fields since its own restart.
      if (old) reset_new_fields(state_, own().find(service_part::state)->value, *old);
    }
    if (version() != before) unsaved_upgrade = by.at.index;
    [[maybe_unused]] const context now = context_of(by);
    if constexpr (requires { state_.upgraded(before, now); }) {
      if (version() != before) state_.upgraded(before, now);
    }
  }

  // --- the whole state

  awaitable<void> snapshot(snapshot_sink& to) {
    if constexpr (has_snapshots<State>) {
      co_await state_.snapshot(to);
    } else {
      const part_shape* const as = smaller(service_part::state);
      captured_state captured(state_, as ? &as->value : nullptr);  // before the first suspension
      co_await captured.write(to);
    }
  }
  awaitable<void> restore(snapshot_source& from) {
    if constexpr (has_snapshots<State>) {
      return state_.restore(from);
    } else {
      return state_snapshots<State>::restore(from, state_);
    }
  }
  awaitable<void> digest(snapshot_sink& to) requires digesting_machine<State> { return state_.digest(to); }

  std::optional<std::string> stored() requires stored_machine<State> { return state_.stored(); }
  void commit(std::string_view mark) requires stored_machine<State> { state_.commit(mark); }
  awaitable<void> sync() { return sync_of(state_); }

  [[nodiscard]] const State& state() const noexcept { return state_; }

 private:
  explicit typed_machine(std::unique_ptr<State> owned) : typed_machine(*owned) { owned_ = std::move(owned); }

  [[nodiscard]] context context_of(const entry& by) const noexcept {
    const log_time time(std::chrono::nanoseconds(static_cast<std::chrono::nanoseconds::rep>(by.time_ns)));
    return {by.session, time, by.at, version()};
  }

  /// Returns what `answer()` does, and turns a rejection into a result.
  template <class Answer>
  bool answer_or_reject(byte_buffer& to, Answer answer) const {
    const std::size_t begin = to.size();
    try {
      return answer();
    } catch (const rejected& why) {
      byte_buffer reason;
      bool has_reason = false;
      if constexpr (has_rejection<State>) {
        const auto* const typed = dynamic_cast<const rejected_for<typename State::rejection>*>(&why);
        has_reason = typed != nullptr;
        if (has_reason) write_value(reason, typed->reason);
      }
      write_rejection(to, begin, why.what(), has_reason ? &reason : nullptr);
      return true;
    }
  }

  /// @return nothing unless `asked` is a request of this entry.
  template <class Entry>
  static std::optional<typename listed<Entry>::type> decode(bytes_view asked) {
    if (asked.empty() || asked.front() != std::byte{list::template number_of_entry<Entry>}) return std::nullopt;
    return read_value<typename listed<Entry>::type>(asked.subspan(1));
  }
  template <class Entry>
  static bool is_command(bytes_view asked) {
    using request_type = typename listed<Entry>::type;
    if constexpr (!applies<State, request_type>) {
      return false;
    } else if constexpr (!is_made_of_fields<request_type>) {
      return decode<Entry>(asked).has_value();
    } else {  // likewise, without copying its strings
      if (asked.empty() || asked.front() != std::byte{list::template number_of_entry<Entry>}) return false;
      lockstep::detail::value_reader reader(asked.subspan(1));
      request_type unused{};
      for_each_field(unused, [&reader]<class Field>(Field& field, std::size_t) {
        if (reader.left() != 0 && reader.good())
          std::same_as<Field, std::string> ? reader.skip_string() : reader.read(field);
      });
      return reader.complete();
    }
  }
  [[nodiscard]] bool can_decode([[maybe_unused]] bytes_view command) const override {
    return (is_command<Entries>(command) || ...);
  }

  template <class Answer>
  void write_answer(byte_buffer& to, service_part is, std::uint8_t number, const Answer& answer) const {
    const std::size_t begin = to.size();
    write_value(to, answer);
    if (const part_shape* const as = smaller(is, number)) narrow_tail(to, begin, as->answer);
  }

  // These two return whether `asked` was a request of this entry.
  template <class Entry>
  bool try_apply(bytes_view asked, const context& now, byte_buffer& to) {
    using request_type = typename listed<Entry>::type;
    if constexpr (applies<State, request_type>) {
      const std::optional<request_type> request = decode<Entry>(asked);
      if (!request) return false;
      write_value(to, service_verdict::answered);
      if constexpr (std::is_void_v<applied_answer<State, request_type>>) {
        apply_to(state_, *request, now, out_);
      } else {
        write_answer(to, service_part::apply, list::template number_of_entry<Entry>,
                     apply_to(state_, *request, now, out_));
      }
      return true;
    }
    return false;
  }
  template <class Entry>
  bool try_read(bytes_view asked, byte_buffer& to) const {
    using request_type = typename listed<Entry>::type;
    if constexpr (reads<State, request_type> && !listed<Entry>::is_retired) {
      const std::optional<request_type> request = decode<Entry>(asked);
      if (!request) return false;
      write_value(to, service_verdict::answered);
      write_answer(to, service_part::read, list::template number_of_entry<Entry>, state().read(*request));
      return true;
    }
    return false;
  }

  std::unique_ptr<State> owned_;  // null if the program owns the state
  State& state_;
  change_feed feed_;
  publisher_of<State> out_{feed_, *this};
};

}  // namespace lockstep::raft::detail
