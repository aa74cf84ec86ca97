// typed_machine: decodes a service's requests, passes them to its state, and encodes the answers and snapshots.
#pragma once

#include "lockstep/service/detail/migration.hpp"
#include "lockstep/service/detail/near_misses.hpp"
#include "lockstep/service/detail/requests.hpp"
#include "lockstep/service/detail/rules.hpp"
#include "lockstep/service/detail/snapshots.hpp"
#include "lockstep/state/reports.hpp"

#include <algorithm>
#include <chrono>
#include <memory>
#include <optional>
#include <type_traits>
#include <utility>

namespace lockstep::replicated::detail {

/// Lets the simulator explain a service's failures.
class machine_observer {
 public:
  virtual void has_applied(const entry& command, bytes_view result) = 0;
  virtual void read_has_thrown(bytes_view query, const std::exception* error) = 0;  ///< null: it is of another type
  /// A value_as::from() has refused or thrown. @param is  apply or read.
  virtual void cannot_decode(service_part is, bytes_view request, const std::string& why) = 0;

 protected:
  ~machine_observer() = default;
};

/// Adapts a state and its requests to the state_machine concept.
/// A command is `| request number u8 | request |`, and its result is `| verdict u8 | answer or rejection |`.
template <class State, class... Entries>
class typed_machine : public service_rules {
  using list = request_list<Entries...>;

 public:
  static_assert((require_served<State, typename listed<Entries>::type>() && ...));
  static_assert(!stored_machine<State> || has_snapshots<State>, "a state on disk needs snapshot() and restore() too");
  static_assert(!has_timers<State> || has_next_deadline<State>,
                "on_deadline() needs `std::optional<raft::log_time> next_deadline() const` beside it");
  static constexpr bool is_service = true;

  typed_machine() : typed_machine(std::make_unique<State>()) {}
  /// @param state  must outlive the machine.
  explicit typed_machine(State& state)
      : service_rules(list::template whole_shape<State>(), list::retired_numbers(), past_of<State>()), state_(state) {}

  /// Passes the state's near misses to `on_warning`, and all later warnings.
  void start(std::function<void(const std::string&)> on_warning) {
    send_warnings_to(std::move(on_warning));
    for (const std::string& each : near_misses<State>()) warn(each);
  }

  machine_observer* observer = nullptr;

  // --- requests

  /// @throws apply_failed: the command is not a request of this program, or the state has thrown.
  void apply(const entry& next, byte_buffer& result) {
    if (!rejected_records.empty() && must_reject(next.at.index)) {
      return write_rejection(result, result.size(), "an operator has rejected this request", nullptr);
    }
    if constexpr (has_oldest_version<State>) require_code_for(version());
    const context now = context_of(next);
    const std::size_t begin = result.size();
    bool is_known = false;
    try {
      is_known = answer_or_reject(result, [&] {
        return change([&]([[maybe_unused]] auto& state) {
          return (this->template try_apply<Entries>(state, next.payload, now, result) || ...);
        });
      });
    } catch (const std::exception& error) {
      throw apply_failed(next.at.index, own().title_of(service_part::apply, next.payload) + " threw: " + error.what());
    }
    if (migrates<State> && !is_known && can_decode(next.payload, nullptr)) {
      throw apply_failed(next.at.index, "the state's previous type has no apply() for " +
                                            own().title_of(service_part::apply, next.payload));
    }
    if (!is_known) throw apply_failed(next.at.index, why_unknown(next.payload, own()) + " in this program");
    if (observer) observer->has_applied(next, result.view().subspan(begin));
  }
  void read(bytes_view query, byte_buffer& result) {
    try {
      const bool is_known = answer_or_reject(result, [&] { return (try_read<Entries>(query, result) || ...); });
      if (!is_known) write_value(result, service_verdict::unknown_request);
    } catch (const std::exception& error) {
      if (observer) observer->read_has_thrown(query, &error);
      throw;
    } catch (...) {
      if (observer) observer->read_has_thrown(query, nullptr);
      throw;
    }
  }
  [[nodiscard]] change_feed& changes() noexcept requires publishes<State> { return feed_; }

  // --- calls from raft::sessions

  void session_ended(session_id gone, const entry& by) {
    change([&](auto& state) { this->end_session(state, gone, context_of(by)); });
  }

