// A leader or a follower. Only promote() begins a new epoch, and a leader that hears of a later one is fenced.

#include "prkdb/node/following.hpp"
#include "prkdb/node/lost_writes.hpp"
#include "prkdb/node/shipping.hpp"
#include "prkdb/node/succession.hpp"

#include <lockstep/async/first_failure.hpp>
#include <lockstep/env/replace_file.hpp>

#include <fmt/format.h>

namespace lockstep::prkdb {
namespace {

class log_replicator final : public replicator {
 public:
  explicit log_replicator(node& of) : node_(of), journal_(of), shipping_(of, journal_), tasks_(of.in.get_executor()) {}

  awaitable<void> open() override {
    first_failure failure;
    co_await failure.of(recover());
    if (!is_leader_ && !following_ && journal_.is_open()) co_await failure.of(log().close());
    failure.rethrow();
  }

  channel_options hello() override {
    channel_options made = channel_for("");
    const duration timeout = node_.config.timing.request_timeout;
    made.idle_timeout = std::max(timeout, 3 * made.keepalive);
    made.keepalive = std::min(made.keepalive, timeout / 3);
    return made;
  }

  void serve_on(basic_server<env>& listener) override {
    listener.on(follow_purpose, [this](basic_channel<env>& from) { return serve_follower(from); });
    listener.reserve(follow_purpose, 16);
  }

  awaitable<void> run() override {
    tasks_.spawn(journal_.keep_applying());
    tasks_.spawn(journal_.keep_small());
    tasks_.spawn(journal_.scrubber().run());
    tasks_.spawn(keep_sending_lost_writes(node_));
    tasks_.spawn(play_role());
    for (const replica_node& each : node_.config.followers) tasks_.spawn(look_for_rival(each.id, each.address));
    if (following_) {
      for (const address& each : addresses_in("", *node_.config.leader_address))
        tasks_.spawn(look_for_rival("", each.to_string()));
    }
    co_await tasks_.join();
  }

  awaitable<void> close() override {
    if (following_) following_->stop();
    first_failure failure;
    if (is_leader_ && !tasks_.cancelled() && !journal_.has_failed())
      co_await failure.of(shipping_.let_followers_finish());
    is_closed_ = true;
    shipping_.dismiss_all();
    tasks_.cancel();
    co_await failure.of(tasks_.join());
    co_await failure.of(log().close());
    failure.rethrow();
  }

  change_log& log() override { return journal_.log(); }
  bytes_view payload_of(const record& one) override { return one.payload; }
  position applied() override { return node_.data.at(); }
  std::uint64_t database() override { return latest().database; }
  bool leads() override { return is_leader_ && !successor_.outranks(latest()); }

  std::string leader_address() override {
    if (!is_leader_) return following_->leader_address();
    return leads() ? node_.config.self_node.address : successor_.address;
  }

  awaitable<std::optional<position>> commit(bytes_view record) override {
    std::optional<position> at;
    try {
      while (!log().has_room_for(log_format::record_bytes(record.size()))) co_await log().make_room();
      node_.require_leader();
      shipping_.require_followers();
      if (!journal_.trouble().empty()) throw error(fault::unavailable, journal_.trouble());
      at = log().append(latest().epoch, record);
      co_await log().durable(at->index);
      while (applied().index < at->index) journal_.apply_some();
    } catch (const std::system_error& why) {
      if (is_cancelled(why.code())) throw;
      write_failure_ = std::string("cannot write: ") + why.what();
      write_failed_at_ = node_.in.now();
      throw at ? error(fault::outcome_unknown, write_failure_ + "; outcome unknown")
               : error(fault::unavailable, write_failure_);
    }
    write_failure_.clear();
    if (node_.data.was_rejected(at->index)) co_return std::nullopt;
    if (node_.config.min_followers != 0) co_await shipping_.acknowledged(at->index);
    co_return at;
  }

  awaitable<void> barrier() override {
    node_.require_leader();
    co_return;
  }

