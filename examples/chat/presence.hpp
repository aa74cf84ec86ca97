// presence: tracks the clients of all nodes. Each node sends its own list to the others.
#pragma once

#include "chat/protocol.hpp"

#include <lockstep/async/wait_list.hpp>
#include <lockstep/env/real.hpp>
#include <lockstep/rpc/mesh.hpp>

#include <functional>
#include <map>
#include <set>
#include <vector>

namespace lockstep::chat {

/// The kind of its mesh frames, which hold a u64 for each client that is connected to the sender.
inline constexpr std::uint8_t presence_kind = 16;

/// Sends at most a few updates a second, however many clients come and go. Thread safety: none.
class presence {
 public:
  /// A client counts as connected while a visit for it exists.
  class visit {
   public:
    visit(presence& at, std::uint64_t client) : at_(at), client_(client) {
      at_.here_.insert(client_);
      at_.changed(true);
    }
    visit(const visit&) = delete;
    ~visit() {
      at_.here_.erase(at_.here_.find(client_));
      at_.changed(true);
    }

   private:
    presence& at_;
    const std::uint64_t client_;
  };

  /// @param env, nodes  outlive this; `nodes` has no connection yet.
  /// @param on_change   must not throw.
  presence(real::env& env, mesh& nodes, std::function<void()> on_change);
  presence(const presence&) = delete;

  /// Sends updates until it is cancelled.
  awaitable<void> run();

  /// Returns the first `most` clients, sorted by id and without duplicates.
  [[nodiscard]] std::vector<client_status> clients(std::size_t most) const;

 private:
  void changed(bool here);
  void tell(node_id to);

  mesh& nodes_;
  const std::function<void()> on_change_;
  std::multiset<std::uint64_t> here_;  // a client may have several connections
  std::map<node_id, std::set<std::uint64_t>> elsewhere_;
  bool has_changed_ = false;
  bool has_changed_here_ = false;
  wait_list update_due_;
  real::env::timer pause_;
};

}  // namespace lockstep::chat
