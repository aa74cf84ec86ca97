// open_or_mend: opens a node's files at its start, and repairs them from other nodes if they are damaged.
#pragma once

#include "lockstep/async/task_group.hpp"
#include "lockstep/catchup/detail/copy_exchange.hpp"
#include "lockstep/frame/detail/connect.hpp"
#include "lockstep/log/append_log.hpp"
#include "lockstep/rpc/server.hpp"
#include "lockstep/storage/detail/directory_parts.hpp"

#include <algorithm>
#include <exception>
#include <limits>
#include <map>

namespace lockstep {

/// Opens the files. If they are damaged, it closes them again and returns the error. It throws all other errors.
using open_attempt = std::function<awaitable<std::exception_ptr>()>;

/// Tells open_or_mend() which files to repair, and which nodes may supply copies.
template <environment Env>
struct mend_options {
  /// Sets `directory`. Nothing is repaired until `sources` or `asks_followers` is set too.
  explicit mend_options(std::string path) : directory(std::move(path)) {}

  std::string directory;                  ///< holds `log`; the caller has locked it
  std::vector<std::string> names{"log"};  ///< what is moved away, in this order

  /// By name: functions that connect to a catch-up source, and complete the handshake. The channel needs an
  /// idle_timeout. A runtime_error means that the source is not there.
  std::map<std::string, typename detail::dialed_copy<Env>::dial_type> sources;
  /// The files are moved away only if this many sources are complete (source_options::is_complete).
  std::size_t enough = 1;
  /// Those sources must also have this log's last synced record, or have compacted it.
  bool needs_last_record = true;
  duration patience = std::chrono::seconds(10);  ///< how long it waits while no source helps

  /// If set, it listens there meanwhile, and supplies its intact records to nodes that are damaged too.
  std::optional<address> serves_at;
  channel_options hello;  ///< the identity for that, and the purpose that it serves
  /// For a fixed leader, which has no `sources`: it asks the followers that connect to `serves_at` for the damaged
  /// records. Its files are never moved away. `patience` should outlast the followers' backoff.
  bool asks_followers = false;
  /// If set, it runs first on each such connection, for the program's own greeting. It throws to refuse the peer.
  std::function<awaitable<void>(basic_channel<Env>&)> greet;
  /// If set, it is called before listening, for a program that holds the port already.
  std::function<void()> free_port;

  /// Gets a warning when the damage is found, before it listens, and for each repair.
  std::function<void(const std::string& text)> on_damage;
};

/// Connects, and completes the handshake: a source for mend_options.
template <environment Env>
awaitable<std::unique_ptr<basic_channel<Env>>> dial_channel(Env& env, address endpoint, channel_options hello,
                                                            duration connect_timeout) {
  auto stream = co_await lockstep::detail::connect_patiently(env, endpoint, connect_timeout, hello);
  auto over = std::make_unique<basic_channel<Env>>(env, std::move(stream), std::move(hello));
  (void)co_await over->handshake();
  co_return over;
}

/// Supplies the records of `log` to a leader with mend_options::asks_followers, until the connection ends. A
/// basic_follower does that by itself. @throws system_error with the reason for the end.
template <environment Env>
awaitable<void> supply_copies(Env& /*env*/, const basic_append_log<Env>& log, basic_channel<Env>& leader) {
  for (;;) {
    const frame_view frame = co_await leader.receive();
    const bool is_request = frame.kind == static_cast<std::uint8_t>(catchup::message::copy_request);
    const auto asked = detail::decode_catchup<catchup::copy_request>(frame.payload, "copy request", is_request);
    const byte_buffer copy = detail::encoded_copy(log.directory(), log.acked().index, leader, asked);
    co_await leader.send(static_cast<std::uint8_t>(catchup::message::copy), 0, copy.view());
  }
}

namespace detail {

template <environment Env>
class log_mender {
 public:
  log_mender(Env& env, const mend_options<Env>& options, const open_attempt& attempt)
      : env_(env),
        options_(options),
        attempt_(attempt),
        log_(file_paths::join(options.directory, "log")),
        files_(env, log_),
        tasks_(env.get_executor()) {
    for (const auto& [name, dial] : options.sources) sources_.push_back(std::make_shared<dialed_copy<Env>>(name, dial));
  }

  awaitable<std::uint64_t> run(std::exception_ptr damage) {
    warn(options_.directory + " has damaged files, and this node asks for intact copies. Check the disk");
    if (options_.serves_at) listen();
    tasks_.spawn(mend(damage));
    co_await tasks_.join_passing_cancellation();
    if (!is_open_) throw system_error(asio::error::operation_aborted);
    co_return repairs_;
  }