  bool is_current() override { return true; }

  awaitable<bool> will_never_reach(position at) override {
    if (leads()) co_return at.epoch > latest().epoch || at.index > log().last().index;
    if (is_leader_ || !node_.sync.connected) co_return false;
    client leader(node_.in, leader_address(), node_.as_impatient_client());
    const scan_request nothing{
        .collection = {}, .limit = 0, .fresh = {write_token::of(at, node_.config.partition), {}}};
    try {
      (void)co_await leader.scan(nothing);
    } catch (const error& why) {
      co_return why.kind() == fault::other_history;
    }
    co_return false;
  }

  awaitable<std::string> promote(bool forces) override {
    while ((is_succeeding_ || is_handing_over_) && node_.is_running) co_await node_.wait_for_change();
    if (leads()) co_return std::string();
    if (database() == 0 || !node_.is_in_step())
      throw error(fault::unavailable, id() + " has no copy of the database yet; promote another follower");
    is_succeeding_ = true;
    succession_ = {};
    const auto result = std::make_shared<promotion_result>();
    tasks_.spawn(succeed(forces, result));  // not cancelled with the caller: a fenced leader needs its successor
    while (!result->has_ended && node_.is_running) co_await node_.wait_for_change();
    if (result->refusal) throw error(*result->refusal);
    node_.require_leader();
    co_return result->loss;
  }

  awaitable<handed_over> hand_over(claim successor) override {
    if (!is_leader_) throw not_leader(id(), leader_address());
    if (successor.database != database() || successor.leader == id())
      throw error(fault::invalid, "the successor is no follower of " + id());
    if (is_handing_over_ || is_succeeding_) throw error(fault::refused, "another promotion is under way");
    is_handing_over_ = true;
    handed_over made;
    first_failure failure;
    co_await failure.of(yield_to(successor, made));
    is_handing_over_ = false;
    node_.state_changed.notify_all();
    failure.rethrow();
    co_return made;
  }

  awaitable<standing> meet(const standing& other) override {
    const standing own{latest(), leads()};
    const claim& theirs = other.latest;
    if (is_succeeding_ && succession_.epoch != 0 && !other.leads && !theirs.outranks(own.latest))
      co_return standing{latest(), true};
    if (other.leads && theirs.outranks(own.latest)) shipping_.dismiss_all();
    if (own.leads && other.leads && own.latest.outranks(theirs) &&
        deposed_.emplace(theirs.epoch, theirs.leader).second) {
      node_.split_brain(
          fmt::format("{} was still leading in epoch {}, and is fenced now", theirs.leader, theirs.epoch));
    }
    if (!theirs.outranks(own.latest) || (successor_.database == database() && !theirs.outranks(successor_)))
      co_return own;
    successor_ = theirs;
    if (own.leads) {
      node_.split_brain(why_fenced());
      shipping_.dismiss_all();
      const std::error_code ec = co_await store_successor();
      if (ec) node_.warn("cannot store that this node is fenced: " + ec.message());
    }
    co_return own;
  }

  void describe(node_status& into) override {
    into.epoch = latest().epoch;
    into.repairs = journal_.repairs + journal_.scrubber().repairs();
    into.fenced = is_leader_ && !leads();
    if (leads()) shipping_.describe(into);
    if (!is_leader_) into.health.outbox_drift = following_->behind();
    // The error expires, because a load balancer sends an unhealthy node no write that could clear it.
    if (!write_failure_.empty() && node_.in.now() - write_failed_at_ < std::chrono::seconds(30))
      into.health.error = write_failure_;
    if (!journal_.trouble().empty()) into.health.error = journal_.trouble();
    if (into.fenced) into.health.error = "fenced: " + why_fenced();
  }

 private:
  struct promotion_result {
    bool has_ended = false;
    std::optional<error> refusal;
    std::string loss;
  };

