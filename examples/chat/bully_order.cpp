// The default order: the node with the highest id leads (Bully election) and numbers all messages.
#include "chat/narrator.hpp"
#include "chat/order.hpp"
#include "chat/protocol.hpp"

#include <lockstep/sequencer/member.hpp>

#include <lockstep/async/first_failure.hpp>
#include "kit/logging.hpp"
#include "kit/output.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <filesystem>
#include <optional>
#include <utility>

namespace lockstep::chat {
namespace {

using namespace std::chrono_literals;

class bully_order final : public order, private sequencer::receiver {
 public:
  bully_order(real::env& env, order_options options, order_listener& to, loggers log)
      : env_(env),
        options_(std::move(options)),
        listener_(to),
        log_(std::move(log)),
        narrator_(env.get_executor(), log_) {}

  static awaitable<std::unique_ptr<order>> open(real::env& env, order_options options, order_listener& to,
                                                loggers log) {
    auto made = std::make_unique<bully_order>(env, std::move(options), to, std::move(log));
    co_await made->open_member();
    std::unique_ptr<order> opened = std::move(made);
    co_return opened;
  }

  [[nodiscard]] channel_options hello() const override { return member_->hello(); }
  void serve_on(server& by) override { member_->serve_on(by); }
  [[nodiscard]] const std::map<node_id, address>& members() const override { return options_.members; }
  mesh& nodes() override { return member_->nodes(); }
  std::string why_unreached(node_id which) override { return trouble_with(member_->data(), which); }

  awaitable<void> run() override {
    first_failure failure;
    co_await failure.of(member_->run());
    if (const auto& refused = member_->belonging()->why_refused()) co_await explain(refused->why);
    failure.rethrow();
  }
  awaitable<void> close() override { return member_->close(); }

  awaitable<std::optional<sequencer::answer>> submit(sequencer::submission of, duration limit) override {
    const sequencer::outcome done = co_await member_->node().submit(of, limit);
    std::optional<sequencer::answer> result;
    if (done.status) result = sequencer::answer{of.sender, of.n, *done.status, done.index};
    co_return result;
  }
  [[nodiscard]] std::vector<ordered_message> read(index_t first, std::size_t max_bytes) override {
    try {
      return read_log(first, member_->node().delivered().index, max_bytes);
    } catch (const std::system_error& error) {
      if (error.code() == errc::corrupt) member_->node().suspect(first);
      throw;
    }
  }
  [[nodiscard]] index_t loaded() const override { return loaded_; }
  [[nodiscard]] node_id leader() const override { return member_->elector().leader(); }
  [[nodiscard]] epoch_t term() const override { return member_->elector().epoch(); }
  [[nodiscard]] std::uint64_t log_time_ns() const override { return member_->node().log_time_ns(); }
  [[nodiscard]] std::string trouble() const override {
    if (leader() == 0) return no_leader(*options_.others, waits_for());
    const sequencer::node& node = member_->node();
    const sequencer::node_status now = node.status();
    if (now.catching_up != 0) return fmt::format("this node catches up from node_{}", now.catching_up);
    return now.leader == 0 && now.role == sequencer::role::follower && !now.refills ? ""
                                                                                    : now.not_ready;  // it follows next
  }
  [[nodiscard]] std::uint64_t repairs() const override { return member_->node().status().repairs; }

 private:
  // Reads the log's messages up to `last`, delivered or not.
  [[nodiscard]] std::vector<ordered_message> read_log(index_t first, index_t last, std::size_t max_bytes) {
    std::vector<ordered_message> found;
    sequencer::node::log_type& log = member_->node().log();
    if (first <= log.base().index || first > last) return found;
    if (place_.next != first) {
      place_ = {};
      place_.next = first;
    }
    position before = log.position_at(first - 1).value();
    const record_batch batch = log.read(place_, max_bytes, visibility::staged);
    bytes_view rest = batch.bytes();
    lockstep::record verified;
    for (const lockstep::record each : batch) {
      if (each.index > last) break;
      const bool is_sound = log_codec::decode_record(rest, before, verified) == log_codec::record_verdict::ok;
      const std::optional<sequencer::entry> entry = sequencer::decode_entry(each.payload);
      if (!is_sound || !entry) throw std::system_error(errc::corrupt, fmt::format("message {}", each.index));
      found.push_back(to_ordered_message(each.position(), *entry));
      before = each.position();
      rest = rest.subspan(log_format::record_bytes(each.payload.size()));
    }
    if (batch.last() > last) place_ = {};
    return found;
  }

