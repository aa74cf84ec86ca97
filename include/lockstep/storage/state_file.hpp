// state_file: the few words that a node must make durable before it sends anything, such as a term and a vote. The file
// also records which node owns the directory.
#pragma once

#include "lockstep/base/bytes.hpp"
#include "lockstep/base/errors.hpp"
#include "lockstep/base/paths.hpp"
#include "lockstep/env/env.hpp"
#include "lockstep/storage/node_directory.hpp"
#include "lockstep/storage/state_format.hpp"

#include <algorithm>
#include <array>
#include <cassert>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace lockstep::node_storage {

/// Stores the few words that a node must make durable before it sends anything, such as a term and a vote.
///
/// @code
/// auto file = co_await basic_state_file<real::env, ballot>::open(env, "/var/lib/me", identity);
/// ... file->state() ...                              // the last acknowledged state, or a later one
/// co_await file->write(*effects.persist);            // then send
/// @endcode
///
/// storage/state_format.hpp has the format, and state_layout, which each kind of state specialises.
///
/// Limits. It does not detect a write that the disk acknowledged and then lost. It takes no lock: hold
/// lock_node_directory().
///
/// Thread safety: none; use it on the environment's executor only.
template <environment Env, class State>
class basic_state_file {
  struct passkey {};

 public:
  /// Opens the file in `directory` and makes its content durable. Creates the file, with `identity`, if the directory
  /// is missing (its parent must exist) or holds none of a node's files. An existing file keeps its group and founders.
  /// @param env  must outlive the file.
  /// @throws system_error: wrong_cluster or wrong_node, whose text names both; corrupt, and nothing was changed; or
  ///   the file system's error.
  /// Cancellation: not honoured once a sync has begun.
  static awaitable<std::unique_ptr<basic_state_file>> open(Env& env, std::string directory, node_identity identity,
                                                           sync_on thread = sync_on::disk_thread);

  /// Only open() can call this.
  basic_state_file(passkey, std::string directory, node_identity identity, sync_on thread)
      : directory_(std::move(directory)),
        identity_(std::move(identity)),
        where_(thread),
        shared_(std::make_shared<shared>()) {}
  basic_state_file(const basic_state_file&) = delete;
  basic_state_file& operator=(const basic_state_file&) = delete;

  /// The last durable state.
  [[nodiscard]] const State& state() const noexcept { return state_; }
  /// The directory's owner. For an existing file, the group and the founders are the stored ones.
  [[nodiscard]] const node_identity& identity() const noexcept { return identity_; }
  /// Whether open() created the file.
  [[nodiscard]] bool is_new() const noexcept { return is_new_; }
  /// The error of the failed write, if there was one.
  [[nodiscard]] const error_code& failure() const noexcept { return failure_; }

  /// Stores `group` in the identity. Errors and cancellation are those of write().
  awaitable<void> keep_group(std::uint32_t group);

  /// Makes `next` durable: one write and one sync, and no allocation. One at a time.
  /// @param next  must satisfy state_layout::may_follow().
  /// @throws system_error: the file system's error, and log_failed from then on. The next open() finds either `next` or
  ///   the previous state. Only a write that failed on a full disk may be retried.
  /// Cancellation: not honoured once the write has begun.
  awaitable<void> write(State next);

 private:
  // Outlives a pending disk operation, even if the executor is destroyed meanwhile.
  struct shared {
    typename Env::file file;
    std::array<std::byte, state_format::slot_bytes> page{};
    bool writing = false;
  };
  class in_flight {
   public:
    explicit in_flight(std::shared_ptr<shared> of) noexcept : of_(std::move(of)) {
      assert(!of_->writing);
      of_->writing = true;
    }
    in_flight(const in_flight&) = delete;
    ~in_flight() { of_->writing = false; }

   private:
    std::shared_ptr<shared> of_;
  };

  [[nodiscard]] std::string path() const { return file_paths::join(directory_, state_format::file_name); }
  [[nodiscard]] system_error corrupt(const std::string& why) const {
    return {make_error_code(errc::corrupt), path() + ": " + why + "; nothing was changed"};
  }

  awaitable<void> create(Env& env, const std::vector<std::string>& names);
  void read();
  void check_identity(const node_identity& found) const;
  awaitable<error_code> write_slot(std::uint64_t sequence, State state);

  const std::string directory_;
  node_identity identity_;
  const sync_on where_;
  std::shared_ptr<shared> shared_;
  State state_;
  std::uint64_t sequence_ = 0;
  bool is_new_ = false;
  error_code failure_;
};

// --- implementation

