// sharded_kv backup and restore. A backup has one folder for each shard, which is a backup as lockstep-ctl takes it.
#include "client.hpp"
#include "kit/converse.hpp"
#include "kit/data_directory.hpp"
#include "program.hpp"

#include <lockstep/raft/client.hpp>
#include <lockstep/raft/host_options.hpp>
#include <lockstep/raft/recover.hpp>

#include <fmt/format.h>

#include <charconv>
#include <filesystem>

namespace lockstep::sharded_kv {
namespace {

using examples::exit_code;
using examples::exit_error;

std::string folder_in(const std::string& directory, std::uint32_t shard) {
  return file_paths::join(directory, raft::hosted_folder(shard));
}

[[noreturn]] void refuse(const std::string& why) {
  throw exit_error(exit_code::negative, why + "; nothing was changed");
}

awaitable<std::uint32_t> ask_for_shards(real::env& env, const command_line& given) {
  client<real::env> store(env, given.cluster, given.machines);
  std::string failures;
  for (const auto& each : given.machines) {
    try {
      const std::vector<node_id> leaders = co_await store.leaders(each.first, given.timeout);
      if (std::ranges::any_of(leaders, [](node_id leader) { return leader != 0; })) {
        co_return static_cast<std::uint32_t>(leaders.size());
      }
      failures += fmt::format("; machine {} knows no leader", each.first);
    } catch (const std::runtime_error& error) {
      failures += fmt::format("; machine {}: {}", each.first, error.what());
    }
  }
  throw exit_error(exit_code::unreachable, "no backup was taken" + failures);
}

awaitable<void> back_up_shards(real::env& env, const command_line& given) {
  const std::uint32_t shards = co_await ask_for_shards(env, given);
  const std::string backup = examples::open_data_directory(given.backup).path;
  std::vector<address> machines;
  for (const auto& each : given.machines) machines.push_back(each.second);
  rpc_client members(env,
                     rpc_client_options(machines, replicated::client_purpose, host_cluster(given.cluster, shards)));
  for (std::uint32_t shard = 0; shard < shards; ++shard) {
    const byte_buffer request = value_bytes(replicated::operator_request{raft::backup_method, {}, shard, {}});
    raft::detail::backup_taker<real::env> taker(env, members, folder_in(backup, shard));
    (void)co_await taker.run(saturating_add(env.now(), given.timeout), raft::operator_backup_method, request.view());
  }
  examples::write_out(examples::escape(fmt::format("{} has all {} shards", given.backup, shards)) + "\n");
}

/// Checks that the backup has each shard of this store in its own folder. @return their number.
std::uint32_t count_shards(real::env& env, const command_line& given) {
  std::uint32_t shards = 1;  // until the first name has told
  for (std::uint32_t shard = 0; shard < shards; ++shard) {
    const std::string folder = folder_in(given.backup, shard);
    const auto name = raft::detail::read_backup_name(env, folder);
    if (!name) refuse(folder + " holds no backup that names its shard");
    const std::string& found = name->cluster;
    if (const std::size_t in = found.rfind(" in "); shard == 0 && in != std::string::npos) {
      (void)std::from_chars(found.data() + in + 4, found.data() + found.size(), shards);
    }
    const std::string wanted = raft::hosted_cluster(host_cluster(given.cluster, shards), shard);
    if (found != wanted) refuse(fmt::format("{} is a backup of '{}', not of '{}'", folder, found, wanted));
  }
  return shards;
}

awaitable<void> restore_shards(real::env& env, const command_line& given) {
  const std::uint32_t shards = count_shards(env, given);
  const examples::data_directory data = examples::open_data_directory(data_directory_of(given));
  const auto lock = raft::lock_node_directory(env, data.path);
  if (!data.is_new) refuse(data.path + " is not empty");
  // A machine would found the missing shards empty.
  const std::string marker = file_paths::join(data.path, unfinished_restore);
  error_code ec = co_await replace_file(env, marker, as_bytes("The restore of this directory has not ended.\n"));
  if (ec) throw system_error(ec, "cannot write " + marker);
  for (std::uint32_t shard = 0; shard < shards; ++shard) {
    raft::recovery_options options;
    options.cluster = raft::hosted_cluster(host_cluster(given.cluster, shards), shard);
    options.id = given.id;
    options.directory = folder_in(data.path, shard);
    options.log = raft::host_options().group.log;
    try {
      (void)co_await raft::restore_group(env, folder_in(given.backup, shard), options);
    } catch (const system_error&) {
      if (!std::filesystem::exists(folder_in(data.path, 0))) env.remove(marker, ec);  // nothing is written yet
      throw;
    }
  }
  env.remove(marker, ec);
  if (ec) throw system_error(ec, "cannot remove " + marker);
  co_await sync_names(env, data.path);
  examples::write_out(fmt::format("machine {0} has all {1} shards; start it with --shards {1}\n", given.id, shards));
}

/// The library refuses a backup or a directory with invalid_argument.
awaitable<void> with_refusals(awaitable<void> command) {
  try {
    co_await std::move(command);
  } catch (const system_error& error) {
    if (error.code() != std::errc::invalid_argument) throw;
    const std::string_view text = error.what();
    throw exit_error(exit_code::negative, std::string(text.substr(0, text.rfind(": " + error.code().message()))));
  }
}

}  // namespace

exit_code back_up(const command_line& given) {
  examples::run_client([&](real::env& env) { return with_refusals(back_up_shards(env, given)); });
  return exit_code::ok;
}

exit_code restore(const command_line& given) {
  examples::run_client([&](real::env& env) { return with_refusals(restore_shards(env, given)); });
  return exit_code::ok;
}

}  // namespace lockstep::sharded_kv
