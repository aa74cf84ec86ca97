// fixed_backup: a leader's snapshot on its way to a client, outside Raft.
//
// The client gets it as the first snapshot of a successor group: its epoch is that of first_term_of_successor(), and
// the engine may replace its head. So a restore needs to know nothing of either engine's snapshots.
#pragma once

#include "lockstep/rpc/service.hpp"
#include "lockstep/service/group_calls.hpp"
#include "lockstep/state/detail/backup_format.hpp"
#include "lockstep/state/detail/fixed_ordering.hpp"

namespace lockstep::replicated::detail {

template <environment Env>
class fixed_backup {
 public:
  /// Maps the member's present snapshot, which stays readable after the next one has replaced it.
  fixed_backup(Env& env, lockstep::detail::fixed_ordering<Env>& ordering)
      : ordering_(ordering),
        file_(map_file(
            env, file_paths::join(file_paths::parent(ordering.parts().snapshots().log().directory()), "snapshot"))) {}

  /// Verifies the file, and fills in all of the head that describes it. @return false if it is missing or damaged.
  awaitable<bool> examine(backup_head& head) {
    if (!file_) co_return false;
    const bool is_intact = co_await ends_with_its_check(*file_);
    const bytes_view all = file_->bytes();
    if (!is_intact || all.size() < head_bytes + check_bytes) co_return false;
    head.at = position_of_state(all);
    head.at.epoch = first_term_of_successor(head.at.epoch);
    head.checksum = load_le<std::uint64_t>(all.last(check_bytes).data());
    const auto parts = ordering_.parts().split(all.subspan(head_bytes, all.size() - head_bytes - check_bytes));
    field_writer(front_).number(load_le<std::uint64_t>(all.data())).at(head.at);
    if (parts.has_sessions) field_writer(front_).text("");
    field_writer(front_).text(as_text(ordering_.head_of_successor(parts.head, head.at).view()));
    machine_ = parts.machine;
    head.bytes = front_.size() + machine_.size() + check_bytes;
    co_return true;
  }

  /// @param head  has passed examine().
  awaitable<void> send(const backup_head& head, rpc_item_writer& out) {
    const byte_buffer first = head.encode();
    co_await out.write(first.view());
    skipped_ = head.skipped;
    co_await send_part(front_.view(), out);
    co_await send_part(machine_, out);
    byte_buffer check;
    field_writer(check).number(hash_.result());
    co_await send_part(check.view(), out);
  }

 private:
  static constexpr std::size_t head_bytes = 32, check_bytes = 8, item_bytes = 64 << 10;

  awaitable<void> send_part(bytes_view part, rpc_item_writer& out) {
    const bool is_mapped = part.data() == machine_.data();
    for (snapshot_reader from(part); !from.rest().empty();) {
      const bytes_view piece = co_await from.take(item_bytes);
      if (is_mapped && lockstep::detail::readable_front(*file_, piece).size() != piece.size()) {
        throw rpc_error(refused_unknown, "this node cannot read its snapshot");
      }
      hash_.add(piece);
      const auto known = static_cast<std::size_t>(std::min<std::uint64_t>(skipped_, piece.size()));
      skipped_ -= known;
      if (known != piece.size()) co_await out.write(piece.subspan(known));
      if (is_mapped) lockstep::detail::unload(*file_, piece);
    }
  }

  lockstep::detail::fixed_ordering<Env>& ordering_;
  const std::shared_ptr<const typename Env::mapping> file_;
  byte_buffer front_;   // replaces all before machine_
  bytes_view machine_;  // in file_
  std::uint64_t skipped_ = 0;
  xxh3_stream hash_;
};

}  // namespace lockstep::replicated::detail
