// Names that the released elector's header offered still come with the same include.
#pragma once

#include <lockstep/election/elector.hpp>

using namespace lockstep;

static_assert(raft::stored_hard_state<election::stored_state>::magic !=
              raft::stored_hard_state<raft::hard_state>::magic);
inline void use(raft::hard_state_file&, raft::node_identity&, raft::majority&) { (void)log_files::join("a", "b"); }
