// The function bodies of lockstep/raft/detail/node/pending.hpp. See base/detail/linkage.hpp.
#pragma once

#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/base/fields.hpp"
#include "lockstep/raft/detail/node/pending.hpp"

namespace lockstep::raft::detail {

LOCKSTEP_DECL pending_proposals::proposal::proposal(pending_proposals& list, const gate::holder& inside,
                                                    const position& last, std::size_t count) noexcept
    : list_(&list), inside_(inside), at_(last), awaited_(last.index + 1 - count), previous_(list.last_) {
  (previous_ ? previous_->next_ : list.first_) = this;
  list.last_ = this;
}

LOCKSTEP_DECL pending_proposals::proposal::proposal(pending_proposals& list, const gate::holder& inside,
                                                    const position& at, outcome& result) noexcept
    : proposal(list, inside, at, std::size_t{1}) {
  result_ = &result;
}

LOCKSTEP_DECL pending_proposals::proposal::proposal(pending_proposals& list, const gate::holder& inside,
                                                    const position& last, std::size_t count,
                                                    byte_buffer& results) noexcept
    : proposal(list, inside, last, count) {
  results_ = &results;
}

LOCKSTEP_DECL void pending_proposals::proposal::fail(error_code error) noexcept {
  if (result_) result_->error = error;
  unlink();
}

LOCKSTEP_DECL void pending_proposals::proposal::unlink() noexcept {
  (previous_ ? previous_->next_ : list_->first_) = next_;
  (next_ ? next_->previous_ : list_->last_) = previous_;
  list_ = nullptr;
}

LOCKSTEP_DECL void pending_proposals::complete(const position& applied, bytes_view result) {
  while (first_ && first_->awaited_ <= applied.index) {
    proposal& oldest = *first_;
    if (oldest.awaited_ != applied.index || oldest.at_.epoch != applied.epoch) {
      oldest.fail(errc::not_leader);  // another leader's record has replaced it
      continue;
    }
    if (oldest.results_) {
      field_writer(*oldest.results_).at(applied).text(as_text(result));
    } else {
      oldest.result_->at = applied;
      oldest.result_->result.append(result);
    }
    if (oldest.awaited_++ == oldest.index()) oldest.unlink();
  }
}

LOCKSTEP_DECL void pending_proposals::fail_after(index_t index, error_code error) noexcept {
  while (last_ && last_->index() > index) last_->fail(error);
}

LOCKSTEP_DECL pending_reads::read::read(pending_reads& list, const gate::holder& inside)
    : id(++list.last_id_), list_(list), inside_(inside) {
  list.by_id_.push_back(this);
}

LOCKSTEP_DECL pending_reads::read::~read() {
  if (!inside_.owner_is_gone()) std::erase(list_.by_id_, this);
}

LOCKSTEP_DECL void pending_reads::release(const released_read& released) {
  const auto is_before = [](const read* each, std::uint64_t id) { return each->id < id; };
  const auto found = std::lower_bound(by_id_.begin(), by_id_.end(), released.id, is_before);
  if (found != by_id_.end() && (*found)->id == released.id) (*found)->index = released.index;
}

}  // namespace lockstep::raft::detail
