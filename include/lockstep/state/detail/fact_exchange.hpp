// fact_exchange: fills the peer_facts of a member outside Raft. Each member reads a stream from each other one, which
// sends its facts at once, and then whenever they change.
#pragma once

#include "lockstep/async/task_group.hpp"
#include "lockstep/env/timed_waits.hpp"
#include "lockstep/state/detail/member_port.hpp"
#include "lockstep/state/detail/older_members.hpp"

namespace lockstep::detail {

inline constexpr const char* checks_purpose = "checks";
/// The argument is the reader's id.
inline constexpr rpc_stream_method<node_id, replicated::detail::member_facts> stream_facts{4};

template <environment Env>
class fact_exchange {
 public:
  using member_facts = replicated::detail::member_facts;

  /// What the exchange needs from the member.
  class listener {
   public:
    [[nodiscard]] virtual replicated::detail::clock_reading own_clock() const = 0;
    /// That member's row has changed or has gone, or an attempt to reach it has failed.
    virtual void on_facts_of(node_id id) = 0;

   protected:
    ~listener() = default;
  };

  fact_exchange(Env& env, const std::string& cluster, node_id id, const std::map<node_id, address>& members,
                replicated::detail::peer_facts& facts, listener& member)
      : env_(env), id_(id), facts_(facts), member_(member) {
    for (const auto& [other, where] : members) {
      rpc_client_options options({where}, checks_purpose, cluster);
      options.channel.expected_node = other;
      options.waits_for_server = false;
      if (other != id) sources_.try_emplace(other, env, std::move(options));
    }
    calls_.on(stream_facts, [this](node_id reader, rpc_writer<member_facts>& to) { return send_facts(reader, to); });
  }

  void serve_on(basic_server<Env>& server) { serve_members(server, checks_purpose, sources_.size() + 1, calls_); }
  void start(task_group& tasks) {
    for (auto& [id, each] : sources_) tasks.spawn(keep_reading(id, each));
  }
  /// Ends the streams to the others, so that they forget this member.
  void stop() {
    is_stopped_ = true;
    own_changed_.notify_all();
  }
  [[nodiscard]] older_members<Env>& older() noexcept { return older_; }

  /// Call it when the member's own facts may have changed.
  void send_changes() {
    if (std::exchange(noticed_, facts_.own().serial) != facts_.own().serial) own_changed_.notify_all();
  }
  /// Tries again now to reach the members whose facts are missing.
  void hurry() {
    for (auto& each : sources_) hurry(each.second);
  }
  /// Whether an attempt to reach a member has neither brought its facts nor failed yet.
  [[nodiscard]] bool is_trying() const {
    const auto is_open = [this](const auto& each) { return !each.second.rests && !facts_.of(each.first); };
    return std::any_of(sources_.begin(), sources_.end(), is_open);
  }
  /// Whether any member's facts have arrived since the start.
  [[nodiscard]] bool has_heard() const noexcept { return has_heard_; }

 private:
  struct source {
    source(Env& env, rpc_client_options with) : options(std::move(with)), due(env) {}

    const rpc_client_options options;
    timed_waits<Env> due;
    bool rests = false;      // between two attempts
    bool is_wanted = false;  // another attempt follows at once
  };

  static void hurry(source& each) {
    each.is_wanted = true;
    each.rests = false;
    each.due.notify_all();
  }

  awaitable<void> send_facts(node_id reader, rpc_writer<member_facts>& to) {
    if (const auto found = sources_.find(reader); found != sources_.end()) hurry(found->second);  // it may have started
    while (!is_stopped_) {
      member_facts own = facts_.own();
      own.clock = member_.own_clock();
      co_await to.write(own);
      co_await sleep_for(env_, std::chrono::milliseconds(20));  // the room on a short disk changes with each record
      while (facts_.own().serial == own.serial && !is_stopped_) (void)co_await own_changed_.wait(time_point::max());
    }
  }

  // A new client has no backoff to wait for.
  awaitable<void> keep_reading(node_id id, source& from) {
    for (;;) {
      from.rests = from.is_wanted = false;
      {
        basic_rpc_client<Env> client(env_, from.options);
        const std::shared_ptr<basic_rpc_peer<Env>> other = co_await client.connection(time_point::max());
        if (other) co_await read_facts(id, *other);
      }
      facts_.forget(id);
      from.rests = true;
      member_.on_facts_of(id);
      if (!from.is_wanted) (void)co_await from.due.wait(env_.now() + std::chrono::seconds(1));
    }
  }

  awaitable<void> read_facts(node_id id, basic_rpc_peer<Env>& other) {
    const byte_buffer arguments = value_bytes(id_);
    basic_rpc_stream<Env> items = co_await other.open_stream(stream_facts.number, arguments.view());
    for (;;) {
      const std::optional<bytes_view> item = co_await items.next();
      if (!item) break;
      std::optional<member_facts> found = read_value<member_facts>(*item);
      if (!found) co_return;
      take(id, std::move(*found));
    }
    if (items.status().code() == errc::unknown_method) co_await older_.follow(id, other);
  }

  void take(node_id from, member_facts found) {
    has_heard_ = true;
    facts_.take(from, std::move(found));
    member_.on_facts_of(from);
  }

  Env& env_;
  const node_id id_;
  replicated::detail::peer_facts& facts_;
  listener& member_;
  std::map<node_id, source> sources_;
  rpc_service calls_;
  older_members<Env> older_{env_, id_, facts_, calls_,
                            [this](node_id from, member_facts found) { take(from, std::move(found)); }};
  timed_waits<Env> own_changed_{env_};
  std::uint64_t noticed_ = 0;  // the serial of the own facts
  bool has_heard_ = false;
  bool is_stopped_ = false;
};

}  // namespace lockstep::detail
