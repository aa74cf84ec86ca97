#include "prkdb/node/regions.hpp"

#include "prkdb/core/feed.hpp"
#include "prkdb/node/neighbours.hpp"

namespace lockstep::prkdb {
namespace {

class region_reader {
 public:
  region_reader(node& self, const replica_node& other)
      : node_(self),
        region_(other),
        name_("region " + other.id),
        sync_(self.regions[other.id]),
        from_(self.in, other.address, self.as_client()) {
    sync_.fresh_at = node_.in.now();
  }

  awaitable<void> run() {
    while (is_wanted()) {
      duration wait{0};
      try {
        co_await read();
      } catch (const std::runtime_error& why) {
        if (node_.is_running) wait = node_.failed(sync_, error_type::sync_failed, name_ + ": " + why.what());
      }
      for (const time_point next = node_.in.now() + wait; is_wanted() && node_.in.now() < next;)
        co_await sleep_for(node_.in, std::min<duration>(next - node_.in.now(), std::chrono::seconds(1)));
    }
  }

 private:
  [[nodiscard]] bool is_wanted() const {
    const auto& regions = node_.data.settings().regions;
    const auto found = regions.find(region_.id);
    return node_.is_running && node_.role->leads() && found != regions.end() && found->second == region_.address;
  }

  awaitable<void> compare_settings() {
    compared_at_ = node_.in.now();
    theirs_ = co_await introduction_of(node_, from_, name_);
    if (theirs_ && theirs_->database == node_.role->database() && theirs_->id == node_.config.self_node.id)
      throw error(fault::invalid, "its address leads to this node itself");
    const std::string dispute = theirs_ ? node_.data.settings().dispute(theirs_->settings) : "";
    if (std::exchange(dispute_, dispute) != dispute && !dispute.empty())
      node_.warn(name_ + ": " + dispute + "; merging stops at a conflict in it");
  }

  // The token is written after the merges that it covers, and only rarely: merging again is harmless.
  awaitable<void> read() {
    co_await node_.role->barrier();
    co_await compare_settings();
    const std::string_view stored = node_.data.find(internal_collection, name_).value;
    feed changes(from_, {"", stored.empty() ? beginning : write_token::parse(stored), 1000,
                         node_.config.timing.follower_poll_interval, true});
    time_point stored_at = node_.in.now();
    for (bool is_stored = true; is_wanted();) {
      const page got = co_await next(changes);
      const time_point heard = node_.in.now();
      if (got.of != node_.config.partition) throw error(fault::wrong_partition, "it holds partition " + got.of.text());
      if (heard - compared_at_ >= std::chrono::seconds(1)) co_await compare_settings();
      if (!is_wanted()) break;
      co_await node_.merge(got.items, theirs_ ? &theirs_->settings : nullptr);
      sync_.succeeded({});
      sync_.last_error = dispute_;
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
  const replica_node region_;
  const std::string name_;
  sync_record& sync_;
  client from_;
  std::optional<introduction> theirs_;
  time_point compared_at_{};
  std::string dispute_;
};

awaitable<void> read_region(node& self, replica_node other) {
  region_reader reader(self, other);
  co_await reader.run();
  self.regions.erase(other.id);
  self.clocks.erase("region " + other.id);
}

}  // namespace

awaitable<void> merge_regions(node& self, task_group& readers) {
  while (self.is_running) {
    try {
      if (self.role->leads()) co_await self.store_settings();
      // A follower cannot tell that its cluster was restored, so it must get the era before it may be elected.
      if (self.role->leads() && self.role->members() != nullptr) co_await self.prepare();
    } catch (const error&) {
      // Writes fail for the same reason, and report it.
    }
    for (const auto& [name, where] : self.data.settings().regions) {
      if (!self.role->leads() || where.empty() || !self.regions.try_emplace(name).second) continue;
      readers.spawn(read_region(self, {name, where}));
    }
    co_await sleep_for(self.in, std::min<duration>(self.config.timing.follower_poll_interval, std::chrono::seconds(1)));
  }
}

}  // namespace lockstep::prkdb
