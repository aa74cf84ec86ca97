#include "prkdb/node/following.hpp"

#include "common/exit_codes.hpp"

#include <lockstep/catchup/follower.hpp>
#include <lockstep/catchup/mend.hpp>

#include <fmt/format.h>

namespace lockstep::prkdb {
namespace {

error_type type_of(const std::error_code& code) {
  if (is_disk_full(code) || code == std::errc::io_error || code == errc::record_too_large)
    return error_type::apply_failed;
  const bool is_network = code.category() != lockstep_category() || code == errc::closed || code == errc::timed_out ||
                          code == errc::idle_timeout || code == errc::truncated || code == errc::not_lockstep;
  return is_network ? error_type::connection_error : error_type::sync_failed;
}

follower_options catch_up_options(const replication_config& config, journal& kept) {
  follower_options made;
  made.scrubber = &kept.scrubber();
  made.mode = config.mode == delivery::push ? catchup::mode::push : catchup::mode::pull;
  made.poll_interval = config.timing.follower_poll_interval;
  if (config.mode == delivery::long_poll) made.long_poll = made.poll_interval;
  return made;
}

channel_options hello_of(const replication_config& config) {
  channel_options options = channel_for(follow_purpose);
  options.expects_node_certificate = !config.access.own_token().empty();
  options.handshake_timeout = options.idle_timeout = config.timing.request_timeout;
  return options;
}

/// @param copies  the log from which a damaged leader may repair its own; may be null.
awaitable<lineage> greet(basic_channel<env>& leader, node& from, const claim& latest, const change_log* copies) {
  const replication_config& config = from.config;
  const std::string said = to_bytes(greeting{config.access.own_token(), config.self_node.id, config.partition, latest});
  co_await leader.send(greeting_frame, 0, as_bytes(said));
  const frame_view frame = co_await leader.receive();
  const auto answer = from_bytes<welcome>(as_text(frame.payload));
  if (copies != nullptr && answer.refusal == being_repaired) co_await supply_copies(from.in, *copies, leader);
  if (!answer.refusal.empty()) throw error(fault::unavailable, answer.refusal);
  co_return answer.leaders;
}

awaitable<std::unique_ptr<basic_channel<env>>> dial(node& from, address leader) {
  const channel_options hello = hello_of(from.config);
  std::unique_ptr<basic_channel<env>> over = co_await dial_channel(from.in, leader, hello, hello.handshake_timeout);
  const claim unknown{};
  (void)co_await greet(*over, from, unknown, nullptr);
  co_return over;
}

awaitable<void> ask_for_copies(node& leader, basic_channel<env>& follower) {
  const frame_view frame = co_await follower.receive();
  leader.config.access.require(right::replicate, from_bytes<greeting>(as_text(frame.payload)).token);
  const std::string answer = to_bytes(welcome{being_repaired, {}});
  co_await follower.send(greeting_frame, 0, as_bytes(answer));
}

void mend_from_followers(node& leader, mend_options<env>& options) {
  const replication_config& config = leader.config;
  options.asks_followers = true;
  options.serves_at = addresses_in("self_node", config.self_node.address).front();
  options.hello = channel_for(follow_purpose);
  options.patience = config.timing.backoff_max + options.patience;
  options.greet = [&leader](basic_channel<env>& follower) { return ask_for_copies(leader, follower); };
  options.free_port = [&leader] { leader.port.reset(); };
}

}  // namespace

awaitable<void> open_journal(node& of, journal& kept) {
  mend_options<env> options(file_paths::parent(of.directory / "log"));
  options.names = {"snapshot", "log"};
  options.on_damage = [&of](const std::string& text) { of.warn(text); };
  if (of.config.leader_address) {
    for (const address& each : addresses_in("leader_address", *of.config.leader_address))
      options.sources[each.to_string()] = [&of, each] { return dial(of, each); };
  } else {
    mend_from_followers(of, options);
  }
  const open_attempt attempt = [&kept] { return kept.try_open(); };
  const std::uint64_t repairs = co_await open_or_mend(of.in, options, attempt);
  kept.repairs = repairs;
}

following::following(node& of, journal& kept)
    : node_(of), journal_(kept), leaders_(addresses_in("leader_address", *of.config.leader_address)) {
  journal_.applies = visibility::staged;
  journal_.on_applied = [this] { note_applied(); };
}

void following::stop() {
  is_stopped_ = true;
  if (channel_) channel_->abort();
  node_.state_changed.notify_all();
}

void following::hurry() {
  const bool is_connected = channel_ && node_.sync.connected;
  if (is_connected && (snapshot_ || node_.config.mode != delivery::pull)) return;
  is_hurried_ = true;
  if (is_connected) channel_->abort();
  node_.state_changed.notify_all();
}

awaitable<void> following::run() {
  while (!is_stopped_) {
    failure failures;
    const std::size_t first = current_;
    for (std::size_t i = 0; i < leaders_.size() && !is_stopped_ && !is_hurried_; ++i)
      co_await attempt((first + i) % leaders_.size(), failures);
    if (is_stopped_ || std::exchange(is_hurried_, false)) continue;
    const time_point next = node_.in.now() + node_.failed(node_.sync, failures.type, failures.text);
    while (!is_stopped_ && !is_hurried_ && node_.in.now() < next) co_await node_.wait_for_change(next);
  }
}

awaitable<void> following::attempt(std::size_t leader, failure& failures) {
  failure now;
  shared_.reset();
  try {
    co_await follow(leader);
  } catch (const error& why) {
    now = {error_type::sync_failed, why.what()};
  } catch (const std::system_error& why) {
    if (journal_.has_failed()) throw;
    // A leader that stops or hands over closes the connection. It may have more records, or a successor.
    const bool was_dismissed = why.code() == asio::error::eof || why.code() == asio::error::connection_reset;
    if (was_dismissed && node_.sync.connected && node_.in.now() >= reconnects_at_once_from_) {
      reconnects_at_once_from_ = node_.in.now() + node_.config.timing.backoff(1);
      is_hurried_ = true;
    }
    now = {type_of(why.code()),
           why.code() == asio::error::eof ? "it has closed the connection" : examples::describe(why)};
  }
  if (std::exchange(node_.sync.connected, false)) failures = {};  // those before this connection are history
  channel_.reset();
  snapshot_.reset();
  node_.directory.remove(std::string(journal::received_name) + ".tmp");
  if (failures.text.empty() || now.type == error_type::apply_failed) failures.type = now.type;
  if (now.type != error_type::apply_failed) now.text = "leader " + leaders_[leader].to_string() + ": " + now.text;
  failures.text += (failures.text.empty() ? "" : "; ") + now.text;
}

/// Connects again at once after a rewind.
awaitable<void> following::follow(std::size_t leader) {
  const channel_options options = hello_of(node_.config);
  while (!is_stopped_) {
    if (shared_) co_await journal_.rewind(*shared_);
    co_await journal_.settle();
    heard_.clear();
    syncs_.clear();
    env::stream stream = co_await node_.in.connect(leaders_[leader], options.handshake_timeout);
    if (is_stopped_) break;
    channel_.emplace(node_.in, std::move(stream), options);
    (void)co_await channel_->handshake();
    leaders_epochs_ = co_await greet(*channel_, node_, node_.data.summary().leaders.latest, &journal_.log());
    current_ = leader;
    shared_ = node_.data.summary().leaders.last_shared(leaders_epochs_);
    if (shared_ && *shared_ < journal_.log().last().index) continue;
    shared_.reset();
    node_.sync.connected = true;
    node_.inform("following " + leaders_epochs_.latest.leader + " at " + leader_address());
    fetch_begun();
    basic_follower<env> copy(node_.in, journal_.log(), *this, catch_up_options(node_.config, journal_));
    try {
      co_await copy.run(*channel_);
    } catch (const std::system_error&) {
      if (!shared_) throw;
    }
  }
}

std::uint64_t following::behind() const { return leaders_epochs_.writes_between(node_.data.at().index, leader_last_); }

void following::heartbeat_heard(index_t source_last) {
  leader_last_ = source_last;
  if (!heard_.empty() && heard_.back().index == source_last) heard_.pop_back();
  heard_.push_back({source_last, node_.in.now()});
  if (source_last <= journal_.log().last().index) note_sync(source_last);
  note_applied();
}

void following::received(index_t first, index_t last, std::size_t /*bytes*/) {
  ++progress_;
  leader_last_ = std::max(leader_last_, last);
  if (const std::uint64_t writes = leaders_epochs_.writes_between(first - 1, last))
    node_.counted.batch_size.observe(static_cast<double>(writes));
  note_sync(last);
}

void following::note_sync(index_t last) {
  if (journal_.trouble().empty())
    syncs_.push_back({last, node_.config.mode == delivery::pull ? fetched_at_ : node_.in.now()});
}

void following::note_applied() {
  const index_t applied = node_.data.at().index;
  if (!node_.sync.has_been_equal) node_.state_changed.notify_all();  // reads may wait for that
  for (; !heard_.empty() && heard_.front().index <= applied; heard_.pop_front())
    node_.sync.was_equal(heard_.front().at);
  for (; !syncs_.empty() && syncs_.front().index <= applied; syncs_.pop_front()) {
    node_.counted.sync_seconds.observe(seconds_of(node_.in.now() - syncs_.front().at));
    if (node_.sync.connected) node_.sync.succeeded(node_.in.wall_now());
  }
}

awaitable<void> following::diverged(position common, index_t /*first_lost*/, index_t /*last_lost*/,
                                    std::string /*saved_to*/) {
  shared_ = common.index;
  co_return;
}

awaitable<void> following::snapshot_begin(position upto, std::uint64_t size) {
  node_.inform(fmt::format("the leader no longer keeps the next record; receiving a snapshot of {} bytes", size));
  leader_last_ = std::max(leader_last_, upto.index);
  snapshot_.emplace(node_.directory, journal::received_name);
  co_return;
}

awaitable<void> following::snapshot_end() {
  co_await journal_.install(*snapshot_);
  snapshot_.reset();
  ++node_.counted.snapshots_received;
}

}  // namespace lockstep::prkdb
