// Real chat_node processes on addresses of their own, and a client that speaks to them.
//
//   chat_group group(3);
//   group.start_all();
//   chat_client client(9999);
//   EXPECT_EQ(client.say(group.address(1), {"Hello"}), std::vector<index_t>{1});
#pragma once

#include "addresses.hpp"
#include "eventually.hpp"
#include "process.hpp"

#include "chat/protocol.hpp"
#include "kit/converse.hpp"
#include "paths.hpp"

#include <lockstep/sequencer/session.hpp>

#include <algorithm>
#include <deque>
#include <fstream>
#include <map>
#include <memory>
#include <optional>
#include <random>
#include <stdexcept>
#include <string>
#include <vector>

namespace lockstep::e2e {

/// Use it on one thread.
class chat_group {
 public:
  using id = unsigned;

  explicit chat_group(id size, std::chrono::milliseconds leader_timeout = 2500ms)
      : size_(size), leader_timeout_(leader_timeout) {
    for (id each = 1; each <= size; ++each) ports_[each] = free_port();
    for (id each = 1; each <= size; ++each) write_config(each, each, ports_[each], dir_ / "logs");
  }

  [[nodiscard]] static std::string program(const std::string& name) { return test::bin_directory() + "/" + name; }
  [[nodiscard]] const std::string& host() const { return host_; }
  [[nodiscard]] std::string address(id of) const { return host_ + ":" + std::to_string(ports_.at(of)); }
  [[nodiscard]] std::string config(id of) const { return dir_ / ("node" + std::to_string(of) + ".yml"); }
  /// The directory that all nodes share.
  [[nodiscard]] std::string log_dir() const { return dir_ / "logs"; }
  [[nodiscard]] std::string messages(id of) const {
    return log_dir() + "/node_" + std::to_string(of) + "_messages.jsonl";
  }
  [[nodiscard]] std::string path(const std::string& name) const { return dir_ / name; }

  /// Writes the configuration of process `file`. A test passes a different `node` to provoke a refusal.
  void write_config(id file, id node, std::uint16_t port, const std::string& log_dir) const {
    std::ofstream to(config(file));
    to << "node_id: " << node << "\nhost: " << host_ << "\nport: " << port << "\nlog_dir: " << log_dir
       << "\nheartbeat_interval_ms: " << std::min(800ms, leader_timeout_ / 3).count()
       << "\nleader_timeout_ms: " << leader_timeout_.count() << "\nlog_level: info\nseed_nodes:\n";
    for (const auto& [each, at] : ports_) to << "  " << each << ": " << host_ << ":" << at << "\n";
    if (!to.flush()) throw std::runtime_error("cannot write " + config(file));
  }

  process& start(id of, std::vector<std::string> flags = {}) {
    std::vector<std::string> argv{program("chat_node"), "--config", config(of)};
    argv.insert(argv.end(), flags.begin(), flags.end());
    nodes_[of].reset();
    nodes_[of] = std::make_unique<process>(std::move(argv));
    return *nodes_[of];
  }
  void start_all(const std::vector<std::string>& flags = {}) {
    for (id each = 1; each <= size_; ++each) start(each, flags);
    for (id each = 1; each <= size_; ++each) (void)node(each).wait_ready();
  }
  /// Sends SIGINT. @return the node's exit code.
  int stop(id of) {
    node(of).signal(SIGINT);
    return node(of).wait_exit();
  }

  [[nodiscard]] process& node(id of) { return *nodes_.at(of); }
  /// Waits for a line of its log, in the demo guide's format: part is "node", level "INFO".
  captured_stream::line log(id of, const std::string& part, const std::string& level, const std::string& text) {
    return node(of).err().wait_for("^[0-9]{4}-[0-9]{2}-[0-9]{2} [0-9]{2}:[0-9]{2}:[0-9]{2} - " + part + "\\." +
                                   std::to_string(of) + " - " + level + " - " + text);
  }
  /// Waits until its terminal shows the message.
  void shows(id of, const std::string& message) {
    std::string pattern = "^";
    for (const char each : message) pattern += std::string(each == '[' || each == ']' ? "\\" : "") + each;
    (void)node(of).out().wait_for(pattern + "$");
  }