  /// Calls the state at its deadlines up to the time of `next`, but not before `since_ns`. A deadline that does not
  /// advance waits for the following record, so that it cannot hang the member.
  void pass_time(std::uint64_t since_ns, const entry& next) {
    is_first_record_ = since_ns == 0;
    change([&](auto& state) { this->run_timers(state, since_ns, next); });
  }
  [[nodiscard]] std::optional<std::uint64_t> next_deadline_ns() const override {
    const std::optional<std::uint64_t> due = [this] {
      if constexpr (migrates<State>) {
        if (is_before_migration()) return deadline_of(*previous_.value);
      }
      return deadline_of(state_);
    }();
    return due && due == failed_deadline_ns_ ? retry_ns_ : due;
  }

  void upgrade(const std::string& text, const entry& by) {
    unsigned from = version();
    if (!is_first_record_) require_code_for(from);
    [[maybe_unused]] const bool had_previous = is_before_migration();
    change([&](auto& state) { this->agree_for(state, text); });
    if (version() != from) unsaved_upgrade = by.at.index;
    if constexpr (migrates<State>) {
      // A new group has nothing to migrate.
      if (is_before_migration() || (had_previous && !is_first_record_)) {
        context then = context_of(by);
        then.version = std::min(version(), version_of<typename State::previous>());
        call_upgraded(*previous_.value, from, then);
        if (is_before_migration()) return;
        from = then.version;
        call_named("migrate()", [this] { state_ = State::migrate(std::move(*previous_.value)); });
      } else if (had_previous && initial_) {
        state_ = std::move(*initial_);
      }
      previous_ = {};
      initial_.reset();
      has_migrated_ = true;
    }
    call_upgraded(state_, from, context_of(by));
  }

  // --- the whole state

  awaitable<void> snapshot(snapshot_sink& to) {
    try {
      co_await write_state(to, value_check::restorable);
    } catch (const unrestorable_state& error) {
      if (!std::exchange(is_unrestorable_, true)) warn(error.what());
      throw;
    }
    is_unrestorable_ = false;
  }
  awaitable<void> restore(snapshot_source& from) {
    if constexpr (has_snapshots<State>) {
      return state_.restore(from);
    } else {
      previous_ = {};
      if constexpr (migrates<State>) {  // outside Raft a member may go back to before the first record
        if (is_before_migration() && std::exchange(has_migrated_, false)) state_ = State();
        has_migrated_ = !is_before_migration();
      }
      return change([&from]<class Held>(Held& state) { return state_snapshots<Held>::restore(from, state); });
    }
  }
  awaitable<void> digest(snapshot_sink& to) {
    if constexpr (digesting_machine<State>) {
      if (!is_before_migration()) return state_.digest(to);
    }
    if constexpr (migrates<State>) {
      if constexpr (digesting_machine<typename State::previous>) {
        if (is_before_migration()) return previous_.value->digest(to);
      }
    }
    return write_state(to, value_check::none);
  }

  std::optional<std::string> stored() requires stored_machine<State> { return state_.stored(); }
  void commit(std::string_view mark) requires stored_machine<State> { state_.commit(mark); }
  awaitable<void> sync() { return sync_of(state_); }

  /// Before a migration, this is a migrated copy.
  [[nodiscard]] const State& state() const noexcept(!migrates<State>) {
    if constexpr (migrates<State>) {
      if (is_before_migration() && !previous_.is_copied) {
        if (!initial_) initial_ = std::make_unique<State>(std::move(state_));
        state_ = State::migrate(typename State::previous(*previous_.value));
        previous_.is_copied = true;
      }
    }
    return state_;
  }
  template <class Request>
  decltype(auto) answer_to(const Request& asked) const {
    read_context_ = context_of(entry{read_at, read_time_ns, {}, 0});
    if constexpr (previous_reads<State, Request>) {
      if (is_before_migration()) return read_from(std::as_const(*previous_.value), asked, read_context_);
    }
    return read_from(state(), asked, read_context_);
  }

 private:
  explicit typed_machine(std::unique_ptr<State> owned) : typed_machine(*owned) { owned_ = std::move(owned); }

  [[nodiscard]] context context_of(const entry& by) const noexcept {
    const log_time time(std::chrono::nanoseconds(static_cast<std::chrono::nanoseconds::rep>(by.time_ns)));
    return {by.session, time, by.at, version()};
  }

  /// Calls `use` with the state, in the type that the group has now.
  template <class Use>
  std::invoke_result_t<Use, State&> change(Use use) {
    if constexpr (migrates<State>) {
      previous_.is_copied = false;
      if (is_before_migration()) return use(*previous_.value);
    }
    return use(state_);
  }

