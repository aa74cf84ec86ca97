// Shipping records to another process, against bare sockets.
//
// Each side is a process on a processor of its own, over a loopback connection without BBR. The sender's clock runs
// from the moment when both are ready until the receiver reports that it has everything.

#include <signal.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <asio/posix/stream_descriptor.hpp>

#include <algorithm>
#include <filesystem>
#include <memory>
#include <string>
#include <vector>

#include "common.hpp"
#include "lockstep/async/task_group.hpp"
#include "lockstep/catchup/follower.hpp"
#include "lockstep/catchup/source.hpp"
#include "lockstep/frame/channel.hpp"
#include "lockstep/log/cursor.hpp"
#include "raft_member.hpp"
#include "ship_limits.hpp"
#include "workloads.hpp"

namespace lockstep::bench {
namespace {

// --- Two processes

// The receiver runs in a child process. It signals twice: when it is ready, and when it is done.
class receiver {
 public:
  class reporter {
   public:
    explicit reporter(int to) : to_(to) {}
    void say(char what) const {
      if (::write(to_, &what, 1) != 1) ::_exit(1);
    }

   private:
    int to_;
  };

  template <class Work>
  explicit receiver(Work work) {
    int ends[2];
    if (::pipe(ends) != 0) throw_errno("pipe");
    from_ = descriptor(ends[0]);
    const descriptor to(ends[1]);
    child_ = ::fork();
    if (child_ < 0) throw_errno("fork");
    if (child_ != 0) return;
    const reporter reports(to.get());
    try {
      pin_to(1);
      work(reports);
    } catch (const std::exception& error) {
      reports.say('!');
      write_all(to.get(), error.what(), std::char_traits<char>::length(error.what()));
    }
    ::_exit(0);
  }
  receiver(const receiver&) = delete;
  ~receiver() {
    ::kill(child_, SIGKILL);
    ::waitpid(child_, nullptr, 0);
  }

  /// Waits for the receiver's next signal. Throws the receiver's error if it failed.
  void wait() const {
    char said = 0;
    if (::read(from_.get(), &said, 1) != 1) throw std::runtime_error("the receiver is gone");
    if (said == '!') throw_its_failure();
  }

  /// Waits likewise, while other coroutines of `on` run.
  awaitable<void> wait_in(node& on) const {
    asio::posix::stream_descriptor from(on.env.get_executor(), ::dup(from_.get()));
    char said = 0;
    (void)co_await from.async_read_some(asio::buffer(&said, 1), use_awaitable);
    if (said == '!') throw_its_failure();
  }

 private:
  [[noreturn]] void throw_its_failure() const {
    std::string why(256, ' ');
    const ssize_t got = ::read(from_.get(), why.data(), why.size());
    throw std::runtime_error("receiver: " + why.substr(0, static_cast<std::size_t>(std::max<ssize_t>(0, got))));
  }

