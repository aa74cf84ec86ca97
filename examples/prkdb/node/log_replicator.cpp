// A leader or a follower: PrkDB's records, greeting and calls around lockstep/shipping/node.hpp, and its lag.

#include "kit/exit_codes.hpp"
#include "prkdb/core/snapshot.hpp"
#include "prkdb/node/batch.hpp"
#include "prkdb/node/lost_writes.hpp"

#include <lockstep/shipping/node.hpp>

#include <deque>

namespace lockstep::prkdb {
namespace {

constexpr record_kind claim_record = first_user_kind;

shipping::node_options options_of(const node& of) {
  const replication_config& config = of.config;
  shipping::node_options made;
  made.directory = file_paths::parent(of.directory / "log");
  made.name = config.self_node.id;
  made.address = config.self_node.address;
  made.start = config.leader_address ? shipping::start_as::follower : shipping::start_as::leader;
  if (config.leader_address) made.leaders = addresses_in("leader_address", *config.leader_address);
  for (const replica_node& each : config.followers) made.rivals.emplace_back(each.id, each.address);
  made.min_followers = config.min_followers;
  made.lowers_min_followers = config.lowers_min_followers;
  made.request_timeout = config.timing.request_timeout;
  made.applies_before_sync = true;
  made.log = of.kept.for_log();
  made.snapshots.keep_log_bytes = of.kept.retain_bytes;
  made.snapshots.snapshot_after_bytes = of.kept.retain_bytes / 2;
  made.snapshots.read_own_format = read_position;
  made.source.max_fetch_records = changes_per_request;
  made.follow.mode = config.mode == delivery::push ? catchup::mode::push : catchup::mode::pull;
  made.follow.poll_interval = config.timing.follower_poll_interval;
  if (config.mode == delivery::long_poll) made.follow.long_poll = made.follow.poll_interval;
  return made;
}

error_type type_of(const std::error_code& code) {
  if (is_disk_full(code) || code == std::errc::io_error || code == errc::record_too_large)
    return error_type::apply_failed;
  const bool is_network = code.category() != lockstep_category() || code == errc::closed || code == errc::timed_out ||
                          code == errc::idle_timeout || code == errc::truncated || code == errc::not_lockstep;
  return code && is_network ? error_type::connection_error : error_type::sync_failed;
}

class log_replicator final : public replicator, shipping::state, shipping::basic_program<env> {
 public:
  explicit log_replicator(node& of)
      : basic_program(of.in, ""),
        node_(of),
        shipping_(of.in, options_of(of), *this, *this),
        tasks_(of.in.get_executor()) {}

  awaitable<void> open() override {
    mend_options<env> mending(shipping_.options().directory);
    for (const address& each : shipping_.expected_leaders())
      mending.sources[each.to_string()] = [this, each] { return dial(each); };
    if (mending.sources.empty()) {
      mending.asks_followers = true;
      mending.serves_at = addresses_in("self_node", node_.config.self_node.address).front();
      mending.hello = channel_for(follow_purpose);
      mending.patience += node_.config.timing.backoff_max;
      mending.greet = [this](basic_channel<env>& follower) { return ask_for_copies(follower); };
      mending.free_port = [this] { node_.port.reset(); };
    }
    co_await translated(shipping_.open(mending));
    node_.needs_era = leads() && !is_new_;  // the directory may be a backup
    was_leading_ = shipping_.leads();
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
    tasks_.spawn(shipping_.run());
    tasks_.spawn(keep_sending_lost_writes(node_));
    co_await tasks_.join();
  }
  awaitable<void> close() override {
    first_failure failure;
    co_await failure.of(shipping_.close());
    tasks_.cancel();
    failure.rethrow();
  }