  [[nodiscard]] const claim& latest() const { return node_.data.summary().leaders.latest; }
  [[nodiscard]] const std::string& id() const { return node_.config.self_node.id; }
  [[nodiscard]] std::string why_fenced() const {
    return fmt::format("{} leads since epoch {}; restart this node as a follower of {}", successor_.leader,
                       successor_.epoch, successor_.address);
  }

  awaitable<std::error_code> store_successor() {
    node_.sync.fresh_at = node_.in.now();
    node_.sync.has_been_equal = false;
    const std::string bytes = to_bytes(successor_);
    co_return co_await replace_file(node_.in, node_.directory / "successor", as_bytes(bytes));
  }

  awaitable<void> yield_to(claim& successor, handed_over& made) {
    const bool is_repeated = !leads() && successor_.leader == successor.leader;
    made.is_whole = leads() || is_repeated;
    if (!made.is_whole) co_await require_no_leader_at(node_, successor_.address);
    successor.epoch = is_repeated ? successor_.epoch : std::max(latest().epoch, successor_.epoch) + 1;
    successor_ = successor;  // it refuses writes from here on
    made.epoch = successor.epoch;
    made.last = log().last();
    node_.inform(fmt::format("handing over to {}, which leads in epoch {}", successor.leader, successor.epoch));
    const std::error_code ec = co_await store_successor();
    if (ec) throw error(fault::unavailable, id() + " cannot store that it is fenced: " + ec.message());
    co_await log().durable(made.last.index);
    try {
      if (node_.config.min_followers != 0) co_await shipping_.acknowledged(made.last.index);
    } catch (const error&) {
      // The clients of those writes are told.
    }
  }

  awaitable<void> succeed(bool forces, std::shared_ptr<promotion_result> result) {
    try {
      result->loss = co_await fetch_all_writes(forces);
      is_promoted_ = true;
      if (following_) following_->stop();
      promotions_.notify_all();
      while (is_promoted_) co_await node_.wait_for_change();
      if (!result->loss.empty()) node_.warn(fmt::format("promoted with a possible loss: {}", result->loss));
    } catch (const error& why) {
      result->refusal = why;
    }
    result->has_ended = true;
    is_succeeding_ = false;
    node_.state_changed.notify_all();
  }

  /// @return why writes may be missing.
  awaitable<std::string> fetch_all_writes(bool forces) {
    try {
      if (is_leader_) {
        co_await require_no_leader_at(node_, successor_.address);
        co_return successor_.leader + " did not answer as the leader, so any writes that it took are missing";
      }
      co_await succeed_leader(node_, *following_, succession_);
      co_return succession_.is_whole ? ""
                                     : "the last leader did not answer, so any writes that only it has are missing";
    } catch (const error& why) {
      if (!node_.is_running) throw;
      const std::string reason = why.what();
      if (forces) co_return "the promotion was forced, so writes may be missing: " + reason;
      throw error(why.kind() == fault::outcome_unknown ? fault::unavailable : why.kind(),
                  id() + " was not promoted, since writes would be lost: " + reason + "; repeat it, or use --force");
    }
  }

  awaitable<void> recover() {
    co_await open_journal(node_, journal_);
    if (const auto stored = node_.directory.map("successor")) successor_ = from_bytes<claim>(as_text(stored->bytes));
    if (node_.config.leader_address) {
      following_.emplace(node_, journal_);
      co_return;
    }
    node_.needs_era = database() != 0;  // the directory may be a backup
    if (database() == 0) co_await begin_epoch();
    if (latest().leader != id()) {
      throw error(fault::invalid,
                  fmt::format("the last leader of this data is {}; start {} as a follower, and promote it",
                              latest().leader, id()));
    }
    is_leader_ = true;
  }

  awaitable<void> begin_epoch() {
    const claim own{database() != 0 ? database() : node_.in.random() | 1,
                    std::max({latest().epoch + 1, successor_.epoch + 1, succession_.epoch}), id(),
                    node_.config.self_node.address};
    const position at = log().append(own.epoch, as_bytes(to_bytes(own)), claim_record);
    co_await log().sync();
    while (applied().index < at.index) journal_.apply_some();
    node_.inform(fmt::format("leading in epoch {}", own.epoch));
  }

