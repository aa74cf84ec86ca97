// collection: the records of one type, at a database, a client or several partitions.
//
// Name a record before it is written: g++ 12 destroys the temporary of `co_await orders.put(order{…})` twice.
#pragma once

#include "prkdb/core/feed.hpp"
#include "prkdb/record.hpp"

#include <memory>

namespace lockstep::prkdb {

/// The condition of a write: the record has this version. 0: it is missing.
struct if_version {
  if_version() = default;
  explicit if_version(index_t expected) : version(expected) {}
  std::optional<index_t> version;
};

/// A freshness that is safe as a temporary beside co_await.
struct read_options : freshness {
  read_options() {}
};

/// The read sees that write. It fails as unavailable after `wait`, and as other_history if the write was lost.
inline read_options after(write_token written, duration wait = std::chrono::seconds(5)) {
  read_options made;
  made.after = std::move(written);
  made.wait = wait;
  return made;
}
/// The read fails as unavailable at a node that lags by more.
inline read_options max_staleness(duration most) {
  read_options made;
  made.max_staleness = most;
  return made;
}
/// See freshness::latest.
inline read_options latest() {
  read_options made;
  made.latest = true;
  return made;
}

template <class T>
struct change {
  key_of<T> key{};
  std::optional<T> value;  ///< nothing: removed, or missing
  index_t version = 0;
  write_token token;  ///< from a watch: where to resume

  static change of(const item& stored) {
    change made{mapping::read_key<key_of<T>>(stored.key), std::nullopt, stored.version, stored.token};
    if (!stored.value.empty()) made.value = mapping::read_record<T>(stored.key, json::parse(stored.value));
    return made;
  }
};

/// Each change once and in order. A slow reader costs the node nothing.
template <class T>
class watch {
 public:
  watch(std::shared_ptr<endpoint> at, const write_token& since)
      : at_(std::move(at)), feed_(*at_, {std::string(record_of<T>::name), since, 1000, std::chrono::seconds(10)}) {}

  /// Waits for the next change. After an error it may be called again.
  /// @throws error: gone or other_history, which say where the gap begins; invalid, for a change that does not fit T.
  awaitable<change<T>> next() {
    while (taken_ == read_.items.size()) {
      read_ = co_await feed_.next();
      taken_ = 0;
    }
    co_return change<T>::of(read_.items[taken_++]);
  }

  /// Call it after a gap and discard earlier results: next() then returns all stored records, followed by the changes.
  void resync() {
    feed_.resync();
    taken_ = read_.items.size();
  }

 private:
  std::shared_ptr<endpoint> at_;
  feed feed_;
  page read_;
  std::size_t taken_ = 0;
};

/// A handle, cheap to copy. It and the arguments stay until a call completes. Calls throw `error`.
/// Thread safety: none; everything on the environment's executor.
template <class T>
class collection {
 public:
  using key_type = key_of<T>;

  explicit collection(std::shared_ptr<endpoint> at) : at_(std::move(at)) {}

  /// Stored fields that T does not have are kept.
  awaitable<write_token> put(const T& record, if_version condition = if_version()) const {
    return write(at_, {putting(record, condition)});
  }
  /// Fails as version_mismatch when the key exists.
  awaitable<write_token> insert(const T& record) const { return put(record, if_version(0)); }
  /// A missing key is no error.
  awaitable<write_token> remove(const key_type& key, if_version condition = if_version()) const {
    return write(at_, {removing(key, condition)});
  }

  /// Lets `edit(T&)` change the record, or a new one, and writes it. Begins again if another write came between.
  template <class Edit>
  awaitable<write_token> update(key_type key, const Edit& edit) const {
    for (;;) {
      const change<T> found = co_await get_versioned(key, latest());
      T record = found.value.value_or(T{});
      record.*record_of<T>::key = key;
      edit(record);
      if (record.*record_of<T>::key != key) throw error(fault::invalid, "update() cannot change a key");
      try {
        co_return co_await put(record, if_version(found.version));
      } catch (const error& why) {
        if (why.kind() != fault::version_mismatch) throw;
      }
    }
  }

  awaitable<std::optional<T>> get(key_type key, read_options fresh = read_options()) const {
    change<T> found = co_await get_versioned(key, fresh);
    co_return std::move(found.value);
  }
  /// Also returns the version, for if_version.
  awaitable<change<T>> get_versioned(key_type key, read_options fresh = read_options()) const {
    const page found = co_await at_->get(name(), mapping::key_text(key), fresh);
    change<T> got;
    got.key = key;
    if (!found.items.empty()) got = change<T>::of(found.items.front());
    co_return got;
  }

  /// The records from one key to another, both included, in order. Writes may come between its pages of 1,000.
  awaitable<std::vector<T>> scan(const key_type& from, const key_type& to, read_options fresh = read_options()) const {
    return scan_texts(mapping::key_text(from), mapping::key_text(to), std::move(fresh));
  }
  awaitable<std::vector<T>> scan(read_options fresh = read_options()) const {
    return scan_texts({}, {}, std::move(fresh));
  }

  /// The changes after `since`: prkdb::beginning, current_token(), or the token of a write or a change.
  [[nodiscard]] prkdb::watch<T> watch(const write_token& since) const { return {at_, since}; }
  awaitable<write_token> current_token() const { return at_->current_token(); }

  /// put() and remove() as parts of a write_batch.
  static write_op putting(const T& record, if_version condition = if_version()) {
    write_op made = removing(record.*record_of<T>::key, condition);
    made.value = document_text(mapping::write(record, mapping::path(), &made.keeps_fields_in));
    return made;
  }
  static write_op removing(const key_type& key, if_version condition = if_version()) {
    return {name(), mapping::key_text(key), std::nullopt, condition.version};
  }

 private:
  static std::string name() { return std::string(record_of<T>::name); }

  static awaitable<write_token> write(std::shared_ptr<endpoint> to, write_batch batch) {
    co_return co_await to->write(batch);
  }

  awaitable<std::vector<T>> scan_texts(std::string from, std::string to, read_options fresh) const {
    scan_request asked{.collection = name(), .from = from, .to = to, .fresh = fresh};
    for (std::vector<T> all;;) {
      const page got = co_await at_->scan(asked);
      for (const item& each : got.items) all.push_back(*change<T>::of(each).value);
      if (!got.has_more) co_return all;
      asked.resume = got.resume;
    }
  }

  std::shared_ptr<endpoint> at_;
};

}  // namespace lockstep::prkdb
