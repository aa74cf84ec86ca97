// The commands of lockstep-ctl. Each prints its result, or throws exit_error.
#pragma once

#include <lockstep/env/real.hpp>
#include <lockstep/raft/client.hpp>

#include <string>
#include <vector>

#include "common/exit_codes.hpp"
#include "common/output.hpp"

namespace lockstep::ctl {

struct arguments {
  std::vector<address> endpoints;
  std::string cluster;
  duration timeout = std::chrono::seconds(30);
  examples::output_format output = examples::output_format::text;

  node_id node = 0;
  node_id old_node = 0;
  address at;
  std::string backup;
  std::string data_dir;
};

class commands {
 public:
  /// @param given  must outlive this.
  commands(real::env& env, const arguments& given)
      : env_(env), given_(given), deadline_(saturating_add(env.now(), given.timeout)) {}

  awaitable<void> status();
  awaitable<void> members();
  awaitable<void> add();
  awaitable<void> promote();
  awaitable<void> remove();
  awaitable<void> replace();
  awaitable<void> transfer();
  awaitable<void> verify();
  awaitable<void> back_up();
  awaitable<void> restore();

 private:
  /// A member's answer, or why there is none.
  struct reply {
    byte_buffer result;
    rpc_status status;
    std::string trouble;
  };

  [[nodiscard]] duration left() const;
  [[nodiscard]] raft::client_options client_options() const;
  awaitable<reply> call(address at, std::uint32_t method, duration limit);
  awaitable<raft::group_view> find_group();
  awaitable<raft::member_view> look_at(address at);
  awaitable<void> check_newcomer();
  awaitable<void> change(raft::change_type type, node_id node, std::string at);
  void print_done(const std::string& text) const;

  real::env& env_;
  const arguments& given_;
  const time_point deadline_;
};

}  // namespace lockstep::ctl
