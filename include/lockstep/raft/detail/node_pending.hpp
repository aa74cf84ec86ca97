// The proposals and reads that wait in a Raft node. Each is a local variable of its caller, and leaves its list when it
// is destroyed. It takes the caller's gate holder, because the node may be destroyed first.
#pragma once

#include "lockstep/async/gate.hpp"
#include "lockstep/raft/node_status.hpp"

#include <algorithm>
#include <optional>
#include <vector>

namespace lockstep::raft::detail {

/// An intrusive list in log order.
class pending_proposals {
 public:
  class proposal {
   public:
    proposal(pending_proposals& list, const gate::holder& inside, const position& at, outcome& result) noexcept
        : list_(&list), inside_(inside), at_(at), result_(result), previous_(list.last_) {
      (previous_ ? previous_->next_ : list.first_) = this;
      list.last_ = this;
    }
    proposal(const proposal&) = delete;
    ~proposal() {
      if (!done() && !inside_.owner_is_gone()) unlink();
    }

    [[nodiscard]] index_t index() const noexcept { return at_.index; }
    /// Whether the outcome is filled in.
    [[nodiscard]] bool done() const noexcept { return list_ == nullptr; }

   private:
    friend class pending_proposals;

    void unlink() noexcept {
      (previous_ ? previous_->next_ : list_->first_) = next_;
      (next_ ? next_->previous_ : list_->last_) = previous_;
      list_ = nullptr;
    }

    pending_proposals* list_;
    const gate::holder& inside_;
    position at_;
    outcome& result_;
    proposal* previous_;
    proposal* next_ = nullptr;
  };

  /// Completes the proposals up to the record that was just applied.
  void complete(const position& applied, bytes_view result) {
    while (first_ && first_->index() <= applied.index) {
      proposal& oldest = *first_;
      oldest.unlink();
      if (oldest.index() == applied.index && oldest.at_.epoch == applied.epoch) {
        oldest.result_.at = applied;
        oldest.result_.result.append(result);
      } else {
        oldest.result_.error = errc::not_leader;  // another leader's record has replaced it
      }
    }
  }

  void fail_after(index_t index, std::error_code error) noexcept {
    while (last_ && last_->index() > index) {
      last_->result_.error = error;
      last_->unlink();
    }
  }

 private:
  proposal* first_ = nullptr;
  proposal* last_ = nullptr;
};

class pending_reads {
 public:
  class read {
   public:
    read(pending_reads& list, const gate::holder& inside) : id(++list.last_id_), list_(list), inside_(inside) {
      list.by_id_.push_back(this);
    }
    read(const read&) = delete;
    ~read() {
      if (!inside_.owner_is_gone()) std::erase(list_.by_id_, this);
    }

    const std::uint64_t id;
    std::optional<index_t> index;  ///< the read index, once the core has released the read; 0: refused

   private:
    pending_reads& list_;
    const gate::holder& inside_;
  };

  void release(const released_read& released) {
    const auto is_before = [](const read* each, std::uint64_t id) { return each->id < id; };
    const auto found = std::lower_bound(by_id_.begin(), by_id_.end(), released.id, is_before);
    if (found != by_id_.end() && (*found)->id == released.id) (*found)->index = released.index;
  }

 private:
  std::vector<read*> by_id_;
  std::uint64_t last_id_ = 0;
};

}  // namespace lockstep::raft::detail
