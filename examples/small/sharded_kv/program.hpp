// The commands of the program sharded_kv, and their arguments.
#pragma once

#include "kit/exit_codes.hpp"
#include "kit/kv/kv_codec.hpp"
#include "kit/load/options.hpp"
#include "kit/output.hpp"

#include <lockstep/env/env.hpp>
#include <lockstep/service/operator_rule.hpp>

#include <map>
#include <optional>
#include <string>

namespace lockstep::sharded_kv {

struct command_line {
  std::string cluster = "sharded_kv";
  std::map<node_id, address> machines;

  // node
  node_id id = 0;
  std::string data_dir;
  std::uint32_t shards = 16;
  std::size_t threads = 1;
  std::optional<std::uint16_t> http;
  replicated::operator_rule operators;

  // the client's commands
  duration timeout = std::chrono::seconds(10);
  examples::output_format format = examples::output_format::text;
  std::string key;
  std::string value;
  std::string file;
  load::options bench;

  std::string backup;
};

/// A file in a data directory, for as long as `restore` has not written all shards.
inline constexpr const char* unfinished_restore = "restoring";

inline std::string data_directory_of(const command_line& given) {
  return given.data_dir.empty() ? "sharded_kv-" + std::to_string(given.id) : given.data_dir;
}

examples::exit_code run_node(const command_line& given);
examples::exit_code ask(const command_line& given, raft::kv::operation op);
examples::exit_code print_status(const command_line& given);
examples::exit_code bench(const command_line& given);
examples::exit_code back_up(const command_line& given);
examples::exit_code restore(const command_line& given);

}  // namespace lockstep::sharded_kv