  awaitable<void> open_member() {
    sequencer::member_options made(cluster_name, options_.id, options_.members);
    made.directory = options_.directory;
    made.heartbeat_interval = options_.heartbeat_interval;
    made.leader_timeout = options_.leader_timeout;
    made.majority_gate = options_.majority_gate;
    made.quorum_acks = options_.quorum_acks;
    made.must_wait = [this] { return options_.others->is_cut_off(); };
    made.on_missing = [this](const std::vector<node_id>& missing, duration left) { report_missing(missing, left); };
    made.ordering.has = options_.has;
    made.ordering.log.sync = options_.sync;
    made.ordering.channel.keepalive = 1s;  // a silent connection is closed
    made.ordering.on_damage = [this](const std::string& text) {
      if (!member_) options_.free_port();
      examples::warn_of_damage(text);
      listener_.status_changed();
    };
    made.electing.on_event = [this](const election::event& what, const std::string& why) { narrator_.tell(what, why); };
    made.electing.on_suspicion = [this](node_id leader, const election::suspicion& why) {
      narrator_.suspect(leader, why);
    };
    made.electing.on_received = [this](const election::message& of) { narrator_.received(of); };
    made.electing.on_sent = [this](const election::message& of) { narrator_.sent(of); };
    membership::node_options& belonging = made.belonging.emplace();
    belonging.admits = [this](const membership::member& who) {
      const auto known = options_.members.find(who.id);
      return known != options_.members.end() && is_same_place(known->second, who.where);
    };
    belonging.replaces_lost = !others_rely_on_disk();
    belonging.on_sent = [this](const membership::message& of) { narrator_.sent(of); };
    member_ = co_await sequencer::member::open(env_, std::move(made), *this);
    member_->nodes().on_event([this](const mesh_event& what) { narrator_.hear_of_connection(what); });
    loaded_ = member_->node().status().last;
    log_.storage->info("Loaded {} messages from log", loaded_);
    log_.ordering->info("Set last_seq={}, next_expected={}", loaded_, loaded_ + 1);
  }

  // Whether the other nodes rely on this node to keep what it has acknowledged.
  [[nodiscard]] bool others_rely_on_disk() const { return options_.majority_gate || options_.quorum_acks; }

  awaitable<void> explain(membership::refusal why) {
    co_await options_.others->ask_all();
    if (why == membership::refusal::not_admitted) {
      log_.membership->error("seed_nodes must name the same nodes and addresses in every node's file");
    } else if (why == membership::refusal::duplicate_node && others_rely_on_disk()) {
      log_.membership->error(
          "If this is the same node and its data was removed: the others rely on what it had. Start it again when they "
          "have a leader, and it gets all messages from them");
    }
  }

  static std::string names_of(const std::vector<node_id>& nodes) {
    std::string names;
    for (const node_id each : nodes) names += fmt::format("{}node_{}", names.empty() ? "" : ", ", each);
    return names;
  }
  void report_missing(const std::vector<node_id>& missing, duration left) {
    waits_until_ = env_.now() + left;
    listener_.status_changed();
    log_.membership->info("Waiting for {} before a leader is elected, {} s at most", names_of(missing),
                          std::chrono::ceil<std::chrono::seconds>(left).count());
  }
  // Names the missing nodes. Empty with the majority gate, where a timeout alone does not lead to an election.
  [[nodiscard]] std::string waits_for() const {
    const std::vector<node_id>& missing = member_->waits_for();
    if (missing.empty() || options_.majority_gate) return "";
    const duration left = std::max<duration>(waits_until_ - env_.now(), duration(0));
    return fmt::format("waits for {}, {} s at most", names_of(missing),
                       std::chrono::ceil<std::chrono::seconds>(left).count());
  }

