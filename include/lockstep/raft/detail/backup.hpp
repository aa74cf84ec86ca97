// The client's side of a backup: see basic_client::back_up(). docs/formats.md has the directory's layout.
#pragma once

#include "lockstep/base/fields.hpp"
#include "lockstep/raft/commit_file.hpp"
#include "lockstep/raft/group_calls.hpp"
#include "lockstep/raft/hard_state_file.hpp"
#include "lockstep/raft/snapshot_store.hpp"
#include "lockstep/rpc/client.hpp"

#include <algorithm>
#include <memory>
#include <optional>
#include <string>
#include <utility>

namespace lockstep::raft::detail {

/// The first item of backup_method.
struct backup_head {
  snapshot_id id;
  group_id group = 0;
  std::uint64_t log_time = 0;

  void encode(byte_buffer& to) const {
    field_writer(to).at(id.at).number(id.bytes).number(id.checksum).number(group).number(log_time);
  }
  static backup_head decode(bytes_view bytes) {
    field_reader from(bytes);
    backup_head head;
    head.id.at = from.at();
    head.id.bytes = from.number<std::uint64_t>();
    head.id.checksum = from.number<std::uint64_t>();
    head.group = from.number<group_id>();
    head.log_time = from.number<std::uint64_t>();
    if (!from.good()) throw std::system_error(errc::malformed, "cannot decode the head of a backup");
    return head;
  }
};

/// Makes one backup. Thread safety: none.
template <environment Env>
class backup_taker {
 public:
  backup_taker(Env& env, rpc_client_options members, std::string directory)
      : env_(env), rpc_(env, std::move(members)), directory_(std::move(directory)) {}

  awaitable<snapshot_info> run(time_point deadline) {
    co_await open_directory();
    for (backoff pause(std::chrono::milliseconds(10), std::chrono::milliseconds(500));;) {
      const std::shared_ptr<basic_rpc_peer<Env>> member = co_await rpc_.connection(deadline);
      if (!member) throw std::system_error(errc::timed_out, "no member has sent a backup: " + rpc_.why_down());
      const address asked = rpc_.where();
      basic_rpc_stream<Env> items = co_await member->open_stream(backup_method, {});
      const std::optional<snapshot_info> whole = co_await receive(items);
      if (whole) {
        co_await store_->remove_older(1);
        co_return *whole;
      }
      typename Env::timer timer(env_);
      timer.expires_at(std::min(deadline, env_.now() + pause.next(env_.random())));
      if (const std::error_code cancelled = co_await timer.wait()) throw std::system_error(cancelled, "backup");
      if (env_.now() >= deadline) {
        throw std::system_error(errc::timed_out, "no member has sent a backup: " + items.status().message());
      }
      if (rpc_.where() == asked) rpc_.go_on();
    }
  }

 private:
  [[noreturn]] void refuse(const std::string& content) const {
    throw std::system_error(std::make_error_code(std::errc::invalid_argument),
                            directory_ + " holds " + content + "; nothing was changed");
  }

  awaitable<void> open_directory() {
    lock_ = lock_node_directory(env_, directory_);
    std::error_code ec;
    const std::vector<std::string> names = env_.list(directory_, ec);
    if (std::find(names.begin(), names.end(), hard_state_format::file_name) != names.end()) refuse("a node");
    if (!ec) time_.emplace(env_, file_paths::join(directory_, commit_format::file_name));
    if (!ec) ec = co_await env_.sync_directory(directory_, sync_on::disk_thread);
    if (!ec) ec = co_await env_.sync_directory(file_paths::parent(directory_), sync_on::disk_thread);
    if (ec) throw std::system_error(ec, "cannot open " + directory_);
    store_ = co_await basic_snapshot_store<Env>::open(env_, file_paths::join(directory_, "snapshots"));
  }

  /// @return nothing if the stream has ended early.
  awaitable<std::optional<snapshot_info>> receive(basic_rpc_stream<Env>& items) {
    std::optional<bytes_view> item = co_await items.next();
    if (!item) co_return std::nullopt;
    const backup_head head = backup_head::decode(*item);
    if (const std::optional<snapshot_info> old = store_->newest()) {
      const bool is_foreign = old->group != head.group && old->group != 0;
      if (is_foreign || old->id.at.index > head.id.at.index) refuse("the backup of another group");
    }
    const auto file = co_await store_->receive(head.id);
    for (std::uint64_t end = 0; !file->complete();) {
      item = co_await items.next();
      if (!item) co_return std::nullopt;
      end += item->size();
      if (end > file->offset()) co_await file->write(file->offset(), item->last(end - file->offset()));
    }
    time_->note(head.id.at, head.log_time);
    const std::error_code ec = co_await time_->sync();
    if (ec) throw std::system_error(ec, "cannot sync " + file_paths::join(directory_, commit_format::file_name));
    const snapshot_info stored = co_await file->finish();
    co_return stored;
  }

  Env& env_;
  basic_rpc_client<Env> rpc_;
  const std::string directory_;
  typename Env::file_lock lock_;
  std::optional<basic_commit_file<Env>> time_;
  std::unique_ptr<basic_snapshot_store<Env>> store_;
};

}  // namespace lockstep::raft::detail