  descriptor from_{-1};
  pid_t child_ = -1;
};

// --- Records over a channel, verified

channel_options options_of(node_id id) {
  channel_options options;
  options.cluster = "bench";
  options.node = id;
  return options;
}

constexpr auto records_kind = static_cast<std::uint8_t>(catchup::message::records);

// Verifies records as a follower does. The sender repeats the records from the first up to `last`.
awaitable<void> receive_records(node& on, descriptor& from, index_t last, std::size_t times,
                                const receiver::reporter& reports) {
  channel receiving(on.env, stream_of(on, from), options_of(2));
  co_await receiving.handshake();
  reports.say('r');
  position at;
  for (std::size_t done = 0; done < times;) {
    const frame_view frame = co_await receiving.receive();
    bytes_view rest = frame.payload;
    while (!rest.empty()) {
      record found;
      if (log_codec::decode_record(rest, at, found) != log_codec::record_verdict::ok) {
        throw std::runtime_error("a bad record behind " + std::to_string(at.index));
      }
      at = found.position();
      rest = rest.subspan(log_format::record_bytes(found.payload.size()));
    }
    if (at.index != last) continue;
    at = {};
    ++done;
  }
  reports.say('d');
}

awaitable<void> send_records(channel& sending, append_log& log, std::size_t times) {
  for (std::size_t done = 0; done < times; ++done) {
    cursor reading(log, 1);
    while (reading.next_index() <= log.last().index) {
      const record_batch batch = reading.try_next_unverified(chunk_bytes);
      co_await sending.send_from_file(records_kind, 0, batch.bytes(), reading.place_of(batch),
                                      frame_flag::self_checked);
    }
  }
  co_await sending.flush();
}

std::uint64_t record_bytes_in(const append_log& log) {
  return log.size_bytes() - log.segment_count() * log_format::segment_header_bytes;
}

awaitable<void> shake_hands(channel& with) { co_await with.handshake(); }

// Ships all of `log` repeatedly to a process that verifies it.
measurement ship_to_verifier(node& on, append_log& log, std::size_t times) {
  auto [here, there] = tcp_pair();
  const receiver receiving([&, last = log.last().index](const receiver::reporter& reports) {
    here.reset();
    node alone;
    alone.run(receive_records(alone, there, last, times, reports));
  });
  there.reset();
  const pinned to_first(0);
  channel sending(on.env, stream_of(on, here), options_of(1));
  on.run(shake_hands(sending));
  receiving.wait();
  const std::uint64_t bytes = times * record_bytes_in(log);
  const stopwatch watch;
  on.run(send_records(sending, log, times));
  receiving.wait();
  return {watch.seconds(), 0, bytes};
}

// Ships the newest records from memory.
measurement ship_from_memory(std::size_t payload_bytes) {
  const temporary directory("ship-memory");
  node on;
  std::unique_ptr<append_log> log;
  on.run(open_into(log, on.env, directory.path(), without_sync()));
  payloads source(payload_bytes);
  on.run(append_records(*log, source, payload_bytes, tail_bytes() / log_format::record_bytes(payload_bytes)));
  const measurement result = ship_to_verifier(on, *log, shipped_bytes / tail_bytes());
  on.run(log->close());
  return result;
}

// Ships sealed segments and a short tail, none of which the log holds in memory.
std::string log_to_ship(const record_size& size) {
  return log_fixture(std::string("to-ship-") + size.name, size.bytes, shipped_bytes, without_sync());
}

measurement ship_sealed(const record_size& size) {
  const std::string directory = log_to_ship(size);
  node on;
  std::unique_ptr<append_log> log;
  on.run(open_into(log, on.env, directory, log_options()));
  const measurement result = ship_to_verifier(on, *log, 1);
  on.run(log->close());
  return result;
}

// Replays sealed segments in the log's own process. The reader looks at each cache line of each payload.
measurement replay_sealed(const record_size& size, record_batch (cursor::*next)(std::size_t)) {
  const std::string directory = log_to_ship(size);
  node on;
  std::unique_ptr<append_log> log;
  on.run(open_into(log, on.env, directory, log_options()));
  const stopwatch watch;
  for (cursor reading(*log, 1); reading.next_index() <= log->last().index;) {
    const record_batch batch = (reading.*next)(chunk_bytes);
    std::byte sum{};
    for (const record each : batch) {
      for (std::size_t at = 0; at < each.payload.size(); at += 64) sum ^= each.payload[at];
    }
    benchmark::DoNotOptimize(sum);
  }
  const measurement result{watch.seconds(), 0, record_bytes_in(*log)};
  on.run(log->close());
  return result;
}

// --- From log to log

class until_caught_up : public follower_events {
 public:
  explicit until_caught_up(const receiver::reporter& reports) : reports_(reports) {}
  void caught_up(const position&) override { reports_.say('d'); }

