// Fake chat nodes, which share one order in memory and use real connections.
#pragma once

#include "chat/protocol.hpp"

#include <lockstep/async/task_group.hpp>
#include <lockstep/async/wait_list.hpp>
#include <lockstep/env/real.hpp>
#include <lockstep/rpc/server.hpp>

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

namespace lockstep::chat {

struct fake_order {
  explicit fake_order(real::env& env) : news(env.get_executor()) {}

  struct message {
    std::uint64_t client = 0;
    std::string text;
  };
  std::vector<message> all;  // number 1 first
  std::map<std::pair<sequencer::sender_id, std::uint64_t>, index_t> numbers;
  std::map<node_id, std::string> nodes;
  std::vector<sequencer::sender_id> senders;  // in the order in which they came
  bool forgets_senders = false;               // forgets all senders that it knows now
  std::string trouble;
  std::string refused;  // a text that the nodes reject
  duration answers_after{};
  int requests = 0;  // to submit a message
  wait_list news;

  /// The position of a message; number 0 is before the first.
  [[nodiscard]] position at(index_t number) const {
    position found;
    found.epoch = number == 0 ? 0 : 1;
    found.index = number;
    for (index_t i = 0; i != number; ++i) found.chain = found.chain * 31 + std::hash<std::string>()(all[i].text);
    return found;
  }

  sequencer::answer submit(const sequencer::submission& of) {
    sequencer::answer told;
    told.sender = of.sender;
    told.n = of.n;
    const bool is_new = std::find(senders.begin(), senders.end(), of.sender) == senders.end();
    const auto [found, added] = numbers.try_emplace({of.sender, of.n}, all.size() + 1);
    if (added && ((is_new && of.n != 1) || (!is_new && forgets_senders))) {
      numbers.erase(found);
      told.status = sequencer::submit_status::unknown_sender;
      told.index = all.size();
      return told;
    }
    if (added && of.n != 1 && !numbers.contains({of.sender, of.n - 1})) {
      numbers.erase(found);
      told.status = sequencer::submit_status::out_of_turn;
      told.index = all.size();
      return told;
    }
    told.index = found->second;
    if (added) {
      if (is_new) {
        senders.push_back(of.sender);
        forgets_senders = false;
      }
      const chat::message said_now = *decode_message(of.payload);
      all.push_back({said_now.client, std::string(said_now.text)});
      news.notify_all();
    }
    return told;
  }
};

class fake_node {
 public:
  fake_node(real::env& env, fake_order& order, node_id id, std::uint16_t port = 0)
      : env_(env), order_(order), id_(id), silence_(env.get_executor()), running_(env.get_executor()) {
    service_.on(status_method, [this](const rpc_request&, rpc_reply& out) { return tell_status(out); });
    service_.on(submit_method, [this](const rpc_request& in, rpc_reply& out) { return submit(in, out); });
    service_.on_stream(listen_method,
                       [this](const rpc_request& in, rpc_item_writer& out) { return tell_all(in.arguments, out); });
    server_options options;
    options.channel.cluster = cluster_name;
    options.channel.node = id;
    options.channel.keepalive = std::chrono::seconds(1);
    std::error_code failed;
    auto acceptor = env.listen(address("127.0.0.1", port), failed);
    if (failed) throw std::system_error(failed);
    server_ = std::make_unique<server>(env, std::move(acceptor), options);
    server_->on(client_purpose, service_);
    order_.nodes[id] = where().to_string();
    running_.spawn(server_->run());
  }

  [[nodiscard]] address where() const { return server_->local_address(); }
  [[nodiscard]] std::size_t connections() const { return server_->connections(); }

  bool loses_answers = false;  // messages are ordered but not answered

  /// Stops the node as if it were killed.
  awaitable<void> die() {
    running_.cancel();
    co_await running_.join();
    server_.reset();
  }

 private:
  [[nodiscard]] node_status status() const {
    node_status told;
    told.node = id_;
    told.leader = order_.nodes.rbegin()->first;
    told.term = 1;
    told.last = order_.at(order_.all.size());
    told.log_time_ns = 1;
    told.trouble = order_.trouble;
    for (const auto& [id, at] : order_.nodes) told.members.push_back({id, at, true});
    return told;
  }

  awaitable<void> tell_status(rpc_reply& out) {
    encode(out.body(), status());
    co_return;
  }

  awaitable<void> submit(const rpc_request& in, rpc_reply& out) {
    const sequencer::submission asked = *decode_submission(in.arguments);
    ++order_.requests;
    if (decode_message(asked.payload)->text == order_.refused)
      co_return out.fail(refused_too_long, "too long for this node");
    if (order_.answers_after.count() != 0) {
      real::timer later(env_);
      later.expires_after(order_.answers_after);
      (void)co_await later.wait();
    }
    const sequencer::answer told = order_.submit(asked);
    if (loses_answers) (void)co_await silence_.wait();
    encode(out.body(), told);
  }

  awaitable<void> tell_all(bytes_view arguments, rpc_item_writer& out) {
    index_t next = decode_listen_request(arguments)->from;
    if (next == 0) next = order_.all.size() + 1;
    std::optional<std::string> told;  // the last trouble reported
    for (;;) {
      byte_buffer item;
      if (told != order_.trouble) {
        told = order_.trouble;
        encode_event(item, status());
      }
      for (; next <= order_.all.size(); ++next) {
        ordered_message more;
        more.at = order_.at(next);
        more.client = order_.all[next - 1].client;
        more.text = order_.all[next - 1].text;
        encode_event(item, more);
      }
      if (item.size() != 0) {
        co_await out.write(item.view());
      } else {
        (void)co_await order_.news.wait();
      }
    }
  }

  real::env& env_;
  fake_order& order_;
  const node_id id_;
  rpc_service service_;
  wait_list silence_;
  std::unique_ptr<server> server_;
  task_group running_;
};

}  // namespace lockstep::chat
