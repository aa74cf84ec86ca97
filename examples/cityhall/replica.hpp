// replica: which leaders a CityHall node follows, and what it logs about them.
#pragma once

#include "cityhall/protocol.hpp"
#include "cityhall/store.hpp"

#include <lockstep/rpc/backoff.hpp>

namespace lockstep::cityhall {

/// A node's callbacks for log messages and progress.
struct node_events {
  std::function<void(const std::string& text)> info = [](const std::string&) {};
  std::function<void(const std::string& text)> warning = [](const std::string&) {};
  /// A catch-up counts records, a snapshot bytes. Each has ended when done == total.
  std::function<void(std::uint64_t done, std::uint64_t total)> progress = [](std::uint64_t, std::uint64_t) {};
  std::function<void(std::uint64_t done, std::uint64_t total)> snapshot_progress = [](std::uint64_t, std::uint64_t) {};
  std::function<void()> health_changed = [] {};  ///< called before the change is logged
  std::function<void()> position_changed = [] {};
};

/// What a replica does with records that its leader lacks.
enum class on_divergence {
  repair,   ///< saves and truncates them, unless the leader's history is older or unrelated
  replace,  ///< follows such a leader too, after setting all data aside
  stop
};

class replica final : public shipping::basic_program<env> {
 public:
  /// `node` is not used before it is opened.
  replica(env& on, node_id id, on_divergence rule, store& in, shipping_node& node, const node_events& events)
      : basic_program(on, cluster_name), env_(on), id_(id), rule_(rule), store_(in), node_(node), events_(events) {
    store_.on_applied = [this](const record& next) { report_applied(next); };
  }

  [[nodiscard]] announcement kin() const { return {store_.history(), node_.log().last().epoch}; }
  /// The same without admitting a leader, for the repairs at a start.
  [[nodiscard]] channel_options plain_hello() const {
    channel_options made;
    made.cluster = cluster_name;
    made.node = id_;
    made.purpose = replication_purpose;
    made.idle_timeout = std::chrono::seconds(5);  // the leader sends a heartbeat twice a second
    return made;
  }

 private:
  enum class kinship {
    same,     ///< the replica may follow the leader
    older,    ///< the replica has records of a later epoch: the leader was restored from a copy, or was replaced
    foreign,  ///< the two histories have nothing in common
  };

  // --- admitting a leader

  [[nodiscard]] shipping::lost_writes rule_for_lost_writes() const override {
    return rule_ == on_divergence::replace ? shipping::lost_writes::unwanted : shipping::lost_writes::judged;
  }
  [[nodiscard]] kinship kinship_by_handshake() const {
    const announcement own = from_features(to_features(kin()));
    if (own.history != 0 && announced_.history != 0 && own.history != announced_.history) return kinship::foreign;
    return announced_.epoch != 0 && announced_.epoch < own.epoch ? kinship::older : kinship::same;
  }

  [[nodiscard]] bool holds_data() const noexcept { return store_.data().counts().entries != 0; }
  [[nodiscard]] bool may_clear() const noexcept { return rule_ == on_divergence::replace || !holds_data(); }
  [[nodiscard]] std::string keys_held() const {
    const std::size_t keys = store_.data().pairs().size();
    return std::to_string(keys) + (keys == 1 ? " key" : " keys");
  }

  channel_options hello_to_leader() override {
    channel_options made = plain_hello();
    made.admit = [this](const peer_info& leader) { return admit(leader); };
    return made;
  }

  // Runs in each handshake, so that the leader can log the reason for a refusal too.
  std::optional<refusal> admit(const peer_info& leader) {
    announced_ = from_features(leader.features);
    must_clear_ = false;
    if (node_.is(shipping::phase::fetching)) return std::nullopt;
    const kinship found = rule_ == on_divergence::stop ? kinship::same : kinship_by_handshake();
    // A leader of an older version announces nothing, and was refused because of its records.
    const bool is_stale = announced_ == announcement() && was_stale_ && rule_ != on_divergence::stop;
    must_clear_ = (found != kinship::same || is_stale) && may_clear();
    if (found == kinship::same || must_clear_) return std::nullopt;
    return refusal(announced_.epoch < kin().epoch ? errc::stale_epoch : errc::diverged, refusal_text(found));
  }

