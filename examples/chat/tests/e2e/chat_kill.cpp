// The chat under kill -9: clients keep sending while random nodes are killed and restarted on the same directories.
// Every acknowledged message must be at its number on all nodes, and no message may appear twice.
#include "support/chat_group.hpp"
#include "support/rounds.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <nlohmann/json.hpp>

#include <algorithm>
#include <atomic>
#include <condition_variable>
#include <fstream>
#include <iomanip>
#include <iostream>
#include <map>
#include <mutex>
#include <optional>
#include <random>
#include <sstream>
#include <string>
#include <thread>
#include <utility>
#include <vector>

namespace lockstep::e2e {
namespace {

using steady = std::chrono::steady_clock;

constexpr std::chrono::milliseconds leader_timeout = 2500ms;  // of chat_group's nodes

/// Clients that each send one message at a time, to any node that accepts it.
class talkers {
 public:
  struct message {
    steady::time_point begun;
    std::optional<steady::time_point> ordered;
    index_t number = 0;
  };

  talkers(std::vector<std::string> nodes, std::size_t count, std::uint64_t seed) : nodes_(std::move(nodes)) {
    for (std::size_t i = 1; i <= count; ++i) threads_.emplace_back([this, i, seed] { talk(i, seed + i); });
  }
  talkers(const talkers&) = delete;
  ~talkers() { stop(); }

  /// Each gets its last message ordered first.
  void stop() {
    stopped_ = true;
    for (std::thread& each : threads_) each.join();
    threads_.clear();
  }

  /// Waits until so many messages that were begun after `since` are ordered. @return when the first of them was.
  steady::time_point wait_for_ordered(std::size_t count, steady::time_point since = steady::now()) {
    std::unique_lock lock(mutex_);
    std::vector<steady::time_point> found;
    const bool came = changed_.wait_for(lock, default_deadline, [&] {
      found.clear();
      for (auto each = said_.rbegin(); each != said_.rend() && each->second.begun >= since; ++each) {
        if (each->second.ordered) found.push_back(*each->second.ordered);
      }
      return found.size() >= count || !broken_.empty();
    });
    if (!broken_.empty()) throw std::runtime_error(broken_);
    if (!came) throw std::runtime_error("messages are no longer ordered, last failure: " + last_failure_);
    return *std::min_element(found.begin(), found.end());
  }

  /// The sent messages by their texts. Call it after stop().
  [[nodiscard]] std::map<std::string, message> said() const {
    std::map<std::string, message> all;
    for (const auto& [n, each] : said_) all.emplace(text_of(n), each);
    return all;
  }
  [[nodiscard]] const std::string& broken() const { return broken_; }

 private:
  static std::string text_of(std::uint64_t n) { return "Message " + std::to_string(n); }

  void talk(std::uint64_t id, std::uint64_t seed) {
    std::mt19937_64 random(seed);
    chat_client client(id);
    while (!stopped_) {
      std::uint64_t n = 0;
      {
        const std::lock_guard lock(mutex_);
        n = ++last_;
        said_[n].begun = steady::now();
      }
      const index_t number = say(client, text_of(n), random);
      if (number == 0) return;
      const std::lock_guard lock(mutex_);
      said_[n].ordered = steady::now();
      said_[n].number = number;
      changed_.notify_all();
    }
  }

  /// @return the message's number, or 0 after giving up.
  index_t say(chat_client& client, const std::string& text, std::mt19937_64& random) {
    const steady::time_point until = steady::now() + 2 * default_deadline;
    for (bool is_said = false;;) {
      const std::string& node = nodes_[random() % nodes_.size()];
      try {
        return (std::exchange(is_said, true) ? client.go_on(node) : client.say(node, {text})).back();
      } catch (const std::exception& error) {
        const std::lock_guard lock(mutex_);
        last_failure_ = error.what();
        const bool is_lost = dynamic_cast<const std::logic_error*>(&error) != nullptr;
        if (is_lost || steady::now() > until) broken_ = text + ": " + last_failure_;
        if (!broken_.empty()) {
          changed_.notify_all();
          return 0;
        }
      }
      std::this_thread::sleep_for(10ms);  // backs off while no node is up
    }
  }