  awaitable<void> write_state(snapshot_sink& to, [[maybe_unused]] value_check check) {
    if constexpr (has_snapshots<State>) {
      co_await state_.snapshot(to);
    } else {
      const std::unique_ptr<captured_state> captured = capture(check, to.offered_hold);  // before the first suspension
      if (to.offered_hold) {
        snapshot_sink* const hash = check == value_check::none ? &to : nullptr;
        const std::string advice = co_await captured->release(hash);
        if (!advice.empty() && !std::exchange(has_advised_, true)) warn(advice);
      }
      co_await captured->write(to);
    }
  }
  std::unique_ptr<captured_state> capture(value_check check, state_hold* hold) requires(!has_snapshots<State>) {
    const part_shape* const as = smaller(service_part::state);
    return change([&](const auto& state) {
      return std::make_unique<captured_state>(state, as ? &as->value : nullptr, check, hold);
    });
  }

  // --- the state's optional functions

  template <class Call>
  static void call_named(const char* name, Call call) {
    try {
      call();
    } catch (const system_error& error) {
      throw lockstep::detail::worded_error(error.code(), std::string(name) + " threw: " + error.what());
    } catch (const std::exception& error) {
      throw std::runtime_error(std::string(name) + " threw: " + error.what());
    }
  }
  /// Likewise, but in a rejected record an exception only ends the call.
  template <class Call>
  void call_at(const context& now, const char* name, Call call) const {
    try {
      call_named(name, call);
    } catch (const std::exception& error) {
      if (!must_reject(now.at.index)) throw;
      warn("passed the rejected record " + std::to_string(now.at.index) + ", in which " + error.what());
    }
  }

  template <class Held>
  void end_session([[maybe_unused]] Held& state, [[maybe_unused]] session_id gone,
                   [[maybe_unused]] const context& now) {
    if constexpr (publishes_on_session_end<Held>) {
      call_at(now, "session_ended()", [&] { state.session_ended(gone, now, out_for(state)); });
    } else if constexpr (watches_sessions<Held>) {
      call_at(now, "session_ended()", [&] { state.session_ended(gone, now); });
    }
  }

  template <class Held>
  [[nodiscard]] std::optional<std::uint64_t> deadline_of([[maybe_unused]] const Held& state) const {
    if constexpr (has_timers<Held>) {
      std::optional<log_time> due;
      if (runs_timers()) call_named("next_deadline()", [&] { due = state.next_deadline(); });
      if (due) return static_cast<std::uint64_t>(std::max(*due, log_time()).time_since_epoch().count());
    }
    return std::nullopt;
  }
  template <class Held>
  void run_timers([[maybe_unused]] Held& state, [[maybe_unused]] std::uint64_t since_ns,
                  [[maybe_unused]] const entry& next) {
    if constexpr (has_timers<Held>) {
      const std::uint64_t until_ns = std::max(since_ns, next.time_ns);
      for (std::optional<std::uint64_t> due = deadline_of(state); due && *due <= until_ns;) {
        const context now = context_of(entry{next.at, std::max(*due, since_ns), {}, 0});
        const auto ring = [&] {
          if constexpr (publishes_on_deadline<Held>) {
            state.on_deadline(now, out_for(state));
          } else {
            state.on_deadline(now);
          }
        };
        try {
          call_at(now, "on_deadline()", ring);
        } catch (const std::exception& error) {
          // A deadline that a rejected record has left behind would stop each later record too.
          const auto is_earlier = [&next](index_t rejected) { return rejected < next.at.index; };
          if (*due > since_ns || std::none_of(rejected_records.begin(), rejected_records.end(), is_earlier)) throw;
          if (std::exchange(failed_deadline_ns_, due) != due) warn(std::string("timers wait, because ") + error.what());
          retry_ns_ = until_ns + 1'000'000'000;
        }
        const std::uint64_t called = *due;
        due = deadline_of(state);
        if (due <= called) break;
      }
    }
  }

  template <class Held>
  void agree_for([[maybe_unused]] Held& state, const std::string& text) {
    if constexpr (has_snapshots<Held>) {
      agree(text);
    } else {
      const shape& whole = active().find(service_part::state)->value;
      const part_shape* const smaller_state = smaller(service_part::state);
      const std::optional<shape> old = smaller_state ? std::optional(smaller_state->value) : std::nullopt;
      agree(text);
      // Each member has filled the new fields since its own restart.
      if (old) reset_new_fields(state, whole, *old);
    }
  }
  template <class Held>
  void call_upgraded([[maybe_unused]] Held& state, [[maybe_unused]] const unsigned from,
                     [[maybe_unused]] const context& now) {
    if constexpr (has_upgraded<Held>) {
      if (now.version == from) return;
      if (now.version < version_of<Held>()) {
        warn("upgraded() of version " + std::to_string(version_of<Held>()) + " runs for the upgrade to version " +
             std::to_string(now.version) + ": the state is wrong unless it tests now.version");
      }
      call_named("upgraded()", [&] { state.upgraded(from, now); });
    }
  }

