// The commands of `cityhall`.
#pragma once

#include "cityhall/protocol.hpp"
#include "kit/exit_codes.hpp"
#include "kit/load/options.hpp"
#include "kit/output.hpp"

#include <lockstep/base/address.hpp>
#include <lockstep/env/env.hpp>
#include <lockstep/log/options.hpp>
#include <lockstep/service/operator_rule.hpp>

#include <optional>
#include <string>
#include <vector>

namespace lockstep::cityhall {

/// `leader` and `replica`.
struct node_command {
  std::string data_dir;
  std::string host = "127.0.0.1";
  std::optional<std::uint16_t> port;
  std::optional<std::uint16_t> replication_port;
  std::optional<std::uint16_t> http;
  replicated::operator_rule operators;
  sync_policy sync = sync_policy::always;
  std::uint64_t snapshot_every = 1'000'000;
  std::uint64_t retain_bytes = std::uint64_t{1} << 30;
  std::uint64_t segment_bytes = std::uint64_t{64} << 20;

  std::vector<address> leaders;  ///< empty: this is the leader
  std::uint64_t id = 2;
  std::string on_divergence = "repair";
  examples::output_format status_format = examples::output_format::text;
};
examples::exit_code run_node(const node_command& command);
/// Prints the state of a replica's directory, whether the replica runs or not.
examples::exit_code show_status(const node_command& command);

struct verify_command {
  std::string first;  ///< data directories
  std::string second;
};
examples::exit_code verify_directories(const verify_command& command);

struct client_command {
  address addr{"127.0.0.1", 7878};
  std::chrono::nanoseconds timeout = std::chrono::seconds(5);
  examples::output_format format = examples::output_format::text;
  bool raw = false;
  bool forces = false;
  std::string key;
  std::string value;
  std::string file;  ///< get: where the value goes; empty: it is printed
  std::uint64_t limit = 0;
  position min_position;
  load::options bench;
};
/// Asks the node at command.addr, and prints its answer.
examples::exit_code run_client(const client_command& command, method which);
/// Measures the leader at command.addr; see load::bench().
examples::exit_code run_bench(const client_command& command);

}  // namespace lockstep::cityhall
