// room: serves the clients of a node. It submits their messages, and prints, stores and forwards the delivered ones.
//
// A message goes from answer_submit() to order::submit(). The order then calls deliver() on every node, which wakes
// answer_listen() for each client and write() for the transcript.
#pragma once

#include "chat/order.hpp"
#include "chat/presence.hpp"
#include "chat/protocol.hpp"
#include "chat/transcript.hpp"

#include <lockstep/async/task_group.hpp>
#include <lockstep/async/wait_list.hpp>
#include <lockstep/rpc/service.hpp>

#include <cstdint>
#include <deque>
#include <functional>
#include <list>
#include <memory>
#include <optional>
#include <string>

namespace lockstep::chat {

/// Thread safety: none.
class room final : public order_listener {
 public:
  /// @param written  outlives this.
  room(real::env& env, transcript& written);
  room(const room&) = delete;

  /// Call it before run(). @param by  outlives this, and has no connection yet.
  void open(order& by);
  /// The methods of protocol.hpp.
  [[nodiscard]] rpc_service& service() noexcept { return service_; }

  /// Writes the transcript until close(). Rewrites it if it was removed, emptied or changed, and completes it when a
  /// full disk has room again.
  awaitable<void> run();
  /// Calls `write`, unless standard output has failed before. The transcript still gets the messages then.
  void print(const std::function<void()>& write);
  void close() { running_.cancel(); }

  /// Records that the order has stopped. The node keeps running to report why, and its clients move to other nodes.
  void fail(std::string why);
  [[nodiscard]] const std::string& failure() const noexcept { return failure_; }
  /// Why this node does not accept messages now; empty: it does.
  [[nodiscard]] std::string trouble() const;

  void deliver(const ordered_message& next) override;
  void truncate(const position& keep) override;
  void begin_again(bool elsewhere) override;
  void status_changed() override;

  /// The position of the last delivered message.
  [[nodiscard]] const position& last() const noexcept { return last_; }
  [[nodiscard]] node_status status() const;

 private:
  // The state of a listen request, kept in its coroutine frame.
  struct listener {
    listener(room& in, index_t from) : of(in), next(from) { place = in.listeners_.insert(in.listeners_.end(), this); }
    listener(const listener&) = delete;
    ~listener() { of.listeners_.erase(place); }

    room& of;
    index_t next;
    std::optional<index_t> truncated;  // a truncation that the client has yet to receive
    std::uint64_t status_seen = 0;
    bool saw_ready = false;  // that status had no trouble
    std::list<listener*>::iterator place;
  };

  awaitable<void> answer_status(const rpc_request& in, rpc_reply& out);
  awaitable<void> answer_people(const rpc_request& in, rpc_reply& out);
  awaitable<void> answer_submit(const rpc_request& in, rpc_reply& out);
  awaitable<void> answer_listen(const rpc_request& in, rpc_item_writer& out);
  [[nodiscard]] std::string why_closed() const;
  void add_events(listener& to, byte_buffer& item);
  awaitable<void> write();
  awaitable<void> check_every_second();
  void check_readiness();
  awaitable<void> update_transcript();
  void report_file_trouble(const std::string& trouble);
  void report_overload();

  real::env& env_;
  transcript& transcript_;
  position last_;                // the last delivered message; the transcript may lag
  std::string file_trouble_;     // the last problem logged
  bool file_check_due_ = false;  // the next update checks that the file is intact
  bool write_failed_ = false;    // the next check of the file retries
  real::env::timer check_timer_;
  task_group running_;
  index_t shown_ = 0;  // messages up to here were printed by an earlier run
  bool has_reader_ = true;
  wait_list has_work_;  // a delivery, a truncation, a new status, or a file check is due
  rpc_service service_;
  order* order_ = nullptr;
  std::optional<presence> presence_;
  std::list<listener*> listeners_;
  std::uint64_t status_version_ = 1;
  // The newest messages, encoded as events for listeners. The last one is at last_.
  std::deque<std::string> recent_;
  std::size_t recent_bytes_ = 0;
  std::string failure_;
  std::size_t waiting_bytes_ = 0;
  time_point overload_reported_{};
};

}  // namespace lockstep::chat