  template <class Held>
  publisher_of<Held>& out_for(Held&) noexcept {
    if constexpr (std::same_as<Held, State>) {
      return out_;
    } else {
      return previous_out_;
    }
  }

  // --- decoding and answering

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
  static std::optional<typename listed<Entry>::type> decode(bytes_view asked, std::size_t levels,
                                                            std::string* refusal = nullptr) {
    if (asked.empty() || asked.front() != std::byte{list::template number_of_entry<Entry>}) return std::nullopt;
    return lockstep::detail::read_within<typename listed<Entry>::type>(asked.subspan(1), levels, refusal);
  }
  template <class Entry>
  static bool is_command(bytes_view asked, [[maybe_unused]] std::string* refusal) {
    using request_type = typename listed<Entry>::type;
    if constexpr (!applies<State, request_type>) {
      return false;
    } else {
      if (asked.empty() || asked.front() != std::byte{list::template number_of_entry<Entry>}) return false;
      lockstep::detail::value_reader reader(asked.subspan(1), refusal, lockstep::detail::request_levels);
      if constexpr (is_made_of_fields<request_type>) {  // without copying its strings
        request_type unused{};
        for_each_field(unused, [&reader]<class Field>(Field& field, std::size_t) {
          if (reader.left() != 0 && reader.good())
            std::same_as<Field, std::string> ? reader.skip_string() : reader.read(field);
        });
      } else {
        reader.read_new<request_type, lockstep::detail::value_depth::outermost>([](request_type&&) {});
      }
      return reader.complete();
    }
  }
  [[nodiscard]] bool can_decode(bytes_view command, std::string* refusal) const override {
    try {
      if ((is_command<Entries>(command, refusal) || ...)) return true;
    } catch (const std::exception& error) {
      if (observer) observer->cannot_decode(service_part::apply, command, error.what());
      throw;
    }
    if (observer && refusal && !refusal->empty()) observer->cannot_decode(service_part::apply, command, *refusal);
    return false;
  }

  template <class Answer>
  void write_answer(byte_buffer& to, service_part is, std::uint8_t number, const Answer& answer) const {
    const std::size_t begin = to.size();
    write_value(to, answer);
    if (const part_shape* const as = smaller(is, number)) narrow_tail(to, begin, as->answer);
  }

  // These two return whether `asked` was a request of this entry.
  template <class Entry, class Held>
  bool try_apply([[maybe_unused]] Held& state, bytes_view asked, const context& now, byte_buffer& to) {
    using request_type = typename listed<Entry>::type;
    if constexpr (applies<Held, request_type>) {
      const std::optional<request_type> request = decode<Entry>(asked, lockstep::detail::any_levels);
      if (!request) return false;
      write_value(to, service_verdict::answered);
      if constexpr (std::is_void_v<applied_answer<Held, request_type>>) {
        apply_to(state, *request, now, out_for(state));
      } else {
        write_answer(to, service_part::apply, list::template number_of_entry<Entry>,
                     apply_to(state, *request, now, out_for(state)));
      }
      return true;
    }
    return false;
  }
  template <class Entry>
  bool try_read(bytes_view asked, byte_buffer& to) const {
    using request_type = typename listed<Entry>::type;
    if constexpr (reads<State, request_type> && !listed<Entry>::is_retired) {
      std::string refusal;
      const std::optional<request_type> request = decode<Entry>(asked, lockstep::detail::request_levels, &refusal);
      if (observer && !refusal.empty()) observer->cannot_decode(service_part::read, asked, refusal);
      if (!request) return false;
      write_value(to, service_verdict::answered);
      write_answer(to, service_part::read, list::template number_of_entry<Entry>, answer_to(*request));
      return true;
    }
    return false;
  }

  std::unique_ptr<State> owned_;  // null if the program owns the state
  State& state_;
  previous_state<State> previous_;
  mutable std::unique_ptr<State> initial_;  // kept for a new group while state_ is a migrated copy
  mutable context read_context_;            // read() may return a reference into it
  change_feed feed_;
  publisher_of<State> out_{feed_, *this};
  publisher_of<typename previous_state<State>::type> previous_out_{feed_, *this};
  std::optional<std::uint64_t> failed_deadline_ns_;  // the leader writes no record for it before retry_ns_
  std::uint64_t retry_ns_ = 0;
  bool is_first_record_ = false;
  bool has_migrated_ = false;
  bool has_advised_ = false;
  bool is_unrestorable_ = false;  // the last snapshot was refused
};

}  // namespace lockstep::replicated::detail
