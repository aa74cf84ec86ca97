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
    proposal(pending_proposals& list, const gate::holder& inside, const position& at, outcome& result) noexcept;
    /// Stands for `count` records up to `last`. See basic_node_base::propose_many() for `results`.
    proposal(pending_proposals& list, const gate::holder& inside, const position& last, std::size_t count,
             byte_buffer& results) noexcept;
    proposal(const proposal&) = delete;
    ~proposal() {
      if (!done() && !inside_.owner_is_gone()) unlink();
    }

    /// Of its last record.
    [[nodiscard]] index_t index() const noexcept { return at_.index; }
    /// Whether the outcome is filled in.
    [[nodiscard]] bool done() const noexcept { return list_ == nullptr; }

   private:
    friend class pending_proposals;

    proposal(pending_proposals& list, const gate::holder& inside, const position& last, std::size_t count) noexcept;
    void unlink() noexcept;
    void fail(error_code error) noexcept;

    pending_proposals* list_;
    const gate::holder& inside_;
    position at_;
    index_t awaited_;                 // the first of its records that is not applied
    outcome* result_ = nullptr;       // for one record
    byte_buffer* results_ = nullptr;  // for several
    proposal* previous_;
    proposal* next_ = nullptr;
  };

  /// Completes the proposals up to the record that was just applied.
  void complete(const position& applied, bytes_view result);

  void fail_after(index_t index, error_code error) noexcept;

 private:
  proposal* first_ = nullptr;
  proposal* last_ = nullptr;
};

class pending_reads {
 public:
  class read {
   public:
    read(pending_reads& list, const gate::holder& inside);
    read(const read&) = delete;
    ~read();

    const std::uint64_t id;
    std::optional<index_t> index;  ///< the read index, once the core has released the read; 0: refused

   private:
    pending_reads& list_;
    const gate::holder& inside_;
  };

  void release(const released_read& released);
  [[nodiscard]] bool empty() const noexcept { return by_id_.empty(); }

 private:
  std::vector<read*> by_id_;
  std::uint64_t last_id_ = 0;
};

}  // namespace lockstep::raft::detail

#ifndef LOCKSTEP_SEPARATE_COMPILATION
#include "lockstep/raft/detail/node/pending_impl.hpp"
#endif
