// The function bodies of lockstep/service/detail/rules.hpp. See base/detail/linkage.hpp.
#pragma once

#include "lockstep/base/checksum.hpp"
#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/base/fields.hpp"
#include "lockstep/service/detail/rules.hpp"
#include "lockstep/state/reports.hpp"

#include <algorithm>

namespace lockstep::replicated::detail {

LOCKSTEP_DECL service_rules::service_rules(service_shape own, std::vector<std::uint8_t> retired, service_past past)
    : own_(std::move(own)), retired_(std::move(retired)), oldest_version_(past.oldest_version) {
  if (past.previous_state) {
    previous_shape_ = own_.with_state(*past.previous_state);
    previous_shape_->version = past.previous_version;
  }
  agree({});
}

LOCKSTEP_DECL service_rules::~service_rules() = default;

LOCKSTEP_DECL void service_rules::agree(const std::string& text) {
  std::optional<service_shape> next = service_shape::parse(text);
  if (!next && !text.empty()) throw apply_failed(0, "the group's types are described by a later release of lockstep");
  if (next) require_code_for(next->version);
  const service_shape& mine =
      previous_shape_ && (!next || next->version <= previous_shape_->version) ? *previous_shape_ : own_;
  if (const std::string why = next ? why_unfit(mine, *next) : ""; !why.empty()) throw apply_failed(0, why);
  agreed_ = std::move(next);
  effective_ = agreed_ ? common_part(mine, *agreed_) : mine;
  version_ = agreed_ ? agreed_->version : 0;
  runs_timers_ = agreed_ && effective_.find(service_part::timers);
  std::string described = effective_.text(with_names::no);
  is_narrowed_ = described != mine.text(with_names::no);
  // A state that writes its own snapshots may change their format with any edit.
  if (!own_.find(service_part::state)) described += own_.text(with_names::no);
  format_ = xxh3_64(as_bytes(described));
}

LOCKSTEP_DECL void service_rules::require_code_for(unsigned wanted) const {
  if (wanted >= oldest_version_) return;
  throw apply_failed(0, "this data is of version " + std::to_string(wanted) +
                            ", and this program's oldest_version is " + std::to_string(oldest_version_) +
                            ": upgrade it with an earlier release first");
}

LOCKSTEP_DECL const part_shape* service_rules::find_smaller(service_part is, std::uint8_t number) const noexcept {
  const part_shape* const found = effective_.find(is, number);
  if (!found) return nullptr;
  const part_shape& whole = *active().find(is, number);
  return is_alike(found->value, whole.value) && is_alike(found->answer, whole.answer) ? nullptr : found;
}

// A value that does not fit, such as a new alternative of a variant, stays whole. The comparison of results reveals it.
LOCKSTEP_DECL void service_rules::narrow_tail(byte_buffer& in, std::size_t begin, const shape& as) {
  byte_buffer shorter;
  if (narrow(in.view().subspan(begin), as, shorter) != narrowed::shortened) return;
  in.resize(begin);
  in.append(shorter.view());
}

// --- rejections: | verdict u8 | has a reason u8 | reason (u32 length and bytes) | text, up to the end |

LOCKSTEP_DECL void service_rules::write_rejection(byte_buffer& to, std::size_t begin, std::string_view text,
                                                  const byte_buffer* reason) const {
  const part_shape* const type = reason ? effective_.find(service_part::rejection) : nullptr;
  byte_buffer kept;
  if (type) {
    kept.append(reason->view());
    narrow_tail(kept, 0, type->value);
  }
  to.resize(begin);
  field_writer(to).number(static_cast<std::uint8_t>(service_verdict::rejected));
  field_writer(to).number(static_cast<std::uint8_t>(type ? 1 : 0)).text(as_text(kept.view()));
  to.append(as_bytes(text));
}

LOCKSTEP_DECL bytes_view service_rules::compared_part(bytes_view result) noexcept {
  field_reader from(result);
  if (from.number<std::uint8_t>() != static_cast<std::uint8_t>(service_verdict::rejected)) return result;
  (void)from.number<std::uint8_t>();
  (void)from.text();
  return result.first(result.size() - from.left());
}

LOCKSTEP_DECL bool service_rules::must_reject(index_t index) const noexcept {
  return std::find(rejected_records.begin(), rejected_records.end(), index) != rejected_records.end();
}

// --- commands

LOCKSTEP_DECL std::string service_rules::why_unknown(bytes_view command, const service_shape& by) {
  const std::string title = by.title_of(service_part::apply, command);
  const part_shape* const known =
      command.empty() ? nullptr : by.find(service_part::apply, static_cast<std::uint8_t>(command.front()));
  if (!known) return title + " is unknown";
  byte_buffer fitting;
  if (narrow(command.subspan(1), known->value, fitting) != narrowed::shortened) {
    return title + " is not a valid " + text_of(known->value);
  }
  return title + " has " + std::to_string(command.size() - 1 - fitting.size()) + " unknown bytes";
}

LOCKSTEP_DECL void service_rules::retire_in(service_shape& allowed) const {
  std::erase_if(allowed.parts, [this](const part_shape& each) {
    return each.is == service_part::apply && std::find(retired_.begin(), retired_.end(), each.number) != retired_.end();
  });
}

LOCKSTEP_DECL std::string service_rules::why_refused(bytes_view command, const service_shape& allowed,
                                                     bool is_all) const {
  try {
    if (std::string why; !can_decode(command, &why)) {
      return why_unknown(command, own_) + " on the leader" + (why.empty() ? "" : ": " + why);
    }
  } catch (const std::exception& error) {  // of a parser in a value_as::from()
    return own_.title_of(service_part::apply, command) + " cannot be decoded on the leader: " + error.what();
  }
  if (is_all) return {};
  const part_shape* const known = allowed.find(service_part::apply, static_cast<std::uint8_t>(command.front()));
  byte_buffer unused;
  if (known && narrow(command.subspan(1), known->value, unused) == narrowed::unchanged) return {};
  return own_.title_of(service_part::apply, command) + " is retired, or not every member has all of it yet";
}

}  // namespace lockstep::replicated::detail
