// checkpoint_file: spares a starting node the replay of its whole log. If the file is missing, damaged or from another
// history, the node replays the log instead.
//
//   DIR/checkpoint = magic u64 | epoch, index, chain u64 of the last delivered message | table of senders | check u64
//
// `check` is the XXH3-64 of the bytes before it.
#pragma once

#include "lockstep/log/append_log.hpp"
#include "lockstep/sequencer/node_options.hpp"
#include "lockstep/storage/detail/checked_file.hpp"

#include <optional>
#include <string>
#include <vector>

namespace lockstep::sequencer {

namespace checkpoint_format {
inline constexpr std::string_view file_name = "checkpoint";
inline constexpr std::uint64_t magic = 0x32504351'4b434f4c;  // "LOCKQCP2"
}  // namespace checkpoint_format

namespace detail {

template <environment Env>
class checkpoint_file {
 public:
  checkpoint_file(Env& env, const node_options& options, basic_append_log<Env>& log)
      : env_(env),
        options_(options),
        log_(log),
        path_(file_paths::join(options.directory, checkpoint_format::file_name)) {}

  [[nodiscard]] stored_state read();
  /// The last message of the file, even if the log lacks it.
  [[nodiscard]] index_t named() const noexcept { return named_; }
  /// Removes a file that is ahead of the log. A later start would take a truncation for a loss of records.
  awaitable<void> remove_if_ahead();
  [[nodiscard]] bool is_due(index_t delivered) const {
    return delivered >= index_ + options_.checkpoint_after && env_.now() >= not_before_;
  }
  /// Encodes `senders` before it suspends. @throws system_error, except for a full disk: see trouble().
  awaitable<void> write(index_t delivered, const sender_table& senders);
  [[nodiscard]] const std::string& trouble() const noexcept { return trouble_; }

 private:
  Env& env_;
  const node_options& options_;
  basic_append_log<Env>& log_;
  const std::string path_;
  index_t index_ = 0;  // of the last durable checkpoint
  index_t named_ = 0;
  time_point not_before_{};  // set when the disk was full
  std::string trouble_;
};

template <environment Env>
awaitable<void> checkpoint_file<Env>::write(index_t delivered, const sender_table& senders) {
  if (delivered > log_.last().index) co_return;  // the log is being truncated
  const std::optional<position> at = log_.position_at(delivered);
  if (!at || delivered == index_) co_return;
  byte_buffer bytes;
  field_writer(bytes).number(checkpoint_format::magic).at(*at);
  senders.encode(bytes);
  const error_code ec =
      co_await lockstep::detail::write_checked(env_, path_, bytes.view(), lockstep::detail::checksum_at_end);
  if (is_disk_full(ec)) {
    not_before_ = env_.now() + std::chrono::seconds(10);
    trouble_ = "cannot write " + path_ + ": " + ec.message();
    co_return;
  }
  if (ec) throw system_error(ec, "cannot write " + path_);
  trouble_.clear();
  named_ = index_ = delivered;
  co_await remove_if_ahead();  // of a log that was truncated meanwhile
}

template <environment Env>
awaitable<void> checkpoint_file<Env>::remove_if_ahead() {
  if (named_ <= log_.last().index) co_return;
  named_ = index_ = 0;
  error_code ec = lockstep::detail::remove_if_present(env_, path_);
  if (!ec) ec = co_await env_.sync_directory(options_.directory, sync_on::disk_thread);
  if (ec && !is_disk_full(ec)) throw system_error(ec, "cannot remove " + path_);
}

template <environment Env>
stored_state checkpoint_file<Env>::read() {
  index_ = 0;
  stored_state found;
  const auto file = lockstep::detail::read_checked(env_, path_, lockstep::detail::checksum_at_end);
  if (file.is != lockstep::detail::file_is::intact) return found;
  field_reader from(file.bytes());
  const bool known = from.number<std::uint64_t>() == checkpoint_format::magic;
  const position at = from.at();
  std::optional<sender_table> senders = sender_table::decode(from, options_.core.senders);
  if (!known || !senders || !from.complete()) return found;
  named_ = at.index;
  if (at.index > log_.last().index) return found;
  if (log_.position_at(at.index) != at) return found;
  found.delivered = index_ = at.index;
  found.senders = std::move(senders);
  return found;
}

}  // namespace detail

}  // namespace lockstep::sequencer
