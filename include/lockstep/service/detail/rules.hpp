// service_rules: the part of a service's machine that does not depend on its types. It holds the program's shape and
// the one that the group has agreed on. Pure.
//
// A member encodes results, changes and snapshots in the *effective* shape, the part that both have. So members of two
// versions make the same bytes, and the new fields of the state begin at one record on all of them.
#pragma once

#include "lockstep/base/ids.hpp"
#include "lockstep/service/service_shape.hpp"

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <vector>

namespace lockstep::replicated::detail {

/// What a program keeps of its earlier versions.
struct service_past {
  unsigned oldest_version = 0;  ///< it has no code for earlier ones
  std::optional<shape> previous_state;
  unsigned previous_version = 0;  ///< the last one with that state
};

class service_rules {
 public:
  service_rules(const service_rules&) = delete;
  service_rules& operator=(const service_rules&) = delete;

  /// Takes the text that the group has agreed on; empty: none yet. @throws apply_failed if this program does not fit
  /// it.
  void agree(const std::string& text);

  [[nodiscard]] const service_shape& own() const noexcept { return own_; }
  /// Null until the group has agreed on a shape.
  [[nodiscard]] const service_shape* agreed() const noexcept { return agreed_ ? &*agreed_ : nullptr; }
  [[nodiscard]] const service_shape& effective() const noexcept { return effective_; }
  [[nodiscard]] std::uint64_t compared_format() const noexcept { return format_; }
  /// Leaves out the text of a rejection, which a later version may reword.
  static bytes_view compared_part(bytes_view result) noexcept;

  /// The effective shape of a part, if it is smaller than the program's. Otherwise null.
  [[nodiscard]] const part_shape* smaller(service_part is, std::uint8_t number = 0) const noexcept {
    return is_narrowed_ ? find_smaller(is, number) : nullptr;
  }
  /// Narrows the value that begins at `begin` and ends `in`.
  static void narrow_tail(byte_buffer& in, std::size_t begin, const shape& as);

  // --- on the leader

  /// Removes the retired requests.
  void retire_in(service_shape& allowed) const;
  /// Why this command must not enter the log. Empty: it may. @param is_all  whether `allowed` is the program's shape.
  [[nodiscard]] std::string why_refused(bytes_view command, const service_shape& allowed, bool is_all) const;
  [[nodiscard]] virtual std::optional<std::uint64_t> next_deadline_ns() const = 0;

  std::vector<index_t> rejected_records;  ///< see member_options
  index_t unsaved_upgrade = 0;  ///< the record that has raised the version, until the member asks for a snapshot
  position read_at;             ///< the member sets these two before each read
  std::uint64_t read_time_ns = 0;
  [[nodiscard]] unsigned version() const noexcept { return version_; }

 protected:
  service_rules(service_shape own, std::vector<std::uint8_t> retired, service_past past);
  virtual ~service_rules();

  [[nodiscard]] virtual bool can_decode(bytes_view command, std::string* refusal) const = 0;
  [[nodiscard]] bool runs_timers() const noexcept { return runs_timers_; }
  /// Whether the group's state still has the previous type.
  [[nodiscard]] bool is_before_migration() const noexcept {
    return previous_shape_ && version_ <= previous_shape_->version;
  }
  /// The program's shape, with the type that the state has now.
  [[nodiscard]] const service_shape& active() const noexcept { return is_before_migration() ? *previous_shape_ : own_; }
  /// @throws apply_failed if the program has dropped the code of that version.
  void require_code_for(unsigned wanted) const;
  void warn(const std::string& text) const {
    if (on_warning_) on_warning_(text);
  }
  void send_warnings_to(std::function<void(const std::string&)> receiver) { on_warning_ = std::move(receiver); }
  [[nodiscard]] bool must_reject(index_t index) const noexcept;
  /// Says why a command cannot be decoded as a request of `by`.
  [[nodiscard]] static std::string why_unknown(bytes_view command, const service_shape& by);
  /// Replaces the result that begins at `begin`. @param reason  encoded; null if it has none.
  void write_rejection(byte_buffer& to, std::size_t begin, std::string_view text, const byte_buffer* reason) const;

 private:
  [[nodiscard]] const part_shape* find_smaller(service_part is, std::uint8_t number) const noexcept;

  const service_shape own_;
  const std::vector<std::uint8_t> retired_;
  const unsigned oldest_version_;
  std::optional<service_shape> previous_shape_;
  std::function<void(const std::string&)> on_warning_;
  std::optional<service_shape> agreed_;
  service_shape effective_;
  std::uint64_t format_ = 0;
  unsigned version_ = 0;
  bool is_narrowed_ = false;
  bool runs_timers_ = false;
};

}  // namespace lockstep::replicated::detail

#ifndef LOCKSTEP_SEPARATE_COMPILATION
#include "lockstep/service/detail/rules_impl.hpp"
#endif
