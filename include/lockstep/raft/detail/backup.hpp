// The client's side of a backup: see basic_client::back_up(). docs/formats.md has the directory's layout.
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
#include "lockstep/storage/commit_file.hpp"

#include <algorithm>
#include <memory>
#include <optional>
#include <string>
#include <utility>

namespace lockstep::raft::detail {

/// The first item of backup_method. As its arguments, it says what a broken transfer has delivered.
struct backup_head {
  snapshot_id id;
  group_id group = 0;
  std::uint64_t log_time = 0;
  std::uint64_t skipped = 0;  ///< bytes of the snapshot, or records of the log, that the client has already

  [[nodiscard]] bool is_of_log() const noexcept { return id.bytes == 0; }

  [[nodiscard]] byte_buffer encode() const {
    byte_buffer to;
    field_writer(to).at(id.at).number(id.bytes).number(id.checksum).number(group).number(log_time).number(skipped);
    return to;
  }
  static backup_head decode(bytes_view bytes) {
    field_reader from(bytes);
    backup_head head;
    head.id.at = from.at();
    head.id.bytes = from.number<std::uint64_t>();
    head.id.checksum = from.number<std::uint64_t>();
    head.group = from.number<group_id>();
    head.log_time = from.number<std::uint64_t>();
    if (!from.good()) throw system_error(errc::malformed, "cannot decode the head of a backup");
    const auto count = from.number<std::uint64_t>();
    if (from.good()) head.skipped = count;  // earlier releases send none
    return head;
  }
  static backup_head of_request(bytes_view arguments) { return arguments.empty() ? backup_head() : decode(arguments); }
};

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
    if (std::find(names.begin(), names.end(), hard_state_format::file_name) != names.end()) refuse("a node");
    has_log_ = std::find(names.begin(), names.end(), "log") != names.end();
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
    if (head.is_of_log() ? old.has_value() : has_log_) refuse(foreign_backup);
    if (head.skipped != 0) {
      const bool continues = head.skipped == delivered_.skipped && (head.is_of_log() || head.id == delivered_.id);
      if (!continues) throw system_error(errc::malformed, "the member continues another backup");
      furthest_ = head.skipped;
    }
    if (head.is_of_log()) co_return co_await receive_log(items, head);
    if (old && ((old->group != head.group && old->group != 0) || old->id.at.index > head.id.at.index)) {
      refuse(foreign_backup);
    }
    if (head.skipped == 0) file_.reset();
    if (!file_) file_ = co_await store_->receive(head.id);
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

  awaitable<void> note(const backup_head& head) {
    time_->note(head.id.at, head.log_time);
    const error_code ec = co_await time_->sync();
    if (ec) throw system_error(ec, "cannot sync " + file_paths::join(directory_, commit_format::file_name));
  }

  // Committed records never change, so a later backup extends the log of an earlier one.
  awaitable<std::optional<snapshot_info>> receive_log(basic_rpc_stream<Env>& items, const backup_head& head) {
    const std::string path = file_paths::join(directory_, "log");
    const auto opened = co_await basic_append_log<Env>::open(env_, path);
    if (!opened.log) throw system_error(errc::corrupt, path + ": " + opened.report.reason);
    position received = opened.log->position_at(head.skipped).value_or(opened.log->base());
    co_await lockstep::detail::close_on_failure(extend(*opened.log, items, head.id.at, received), opened.log->close());
    co_await opened.log->close();
    delivered_ = backup_head();
    delivered_.id.at = received;
    delivered_.skipped = received.index;
    if (received != head.id.at) co_return std::nullopt;
    co_await note(head);
    snapshot_info stored;
    stored.id = head.id;
    stored.group = head.group;
    co_return stored;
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
  backup_head delivered_;  // by the last attempt
};

}  // namespace lockstep::raft::detail
