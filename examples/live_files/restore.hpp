// Brings a path, or the whole folder, back to an earlier state. That is a new change in the log, so it can be undone.
#pragma once

#include "live_files/transfers.hpp"

namespace lockstep::live_files {

enum class restored : bool { all, only_deleted };

/// Not atomic: it takes several records, and a path that is edited meanwhile keeps its edit.
awaitable<restore_result> restore(workspace& of, transfers& contents, restore_request asked, restored which);
/// Makes the same checks, and so fetches the old versions into the store.
awaitable<restore_preview> preview_restore(workspace& of, transfers& contents, restore_request asked, restored which);
listing_page list_earlier(const workspace& of, const listing_request& asked);

}  // namespace lockstep::live_files
