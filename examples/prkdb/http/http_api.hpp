// http_api: a database's records and changes over HTTP. HTTP.md has the paths and the status codes.
#pragma once

#include "prkdb/database.hpp"
#include "prkdb/http/exchange.hpp"

#include <lockstep/async/task_group.hpp>

namespace lockstep::prkdb {

/// Serves from its construction to close(), under the access rules of the database's replication_manager, which is made
/// first. Thread safety: none.
class http_api {
 public:
  /// @throws error: invalid, when data would be open to other machines; system_error: the address is in use.
  http_api(const database& of, const address& where);

  /// Ends the requests under way. Idempotent.
  awaitable<void> close();
  [[nodiscard]] const address& local_address() const { return local_; }

 private:
  task_group requests_;
  std::unique_ptr<http_listener> listener_;
  address local_;
};

}  // namespace lockstep::prkdb
