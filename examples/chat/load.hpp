// load: sends many messages from several clients, measures their latency, and checks that all nodes have them in the
// same order.
#pragma once

#include "chat/client.hpp"

#include "kit/exit_codes.hpp"
#include "kit/progress.hpp"

#include <lockstep/async/wait_list.hpp>

#include <cstdint>
#include <list>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace lockstep::chat {

/// Percentiles of the latencies, by nearest rank.
struct percentiles {
  duration p50{}, p90{}, p99{}, p999{}, most{};
};
/// Sorts `of`, which must not be empty.
percentiles summarize(std::vector<duration>& of);

/// "Load test message 7", filled up with dots to `bytes`.
std::string load_text(std::uint64_t which, std::size_t bytes);
/// @return the number in a text of load_text(); nothing for any other text.
std::optional<std::uint64_t> parse_load_text(std::string_view text);

struct load_options {
  load_options() {}

  std::vector<address> nodes;
  std::uint64_t count = 100;
  double rate = 0;  ///< messages a second; 0: as fast as they are answered
  std::size_t clients = 1;
  std::size_t bytes = 0;
  std::uint64_t id = 9999;  ///< shared by all clients
  duration patience = std::chrono::seconds(10);
};

/// Thread safety: none; everything on the environment's executor.
class load {
 public:
  struct timing {
    time_point sent{};  // or when it was due to be sent
    duration took{};
    index_t number = 0;  // in the order; 0: not known
  };

  load(real::env& env, load_options options);
  load(const load&) = delete;
  ~load();

  /// Sends all messages and waits until they are ordered. Call it once.
  /// @throws exit_error: unreachable if it never connected; outcome_unknown if no answer came for `patience`; failure
  ///   if the nodes reject the message.
  awaitable<void> run();
  /// Stops sending. run() ends when the messages in flight are answered.
  void stop();

  [[nodiscard]] std::uint64_t id() const noexcept { return options_.id; }
  /// The messages that were sent. All of them are ordered.
  [[nodiscard]] const std::vector<timing>& messages() const noexcept { return messages_; }
  /// The time from the first message to the last answer.
  [[nodiscard]] duration took() const noexcept { return ended_ - began_; }

 private:
  class talker;

  awaitable<void> pace();
  awaitable<void> lose_patience();
  [[nodiscard]] examples::exit_error no_answer() const;
  void say(talker& by, time_point at);
  void answered(std::uint64_t which, const outcome& of);
  void end_when_done();

  real::env& env_;
  const load_options options_;
  std::list<talker> talkers_;
  std::vector<timing> messages_;
  std::uint64_t total_;
  std::uint64_t answered_ = 0;
  time_point quiet_since_{};  // since when it has waited without any answer
  time_point began_{};
  time_point ended_{};
  wait_list connected_;
  std::optional<examples::progress> bar_;
  std::exception_ptr failure_;
  task_group running_;
};

/// The part of a load that one node has delivered.
struct delivery {
  address node;
  std::uint64_t there = 0;  ///< messages found at their numbers
  std::string trouble;      ///< the first problem, or empty
  position last;            ///< if it is equal on two nodes, they delivered the same messages
};

/// Reads the messages that `node` has delivered, from the load's first to its last.
/// @param limit  how long the node may take to deliver them, in addition to the time for reading.
awaitable<delivery> check_delivery(real::env& env, address node, const load& of, duration limit);

}  // namespace lockstep::chat
