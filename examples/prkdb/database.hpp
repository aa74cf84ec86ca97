// database: storage and registered collections. It is read and written once a replication_manager has started it.
#pragma once

#include "prkdb/collection.hpp"
#include "prkdb/core/config.hpp"
#include "prkdb/environment.hpp"

namespace lockstep::prkdb {

class node;

/// A handle; copies share the database. Thread safety: none; everything on the environment's executor.
class database {
 public:
  /// Locks the directory. @param in  outlives the database's use. @throws system_error: log_locked, and others.
  database(env& in, storage kept, registry types);

  template <class T>
  [[nodiscard]] prkdb::collection<T> collection() const {
    return prkdb::collection<T>(untyped());
  }

  /// Changes of the collection that have arrived before can be read at once.
  template <class T>
  void register_collection(strategy conflicts = keep_leader()) {
    types().add(std::string(record_of<T>::name), mapping::type_of<T>(std::move(conflicts)));
  }

  /// Several changes, of any collections, as one: see collection::putting().
  awaitable<write_token> write(const write_batch& batch) const { return untyped()->write(batch); }
  [[nodiscard]] std::shared_ptr<endpoint> untyped() const;

 private:
  friend class replication_manager;
  friend class http_api;
  registry& types();

  std::shared_ptr<node> node_;
};

class builder {
 public:
  explicit builder(env& in) : env_(in) {}

  builder& with_storage(storage kept) {
    storage_ = std::move(kept);
    return *this;
  }
  /// @param conflicts  the same on each node that may lead, in all regions.
  template <class T>
  builder& register_collection(strategy conflicts = keep_leader()) {
    types_.add(std::string(record_of<T>::name), mapping::type_of<T>(std::move(conflicts)));
    return *this;
  }
  /// A collection of any JSON objects. The name "*" stands for all that are not registered otherwise.
  builder& register_collection(const std::string& name, strategy conflicts = keep_leader()) {
    types_.add(name, {std::move(conflicts)});
    return *this;
  }

  [[nodiscard]] database build() const { return {env_, storage_, types_}; }

 private:
  env& env_;
  storage storage_ = in_memory();
  registry types_;
};

}  // namespace lockstep::prkdb
