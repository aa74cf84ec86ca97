// service_shape: the version of a service and the shapes of all its types, and the rules by which a group's members
// agree on them. Pure. docs/changing.md explains the rules, and docs/formats.md has the grammar of the text:
//
//   version 2
//   state {all:map<string,i64>}
//   apply 0 deposit:{who:string,amount:i64} i64
//   read 1 balance:{who:string} i64
#pragma once

#include "lockstep/base/ids.hpp"
#include "lockstep/service/shape.hpp"

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace lockstep::replicated::detail {

/// The first byte of a result.
enum class service_verdict : std::uint8_t { answered = 0, unknown_request = 1, rejected = 2 };

enum class service_part : std::uint8_t { state, change, rejection, timers, apply, read };

struct part_shape {
  service_part is = service_part::state;
  std::uint8_t number = 0;  ///< of a request
  shape value;              ///< a request's has the name of its type
  shape answer;             ///< of a request

  /// Such as "request 4 (transfer)".
  [[nodiscard]] std::string title() const;
};

struct service_shape {
  unsigned version = 0;
  std::vector<part_shape> parts;  ///< in the order of `is`, then of `number`

  void add(service_part is, std::uint8_t number, std::string name, shape value, shape answer);
  [[nodiscard]] const part_shape* find(service_part is, std::uint8_t number = 0) const noexcept;
  /// A copy whose state, if it has one, has that shape.
  [[nodiscard]] service_shape with_state(const shape& state) const;
  /// The title of the request in `bytes`, even if it is unknown.
  [[nodiscard]] std::string title_of(service_part is, bytes_view bytes) const;

  [[nodiscard]] std::string text(with_names names = with_names::yes) const;
  /// @return nothing unless `text` is a result of text().
  static std::optional<service_shape> parse(std::string_view text);
};

/// Like the functions of service/shape.hpp. A service may also grow by parts, and by its version.
std::string conflict_between(const service_shape& own, const service_shape& other);
std::string conflict_in(const part_shape& part, const service_shape& own, const service_shape& other);
service_shape common_part(const service_shape& one, const service_shape& other);
service_shape combined(const service_shape& one, const service_shape& other);

/// Why a program with the shape `own` cannot serve a group that has agreed on `agreed`. Empty: it can.
std::string why_unfit(const service_shape& own, const service_shape& agreed);

/// What a leader concludes from the shapes that its members announce.
struct shape_plan {
  service_shape allowed;  ///< what every connected member can apply
  std::string blocked;    ///< why no request is allowed; empty: those in `allowed` are
  std::string next;       ///< the text that the group should agree on now; empty: none
};

/// @param agreed  null if the group has not agreed on a shape yet.
/// @param others  the connected members' announcements.
/// @param are_all  whether `others` speaks for every other member.
shape_plan plan_shapes(const service_shape& own, const service_shape* agreed,
                       const std::vector<std::pair<node_id, std::string>>& others, bool are_all);

}  // namespace lockstep::replicated::detail

#ifndef LOCKSTEP_SEPARATE_COMPILATION
#include "lockstep/service/detail/service_shape_impl.hpp"
#endif
