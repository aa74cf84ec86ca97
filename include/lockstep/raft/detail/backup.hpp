// The client's side of a backup, under each engine: see basic_client::back_up(). docs/formats.md has the layout.
#pragma once

#include "lockstep/async/detail/close_on_failure.hpp"
#include "lockstep/base/fields.hpp"
#include "lockstep/base/values.hpp"
#include "lockstep/log/append_log.hpp"
#include "lockstep/log/detail/record_patch.hpp"
#include "lockstep/raft/hard_state_file.hpp"
#include "lockstep/raft/snapshot_store.hpp"
#include "lockstep/rpc/client.hpp"
#include "lockstep/service/group_calls.hpp"
#include "lockstep/state/detail/backup_format.hpp"
#include "lockstep/storage/commit_file.hpp"

#include <algorithm>
#include <memory>
#include <optional>
#include <string>
#include <utility>

namespace lockstep::raft::detail {

inline snapshot_id snapshot_id_of(const backup_head& head) { return {head.at, head.bytes, head.checksum}; }

/// Makes one backup. Thread safety: none.
template <environment Env>
class backup_taker {
 public:
  /// @param members  must outlive run().
  backup_taker(Env& env, basic_rpc_client<Env>& members, std::string directory)
      : env_(env), rpc_(&members), directory_(std::move(directory)) {}

  /// For another run() after one has timed out. It resumes the transfer.
  void turn_to(basic_rpc_client<Env>& members) noexcept { rpc_ = &members; }

  /// @param deadline  starts anew after a broken transfer that came further than those before it.
  /// @param method, arguments  of the request for the stream.
  awaitable<snapshot_info> run(time_point deadline, std::uint32_t method = backup_method, bytes_view arguments = {}) {
    const duration limit = deadline - env_.now();
    if (!store_) co_await open_directory();
    for (backoff pause(std::chrono::milliseconds(10), std::chrono::milliseconds(500));;) {
      const std::shared_ptr<basic_rpc_peer<Env>> member = co_await rpc_->connection(deadline);
      if (!member) throw system_error(errc::timed_out, "no member has sent a backup: " + rpc_->why_down());
      const address asked = rpc_->where();
      const byte_buffer request = next_request(method, arguments);
      const std::uint64_t delivered_before = delivered_.skipped;
      basic_rpc_stream<Env> items =
          co_await member->open_stream(method, request.view(), duration(0), lockstep::detail::stream_window::widest);
      const std::uint64_t before = furthest_;
      const std::optional<snapshot_info> whole = co_await receive(items);
      if (whole) {
        co_await store_->remove_older(1);
        co_return *whole;
      }
      if (items.status().code() == errc::remote_failure && items.status().remote_code() == refused_request) {
        throw system_error(generic_error(std::errc::invalid_argument), items.status().text());
      }
      if (furthest_ != before) deadline = saturating_add(env_.now(), limit);
      typename Env::timer timer(env_);
      timer.expires_at(std::min(deadline, env_.now() + pause.next(env_.random())));
      if (const error_code cancelled = co_await timer.wait()) throw system_error(cancelled, "backup");
      if (env_.now() >= deadline) {
        throw system_error(errc::timed_out, "no member has sent a backup: " + items.status().message());
      }
      if (delivered_.skipped != delivered_before && items.status().code() != errc::remote_failure) {
        rpc_->prefer(asked);  // no other member has that snapshot
      } else if (rpc_->where() == asked) {
        rpc_->go_on();
      }
    }
  }

 private:
  [[noreturn]] void refuse(const std::string& content) const {
    throw system_error(generic_error(std::errc::invalid_argument),
                       directory_ + " holds " + content + "; nothing was changed");
  }

  [[nodiscard]] byte_buffer next_request(std::uint32_t method, bytes_view arguments) const {
    byte_buffer request = delivered_.encode();
    if (method == backup_method) return request;
    operator_request wrapped = read_value<operator_request>(arguments).value();
    wrapped.arguments = as_text(request.view());
    request.clear();
    write_value(request, wrapped);
    return request;
  }