  awaitable<shipping::lineage> greet(basic_channel<env>& /*leader*/) override {
    if (!node_.source()) throw std::runtime_error("it does not name its epochs");
    if (must_clear_) {
      if (holds_data()) co_await set_aside();
      co_await store_.store_history(0);
      co_await node_.start_over();
      was_stale_ = false;
    }
    co_return theirs_ = node_.source()->log.leaders;
  }

  // The text is sent to the leader too, and so is limited to 255 bytes.
  [[nodiscard]] std::string refusal_text(kinship found) const {
    const std::string remedy = ". If it is the right one, start the replica with --on-divergence replace";
    if (found == kinship::foreign) {
      return "this replica keeps its " + keys_held() + ": the leader's history has nothing in common with it" + remedy +
             "; if not, start a leader on a copy of the replica's directory";
    }
    return "this replica has records, up to epoch " + std::to_string(kin().epoch) +
           ", that the leader lacks: it was restored from an older copy, or was replaced" + remedy;
  }

  // --- dropping data that the leader lacks

  [[nodiscard]] bool was_promoted_after(const position& own) const {
    return std::max(announced_.epoch, theirs_.latest.epoch) / promotion_step > own.epoch / promotion_step;
  }

  // Without a promotion, another leader may lack the tail of an epoch, or one that began on the same copy as its own.
  [[nodiscard]] kinship kinship_after(const position& parted, index_t shared) const {
    const bool is_named = store_.history() != 0 && store_.history() == announced_.history;
    if (shared == 0 && !is_named) return kinship::foreign;
    const shipping::history own = node_.store().summarize();
    if (own.last_write.index <= shared || was_promoted_after(own.last_write)) return kinship::same;
    if (theirs_.latest.leader == own.leaders.latest.leader) return kinship::older;  // it has lost its own writes
    epoch_t common = parted.epoch;
    for (const position& each : own.leaders.epochs) common = each.index <= shared ? each.epoch : common;
    return own.last.epoch > common + 1 ? kinship::older : kinship::same;
  }

  awaitable<void> give_up(index_t shared) override {
    basic_append_log<env>& log = node_.log();
    const position written = node_.store().summarize().last_write;
    const bool starts_over = shared == 0 || !node_.store().snapshots().can_rewind_to(shared);
    if (written.index <= shared && !starts_over) co_return;
    const position parted = log.position_at(shared).value_or(log.base());
    const std::string records =
        "records " + std::to_string(parted.index + 1) + " to " + std::to_string(log.last().index);
    std::string text = std::to_string(shared) + " (epoch " + std::to_string(shared == 0 ? 0 : parted.epoch) + "): ";
    text += records + " are not the leader's";
    if (rule_ != on_divergence::stop) {
      const kinship found = holds_data() ? kinship_after(parted, shared) : kinship::same;
      if (found != kinship::same && !may_clear()) {
        throw system_error(found == kinship::older ? errc::stale_epoch : errc::diverged, refusal_text(found));
      }
      const std::string saved = co_await node_.store().save_records_after(shared);
      text += ", saved to " + saved + " and cut off";
      if (holds_data() && (starts_over || !was_promoted_after(written))) co_await set_aside();
      if (found == kinship::foreign) co_await store_.store_history(0);
    }
    events_.warning("diverged from the leader after index " + text);
    must_stop_ = rule_ == on_divergence::stop;
    if (must_stop_) throw system_error(errc::diverged, records + " are not the source's");
  }

  awaitable<void> set_aside() {
    const std::string keys = keys_held();
    const std::string kept = co_await node_.store().set_aside();
    events_.warning("this replica takes the leader's history in place of its own; the " + keys +
                    " that it held are set aside in " + kept +
                    ". To recover them, start a leader there: " + "cityhall leader --data-dir " + kept);
  }

  // --- reports

  void report(const replicated::member_event& event) override {
    if (event.is_trouble) return events_.warning(event.text);
    if (!event.text.starts_with("leading in")) events_.info(event.text);  // the program adds its addresses
  }
  void changed() override { events_.health_changed(); }

