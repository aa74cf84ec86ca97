// Explains the failures of a simulated service. Members compare only hashes, but here all of them are in one process.
#pragma once

#include "lockstep/service/basic_service.hpp"
#include "lockstep/sim/detail/value_difference.hpp"
#include "lockstep/state/detail/crash_note.hpp"

#include <algorithm>
#include <map>
#include <optional>
#include <set>
#include <string>

namespace lockstep::replicated::detail {

struct simulator_access {
  template <class Member>
  static auto& machine_of(Member& member) noexcept {
    return member.machine_;
  }
};

}  // namespace lockstep::replicated::detail

namespace lockstep::sim::detail {

class service_observer;

/// What the observers of a group's members have found.
struct service_findings {
  struct sample {
    std::string member;
    std::string shape;
    std::string result;
    std::optional<std::string> state;
  };

  std::map<std::pair<index_t, std::uint64_t>, sample> samples;  ///< of the newest records, by index and chain
  std::set<service_observer*> observers;
  std::string difference;                     ///< the first one
  std::map<std::string, std::string> causes;  ///< by a part of the text that the caller of a failed call gets
  bool has_odd_read_error = false;            ///< read() has thrown something that is no std::exception

  /// Why a call has failed, if the service itself is the cause. Empty: it is not.
  [[nodiscard]] std::string own_fault_in(const system_error& error) const {
    std::string text = error.what();
    const auto mentions = [&text](std::string_view part) { return text.find(part) != std::string::npos; };
    const error_code code = error.code();
    using lockstep::detail::refusal_cause;
    const auto* const call = dynamic_cast<const replicated::call_error*>(&error);
    const refusal_cause cause = call ? call->cause() : refusal_cause::other;
    const bool is_too_long = code == errc::answer_lost || code == errc::frame_too_large ||
                             cause == refusal_cause::record_too_large || cause == refusal_cause::result_too_large;
    if (is_too_long || code == errc::record_too_large || code == errc::malformed) return text;
    if (code != errc::remote_failure) return {};
    const auto known = std::find_if(causes.begin(), causes.end(), [&](auto& it) { return mentions(it.first); });
    if (known != causes.end()) return known->second;
    return has_odd_read_error ? "read() threw something that is no std::exception" : "";
  }

  /// Whether the simulated faults explain that a member has stopped with this error.
  /// @param has_disk_failed  since the member has started.
  [[nodiscard]] bool is_fault_of_world(const system_error& error, bool has_disk_failed) const {
    if (dynamic_cast<const replicated::call_error*>(&error)) return own_fault_in(error).empty();
    const error_code code = error.code();
    if (code == std::errc::io_error) return has_disk_failed;
    return code == std::errc::no_space_on_device || code == errc::log_failed || code == errc::corrupt ||
           code == errc::directory_lost || is_cancelled(code);
  }
};

class service_observer : public replicated::detail::machine_observer {
  using part = replicated::detail::service_part;

 public:
  /// @param compares  costs an encoding of the whole state for each command.
  service_observer(service_findings& shared, std::string member, const replicated::detail::service_rules& rules,
                   bool compares)
      : found_(shared), member_(std::move(member)), rules_(rules), compares_(compares) {
    found_.observers.insert(this);
  }
  service_observer(const service_observer&) = delete;
  virtual ~service_observer() { found_.observers.erase(this); }

  /// Call it when this member has diverged. @return where; empty: that is not known.
  [[nodiscard]] std::string explain_divergence() {
    const service_observer* next = nullptr;  // the set is in the order of addresses
    const std::optional<std::string> own = encoded_state();
    for (const service_observer* each : found_.observers) {
      const bool is_comparable =
          each->last_ == last_ && each->shape_ == shape_ && (!next || each->member_ < next->member_);
      if (is_comparable && own && each->encoded_state().value_or(*own) != *own) next = each;
    }
    if (next && found_.difference.empty()) note_states("now", *own, *next->encoded_state(), next->member_);
    if (found_.difference.empty()) compare_with_restored();
    return found_.difference;
  }

 private:
  /// Nothing if the state has its own snapshot(), or an upgrade has yet to change its fields.
  [[nodiscard]] virtual std::optional<std::string> encoded_state() const = 0;
  /// What a member encodes after it has restored `state`.
  [[nodiscard]] virtual std::string restored(const std::string& state) const = 0;

  // A member that has just loaded a snapshot has applied no request in common with the others.
  void compare_with_restored() {
    std::map<std::string, service_observer*> by_name;
    for (service_observer* each : found_.observers) by_name[each->member_] = each;
    for (const auto& [name, each] : by_name) {
      const std::optional<std::string> state = each->encoded_state();
      const std::string again = state ? each->restored(*state) : std::string();
      if (state && again != *state) return each->note_states("now", *state, again, "a member that restores it");
    }
  }