  change_log& log() override { return shipping_.log(); }
  bytes_view payload_of(const record& one) override { return one.payload; }
  position applied() override { return at(); }
  bool is_rebuilt() override { return shipping_.store().is_readable(); }
  time_point progressed_at() override { return shipping_.progressed_at(); }
  std::uint64_t database() override { return shipping_.latest().database; }
  bool leads() override { return shipping_.leads(); }
  std::string leader_address() override { return shipping_.leader_address(); }
  bool is_current() override { return shipping_.is_current(); }
  awaitable<void> barrier() override {
    co_await translated(shipping_.become_current());
    node_.require_leader();
  }

  awaitable<std::optional<position>> commit(bytes_view record, writer by) override {
    shipping::basic_node<env>::pass pass(shipping_, {1, record.size()}, by.deadline);
    if (!pass.try_enter(node_.in.now())) co_await pass.wait(by.client);
    if (!pass.is_admitted()) throw error(fault::unavailable, overloaded_text);
    try {
      const position at = co_await shipping_.commit({&record, 1});
      pass.finish();
      if (!node_.data.was_rejected(at.index)) co_return at;
    } catch (const shipping::error& why) {
      throw translation_of(why);
    }
    co_return std::nullopt;
  }

  awaitable<void> commit_many(std::span<const bytes_view> records, replicated::batch_answers& answers,
                              writer by) override {
    return commit_batch(node_, shipping_, records, answers, by, time_point::max());
  }

