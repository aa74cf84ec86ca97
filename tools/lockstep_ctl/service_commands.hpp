// The commands of lockstep-ctl that call a raft::service with JSON, by the types that its members announce.
#pragma once

#include <lockstep/raft/client.hpp>
#include <lockstep/service/detail/calls.hpp>
#include <lockstep/service/service_shape.hpp>

#include <functional>
#include <string>

#include "commands.hpp"
#include "kit/json/json_values.hpp"

namespace lockstep::ctl {

/// Each prints its result, or throws exit_error.
class service_commands {
 public:
  /// @param given  must outlive this.
  service_commands(real::env& env, const arguments& given);

  awaitable<void> shape();
  awaitable<void> apply() { return call(raft::detail::service_part::apply); }
  awaitable<void> read() { return call(raft::detail::service_part::read); }
  awaitable<void> watch();

  /// Ends the session, of which a group allows only so many.
  awaitable<void> close() { return client_.close(); }

 private:
  using part_finder = std::function<const raft::detail::shape*()>;

  [[nodiscard]] duration left() const { return time_left(env_, deadline_); }
  [[nodiscard]] const raft::detail::shape* type_of(raft::detail::service_part is) const;
  [[nodiscard]] std::string encode(raft::detail::service_part use, const nlohmann::ordered_json& value,
                                   element_order order, const warning_handler& warn = {}) const;
  awaitable<void> fetch_types(std::uint32_t method);
  awaitable<void> call(raft::detail::service_part use);
  awaitable<replicated::group_answer> send(raft::detail::service_part use, std::string request);
  awaitable<nlohmann::ordered_json> decode(bytes_view bytes, const part_finder& type);
  awaitable<void> report_rejection(const raft::detail::rejection_view& it);

  real::env& env_;
  const arguments& given_;
  raft::client client_;
  time_point deadline_;
  raft::detail::service_shape types_;
};

}  // namespace lockstep::ctl