 private:
  const receiver::reporter& reports_;
};

// Ends when the source closes the connection.
awaitable<void> follow(node& on, append_log& log, descriptor& from, const receiver::reporter& reports) {
  channel receiving(on.env, stream_of(on, from), options_of(2));
  co_await receiving.handshake();
  reports.say('r');
  until_caught_up events(reports);
  catchup_follower follower(on.env, log, events);
  try {
    co_await follower.run(receiving);
  } catch (const std::system_error&) {
    // The peer has received its answer and exited.
  }
}

awaitable<void> serve(catchup_source& source, channel& sending) { co_await source.serve(sending); }

// What a source measures while it serves its follower.
struct serving {
  append_log& log;
  const catchup_source& source;
  wait_list& acknowledged;
  awaitable<void> caught_up;
};
using source_work = std::function<awaitable<measurement>(serving&)>;

awaitable<void> serve_during(const source_work& work, node& on, append_log& log, channel& sending,
                             const receiver& receiving, measurement& result) {
  wait_list acknowledged(on.env.get_executor());
  source_options options;
  options.on_ack = [&acknowledged](const follower_status&) { acknowledged.notify_all(); };
  catchup_source source(on.env, log, options);
  serving now{log, source, acknowledged, receiving.wait_in(on)};
  task_group tasks(on.env.get_executor());
  tasks.spawn(serve(source, sending));
  result = co_await work(now);
  tasks.cancel();
  co_await tasks.join();
}

awaitable<measurement> time_catch_up(serving& now) {
  const stopwatch watch;
  co_await std::move(now.caught_up);
  co_return measurement{watch.seconds(), 0, record_bytes_in(now.log)};
}

awaitable<measurement> time_single_records(serving& now, std::size_t payload_bytes) {
  co_await std::move(now.caught_up);
  payloads source(payload_bytes);
  measurement result{0, live_records, 0};
  const stopwatch all;
  while (result.latencies.size() < live_records) {
    const stopwatch one;
    const index_t index = now.log.append(1, source.next()).index;
    while (now.source.followers().front().acked.index < index) (void)co_await now.acknowledged.wait();
    result.latencies.push_back(one.seconds());
  }
  result.seconds = all.seconds();
  co_return result;
}

measurement with_follower(const std::string& directory, const source_work& work) {
  const temporary copy("ship-follower");
  auto [here, there] = tcp_pair();
  const receiver receiving([&](const receiver::reporter& reports) {
    here.reset();
    node alone;
    std::unique_ptr<append_log> log;
    alone.run(open_into(log, alone.env, copy.path(), without_sync()));
    alone.run(follow(alone, *log, there, reports));
  });
  there.reset();
  const pinned to_first(0);
  node on;
  std::unique_ptr<append_log> log;
  on.run(open_into(log, on.env, directory, without_sync()));
  measurement result;
  {
    channel sending(on.env, stream_of(on, here), options_of(1));
    on.run(shake_hands(sending));
    receiving.wait();
    on.run(serve_during(work, on, *log, sending, receiving, result));
  }
  on.run(log->close());
  return result;
}

measurement ship_to_follower(const record_size& size) { return with_follower(log_to_ship(size), time_catch_up); }

measurement ship_live(std::size_t payload_bytes) {
  const temporary directory("ship-live");
  return with_follower(directory.path(), [=](serving& now) { return time_single_records(now, payload_bytes); });
}

// --- To a new member of a Raft group

raft::node_options raft_options(node_id id, const std::string& directory) {
  raft::node_options options;
  options.core.id = id;
  options.core.election_timeout = std::chrono::milliseconds(200);
  options.core.heartbeat_interval = std::chrono::milliseconds(50);
  options.cluster = "bench";
  options.directory = directory;
  options.snapshot_after_bytes = 0;  // records, not a snapshot
  options.log.sync = sync_policy::never;
  return options;
}

awaitable<void> until_leading(real::env& env, raft_member& of) {
  real::timer timer(env);
  while (of.node().core().role() != raft::role::leader) {
    timer.expires_after(std::chrono::milliseconds(10));
    (void)co_await timer.wait();
  }
}

awaitable<void> propose(raft_member& to, payloads& source, std::size_t commands) {
  for (std::size_t i = 0; i < commands; ++i) {
    const raft::outcome done = co_await to.node().propose(source.next(), std::chrono::seconds(10));
    if (!done.ok()) throw std::system_error(done.error, "a proposal");
  }
}

awaitable<void> fill_group(node& on, const raft::node_options& options, std::size_t payload_bytes) {
  constexpr std::size_t clients = 256;
  const auto only = co_await raft_member::open(on.env, options);
  co_await until_leading(on.env, *only);
  payloads source(payload_bytes);
  task_group all(on.env.get_executor());
  const std::uint64_t record_bytes = log_format::record_bytes(payload_bytes + sizeof(std::uint64_t));
  for (std::size_t i = 0; i < clients; ++i) all.spawn(propose(*only, source, shipped_bytes / record_bytes / clients));
  co_await all.join();
  co_await only->close();
}

// Runs a member until its log has caught up with the leader's.
awaitable<void> join_group(node& on, const raft::node_options& options, std::string where, index_t last,
                           const receiver::reporter& reports) {
  const auto here = co_await raft_member::open(on.env, options, where);
  reports.say('r');
  real::timer timer(on.env);
  while (here->node().log().acked().index < last) {
    timer.expires_after(std::chrono::milliseconds(1));
    (void)co_await timer.wait();
  }
  reports.say('d');
  co_await here->close();
}

awaitable<void> ship_to_member(node& on, const raft::node_options& options, const std::string& new_member,
                               const receiver& receiving, double& seconds) {
  const auto leader = co_await raft_member::open(on.env, options);
  co_await until_leading(on.env, *leader);
  // A real leader would have applied its whole log long ago.
  if (const auto ec = co_await leader->node().read_barrier(std::chrono::seconds(10))) throw std::system_error(ec);
  const stopwatch watch;
  raft::change_error why{};
  const std::error_code ec = co_await leader->node().add(2, new_member, std::chrono::seconds(10), why);
  if (ec || why != raft::change_error::none) throw std::system_error(ec, "adding a learner");
  co_await receiving.wait_in(on);
  seconds = watch.seconds();
  co_await leader->close();
}

measurement ship_to_new_member(const record_size& size) {
  const std::string directory = fixture(std::string("raft-") + size.name, [&](const std::string& unfinished) {
    raft::node_options options = raft_options(1, unfinished);
    options.members[1] = free_addresses(1).front();
    node on;
    on.run(fill_group(on, options, size.bytes));
  });
  const temporary original("raft-leader"), copy("raft-new");
  std::filesystem::copy(directory, original.path(), std::filesystem::copy_options::recursive);
  index_t last = 0;
  std::uint64_t bytes = 0;
  {
    node on;
    std::unique_ptr<append_log> log;
    on.run(open_into(log, on.env, original.path() + "/log", log_options()));
    last = log->last().index;
    bytes = record_bytes_in(*log);
    on.run(log->close());
  }
  const std::string where = free_addresses(1).front();
  const receiver receiving([&](const receiver::reporter& reports) {
    node alone;
    alone.run(join_group(alone, raft_options(2, copy.path()), where, last, reports));
  });
  receiving.wait();
  const pinned to_first(0);
  node on;
  double seconds = 0;
  on.run(ship_to_member(on, raft_options(1, original.path()), where, receiving, seconds));
  return {seconds, 0, bytes};
}

const bool registered = [] {
  for (const record_size& size : record_sizes) {
    const std::string name = size.name;
    add("ship/live/" + name + "/limit", 3, [size] { return ship_live_limit(size.bytes); });
    add("ship/live/" + name + "/lockstep", 3, [size] { return ship_live(size.bytes); });
    add("ship/memory/" + name + "/limit", 3, [size] { return ship_memory_limit(size.bytes); });
    add("ship/memory/" + name + "/lockstep", 3, [size] { return ship_from_memory(size.bytes); });
    add("ship/sealed/" + name + "/limit", 3, [size] { return ship_file_limit(size, receiver_does::verify); });
    add("ship/sealed/" + name + "/lockstep", 3, [size] { return ship_sealed(size); });
    add("ship/cursor/" + name + "/limit", 3, [size] { return replay_sealed(size, &cursor::try_next_unverified); });
    add("ship/cursor/" + name + "/lockstep", 3, [size] { return replay_sealed(size, &cursor::try_next); });
    add("ship/follower_log/" + name + "/limit", 3, [size] { return ship_file_limit(size, receiver_does::store); });
    add("ship/follower_log/" + name + "/lockstep", 3, [size] { return ship_to_follower(size); });
    add("ship/raft_member/" + name + "/limit", 3, [size] { return ship_to_follower(size); });
    add("ship/raft_member/" + name + "/lockstep", 3, [size] { return ship_to_new_member(size); });
  }
  return true;
}();

}  // namespace
}  // namespace lockstep::bench