template <environment Env, class State>
auto basic_state_file<Env, State>::open(Env& env, std::string directory, node_identity identity, sync_on thread)
    -> awaitable<std::unique_ptr<basic_state_file>> {
  assert(identity.node != 0 && identity.cluster.size() <= max_cluster_bytes);
  directory = absolute_path(env, std::move(directory));
  auto result = std::make_unique<basic_state_file>(passkey(), directory, std::move(identity), thread);
  error_code ec;
  const std::vector<std::string> names = env.list(directory, ec);
  if (ec == std::errc::no_such_file_or_directory) env.create_directory(directory, ec);
  if (ec) throw system_error(ec, "cannot open node directory " + directory);
  const bool exists = std::find(names.begin(), names.end(), state_format::file_name) != names.end();
  result->is_new_ = !exists;
  if (!exists) co_await result->create(env, names);

  result->shared_->file = env.open(result->path(), open_mode::read_write, ec);
  if (ec) throw system_error(ec, "cannot open " + result->path());
  result->read();
  // F2. After a failed sync, the content and the file's name may exist in the page cache only.
  ec = co_await result->write_slot(result->sequence_, result->state_);
  if (!ec) ec = co_await env.sync_directory(directory, thread);
  if (ec) throw system_error(ec, "cannot sync " + result->path());
  co_return result;
}

// D1. Both slots are written now, so an invalid slot always means damage.
template <environment Env, class State>
awaitable<void> basic_state_file<Env, State>::create(Env& env, const std::vector<std::string>& names) {
  for (const std::string_view other : {"log", "snapshots", "refill"}) {
    if (std::find(names.begin(), names.end(), other) == names.end()) continue;
    throw corrupt("it is missing, and the directory has " + std::string(other) + " already");
  }
  // D2. Also needed for an existing directory: its creator may have crashed before this sync.
  error_code ec = co_await env.sync_directory(file_paths::parent(directory_), where_);
  const std::string temporary = path() + std::string(file_paths::temporary_suffix);
  if (!ec) shared_->file = env.open(temporary, open_mode::truncate, ec);
  for (std::uint64_t sequence = 0; sequence < state_format::slot_count && !ec; ++sequence) {
    ec = co_await write_slot(sequence, State());
  }
  if (!ec) env.rename(temporary, path(), ec);  // open() syncs the directory
  if (ec) throw system_error(ec, "cannot create " + path());
}

template <environment Env, class State>
void basic_state_file<Env, State>::read() {
  error_code ec;
  const std::uint64_t size = shared_->file.size(ec);
  if (!ec && size != state_format::slot_count * state_format::slot_bytes) {
    throw corrupt("it is " + std::to_string(size) + " bytes long");
  }
  std::optional<state_format::slot<State>> newest;
  for (std::size_t number = 0; number < state_format::slot_count && !ec; ++number) {
    (void)shared_->file.pread(number * state_format::slot_bytes, shared_->page, ec);
    if (ec) break;
    auto found = state_format::slot<State>::decode(shared_->page, number);
    if (!found) throw corrupt("slot " + std::to_string(number) + " is damaged, or of another version");
    if (!newest || newest->sequence < found->sequence) newest = std::move(found);
  }
  if (ec) throw system_error(ec, "cannot read " + path());
  check_identity(newest->identity);
  identity_ = std::move(newest->identity);
  state_ = newest->state;
  sequence_ = newest->sequence;
}

template <environment Env, class State>
void basic_state_file<Env, State>::check_identity(const node_identity& found) const {
  if (found.cluster == identity_.cluster && found.node == identity_.node) return;
  throw system_error(found.cluster == identity_.cluster ? errc::wrong_node : errc::wrong_cluster,
                     directory_ + " belongs to " + found.text() + ", not to " + identity_.text());
}

template <environment Env, class State>
awaitable<error_code> basic_state_file<Env, State>::write_slot(std::uint64_t sequence, State state) {
  const in_flight writing(shared_);
  state_format::encode_slot(shared_->page, sequence, state, identity_);
  const bytes_view page(shared_->page);
  const std::span<const bytes_view> gather(&page, 1);
  const std::uint64_t offset = sequence % state_format::slot_count * state_format::slot_bytes;
  co_return co_await shared_->file.pwrite_datasync(offset, gather, where_);
}

template <environment Env, class State>
awaitable<void> basic_state_file<Env, State>::write(State next) {
  if (failure_) throw system_error(errc::log_failed, path() + " (" + failure_.message() + ")");
  assert(state_layout<State>::may_follow(next, state_));
  const error_code ec = co_await write_slot(sequence_ + 1, next);
  if (!is_disk_full(ec)) failure_ = ec;  // F1; a retry rewrites the whole slot
  if (ec) throw system_error(ec, "cannot write " + path());
  ++sequence_;
  state_ = next;
}

template <environment Env, class State>
awaitable<void> basic_state_file<Env, State>::keep_group(std::uint32_t group) {
  identity_.group = group;
  co_await write(state_);
}

}  // namespace lockstep::node_storage

namespace lockstep::raft {
struct hard_state;
template <environment Env, class State = hard_state>
using basic_hard_state_file = node_storage::basic_state_file<Env, State>;
}  // namespace lockstep::raft
