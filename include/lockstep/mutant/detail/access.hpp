// The mutants of the ways in which clients reach a group's members.
// Each entry is X(id, name, block, bug); see mutant_info in lockstep/mutant.hpp.
#pragma once

// clang-format off
#define LOCKSTEP_DETAIL_ACCESS_MUTANTS(X) \
  X(seek_leader_as_advertised, "access-seek-leader-as-advertised", "access", \
    "A client seeks the leader only at the address that the members use.") \
  X(ignore_max_clients, "access-ignore-max-clients", "access", \
    "A member admits more clients than max_clients.") \
  X(count_departed_clients, "access-count-departed-clients", "access", \
    "A client that has left still counts towards max_clients.")
// clang-format on
