// The mutants of a log's atomic groups.
// Each entry is X(id, name, block, bug); see mutant_info in lockstep/mutant.hpp.
#pragma once

// clang-format off
#define LOCKSTEP_DETAIL_GROUP_MUTANTS(X) \
  X(keep_torn_group, "group-keep-torn", "group", \
    "Recovery keeps the first records of a torn atomic group (G1).") \
  X(copy_group_in_parts, "group-copy-in-parts", "group", \
    "A follower appends the records of an atomic group one by one.")
// clang-format on
