// Locks replicated on three machines. One client at a time holds a lock, until its lease expires.
#pragma once
#include <lockstep/raft/service.hpp>
#include <lockstep/run.hpp>
using namespace lockstep;
using namespace std::chrono_literals;

// Plain structs are serialized field by field.
struct acquire {
  std::string lock;
  duration lease;
};
struct release {
  std::string lock;
};
struct answer {
  bool done;
  std::uint64_t token;
};

struct locks {
  struct holder {
    replicated::session_id who = 0;
    replicated::log_time until{};
    std::uint64_t token = 0;
  };
  std::map<std::string, holder> all;  // also the snapshot

  answer apply(const acquire& wanted, const replicated::context& now) {  // runs once on every node, in log order
    holder& at = all[wanted.lock];
    if (at.who != 0 && at.until > now.time) return {false, at.token};
    at = {now.session, saturating_add(now.time, wanted.lease), at.token + 1};
    return {true, at.token};
  }
  answer apply(const release& freed, const replicated::context& now) {
    holder& at = all[freed.lock];
    const bool mine = at.who == now.session;
    if (mine) at.who = 0;
    return {mine, at.token};
  }
};
using service = raft::service<locks, acquire, release>;