  awaitable<void> open_directory() {
    lock_ = lock_node_directory(env_, directory_);
    error_code ec;
    const std::vector<std::string> names = env_.list(directory_, ec);
    const auto has = [&names](std::string_view name) { return std::count(names.begin(), names.end(), name) != 0; };
    if (has(hard_state_format::file_name) || has("order") || has("identity")) refuse("a node");
    has_log_ = has("log");
    name_ = read_backup_name(env_, directory_);
    if (!ec) time_.emplace(env_, file_paths::join(directory_, commit_format::file_name));
    if (!ec) ec = co_await env_.sync_directory(directory_, sync_on::disk_thread);
    if (!ec) ec = co_await env_.sync_directory(file_paths::parent(directory_), sync_on::disk_thread);
    if (ec) throw system_error(ec, "cannot open " + directory_);
    store_ = co_await basic_snapshot_store<Env>::open(env_, file_paths::join(directory_, "snapshots"));
  }

  /// @return nothing if the stream has ended early.
  awaitable<std::optional<snapshot_info>> receive(basic_rpc_stream<Env>& items) {
    std::optional<bytes_view> item = co_await items.next();
    if (!item) co_return std::nullopt;
    const backup_head head = backup_head::decode(*item);
    const std::optional<snapshot_info> old = store_->newest();
    const bool is_of_raft = head.name.engine == lockstep::detail::way::raft;
    if (name_ && (head.is_named ? !name_->is_same_group(head.name) : name_->engine != head.name.engine)) {
      refuse(foreign_backup + (", " + name_->text()));
    }
    if (head.is_of_log() || !is_of_raft ? old.has_value() : has_log_) refuse(foreign_backup);
    if (head.skipped != 0) {
      const bool continues =
          head.skipped == delivered_.skipped && (head.is_of_log() || head.is_same_snapshot(delivered_));
      if (!continues) throw system_error(errc::malformed, "the member continues another backup");
      furthest_ = head.skipped;
    }
    if (head.is_of_log()) co_return co_await receive_log(items, head);
    if (!is_of_raft) co_return co_await receive_state(items, head);
    if (old && ((old->group != head.name.group && old->group != 0) || old->id.at.index > head.at.index)) {
      refuse(foreign_backup);
    }
    if (head.skipped == 0) file_.reset();
    if (!file_) file_ = co_await store_->receive(snapshot_id_of(head));
    delivered_ = head;
    for (std::uint64_t& end = delivered_.skipped; !file_->complete();) {
      item = co_await items.next();
      if (!item) co_return std::nullopt;
      end += item->size();
      furthest_ = std::max(furthest_, end);
      if (end > file_->offset()) co_await file_->write(file_->offset(), item->last(end - file_->offset()));
    }
    co_await note(head);
    const snapshot_info stored = co_await file_->finish();
    file_.reset();
    co_return stored;
  }

  // Outside Raft the snapshot is one file, with one check at its end.
  awaitable<std::optional<snapshot_info>> receive_state(basic_rpc_stream<Env>& items, const backup_head& head) {
    const std::string path = file_paths::join(directory_, backup_format::state_file);
    const std::string temporary = path + ".tmp";
    if (has_log_) refuse(foreign_backup);
    if (const auto old = map_file(env_, path)) {
      const bytes_view front = old->bytes().first(std::min<std::size_t>(old->bytes().size(), 32));
      const position older = position_of_state(lockstep::detail::readable_front(*old, front));
      if (older.index > head.at.index) refuse("a backup with more records than this group has");
    }
    if (head.skipped == 0) state_ = std::make_unique<basic_new_file<Env>>(env_, temporary);
    delivered_ = head;
    while (delivered_.skipped < head.bytes) {
      const std::optional<bytes_view> item = co_await items.next();
      if (!item) co_return std::nullopt;
      delivered_.skipped += item->size();
      furthest_ = std::max(furthest_, delivered_.skipped);
      co_await state_->write(*item);
    }
    co_await state_->flush();
    const auto received = map_file(env_, temporary);
    if (!received) throw system_error(errc::corrupt, temporary + " has been removed");
    const bool is_intact = co_await ends_with_its_check(*received);
    if (!is_intact) throw system_error(errc::corrupt, temporary + " does not match its check");
    co_await note(head);
    state_->rename(path);
    co_await sync_names(env_, directory_);
    co_return info_of(head);
  }