 private:
  static constexpr index_t no_end = std::numeric_limits<index_t>::max();

  void warn(const std::string& text) const {
    if (options_.on_damage) options_.on_damage(text);
  }

  // Without its port this node can still be repaired itself.
  void listen() {
    if (options_.free_port) options_.free_port();
    error_code ec;
    typename Env::acceptor acceptor = env_.listen(*options_.serves_at, ec);
    if (ec) return;
    server_options serving;
    serving.channel = options_.hello;
    serving.channel.purpose.clear();
    server_.emplace(env_, std::move(acceptor), std::move(serving));
    server_->explain_missing_purposes("it has damaged files, and asks for intact copies");
    server_->on(options_.hello.purpose, [this](basic_channel<Env>& from) {
      return options_.asks_followers ? take_copies(from) : supply(from);
    });
    tasks_.spawn(server_->run());
  }

  awaitable<void> supply(basic_channel<Env>& to) {
    for (;;) {
      const frame_view frame = co_await to.receive();
      const bool is_request = frame.kind == static_cast<std::uint8_t>(catchup::message::copy_request);
      const auto asked =
          decode_catchup<catchup::copy_request>(frame.payload, "this node is being repaired", is_request);
      const byte_buffer copy = encoded_copy(log_, no_end, to, asked);
      co_await to.send(static_cast<std::uint8_t>(catchup::message::copy), 0, copy.view());
    }
  }

  awaitable<void> take_copies(basic_channel<Env>& from) {
    if (options_.greet) co_await options_.greet(from);
    const auto copy = std::make_shared<connected_copy<Env>>(env_, from);
    followers_.push_back(copy);
    for (;;) {
      const frame_view frame = co_await from.receive();
      if (frame.kind == static_cast<std::uint8_t>(catchup::message::copy)) copy->on_copy(frame.payload);
    }
  }

  [[nodiscard]] log_copies connected_copies() {
    log_copies copies;
    for (const auto& each : sources_) {
      if (each->is_connected()) copies.push_back(each);
    }
    std::erase_if(followers_, [](const auto& each) { return each.expired(); });
    for (const auto& each : followers_) copies.push_back(each.lock());
    return copies;
  }

  awaitable<void> mend(std::exception_ptr damage) {
    constexpr int most_attempts = 8;  // the disk may damage each repair again
    time_point until = saturating_add(env_.now(), options_.patience);
    typename Env::timer timer(env_);
    for (int attempts = 0; damage;) {
      const bool has_changed = co_await change_files();
      if (has_changed) {
        damage = co_await attempt_();
        until = saturating_add(env_.now(), options_.patience);
      }
      const bool is_hopeless = env_.now() >= until || (sources_.empty() && lacks_records_ == false);
      if (damage && (has_changed ? ++attempts == most_attempts : is_hopeless)) std::rethrow_exception(damage);
      if (has_changed) continue;
      timer.expires_after(std::chrono::milliseconds(200));
      (void)co_await timer.wait();
    }
    is_open_ = true;
    tasks_.cancel();
  }

  // The sources are counted before and after, so that those that count have been asked for the damaged records.
  awaitable<bool> change_files() {
    const std::uint64_t before = repairs_;
    bool is_replaceable = co_await has_enough_sources();
    co_await replace_records();
    if (repairs_ != before) co_return true;
    if (is_replaceable) is_replaceable = co_await has_enough_sources();
    if (is_replaceable) co_await move_away();
    co_return is_replaceable;
  }

  awaitable<bool> has_enough_sources() {
    const position needed = options_.needs_last_record ? files_.watermark() : position();
    std::size_t count = 0;
    for (const auto& each : sources_) {
      (void)co_await each->records_after(needed);
      if (each->has_vouched()) ++count;
    }
    co_return count >= options_.enough && !options_.asks_followers;
  }

  awaitable<void> replace_records() {
    const log_copies copies = connected_copies();
    if (copies.empty() && lacks_records_.has_value()) co_return;
    lacks_records_ = false;
    std::optional<segment_header> segment = files_.header_after(0);
    while (segment) {
      const std::optional<segment_header> next = files_.header_after(segment->first_index());
      const bool has_gap = next && next->previous_first != segment->first_index();
      if (!has_gap) co_await replace_in(*segment, next ? next->base.index : no_end, copies);
      segment = next;
    }
  }