  void read_has_thrown(bytes_view query, const std::exception* error) override {
    if (!error) found_.has_odd_read_error = true;
    if (!error) return;
    found_.causes.emplace(error->what(),
                          "read() of " + rules_.own().title_of(part::read, query) + " threw: " + error->what());
  }
  // The caller of a read learns only which request it was.
  void cannot_decode(part is, bytes_view request, const std::string& why) override {
    const std::string title = rules_.own().title_of(is, request);
    found_.causes.emplace(is == part::read ? title : why, "a member cannot decode " + title + ": " + why);
  }

  void has_applied(const replicated::entry& command, bytes_view result) override {
    last_ = {command.at.index, command.at.chain};
    if (!compares_ || !found_.difference.empty()) return;
    const std::string answer_bytes(as_text(replicated::detail::service_rules::compared_part(result)));
    const service_findings::sample own{member_, shape_, answer_bytes, encoded_state()};
    const service_findings::sample& first = found_.samples.try_emplace(last_, own).first->second;
    const std::string request = rules_.own().title_of(part::apply, command.payload) + " in record " +
                                std::to_string(replicated::detail::crash_note::record());
    if (first.result != own.result) {
      const auto number = static_cast<std::uint8_t>(command.payload.front());
      const replicated::detail::shape& answer = rules_.own().find(part::apply, number)->answer;
      note("the answers to " + request + " differ: ", "answer", answer_in(own.result, answer),
           answer_in(first.result, answer), first.member);
    } else if (first.shape == shape_ && first.state && own.state && first.state != own.state) {
      note_states("after " + request, *own.state, *first.state, first.member);
    }
    if (found_.samples.size() > kept_samples) found_.samples.erase(found_.samples.begin());
  }

  static decoded_value answer_in(const std::string& result, const replicated::detail::shape& of) {
    const bool is_answer = result.front() == static_cast<char>(replicated::detail::service_verdict::answered);
    return is_answer ? value_decoder::decode(as_bytes(result).subspan(1), of) : decoded_value{{}, "a rejection", {}};
  }
  void note_states(const std::string& when, const std::string& own, const std::string& other,
                   const std::string& whose) {
    const replicated::detail::shape& of = rules_.own().find(part::state)->value;
    note(when + ", ", "state", value_decoder::decode(as_bytes(own), of), value_decoder::decode(as_bytes(other), of),
         whose);
  }
  void note(const std::string& lead, const std::string& name, const decoded_value& own, const decoded_value& other,
            const std::string& whose) {
    const value_difference at = own.text.empty() == other.text.empty()
                                    ? first_difference(own, other, name)
                                    : value_difference{name, own.shown(), other.shown()};
    found_.difference = lead + at.path + " is " + at.one + " on " + member_ + ", but " + at.other + " on " + whose;
    if (whose == member_) found_.difference += " before it restarted or loaded a snapshot";
  }

  static constexpr std::size_t kept_samples = 256;

  service_findings& found_;
  const std::string member_;
  const replicated::detail::service_rules& rules_;
  const std::string shape_ = rules_.own().find(part::state) ? text_of(rules_.own().find(part::state)->value) : "";
  const bool compares_;
  std::pair<index_t, std::uint64_t> last_;  // the last command
};

template <class Service>
class observer_of final : public service_observer {
 public:
  observer_of(service_findings& shared, std::string member, typename Service::machine& its, bool compares)
      : service_observer(shared, std::move(member), its, compares), machine_(its) {
    machine_.observer = this;
  }
  ~observer_of() override { machine_.observer = nullptr; }

 private:
  [[nodiscard]] std::optional<std::string> encoded_state() const override {
    if constexpr (!replicated::detail::has_snapshots<typename Service::state_type>) {
      const bool has_its_type = !replicated::detail::migrates<typename Service::state_type> ||
                                machine_.effective().version == machine_.own().version;
      if (has_its_type && !machine_.smaller(replicated::detail::service_part::state))
        return std::string(as_text(value_bytes(machine_.state()).view()));
    }
    return std::nullopt;
  }

  [[nodiscard]] std::string restored(const std::string& state) const override {
    using type = typename Service::state_type;
    if constexpr (!replicated::detail::has_snapshots<type> && std::move_constructible<type>) {
      try {
        if (const std::optional<type> again = read_value<type>(as_bytes(state)))
          return std::string(as_text(value_bytes(*again).view()));
      } catch (const std::exception&) {
        // The member that meets this reports it.
      }
    }
    return state;
  }

  typename Service::machine& machine_;
};

}  // namespace lockstep::sim::detail