  awaitable<void> play_role() {
    if (following_) co_await following_->run();
    for (;;) {
      while (!is_promoted_) (void)co_await promotions_.wait();
      co_await journal_.settle();
      journal_.applies = visibility::durable;
      if (database() == 0)
        throw std::system_error(errc::diverged, "promoted while it gave up its copy; start it again as a follower");
      co_await begin_epoch();
      node_.needs_era = true;
      node_.awaits_first_copy = false;
      is_leader_ = true;
      is_promoted_ = false;
      node_.sync.succeeded(node_.in.wall_now());
      has_become_leader_.notify_all();
      node_.state_changed.notify_all();
    }
  }

  // A follower that is not connected may have been promoted, and a former leader may be back.
  awaitable<void> look_for_rival(std::string follower, std::string at) {
    for (client other(node_.in, at, node_.as_client());;) {
      if (leads() && !shipping_.is_connected(follower)) {
        const std::string own = to_bytes(standing{latest(), true});
        try {
          const std::string answer = co_await other.call(method::meet, own);
          const auto theirs = from_bytes<standing>(answer);
          (void)co_await meet(theirs);
        } catch (const std::runtime_error&) {
          // The node is unreachable.
        }
      }
      (void)co_await has_become_leader_.wait(node_.in.now() + std::chrono::seconds(1));
    }
  }

  /// A leader that hands over serves its successor, until that leads.
  bool serves(const greeting& to) {
    return leads() || (is_leader_ && to.id == successor_.leader && !to.latest.outranks(latest()));
  }

  awaitable<void> admit(const greeting& from) {
    node_.config.access.require(right::replicate, from.token);
    check_name("id", from.id);
    const standing theirs{from.latest, false};
    (void)co_await meet(theirs);
    if (!serves(from)) throw not_leader(id(), leader_address());
    if (from.id == id()) throw error(fault::invalid, "the follower has the leader's id");
    if (from.of != node_.config.partition)
      throw error(fault::invalid,
                  id() + " holds partition " + node_.config.partition.text() + ", not " + from.of.text());
    if (from.latest.database != 0 && from.latest.database != database()) {
      throw error(
          fault::other_history,
          id() + " has another database, or has lost its data; promote the follower, or give it an empty directory");
    }
  }

  awaitable<void> serve_follower(basic_channel<env>& from) {
    const frame_view frame = co_await from.receive();
    const auto said = from_bytes<greeting>(as_text(frame.payload));
    welcome answer;
    try {
      co_await admit(said);
      answer.leaders = node_.data.summary().leaders;
    } catch (const error& why) {
      answer.refusal = why.what();
    }
    const std::string bytes = to_bytes(answer);
    co_await from.send(greeting_frame, 0, as_bytes(bytes));
    if (answer.refusal.empty() && !is_closed_ && serves(said)) co_await shipping_.serve(said.id, from);
  }

  node& node_;
  journal journal_;
  shipping shipping_;
  std::optional<following> following_;  // stays after a promotion
  bool is_leader_ = false;              // also when it is fenced
  bool is_promoted_ = false;            // and play_role() has not done it yet
  bool is_succeeding_ = false;          // promote() is under way
  bool is_handing_over_ = false;
  bool is_closed_ = false;
  handed_over succession_;  // to this node; from then on it tells other candidates that it leads
  wait_list promotions_{node_.in.get_executor()};
  timed_waits<env> has_become_leader_{node_.in};
  claim successor_;  // the highest claim that this node has heard of
  std::set<std::pair<epoch_t, std::string>> deposed_;
  std::string write_failure_;
  time_point write_failed_at_{};
  task_group tasks_;
};

}  // namespace

std::unique_ptr<replicator> make_log_replicator(node& of) { return std::make_unique<log_replicator>(of); }

}  // namespace lockstep::prkdb