  const std::vector<std::string> nodes_;
  std::atomic<bool> stopped_ = false;
  mutable std::mutex mutex_;
  std::condition_variable changed_;
  std::map<std::uint64_t, message> said_;  // guarded by mutex_, as all below
  std::uint64_t last_ = 0;
  std::string last_failure_;
  std::string broken_;
  std::vector<std::thread> threads_;
};

std::string in_leader_timeouts(steady::duration of) {
  std::ostringstream text;
  text << std::fixed << std::setprecision(2) << std::chrono::duration<double>(of) / leader_timeout;
  return text.str();
}

void print(const std::string& after, std::vector<steady::duration> times) {
  if (times.empty()) return;
  std::sort(times.begin(), times.end());
  std::cout << after << " " << times.size() << " times; until a message said after that was ordered, in leader timeouts"
            << ": median " << in_leader_timeouts(times[times.size() / 2]) << ", worst "
            << in_leader_timeouts(times.back()) << std::endl;
}

/// One node most of the time, sometimes two, rarely all.
std::vector<chat_group::id> victims(std::mt19937_64& random) {
  std::vector<chat_group::id> chosen{1, 2, 3};
  std::shuffle(chosen.begin(), chosen.end(), random);
  const auto chance = random() % 10;
  chosen.resize(chance < 7 ? 1 : chance < 9 ? 2 : 3);
  return chosen;
}

/// The messages of a node by their texts. Fails when one is there twice.
std::map<std::string, index_t> written_messages(const std::string& file) {
  std::map<std::string, index_t> found;
  std::ifstream from(file);
  for (std::string line; std::getline(from, line);) {
    const nlohmann::json message = nlohmann::json::parse(line);
    const auto [at, is_new] = found.emplace(message["text"], message["seq"]);
    EXPECT_TRUE(is_new) << "twice: " << line;
  }
  return found;
}

TEST(chat_kill, killed_nodes_lose_no_acknowledged_message_and_all_have_one_order) {
  const std::uint64_t seed = chosen_seed();
  const int rounds = chosen_rounds(4);
  std::cout << "seed " << seed << " (LOCKSTEP_SEED sets it), " << rounds
            << " rounds (LOCKSTEP_BIG_TESTS=1 makes it 100)" << std::endl;
  SCOPED_TRACE("LOCKSTEP_SEED=" + std::to_string(seed));
  std::mt19937_64 random(seed);
  const std::vector<std::string> safe{"--majority-gate", "--quorum-acks"};
  chat_group group(3);
  group.start_all(safe);
  talkers talking({group.address(1), group.address(2), group.address(3)}, 4, seed);
  std::vector<steady::duration> after_leader;
  std::vector<steady::duration> after_follower;
  for (int round = 0; round < rounds; ++round) {
    SCOPED_TRACE("round " + std::to_string(round));
    (void)talking.wait_for_ordered(1 + random() % 50);
    chat_client asking(100);
    (void)asking.say(group.address(1), {});
    const node_id leader = asking.status().leader;
    const std::vector<chat_group::id> killed = victims(random);
    for (const chat_group::id each : killed) group.node(each).kill();
    const steady::time_point began = steady::now();
    if (killed.size() == 1) {
      const steady::duration took = talking.wait_for_ordered(1 + random() % 50, began) - began;
      (killed.front() == leader ? after_leader : after_follower).push_back(took);
    }
    for (const chat_group::id each : killed) group.start(each, safe);
    for (const chat_group::id each : killed) (void)group.node(each).wait_ready();
  }
  (void)talking.wait_for_ordered(10);
  talking.stop();
  ASSERT_EQ(talking.broken(), "");

  const std::vector<index_t> last = chat_client(100).say(group.address(1), {"The end"});
  for (const chat_group::id each : {1u, 2u, 3u}) {
    group.shows(each, "[seq=" + std::to_string(last.front()) + "] node_100: The end");
  }
  for (const chat_group::id each : {1u, 2u, 3u}) EXPECT_EQ(group.stop(each), 0) << group.node(each).describe();
  const run_result proven =
      run({chat_group::program("chat_log"), "verify", group.messages(1), group.messages(2), group.messages(3)});
  EXPECT_EQ(proven.code, 0) << proven.out << proven.err;
  EXPECT_THAT(proven.out, testing::HasSubstr("OK: all 3 have the same " + std::to_string(last.front()) + " messages"));

  std::map<std::string, index_t> written = written_messages(group.messages(1));
  EXPECT_EQ(written.erase("The end"), 1u);
  const std::map<std::string, talkers::message> said = talking.said();
  EXPECT_EQ(written.size(), said.size()) << "every message was ordered in the end, and nothing else";
  for (const auto& [text, message] : said) EXPECT_EQ(written[text], message.number) << text;
  std::cout << said.size() << " messages" << std::endl;
  print("The leader was killed", std::move(after_leader));
  print("A follower was killed", std::move(after_follower));
}

}  // namespace
}  // namespace lockstep::e2e