  static snapshot_info info_of(const backup_head& head) {
    snapshot_info stored;
    stored.id = snapshot_id_of(head);
    stored.group = head.name.group;
    return stored;
  }

  // Precedes the step that completes the backup.
  awaitable<void> note(const backup_head& head) {
    if (head.is_named && (!name_ || name_->group == 0)) {
      co_await write_backup_name(env_, directory_, head.name);
    }
    time_->note(head.at, head.log_time);
    const error_code ec = co_await time_->sync();
    if (ec) throw system_error(ec, "cannot sync " + file_paths::join(directory_, commit_format::file_name));
  }

  // Committed records never change, so a later backup extends the log of an earlier one.
  awaitable<std::optional<snapshot_info>> receive_log(basic_rpc_stream<Env>& items, const backup_head& head) {
    const std::string path = file_paths::join(directory_, "log");
    const auto opened = co_await basic_append_log<Env>::open(env_, path);
    if (!opened.log) throw system_error(errc::corrupt, path + ": " + opened.report.reason);
    position received = opened.log->position_at(head.skipped).value_or(opened.log->base());
    co_await lockstep::detail::close_on_failure(extend(*opened.log, items, head.at, received), opened.log->close());
    co_await opened.log->close();
    delivered_ = backup_head();
    delivered_.at = received;
    delivered_.skipped = received.index;
    if (received != head.at) co_return std::nullopt;
    co_await note(head);
    co_return info_of(head);
  }

  awaitable<void> extend(basic_append_log<Env>& log, basic_rpc_stream<Env>& items, position end, position& received) {
    if (log.last().index > end.index) refuse(foreign_backup);
    co_await lockstep::detail::verify_records(env_, log.directory(), log.base(), log.last().index);
    while (received.index < end.index) {
      const std::optional<bytes_view> item = co_await items.next();
      if (!item) co_return;
      record next;
      for (bytes_view rest = *item; !rest.empty(); rest = rest.subspan(log_format::record_bytes(next.payload.size()))) {
        if (log_codec::decode_record(rest, received, next) != log_codec::record_verdict::ok) co_return;
        received = next.position();
        furthest_ = std::max(furthest_, received.index);
        if (next.index == log.last().index && received != log.last()) refuse(foreign_backup);
        if (next.index <= log.last().index) continue;
        while (!log.has_room_for(log_format::record_bytes(next.payload.size()))) co_await log.make_room();
        (void)log.append(next.epoch, next.payload, next.kind);
      }
    }
    co_await log.sync();
  }

  static constexpr const char* foreign_backup = "the backup of another group";

  Env& env_;
  basic_rpc_client<Env>* rpc_;
  const std::string directory_;
  typename Env::file_lock lock_;
  bool has_log_ = false;
  std::uint64_t furthest_ = 0;  // of all attempts: bytes of a snapshot, or records of a log
  std::optional<basic_commit_file<Env>> time_;
  std::unique_ptr<basic_snapshot_store<Env>> store_;
  std::unique_ptr<typename basic_snapshot_store<Env>::receiver> file_;
  std::unique_ptr<basic_new_file<Env>> state_;
  std::optional<backup_name> name_;  // of the earlier backup in the directory
  backup_head delivered_;            // by the last attempt
};

}  // namespace lockstep::raft::detail
