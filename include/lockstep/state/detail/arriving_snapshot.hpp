// arriving_snapshot: the part of another node's snapshot that has arrived. It outlasts a connection and a restart.
//
//   PATH.arriving   the bytes
//   PATH.progress = | name u64 | whole size u64 | durable size u64 | XXH3-64 of the durable bytes | XXH3-64 of all
//   before |
//
// The second file is only a hint, and is never synced. If it does not match the first, the transfer starts again.
#pragma once

#include "lockstep/catchup/core.hpp"
#include "lockstep/env/vitals.hpp"
#include "lockstep/state/snapshot_file.hpp"
#include "lockstep/storage/detail/checked_file.hpp"

#include <optional>

namespace lockstep::detail {

template <environment Env>
class arriving_snapshot {
 public:
  arriving_snapshot(Env& env, const std::string& snapshot)
      : env_(env), path_(snapshot + ".arriving"), progress_path_(snapshot + ".progress") {}

  void begin(std::uint64_t size) {
    abandon();
    size_ = size;
    file_.emplace(env_, path_).reserve(size);
  }
  /// Takes up what an earlier process has received, if that is intact.
  awaitable<void> recover();
  /// Call it when partial() counts all that was written to file().
  void store_progress();
  void abandon() {
    partial_ = {};
    stored_ = 0;
    if (!file_) return;
    file_->remove();
    file_.reset();
    forget_progress();
  }
  void forget_progress() { (void)remove_if_present(env_, progress_path_); }
  /// Removes the files, unless a transfer may continue them and the disk has room for the log.
  void drop_if_useless() {
    constexpr std::uint64_t room = 16 << 20;
    if (read_progress() && vitals_of(env_, file_paths::parent(path_)).free_bytes.value_or(room) >= room) return;
    (void)remove_if_present(env_, path_);
    forget_progress();
  }

  [[nodiscard]] basic_new_file<Env>& file() noexcept { return *file_; }
  [[nodiscard]] catchup::progress_message& partial() noexcept { return partial_; }
  [[nodiscard]] std::uint64_t size() const noexcept { return size_; }
  [[nodiscard]] std::uint64_t arrived() noexcept { return file_ ? file_->size() + file_->pending().size() : 0; }

 private:
  struct progress {
    std::uint64_t name, size, durable, hash;
  };
  std::optional<progress> read_progress();

  Env& env_;
  const std::string path_, progress_path_;
  std::optional<basic_new_file<Env>> file_;
  catchup::progress_message partial_;
  std::uint64_t size_ = 0;
  std::uint64_t stored_ = 0;  // the durable size that store_progress() has last seen
};

template <environment Env>
void arriving_snapshot<Env>::store_progress() {
  if (partial_.name == 0 || !file_ || std::exchange(stored_, file_->size()) == file_->size()) return;
  byte_buffer bytes;
  field_writer(bytes).number(partial_.name).number(size_).number(stored_).number(file_->hash());
  const std::string sealed = checksum_at_end.around(as_text(bytes.view()));
  const bytes_view all = as_bytes(sealed);
  error_code ec;
  typename Env::file to = env_.open(progress_path_, open_mode::create, ec);
  if (!ec) to.pwrite(0, {&all, 1}, ec);
}

template <environment Env>
auto arriving_snapshot<Env>::read_progress() -> std::optional<progress> {
  checked_content stored;
  try {
    stored = read_checked(env_, progress_path_, checksum_at_end);
  } catch (const system_error&) {
    return std::nullopt;
  }
  field_reader from(stored.bytes());
  const auto next = [&from] { return from.number<std::uint64_t>(); };
  const progress found{next(), next(), next(), next()};
  return from.complete() ? std::optional(found) : std::nullopt;
}

template <environment Env>
awaitable<void> arriving_snapshot<Env>::recover() {
  const std::optional<progress> found = read_progress();
  if (!found) co_return;
  try {
    file_.emplace(env_, path_, basic_new_file<Env>::usual_piece_bytes, open_mode::read_write);
    co_await file_->keep_front(found->durable);
    if (file_->hash() != found->hash) co_return abandon();
    file_->reserve(found->size);
  } catch (const system_error& error) {
    if (is_cancelled(error.code())) throw;
    forget_progress();
    co_return abandon();
  }
  size_ = found->size;
  stored_ = found->durable;
  partial_ = {found->name, found->durable};
}

}  // namespace lockstep::detail