  awaitable<void> replace_in(const segment_header& segment, index_t last, const log_copies& copies) {
    file_place at{segment.first_index(), log_format::segment_header_bytes, segment.base};
    // A file that was cut short has no trace of its records. A fixed leader cannot move it away, and takes the copies
    // that lead to its watermark.
    const position known = options_.asks_followers ? files_.watermark() : position();
    while (at.before.index < last) {
      co_await asio::post(env_.get_executor(), use_awaitable);
      if (!files_.read(at, last, reread_bytes).empty()) continue;
      if (last == no_end && files_.ends_at(at)) {
        // In a recycled file, a last record with a damaged header looks like the file's earlier contents.
        last = files_.watermark().index;
        if (at.before.index >= (segment.has(log_format::recycled) ? last : known.index)) co_return;
      }
      const record_patch found = co_await fetch_patch(copies, files_, at, last, known);
      if (found.records.empty()) {
        lacks_records_ = true;
        co_return;
      }
      co_await files_.overwrite(at, found.records.view(), sync_on::disk_thread);
      ++repairs_;
      warn(describe_repair(files_, at, found));
      at = found.end;
    }
  }

  awaitable<void> move_away() {
    error_code ec;
    const std::vector<std::string> present = env_.list(options_.directory, ec);
    const auto has = [&](const std::string& name) { return std::count(present.begin(), present.end(), name) != 0; };
    int number = 1;
    while (has("damaged-" + std::to_string(number))) ++number;
    const std::string kept = file_paths::join(options_.directory, "damaged-" + std::to_string(number));
    if (!ec) env_.create_directory(kept, ec);
    if (!ec) ec = co_await env_.sync_directory(options_.directory, sync_on::disk_thread);
    for (const std::string& name : options_.names) {
      if (ec || !has(name)) continue;
      env_.rename(file_paths::join(options_.directory, name), file_paths::join(kept, name), ec);
      if (!ec) ec = co_await env_.sync_directory(kept, sync_on::disk_thread);
      if (!ec) ec = co_await env_.sync_directory(options_.directory, sync_on::disk_thread);
    }
    if (ec) throw system_error(ec, "cannot move the damaged files to " + kept);
    directory_parts<Env> parts(env_, options_.directory);
    for (const std::string& name : options_.names) co_await parts.forget(name);
    ++repairs_;
    warn("the damaged files are moved to " + kept + ", and this node starts empty. Check the disk");
  }

  Env& env_;
  const mend_options<Env>& options_;
  const open_attempt& attempt_;
  const std::string log_;
  segment_files<Env> files_;
  std::vector<std::shared_ptr<dialed_copy<Env>>> sources_;
  std::vector<std::weak_ptr<connected_copy<Env>>> followers_;
  std::optional<bool> lacks_records_;  // whether the last pass has left damaged records; unset before the first
  std::optional<basic_server<Env>> server_;
  std::uint64_t repairs_ = 0;
  bool is_open_ = false;
  task_group tasks_;  // last, because its coroutines use the other members
};

}  // namespace detail

/// Calls `attempt` until it has opened the files. Intact files cost one call, and no connection.
///
/// @code
/// mend_options<real::env> options("/var/lib/me");
/// options.sources["the leader"] = [&] { return dial_channel(env, leader, hello, 1s); };
/// const open_attempt attempt = [&] { return open_my_files(); };
/// co_await open_or_mend(env, options, attempt);
/// @endcode
///
/// It replaces damaged records in place, by the copies of any source. If that is not enough, and enough sources have
/// all that this node needs, it moves the files to DIR/damaged-N: the node starts empty, and catches up. Nothing is
/// deleted. A fixed leader asks the followers that connect to it instead. log/scrubber.hpp repairs a log that is open.
///
/// @return the number of repairs.
/// @throws the damage that `attempt` has returned, if no source helps within `patience`; what `attempt` throws; the
///   file system's error.
template <environment Env>
awaitable<std::uint64_t> open_or_mend(Env& env, const mend_options<Env>& options, const open_attempt& attempt) {
  const std::exception_ptr damage = co_await attempt();
  if (!damage) co_return 0;
  if (options.sources.empty() && !options.asks_followers) std::rethrow_exception(damage);
  detail::log_mender<Env> mender(env, options, attempt);
  const std::uint64_t repairs = co_await mender.run(damage);
  co_return repairs;
}

}  // namespace lockstep