  awaitable<bool> will_never_reach(position at) override {
    if (leads()) co_return at.epoch > shipping_.latest().epoch || at.index > log().last().index;
    if (!node_.sync.connected) co_return false;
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

  awaitable<std::string> promote(bool forces) override { return translated(shipping_.promote(forces)); }
  awaitable<handed_over> hand_over(claim successor) override { return translated(shipping_.yield_to(successor)); }
  awaitable<standing> meet(const standing& other) override { return shipping_.meet(other); }
  awaitable<shipping::summary> answer(const shipping::question& asked, const std::string& seen_at) override {
    return translated(shipping_.answer(asked, seen_at));
  }

  member_list known_members() override {
    std::map<std::string, member_entry> all;
    for (const auto& [name, where] : shipping_.known_nodes()) all[name] = {name, where};
    const replica_node& self = node_.config.self_node;
    all[self.id] = {self.id, self.address};
    for (const shipping::seat& each : shipping_.members()) {
      all.try_emplace(each.name, member_entry{each.name, each.address});
      all[each.name].votes = shipping_.counts(each);
    }
    const bool knows_leader = leads() || shipping_.following().is_connected();
    member_list made;
    for (auto& [name, each] : all) {
      each.leads = knows_leader && name == shipping_.latest().leader;
      made.members.push_back(std::move(each));
    }
    return made;
  }
  awaitable<std::string> retire(std::string name) override { return translated(shipping_.retire(std::move(name))); }

  void describe(node_status& into) override {
    into.min_followers = shipping_.min_followers();
    for (const shipping::seat& each : shipping_.members()) {
      if (shipping_.counts(each)) into.members.push_back(each.name);
    }
    into.epoch = shipping_.latest().epoch;
    into.writes_directly = log().writes_directly();
    into.repairs = shipping_.repairs();
    into.fenced = shipping_.is_fenced();
    const auto note = [&](const std::string& id, bool is_connected, index_t acked) {
      if (leads()) into.followers[id] = {is_connected, shipping_.leaders().writes_between(acked, log().acked().index)};
    };
    for (const replica_node& each : node_.config.followers) note(each.id, false, 0);
    for (const std::string& each : into.members) {
      if (each != node_.config.self_node.id) note(each, false, 0);
    }
    shipping_.followers().for_each(note);
    if (!leads() && !into.fenced) into.health.outbox_drift = shipping_.following().behind();
    const bool has_too_few = shipping_.followers().counting() < shipping_.min_followers();
    if (leads() && (has_too_few || shipping_.followers().are_silent())) into.health.error = shipping_.not_ready();
    if (shipping_.following().is_connected() && !shipping_.counts()) into.health.error = shipping_.not_ready();
    if (const auto failed = shipping_.write_failure())
      into.health.error = std::string("cannot write: ") + failed->what();
    if (!shipping_.store().trouble().empty()) into.health.error = applying_.last_error;
    if (into.fenced || !shipping_.own_trouble().empty()) into.health.error = shipping_.not_ready();
  }

 private:
  struct mark {
    index_t index = 0;
    time_point at;
  };

  error translation_of(const shipping::error& why) {
    constexpr std::array kinds{fault::not_leader, fault::unavailable, fault::outcome_unknown,
                               fault::refused,    fault::invalid,     fault::other_history};
    fault kind = kinds.at(static_cast<std::size_t>(why.kind()) - 1);
    if (kind == fault::not_leader) return not_leader(node_.config.self_node.id, leader_address());
    try {
      std::rethrow_if_nested(why);
    } catch (const std::exception& cause) {
      const auto* const own = dynamic_cast<const error*>(&cause);
      if (own != nullptr && own->kind() != fault::outcome_unknown) kind = own->kind();
    }
    return {kind, why.what()};
  }
  template <class T>
  awaitable<T> translated(awaitable<T> call) {
    try {
      co_return co_await std::move(call);
    } catch (const shipping::error& why) {
      throw translation_of(why);
    }
  }

  // --- the state

  [[nodiscard]] position at() const override { return node_.data.at(); }
  [[nodiscard]] const lineage& leaders() const override { return node_.data.summary().leaders; }
  void apply(const record& next) override {
    if (next.kind == claim_record)
      return node_.data.begin_epoch(next.position(), from_bytes<claim>(as_text(next.payload)));
    rejection_.clear();
    node_.data.apply({next.position(), 0, next.payload}, rejection_);
  }
  record_kind write_claim(const claim& own, byte_buffer& to) override {
    is_new_ = database() == 0;
    write_value(to, own);
    return claim_record;
  }
  [[nodiscard]] std::optional<record_kind> claim_kind() const override { return claim_record; }
  awaitable<void> snapshot(snapshot_writer& to) override { return node_.data.snapshot(to); }
  awaitable<void> restore(snapshot_reader& from, position /*upto*/) override {
    node_.data.clear();
    return node_.data.restore(from);
  }
  awaitable<void> clear() override { co_return node_.data.clear(); }
  void replays(index_t last) override { node_.data.counted_after = last; }
  void compacted(index_t first) override { node_.data.forget_rejections(first); }
  awaitable<void> give_up(index_t shared) override {
    node_.data.counted_after = shared;
    shipping::basic_store<env>& files = shipping_.store();
    if (files.last_kept().index > shared) co_await save_lost_writes(node_, shared);
    if (files.last_write().index <= std::max(shared, at().index)) co_return;
    const std::string saved = co_await files.save_records_after(std::max(shared, at().index));
    node_.warn("the leader lacks the records after " + std::to_string(at().index) + "; they are saved in " + saved);
  }
  [[nodiscard]] shipping::lost_writes rule_for_lost_writes() const override {
    const auto merges = [this](const auto& each) {
      return node_.data.settings().rule_of(each.first) != strategy::rule::keep_leader;
    };
    const counts& written = node_.data.summary().changes;
    return std::all_of(written.begin(), written.end(), merges) ? shipping::lost_writes::merged
                                                               : shipping::lost_writes::kept;
  }

  // --- the other nodes

  channel_options hello_to_leader() override {
    channel_options options = channel_for(follow_purpose);
    options.expects_node_certificate = !node_.config.access.own_token().empty();
    options.handshake_timeout = options.idle_timeout = node_.config.timing.request_timeout;
    return options;
  }
  awaitable<welcome> introduce_to(basic_channel<env>& leader, const claim& latest) {
    const replication_config& config = node_.config;
    const std::string said =
        to_bytes(greeting{config.access.own_token(), config.self_node.id, config.partition, latest});
    co_await leader.send(greeting_frame, 0, as_bytes(said));
    const frame_view frame = co_await leader.receive();
    co_return from_bytes<welcome>(as_text(frame.payload));
  }
  awaitable<lineage> greet(basic_channel<env>& leader) override {
    const welcome answer = co_await introduce_to(leader, shipping_.latest());
    if (answer.refusal == being_repaired) co_await supply_copies(node_.in, log(), leader);
    if (!answer.refusal.empty()) throw error(fault::unavailable, answer.refusal);
    co_return theirs_ = answer.leaders;
  }
  awaitable<std::unique_ptr<basic_channel<env>>> dial(address leader) {
    const channel_options own = hello_to_leader();
    std::unique_ptr<basic_channel<env>> over = co_await dial_channel(node_.in, leader, own, own.handshake_timeout);
    const claim unknown{};
    const welcome answer = co_await introduce_to(*over, unknown);
    if (!answer.refusal.empty()) throw error(fault::unavailable, answer.refusal);
    co_return over;
  }

  awaitable<void> ask_for_copies(basic_channel<env>& follower) {
    const frame_view frame = co_await follower.receive();
    node_.config.access.require(right::replicate, from_bytes<greeting>(as_text(frame.payload)).token);
    const std::string answer = to_bytes(welcome{being_repaired, {}});
    co_await follower.send(greeting_frame, 0, as_bytes(answer));
  }
  awaitable<void> serve_follower(basic_channel<env>& from) {
    const frame_view frame = co_await from.receive();
    const auto said = from_bytes<greeting>(as_text(frame.payload));
    const replication_config& config = node_.config;
    welcome answer;
    try {
      config.access.require(right::replicate, said.token);
      check_name("id", said.id);
      if (said.of != config.partition) {
        throw error(fault::invalid,
                    config.self_node.id + " holds partition " + config.partition.text() + ", not " + said.of.text());
      }
      co_await shipping_.admit(said.id, said.latest);
      answer.leaders = shipping_.leaders();
    } catch (const std::runtime_error& why) {
      answer.refusal = why.what();
    }
    const std::string bytes = to_bytes(answer);
    co_await from.send(greeting_frame, 0, as_bytes(bytes));
    if (answer.refusal.empty()) co_await shipping_.serve(said.id, from);
  }

  template <class Result>
  awaitable<std::optional<Result>> call(std::string where, method what, std::string arguments, fault means_nothing) {
    client other(node_.in, where, node_.as_client());
    const duration wait = what == method::hand_over ? node_.config.timing.request_timeout : duration(0);
    try {
      const std::optional<std::string> answer = co_await other.call_if_known(what, arguments, wait);
      if (answer) co_return from_bytes<Result>(*answer);
    } catch (const error& why) {
      if (why.kind() != means_nothing) throw;
    }
    co_return std::nullopt;
  }
  awaitable<std::optional<shipping::summary>> consult(std::string where, shipping::question asked) override {
    client_options patient = node_.as_client();
    const duration limit = patient.timeout;
    patient.timeout = saturating_add(time_point(limit), limit).time_since_epoch();  // half of it is for the handshake
    client other(node_.in, where, patient);
    const std::string arguments = to_bytes(asked);
    try {
      const std::optional<std::string> told = co_await other.call_if_known(method::consult, arguments, duration(0));
      if (!told) co_return shipping::summary();
      co_return from_bytes<shipping::summary>(*told);
    } catch (const error& why) {
      if (why.kind() != fault::unavailable) throw;
    }
    co_return std::nullopt;
  }
  awaitable<std::optional<standing>> meet(std::string where, standing own) override {
    return call<standing>(where, method::meet, to_bytes(own), fault::unavailable);
  }
  awaitable<std::optional<handed_over>> hand_over(std::string where, claim to) override {
    return call<handed_over>(where, method::hand_over, to_bytes(to), fault::not_leader);
  }
  awaitable<std::optional<position>> last_of(std::string where) override {
    client leader(node_.in, where, node_.as_client());
    try {
      const write_token now = co_await leader.current_token();
      co_return now.at(node_.config.partition);
    } catch (const error& why) {
      if (why.kind() != fault::unavailable) throw;
    }
    co_return std::nullopt;
  }

  // --- reports, and the lag

  void report(const replicated::member_event& event) override {
    event.is_trouble ? node_.warn(event.text) : node_.inform(event.text);
  }
  void split_brain(const std::string& text) override { node_.split_brain(text); }
  duration cannot_apply(const std::system_error& why) override {
    return node_.failed(applying_, error_type::apply_failed, why.what());
  }
  duration cannot_follow(const std::vector<shipping::failure>& tried) override {
    error_type type = type_of(tried.front().code);
    std::string text;
    for (const shipping::failure& each : tried) {
      const bool is_own = type_of(each.code) == error_type::apply_failed;
      if (is_own) type = error_type::apply_failed;
      text += (text.empty() ? "" : "; ") + (is_own ? "" : "leader " + each.leader.to_string() + ": ");
      text += examples::describe(each.code, each.text);
    }
    return node_.failed(node_.sync, type, text);
  }

  void changed() override {
    sync_record& sync = node_.sync;
    const bool has_changed = std::exchange(was_leading_, leads()) != leads();
    if (has_changed && leads()) {
      node_.needs_era = true;
      node_.awaits_first_copy = false;
      sync.succeeded(node_.in.wall_now());
    } else if (has_changed) {
      sync.fresh_at = node_.in.now();
      sync.has_been_equal = false;
    }
    if (std::exchange(sync.connected, shipping_.following().is_connected()) != shipping_.following().is_connected()) {
      heard_.clear();
      syncs_.clear();
      fetch_begun();
      if (sync.connected) node_.inform("following " + theirs_.latest.leader + " at " + leader_address());
    }
    node_.state_changed.notify_all();
  }

  void fetch_begun() override { fetched_at_ = node_.in.now(); }
  void heartbeat_heard(index_t source_last) override {
    if (!heard_.empty() && heard_.back().index == source_last) heard_.pop_back();
    heard_.push_back({source_last, node_.in.now()});
    if (source_last <= log().last().index) note_sync(source_last);
    if (!node_.sync.has_been_equal) node_.state_changed.notify_all();  // reads may wait for that
    note_progress();
  }
  void received(index_t first, index_t last, std::size_t /*bytes*/) override {
    if (const std::uint64_t writes = theirs_.writes_between(first - 1, last))
      node_.counted.batch_size.observe(static_cast<double>(writes));
    note_sync(last);
  }
  awaitable<void> snapshot_begin(position /*upto*/, std::uint64_t size) override {
    co_return node_.inform("the leader no longer keeps the next record; receiving a snapshot of " +
                           std::to_string(size) + " bytes");
  }
  awaitable<void> snapshot_end() override { co_return (void)++ node_.counted.snapshots_received; }

  void note_sync(index_t last) {
    if (!shipping_.store().trouble().empty()) return;
    syncs_.push_back({last, node_.config.mode == delivery::pull ? fetched_at_ : node_.in.now()});
  }
  void on_applied() override {
    applying_.failures = 0;
    note_progress();
    node_.has_applied();
  }
  void note_progress() {
    for (; !heard_.empty() && heard_.front().index <= at().index; heard_.pop_front())
      node_.sync.was_equal(heard_.front().at);
    for (; !syncs_.empty() && syncs_.front().index <= at().index; syncs_.pop_front()) {
      node_.counted.sync_seconds.observe(seconds_of(node_.in.now() - syncs_.front().at));
      node_.sync.succeeded(node_.in.wall_now());
    }
  }

  node& node_;
  shipping::basic_node<env> shipping_;
  bool is_new_ = false;  // this process has founded the database
  bool was_leading_ = false;
  byte_buffer rejection_;
  sync_record applying_;
  lineage theirs_;
  time_point fetched_at_{};
  std::deque<mark> heard_;  // the leader's unapplied positions, and when it had them
  std::deque<mark> syncs_;  // when each batch that is not applied yet was asked for
  task_group tasks_;
};

}  // namespace

std::unique_ptr<replicator> make_log_replicator(node& of) { return std::make_unique<log_replicator>(of); }

}  // namespace lockstep::prkdb