  // --- sequencer::receiver

  void elected(const election::leadership& now) override {
    listener_.status_changed();
    if (now.leader != 0 && !std::exchange(takes_part_, true) && now.leader != options_.id) {
      log_.ordering->info("Requesting catch-up from seq_no={}", loaded_);
    }
  }
  void deliver(const sequencer::delivered& next) override {
    if (log_.ordering->should_log(spdlog::level::debug)) {
      log_.ordering->debug("Delivering seq_no={}{}", next.at.index, next.held_back ? " from buffer" : "");
    }
    listener_.deliver(to_ordered_message(next.at, next.message));
  }
  // Saves the messages that are about to be truncated. With quorum acks they were never delivered.
  void truncating(index_t first, index_t last) override {
    was_truncated_ = true;
    if (options_.quorum_acks) return;
    const std::string path = options_.directory + "/left_order.jsonl";
    index_t saved = 0;
    for (index_t next = first; next <= last;) {
      const std::vector<ordered_message> some = read_log(next, last, 1 << 20);
      if (some.empty()) break;
      save_messages(path, some);
      saved += some.size();
      next = some.back().at.index + 1;
    }
    log_.ordering->warn(
        "{} messages leave the order, from seq_no={} on: the leader has different messages there. Saved in {}", saved,
        first, path);
  }
  void taken_back(index_t keep) override {
    log_.ordering->warn("Messages after seq_no={} are no longer in the order", keep);
    if (was_truncated_)
      listener_.truncate(member_->node().log().position_at(keep).value());
    else
      listener_.begin_again(std::filesystem::exists(options_.directory + "/raft"));
  }
  void led_by(node_id leader, epoch_t epoch) override {
    if (leader == options_.id) log_.node->info("Became LEADER for term {}", epoch);
    listener_.status_changed();
  }
  void refused_leader(node_id leader, epoch_t epoch, const std::error_code& why) override {
    log_.ordering->warn("node_{} does not count as leader of term {}: {}", leader, epoch, why.message());
  }
  void lost_records(const std::string& why) override {
    log_.ordering->warn("Damaged messages came from another node and are requested again: {}", why);
  }
  void held_back(index_t first, index_t last, index_t expected) override {
    if (!log_.ordering->should_log(spdlog::level::debug)) return;
    for (index_t each = first; each <= last; ++each) {
      log_.ordering->debug("Buffered out-of-order message seq_no={} (expected {})", each, expected);
    }
  }
  void asked_for(index_t first, node_id from) override {
    log_.ordering->debug("Requesting the missing messages, starting at seq_no={}, from node_{}", first, from);
  }
  void catching_up(node_id from) override {
    log_.ordering->info("This node is far behind and fetches the log of node_{}", from);
    listener_.status_changed();
  }
  void caught_up(const std::string& trouble) override {
    if (!trouble.empty()) {
      log_.ordering->warn("Catch-up has stopped and is retried: {}", examples::escape(trouble));
    }
    listener_.status_changed();
  }

  real::env& env_;
  const order_options options_;
  order_listener& listener_;
  const loggers log_;
  narrator narrator_;
  std::unique_ptr<sequencer::member> member_;
  sequencer::node::log_type::read_place place_;  // where read_log() continues
  bool was_truncated_ = false;                   // the log was truncated since the start
  index_t loaded_ = 0;
  time_point waits_until_{};  // for the first election
  bool takes_part_ = false;
};

}  // namespace

awaitable<std::unique_ptr<order>> open_bully_order(real::env& env, order_options options, order_listener& to,
                                                   loggers log) {
  return bully_order::open(env, std::move(options), to, std::move(log));
}

}  // namespace lockstep::chat