  /// Returns a port that no node uses.
  [[nodiscard]] std::uint16_t free_port() const {
    for (;;) {
      const std::uint16_t found = e2e::free_port(host_);
      const auto is_taken = [found](const auto& each) { return each.second == found; };
      if (std::none_of(ports_.begin(), ports_.end(), is_taken)) return found;
    }
  }

 private:
  const id size_;
  const std::chrono::milliseconds leader_timeout_;
  const std::string host_ = own_host();
  const temp_dir dir_;
  std::map<id, std::uint16_t> ports_;
  std::map<id, std::unique_ptr<process>> nodes_;
};

/// One client session. Each of its messages is ordered once, whichever nodes it is sent to.
class chat_client {
 public:
  explicit chat_client(std::uint64_t id) : id_(id) {}

  /// Connects, sends `texts` one at a time, and disconnects. @return their numbers.
  /// @throws if the node ends or does not order them in time; then call go_on().
  /// @throws std::logic_error if the outcome of a message can no longer be known.
  std::vector<index_t> say(const std::string& where, const std::vector<std::string>& texts) {
    unsaid_.assign(texts.begin(), texts.end());
    numbers_.clear();
    return go_on(where);
  }

  /// Sends the rest of the last say() to any node. @return the numbers of all its texts.
  std::vector<index_t> go_on(const std::string& where) {
    const examples::conversation talk = [this](rpc_peer& node) { return talk_to(node); };
    const examples::contact with{address::parse(where).value(), chat::cluster_name, chat::client_purpose,
                                 std::chrono::seconds(5)};
    examples::run_client([&](real::env& env) {
      env_ = &env;
      return examples::converse(env, with, talk);
    });
    return numbers_;
  }

  /// The node's status after the last message.
  [[nodiscard]] const chat::node_status& status() const { return status_; }

 private:
  awaitable<void> talk_to(rpc_peer& node) {
    if (!session_) {
      co_await ask_status(node);
      session_.emplace(std::random_device()(), status_.log_time_ns);
    }
    session_->reconnected();
    for (;;) {
      co_await submit_all(node);
      if (unsaid_.empty()) break;
      (void)session_->say(chat::encode(chat::message{id_, unsaid_.front()}).view());
      unsaid_.pop_front();
    }
    co_await ask_status(node);
  }

  awaitable<void> submit_all(rpc_peer& node) {
    const time_point until = env_->now() + default_deadline;
    byte_buffer reply;
    while (session_->pending() != 0) {
      if (session_->has_ended()) co_await begin_again(node);
      if (env_->now() > until) throw std::runtime_error("not ordered in time");
      const auto next = session_->next(now());
      if (!next) {
        real::env::timer due(*env_);
        due.expires_at(time_point(session_->deadline()));
        (void)co_await due.wait();
        continue;
      }
      byte_buffer asked;
      chat::encode(asked, *next);
      const rpc_status told = co_await node.call(chat::submit_method, asked.view(), reply, default_deadline);
      if (told.remote_code() == chat::refused_unknown) continue;
      told.throw_if_failed();
      const auto done = session_->heard(chat::decode_answer(reply.view()).value(), now());
      if (done) numbers_.push_back(done->index);
    }
  }

  // Starts a new session, as is needed if other clients sent the first messages after this one began.
  awaitable<void> begin_again(rpc_peer& node) {
    const sequencer::sender_id sender = std::random_device()();
    co_await ask_status(node);
    if (!session_->begin_again(sender, status_.log_time_ns).empty()) {
      throw std::logic_error("the outcome of a message can no longer be known");
    }
  }

  awaitable<void> ask_status(rpc_peer& node) {
    byte_buffer reply;
    const rpc_status asked = co_await node.call(chat::status_method, bytes_view(), reply, default_deadline);
    asked.throw_if_failed();
    status_ = chat::decode_node_status(reply.view()).value();
  }

  [[nodiscard]] sequencer::instant now() const { return env_->now().time_since_epoch(); }

  const std::uint64_t id_;
  real::env* env_ = nullptr;  // while it is connected
  std::optional<sequencer::session> session_;
  std::deque<std::string> unsaid_;
  std::vector<index_t> numbers_;  // for the texts of the last say()
  chat::node_status status_;
};

}  // namespace lockstep::e2e
