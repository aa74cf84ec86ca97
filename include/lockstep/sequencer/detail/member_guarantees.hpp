// How a sequencer member compares its guarantees with its directory and with the other members.
#pragma once

#include "lockstep/sequencer/member.hpp"
#include "lockstep/storage/detail/checked_file.hpp"

namespace lockstep::sequencer {

// --- the directory

template <environment Env>
std::optional<detail::guarantees> basic_member<Env>::check_stored_guarantees() {
  lockstep::detail::checked_content file{lockstep::detail::file_is::damaged, {}};
  try {
    file = lockstep::detail::read_checked(env_, guarantees_path_, lockstep::detail::checksum_as_last_line);
  } catch (const system_error& why) {
    if (why.code() != std::errc::io_error) throw;
  }
  if (file.is == lockstep::detail::file_is::missing) return std::nullopt;
  std::optional<detail::guarantees> stored = detail::guarantees::parse(file.text);
  if (!stored || stored->text() != file.text) {
    warn(guarantees_path_ + " is damaged, and is rewritten when this node has a leader. Check the disk");
    return std::nullopt;
  }
  if (!guarantees_.keep(*stored)) {
    throw system_error(errc::wrong_cluster, options_.directory + " was written with [" + stored->text() +
                                                "], and this node has [" + guarantees_.text() +
                                                "]. To change that on purpose, stop all members, and remove " +
                                                guarantees_path_ + " on each");
  }
  has_stored_guarantees_ = *stored == guarantees_;
  return stored;
}

// Waits for a leader, so that a start with wrong options leaves nothing behind. The file says that quorum_acks was off
// for as long as the log ends with records of that time.
template <environment Env>
awaitable<void> basic_member<Env>::store_guarantees() {
  const std::string content = guarantees_.text();
  while (!has_stored_guarantees_ && !gate_.is_closed()) {
    if (elector_->leader() != 0 && ordering_->core().keeps_delivered() == guarantees_.quorum_acks) {
      const error_code ec = co_await lockstep::detail::write_checked(env_, guarantees_path_, as_bytes(content),
                                                                     lockstep::detail::checksum_as_last_line);
      if (ec && !is_disk_full(ec)) throw system_error(ec, "cannot write " + guarantees_path_);
      has_stored_guarantees_ = !ec;
    }
    co_await rest();
  }
}

// --- the other members

// Clients and earlier releases state no guarantees.
template <environment Env>
std::optional<refusal> basic_member<Env>::compare_guarantees(const peer_info& peer) {
  const std::optional<detail::guarantees> theirs = detail::guarantees::parse(peer.settings);
  if (!theirs || guarantees_.match(*theirs)) return std::nullopt;
  const bool is_listed = options_.members.contains(peer.node);
  // The membership refuses a stranger, and so stops it.
  if (options_.belonging && (!is_listed || theirs->omit(options_.id))) return std::nullopt;
  const std::string text = "node " + std::to_string(peer.node) + " has [" + theirs->text() + "], but node " +
                           std::to_string(options_.id) + " has [" + guarantees_.text() + "]";
  if (std::exchange(is_listed ? conflicts_[peer.node] : last_stranger_, text) != text) {
    warn(text + ": these must be the same on every member");
    show_conflict();
  }
  return refusal(errc::remote_failure, text);  // wrong_cluster would stop a joining node, which may be the right one
}

template <environment Env>
void basic_member<Env>::show_conflict() {
  ordering_->explain_no_leader(conflicts_.empty() || elector_->leader() != 0 ? std::string()
                                                                             : conflicts_.begin()->second);
}

// The refused member may have the group's order. A conflict outlasts its process, which must restart to resolve it.
template <environment Env>
bool basic_member<Env>::would_found_second_group() const {
  return !conflicts_.empty() && !has_stored_guarantees_ && !hears_leader_;
}

}  // namespace lockstep::sequencer
