// live_ctl restore --to: copies an earlier state to a directory of this machine.
#include "kit/data_directory.hpp"
#include "live_files/ctl.hpp"
#include "live_files/posix_folder.hpp"
#include "live_files/reading.hpp"
#include "live_files/work_queue.hpp"

#include <fmt/format.h>

#include <filesystem>

namespace lockstep::live_files {
namespace {

using namespace examples;

// Together they stay below the 256 requests that a node takes from one connection.
constexpr std::size_t most_open_files = 96;
constexpr std::size_t most_requested_blocks = 128;

/// A requested block costs no memory here, so TCP alone sets the pace.
struct content_source {
  rpc_peer& node;
  duration limit;
  wait_list has_room;
  std::size_t requested = 0;
};

/// @return whether the node has served the right content.
awaitable<bool> fetch(content_source& from, const item& is, file_ptr into) {
  into->resize(0);
  bool is_served = true;
  const numbered_job fetch_block = [&](std::size_t number) -> awaitable<void> {
    if (!is_served) co_return;
    while (from.requested == most_requested_blocks) {
      const std::error_code cancelled = co_await from.has_room.wait();
      if (cancelled) throw std::system_error(cancelled);
    }
    const std::uint64_t at = std::uint64_t{number} * block_bytes;
    const byte_buffer request = value_bytes(content_request{is.hash.low, is.hash.high, at});
    const std::size_t size = std::min<std::uint64_t>(block_bytes, is.size - at);
    byte_buffer answer;
    ++from.requested;
    const rpc_status status = co_await from.node.call(content_method, request.view(), answer, from.limit);
    --from.requested;
    from.has_room.notify_one();
    is_served = is_served && status.ok() && answer.size() >= size;
    if (is_served && !is_zeros(answer.view().first(size))) into->write(at, answer.view().first(size));
  };
  co_await run_overlapped((is.size + block_bytes - 1) / block_bytes, most_requested_blocks, fetch_block);
  if (!is_served) co_return false;
  into->resize(is.size);
  const std::optional<file_digest> written = co_await digest_of(into, is.size);
  co_return written && written->hash == is.hash;
}

/// @return why the file is not there; empty if it is.
awaitable<std::string> copy_file(content_source& from, const std::string& path, const item& is, folder& to) {
  const file_ptr file = to.create(path);
  bool is_whole = co_await fetch(from, is, file);
  hold_answer held;
  const byte_buffer request = value_bytes(wanted_content{is.hash, is.size, path, is.author});
  while (!is_whole && !held.is_held && held.trouble.empty()) {  // the node gets it from the others
    const byte_buffer answer = co_await ask(from.node, hold_method, request.view(), from.limit);
    held = decoded<hold_answer>(answer.view());
  }
  if (held.is_held) is_whole = co_await fetch(from, is, file);
  if (is_whole) {
    to.set_attributes(path, is);
    co_return std::string();
  }
  (void)to.erase(path);
  co_return held.is_held ? std::string("it changed while it was read") : held.trouble;
}

/// @return the paths of the files that are not there, and why.
awaitable<std::map<std::string, std::string>> copy_files(rpc_peer& node, const tree::items& all, folder& to,
                                                         duration limit) {
  node.extend_timeouts(limit);
  const auto executor = co_await this_coro::executor;
  content_source from{node, limit, wait_list(executor)};
  std::map<std::string, std::string> failed;
  auto next = all.begin();
  const numbered_job copy_next = [&](std::size_t) -> awaitable<void> {
    const auto one = next++;
    if (one->second.kind != item_kind::file) co_return;
    const std::string trouble = co_await copy_file(from, one->first, one->second, to);
    if (!trouble.empty()) failed[one->first] = trouble;
  };
  co_await run_overlapped(all.size(), most_open_files, copy_next);
  co_return failed;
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
  for (const auto& [path, is] : all.items) {
    if (!is_path(path)) throw std::system_error(errc::malformed);
    if (is.kind == item_kind::folder) to->make_folder(path);
    if (is.kind == item_kind::link) to->make_link(path, is.target);
  }
  const auto failed = co_await copy_files(*node, all.items, *to, command.restore_timeout);
  for (const auto& [path, why] : failed) write_out(escape(path) + ": not restored, " + escape(why) + "\n");
  const std::size_t copied = all.items.size() - failed.size();
  for (auto each = all.items.rbegin(); each != all.items.rend(); ++each) {  // last, since a folder may be read-only
    if (each->second.kind == item_kind::folder) to->set_attributes(each->first, each->second);
  }
  if (copied != all.items.size()) code = exit_code::negative;
  write_out(
      fmt::format("copied {} {} of index {} to {}\n", copied, copied == 1 ? "path" : "paths", all.at, command.to));
}

}  // namespace lockstep::live_files
