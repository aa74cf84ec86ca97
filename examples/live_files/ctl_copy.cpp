// live_ctl restore --to: copies an earlier state to a directory of this machine.
#include "kit/data_directory.hpp"
#include "live_files/content_hash.hpp"
#include "live_files/ctl.hpp"
#include "live_files/posix_folder.hpp"
#include "live_files/reading.hpp"

#include <fmt/format.h>

#include <filesystem>

namespace lockstep::live_files {
namespace {

using namespace examples;

/// @return whether the node has served the right content.
awaitable<bool> fetch(rpc_peer& node, const item& is, open_file& into, duration limit) {
  content_hasher hasher;
  into.resize(0);
  for (std::uint64_t at = 0; at < is.size; at += block_bytes) {
    const byte_buffer request = value_bytes(content_request{is.hash.low, is.hash.high, at});
    const std::size_t size = std::min<std::uint64_t>(block_bytes, is.size - at);
    byte_buffer answer;
    const rpc_status status = co_await node.call(content_method, request.view(), answer, limit);
    if (!status.ok() || answer.size() < size) co_return false;
    const bytes_view block = answer.view().first(size);
    hasher.add(block);
    if (!is_zeros(block)) into.write(at, block);
  }
  into.resize(is.size);
  co_return hasher.result() == is.hash;
}

/// @return why the file is not there; empty if it is.
awaitable<std::string> copy_file(rpc_peer& node, const std::string& path, const item& is, folder& to, duration limit) {
  const file_ptr file = to.create(path);
  bool is_whole = co_await fetch(node, is, *file, limit);
  hold_answer held;
  const byte_buffer request = value_bytes(wanted_content{is.hash, is.size, path, is.author});
  while (!is_whole && !held.is_held && held.trouble.empty()) {  // the node gets it from the others
    const byte_buffer answer = co_await ask(node, hold_method, request.view(), limit);
    held = decoded<hold_answer>(answer.view());
  }
  if (held.is_held) is_whole = co_await fetch(node, is, *file, limit);
  if (is_whole) {
    to.set_attributes(path, is);
    co_return std::string();
  }
  (void)to.erase(path);
  co_return held.is_held ? std::string("it changed while it was read") : held.trouble;
}

awaitable<listing_page> list_all(rpc_peer& node, const ctl_command& command) {
  listing_request asked{{command.path, command.at.index, command.at.time_ns}, ""};
  for (listing_page all;;) {
    const byte_buffer request = value_bytes(asked);
    const byte_buffer answer = co_await ask(node, listing_method, request.view(), command.timeout);
    auto page = decoded<listing_page>(answer.view());
    if (!page.refusal.empty()) throw exit_error(exit_code::negative, escape(page.refusal));
    asked.of.index = all.at = page.at;
    if (page.items.empty()) co_return all;
    asked.after = page.items.rbegin()->first;
    all.items.merge(page.items);
  }
}

/// A new directory is private, because the folders above the copied path may have been.
void prepare_target(const std::string& directory, const std::string& path) {
  namespace fs = std::filesystem;
  const bool is_new = !fs::exists(directory);
  (void)open_data_directory(directory);
  if (!fs::is_empty(directory))
    throw usage_error("--to " + directory + ": must be empty, so that nothing is overwritten");
  if (is_new) fs::permissions(directory, fs::perms::owner_all);
  fs::create_directories(fs::path(directory) / parent_of(path));
}

}  // namespace

awaitable<void> copy_earlier_files(real::env& env, const ctl_command& command, exit_code& code) {
  rpc_client client(env, command.connection_to(command.endpoints));
  const std::shared_ptr<rpc_peer> node = co_await choose_node(client, env.now() + command.timeout, true);
  const listing_page all = co_await list_all(*node, command);
  if (all.items.empty()) throw exit_error(exit_code::negative, fmt::format("nothing was there at index {}", all.at));
  prepare_target(command.to, command.path);
  asio::thread_pool syncing{1};
  const std::unique_ptr<folder> to = open_posix_folder(command.to, syncing);
  std::size_t copied = 0;
  for (const auto& [path, is] : all.items) {
    if (!is_path(path)) throw std::system_error(errc::malformed);
    std::string trouble;
    if (is.kind == item_kind::folder) to->make_folder(path);
    if (is.kind == item_kind::link) to->make_link(path, is.target);
    if (is.kind == item_kind::file) trouble = co_await copy_file(*node, path, is, *to, command.restore_timeout);
    copied += trouble.empty() ? 1U : 0U;
    if (!trouble.empty()) write_out(escape(path) + ": not restored, " + escape(trouble) + "\n");
  }
  for (auto each = all.items.rbegin(); each != all.items.rend(); ++each) {  // last, since a folder may be read-only
    if (each->second.kind == item_kind::folder) to->set_attributes(each->first, each->second);
  }
  if (copied != all.items.size()) code = exit_code::negative;
  write_out(
      fmt::format("copied {} {} of index {} to {}\n", copied, copied == 1 ? "path" : "paths", all.at, command.to));
}

}  // namespace lockstep::live_files