  duration cannot_follow(const std::vector<shipping::failure>& tried) override {
    const shipping::failure& last = tried.back();
    if (must_stop_) throw lockstep::detail::worded_error(last.code, last.text);
    was_stale_ = last.code == errc::stale_epoch;
    const duration pause = retries_.next(env_.random());
    events_.health_changed();
    for (const shipping::failure& each : tried) {
      events_.warning("disconnected from leader " + each.leader.to_string() + ": " + each.text + "; next attempt in " +
                      std::to_string(pause / std::chrono::milliseconds(1)) + " ms");
    }
    events_.progress(0, 0);
    events_.snapshot_progress(0, 0);
    return pause;
  }

  duration cannot_snapshot(const system_error& why) override {
    events_.warning(std::string(why.what()) + "; the log keeps everything meanwhile, and grows");
    return std::chrono::seconds(10);
  }

  void subscribed(const position& have, index_t source_last) override {
    from_ = have.index;
    to_ = source_last;
    was_stale_ = false;
    if (store_.history() == 0) store_.name_history(announced_.history);  // older versions kept no name
    events_.health_changed();
    const std::string lag = to_ > from_ ? ", behind by " + std::to_string(to_ - from_) : "";
    events_.info("connected to leader " + node_.leader_address() + lag);
  }

  // The line follows those of the applied batches.
  void caught_up(const position& at) override {
    retries_.reset();
    caught_up_at_ = at.index;
    on_applied();
  }
  void on_applied() override {
    events_.position_changed();
    if (caught_up_at_ == 0 || store_.at().index < caught_up_at_ || !node_.store().is_readable()) return;
    events_.health_changed();
    events_.info("caught up at index " + std::to_string(std::exchange(caught_up_at_, 0)));
  }

  // A long catch-up reports its progress instead of each batch.
  void report_applied(const record& next) {
    if (to_ == 0 || !node_.following().is_connected()) return;
    if (next.index > from_ && next.index <= to_) events_.progress(next.index - from_, to_ - from_);
    if (next.kind != data_record || (next.index <= to_ && to_ - from_ > 1000)) return;
    const auto entries = field_reader(next.payload).number<std::uint32_t>();
    events_.info("synced segment " + std::to_string(store_.data().counts().batches) + " (" + std::to_string(entries) +
                 (entries == 1 ? " entry" : " entries") + ") at index " + std::to_string(next.index));
  }

  awaitable<void> snapshot_begin(position upto, std::uint64_t size) override {
    events_.info("the leader no longer keeps what is missing here: taking its snapshot at index " +
                 std::to_string(upto.index) + " (" + std::to_string(size) + " bytes)");
    // Where an earlier version has compacted a log, no list of epochs shows whether the histories have diverged.
    const position own = store_.at();
    const bool is_listed = !theirs_.epochs.empty() && theirs_.epochs.front().index <= own.index;
    if (holds_data() && (is_listed ? theirs_.contradicts(own) : was_promoted_after(own))) co_await set_aside();
    co_await store_.store_epochs(theirs_.epochs);
    if (announced_.history != 0) co_await store_.store_history(announced_.history);
  }
  awaitable<void> snapshot_chunk(bytes_view /*bytes*/) override {
    basic_snapshots<env>& files = node_.store().snapshots();
    co_return events_.snapshot_progress(files.arrived_bytes(), files.arriving_bytes());
  }
  awaitable<void> snapshot_end() override { co_return events_.info("snapshot installed"); }

  env& env_;
  const node_id id_;
  const on_divergence rule_;
  store& store_;
  shipping_node& node_;
  const node_events& events_;
  backoff retries_{std::chrono::milliseconds(50), std::chrono::seconds(5)};

  announcement announced_;  // by the leader of the latest handshake
  shipping::lineage theirs_;
  bool must_clear_ = false;  // all data is dropped before that leader is followed
  bool was_stale_ = false;   // the last attempt met an older epoch
  bool must_stop_ = false;
  index_t from_ = 0, to_ = 0;  // of the latest catch-up
  index_t caught_up_at_ = 0;   // until that is logged
};

}  // namespace lockstep::cityhall
