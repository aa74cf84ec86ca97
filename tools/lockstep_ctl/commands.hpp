// The commands of lockstep-ctl. Each prints its result, or throws exit_error.
#pragma once

#include <lockstep/env/real.hpp>

#include <string>

#include "kit/exit_codes.hpp"
#include "kit/output.hpp"
#include "route.hpp"

namespace lockstep::ctl {

struct arguments : group_access {
  duration timeout = std::chrono::seconds(30);
  examples::output_format output = examples::output_format::text;

  node_id node = 0;
  node_id old_node = 0;
  address at;  ///< for restore it may be empty
  std::string backup;
  std::string data_dir;

  std::string request;
  std::optional<std::string> value;  ///< JSON, or "-" for standard input
  bool is_forced = false;
  bool is_stale = false;
  bool shows_units = false;
  std::string topic;
  std::optional<index_t> after;
};

/// At least 1 ms, so that a call is still tried.
duration time_left(const real::env& env, time_point deadline);
[[noreturn]] void refuse(const std::string& why);
/// @throws exit_error with the code for that failure.
void require_ok(const replicated::group_answer& answer);
void print_json(const nlohmann::ordered_json& of);

class commands {
 public:
  /// @param given  must outlive this.
  commands(real::env& env, const arguments& given)
      : env_(env), given_(given), route_(env, given), deadline_(saturating_add(env.now(), given.timeout)) {}

  awaitable<void> status();
  awaitable<void> members();
  awaitable<void> add();
  awaitable<void> promote();
  awaitable<void> remove();
  awaitable<void> replace();
  awaitable<void> transfer();
  awaitable<void> verify();
  awaitable<void> snapshot();
  awaitable<void> recover();
  awaitable<void> recover_voters();
  awaitable<void> back_up();
  awaitable<void> restore();

 private:
  [[nodiscard]] duration left() const { return time_left(env_, deadline_); }
  awaitable<replicated::group_view> find_group() { return route_.find_group(left()); }
  awaitable<std::optional<replicated::member_versions>> versions_at(address at);
  awaitable<std::string> foreign_endpoints(const std::vector<address>& shown);
  awaitable<void> require_changeable();
  awaitable<void> check_newcomer();
  awaitable<replicated::group_answer> try_change(replicated::change_type type, node_id node, std::string at);
  awaitable<void> change(replicated::change_type type, node_id node, std::string at);
  void print_done(const std::string& text) const;

  real::env& env_;
  const arguments& given_;
  route route_;
  const time_point deadline_;
};

}  // namespace lockstep::ctl
