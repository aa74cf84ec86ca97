#include "prkdb/core/config.hpp"

#include "kit/values.hpp"
#include "prkdb/core/encoding.hpp"
#include "prkdb/core/error.hpp"
#include "prkdb/core/keys.hpp"

#include <charconv>
#include <set>

namespace lockstep::prkdb {
namespace {

void require_setting(bool holds, const std::string& text) {
  if (!holds) throw error(fault::invalid, text);
}

void check_nodes(const std::string& field, const std::vector<replica_node>& all) {
  std::set<std::string> seen;
  for (const replica_node& each : all) {
    check_name(field + ": id", each.id);
    const std::size_t count = addresses_in(field, each.address).size();
    require_setting(count == 1 || field == "regions", field + ": " + each.id + " has several addresses");
    for (const std::string& part : {each.id, each.address})
      require_setting(seen.insert(part).second, field + ": " + part + " is given twice");
  }
}

void check_timing(const replication_timing& of) {
  for (const auto& [field, value] : {std::pair("follower_poll_interval", of.follower_poll_interval),
                                     {"backoff_base", of.backoff_base},
                                     {"backoff_max", of.backoff_max},
                                     {"request_timeout", of.request_timeout},
                                     {"election_timeout", of.election_timeout}}) {
    require_setting(value >= std::chrono::milliseconds(1) && value <= std::chrono::hours(24),
                    std::string("timing.") + field + " must be between 1 ms and 24 h");
  }
}

void check_cluster(const replication_config& of, const storage& in) {
  require_setting(!of.leader_address && of.followers.empty() && of.min_followers == 0,
                  "members: a cluster takes no leader_address, followers or min_followers");
  require_setting(!in.directory.empty(), "members: a member must remember its votes; give it storage on disk");
  std::set<node_id> numbers{0};
  bool has_self = false;
  for (const replica_node& each : of.members) {
    require_setting(numbers.insert(member_number(each.id)).second,
                    "members: " + each.id + " must end with a number of its own above 0, as node-1 does");
    has_self = has_self || each.id == of.self_node.id;
  }
  require_setting(has_self || of.joins, "members: " + of.self_node.id + " is not among them");
  require_setting(has_self || numbers.insert(member_number(of.self_node.id)).second,
                  "self_node: " + of.self_node.id + " must end with a number of its own above 0, as node-4 does");
}

}  // namespace

log_options storage::for_log() const {
  log_options made;
  made.sync = sync;
  made.sync_where = sync_where;
  made.max_payload_bytes = max_record_bytes + 64;
  made.segment_bytes = std::clamp<std::uint64_t>(retain_bytes / 8 / 4096 * 4096, 8 << 10, made.segment_bytes);
  made.reserve_bytes = std::min(made.reserve_bytes, made.segment_bytes);
  made.prewrite_bytes = std::min(made.prewrite_bytes, made.segment_bytes);
  made.chunk_bytes = 32 << 10;  // a watch finds its place by walking through one
  return made;
}

duration replication_timing::backoff(std::uint64_t failures) const {
  duration wait = backoff_base;
  for (; failures != 0 && wait < backoff_max; --failures) wait *= 2;
  return std::min(wait, backoff_max);
}

void replication_config::check(const storage& in, bool is_encrypted) const {
  check_nodes("self_node", {self_node});
  check_nodes("followers", followers);
  check_nodes("members", members);
  check_nodes("regions", regions);
  check_timing(timing);
  if (leader_address) (void)addresses_in("leader_address", *leader_address);
  require_setting(leader_address != self_node.address, "leader_address is this node's own address");
  for (const replica_node& each : followers) {
    require_setting(each.id != self_node.id && each.address != self_node.address,
                    "followers: " + each.id + " is this node itself");
  }
  for (const replica_node& each : regions) {
    require_setting(addresses_in("regions", each.address) != addresses_in("self_node", self_node.address),
                    "regions: " + each.id + " is this node itself");
  }
  require_setting(partition.index < partition.count && partition.count <= 256,
                  "partition: expected an index below the count, and a count up to 256");
  require_setting(in.retain_bytes != 0, "retain_bytes must be above 0");
  const address listener = addresses_in("self_node", self_node.address).front();
  if (is_in_cluster()) {
    check_cluster(*this, in);
    require_setting(
        access.insecure || is_encrypted || is_loopback(listener),
        "members beyond loopback know each other by certificates only; use TLS (--tls-cert), or allow it (--insecure)");
  }
  access.check_listener(listener, is_encrypted);
}

std::vector<address> addresses_in(std::string_view field, std::string_view list) try {
  return examples::parse_addresses(list);
} catch (const std::invalid_argument& why) {
  throw error(fault::invalid, std::string(field) + ": " + why.what());
}

node_id member_number(std::string_view id) {
  node_id number = 0;
  id.remove_prefix(id.find_last_not_of("0123456789") + 1);
  std::from_chars(id.data(), id.data() + id.size(), number);
  return number;
}

}  // namespace lockstep::prkdb
