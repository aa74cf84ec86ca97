#include "prkdb/node/regions.hpp"

#include "prkdb/core/feed.hpp"

namespace lockstep::prkdb {
namespace {

class region_reader {
 public:
  region_reader(node& self, const replica_node& other)
      : node_(self),
        name_("region " + other.id),
        sync_(self.regions[other.id]),
        from_(self.in, other.address, self.as_client()) {
    sync_.fresh_at = node_.in.now();
  }

  awaitable<void> run() {
    while (node_.is_running && node_.role->leads()) {
      duration wait{0};
      try {
        co_await read();
      } catch (const std::runtime_error& why) {
        if (node_.is_running) wait = node_.failed(sync_, error_type::sync_failed, name_ + ": " + why.what());
      }
      co_await sleep_for(node_.in, wait);
    }
  }

 private:
  // The token is written after the merges that it covers, and only rarely: merging again is harmless.
  awaitable<void> read() {
    co_await node_.role->barrier();
    const std::string_view stored = node_.data.find(internal_collection, name_).value;
    feed changes(from_, {"", stored.empty() ? beginning : write_token::parse(stored), 1000,
                         node_.config.timing.follower_poll_interval, true});
    time_point stored_at = node_.in.now();
    for (bool is_stored = true; node_.is_running && node_.role->leads();) {
      const page got = co_await next(changes);
      const time_point heard = node_.in.now();
      if (got.of != node_.config.partition) throw error(fault::wrong_partition, "it holds partition " + got.of.text());
      co_await node_.merge(got.items);
      sync_.succeeded({});
      if (!got.has_more) sync_.was_equal(heard);
      is_stored = is_stored && got.items.empty();
      if (is_stored || changes.is_copying() || heard - stored_at < std::chrono::seconds(1)) continue;
      co_await node_.write_internal(name_, changes.token().text());
      stored_at = heard;
      is_stored = true;
    }
  }

  awaitable<page> next(feed& changes) {
    try {
      co_return co_await changes.next();
    } catch (const error& why) {
      if (!needs_resync(why)) throw;
      node_.inform(name_ + ": merging all of its records: " + why.what());
    }
    changes.resync();
    co_return co_await changes.next();
  }

  node& node_;
  const std::string name_;
  sync_record& sync_;
  client from_;
};

}  // namespace

awaitable<void> merge_region(node& self, const replica_node& other) {
  for (;;) {
    if (self.is_running && self.role->leads()) {
      region_reader reader(self, other);
      co_await reader.run();
      self.regions.erase(other.id);
    }
    co_await sleep_for(self.in, self.config.timing.follower_poll_interval);
  }
}

}  // namespace lockstep::prkdb
