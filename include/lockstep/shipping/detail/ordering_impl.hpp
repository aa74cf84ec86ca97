// The function bodies of lockstep/shipping/detail/ordering.hpp. docs/formats.md has its protocol.
#pragma once

#include "lockstep/shipping/detail/ordering.hpp"
#include "lockstep/storage/detail/directory_owner.hpp"

#include <charconv>

namespace lockstep::shipping::detail {

inline constexpr const char* follow_purpose = "follow";
inline constexpr const char* copies_purpose = "copies";
inline constexpr std::uint8_t greeting_frame = 64;

struct welcome {
  std::string refusal;  ///< empty: catch-up follows
  lineage leaders;
};

template <class T, class Env>
awaitable<T> receive_greeting(basic_channel<Env>& from) {
  const frame_view frame = co_await from.receive();
  std::optional<T> got = frame.kind == greeting_frame ? read_value<T>(frame.payload) : std::nullopt;
  if (!got) throw system_error(errc::malformed, "the greeting");
  co_return std::move(*got);
}

template <environment Env>
auto ordering<Env>::open(Env& env, member_options options, std::unique_ptr<replicated::detail::any_machine> machine)
    -> awaitable<std::unique_ptr<ordering>> {
  if (!options.members.contains(options.id)) {
    throw std::invalid_argument(name_of(options.id) + " is no member of " + options.cluster);
  }
  if (options.directory.empty()) options.directory = options.cluster + "-" + std::to_string(options.id);
  options.directory = absolute_path(env, options.directory);
  std::unique_ptr<ordering> made(new ordering(env, std::move(options), std::move(machine)));
  co_await made->open_files();
  co_return made;
}

template <environment Env>
ordering<Env>::ordering(Env& env, member_options options, std::unique_ptr<replicated::detail::any_machine> machine)
    : basic_program<Env>(env, options.cluster),
      env_(env),
      options_(std::move(options)),
      lock_(node_storage::lock_node_directory(env, options_.directory)),
      state_(parts_),
      node_(env, for_node(options_), state_, *this),
      parts_(env, options_, std::move(machine), node_.store().snapshots(), {options_.min_followers + 1, 1}),
      tasks_(env.get_executor()) {
  parts_.leads = [this] { return node_.leads(); };
  parts_.last_command = [this] {
    try {
      return node_.store().last_write();
    } catch (const std::runtime_error&) {  // the store reports that when it applies the record
      return node_.log().last();
    }
  };
}

template <environment Env>
node_options ordering<Env>::for_node(const member_options& options) {
  node_options made;
  made.directory = options.directory;
  made.name = name_of(options.id);
  made.address = options.members.at(options.id).to_string();
  made.start = start_as::member;
  for (const auto& [id, where] : options.members) {
    if (id == options.id) continue;
    made.leaders.push_back(where);
    made.rivals.emplace_back(name_of(id), where.to_string());
  }
  made.min_followers = options.min_followers;
  made.lowers_min_followers = options.lowers_min_followers;
  made.log = options.log;
  made.log.max_payload_bytes =
      std::min(made.log.max_payload_bytes, log_format::max_payload_bytes - session_bytes) + session_bytes;
  made.snapshots = options.snapshots;
  return made;
}

// Any member supplies records. Only a leader vouches that this node may give up its files.
template <environment Env>
awaitable<void> ordering<Env>::open_files() {
  co_await sync_names(env_, file_paths::parent(options_.directory));
  const lockstep::detail::directory_owner owner(env_, options_.directory, options_.cluster, options_.id);
  const std::function warn = [this](const std::string& text) { report({about::own_trouble, true, text}); };
  co_await owner.claim_for_shipping(warn);
  co_await parts_.open();
  mend_options<Env> mending(options_.directory);
  mending.hello = hello_to_leader();
  mending.hello.purpose = copies_purpose;
  mending.hello.expects_node_certificate = true;  // no operator_rule guards this port
  mending.serves_at = options_.members.at(options_.id);
  for (const auto& [id, where] : options_.members) {
    if (id == options_.id) continue;
    mending.sources[name_of(id)] = [this, at = where, as = mending.hello] {
      return dial_channel(env_, at, as, as.handshake_timeout);
    };
  }
  co_await node_.open(mending);
  // The last commands may wait for their acknowledgement, and the readings of log time are for the log's end.
  const position written = node_.store().last_write();
  if (!node_.store().holds() || written.index <= state_.at().index) co_return;
  try {
    parts_.clock().set(written.index, time_of(written.index));
    parts_.clock().cover(written.epoch);
  } catch (const system_error&) {
    // The store reports that when it applies the record.
  }
}

template <environment Env>
std::uint64_t ordering<Env>::time_of(index_t command) {
  typename basic_append_log<Env>::read_place place;
  place.next = command;
  const record_batch found = node_.log().read(place, 1, visibility::staged);
  return lockstep::detail::timestamp_of((*found.begin()).payload).value_or(0);
}

template <environment Env>
channel_options ordering<Env>::hello() const {
  channel_options made;
  made.cluster = options_.cluster;
  made.node = options_.id;
  made.keepalive = std::chrono::seconds(1);
  made.idle_timeout = std::chrono::seconds(5);
  made.max_frame_bytes = std::max(made.max_frame_bytes, 2 * options_.log.max_payload_bytes);
  return made;
}

template <environment Env>
void ordering<Env>::serve_on(basic_server<Env>& port) {
  using lockstep::detail::serve_members;
  const std::size_t members = options_.members.size();
  serve_members(port, follow_purpose, members, [this](basic_channel<Env>& from) { return serve_follower(from); });
  serve_members(port, copies_purpose, members, [this](basic_channel<Env>& to) { return serve_copies(to); });
  serve_members(port, peers_purpose, members, node_.service());
  parts_.serve_on(port);
}

template <environment Env>
std::string ordering<Env>::metrics_text() {
  lockstep::detail::member_metrics all(options_.cluster, options_.id);
  all.add_role(node_.leads(), node_.leads() || is_following_, node_.latest().epoch, not_ready());
  all.add_log(parts_.at().index, parts_.room().is_full() || node_.write_failure() || !node_.own_trouble().empty(),
              node_.repairs());
  return parts_.metrics_text(std::move(all));
}

template <environment Env>
awaitable<void> ordering<Env>::keep_leading() {
  for (std::string reported; !closing_.has_begun();) {
    std::string trouble;
    try {
      if (!node_.leads()) trouble = co_await node_.promote(false);
    } catch (const error& refusal) {
      trouble = refusal.what();
    }
    if (std::exchange(reported, trouble) != trouble && !trouble.empty()) {
      lockstep::detail::report_event(options_.on_event, about::leader, true, trouble);
    }
    co_await sleep_for(env_, std::chrono::milliseconds(250));
  }
}

template <environment Env>
awaitable<void> ordering<Env>::run() {
  tasks_.spawn(node_.run());
  tasks_.spawn(parts_.run());
  if (options_.id == options_.members.begin()->first) tasks_.spawn(found_if_new());
  co_await tasks_.join_passing_cancellation();
}

template <environment Env>
awaitable<void> ordering<Env>::close_parts() {
  first_failure failure, reported_by_run;
  parts_.stop();
  co_await failure.of(node_.close());
  tasks_.cancel();
  co_await reported_by_run.of(tasks_.join());
  co_await parts_.close();
  failure.rethrow();
}

// A first leader that has lost its disk must not begin a second history.
template <environment Env>
awaitable<void> ordering<Env>::found_if_new() {
  const standing nothing{};
  while (node_.latest().database == 0) {
    std::size_t new_members = 1;
    for (const auto& each : options_.members) {
      if (each.first == options_.id) continue;
      const std::optional<standing> theirs = co_await this->meet(each.second.to_string(), nothing);
      if (theirs && theirs->latest.database != 0) co_return;
      if (theirs) ++new_members;
    }
    if (2 * new_members > options_.members.size() && node_.latest().database == 0) co_return node_.found();
    co_await sleep_for(env_, std::chrono::milliseconds(100));
  }
}

// --- following

template <environment Env>
channel_options ordering<Env>::hello_to_leader() {
  channel_options made = hello();
  made.purpose = follow_purpose;
  made.handshake_timeout = std::chrono::seconds(2);
  return made;
}

template <environment Env>
awaitable<lineage> ordering<Env>::greet(basic_channel<Env>& leader) {
  const byte_buffer own = value_bytes(node_.latest());
  co_await leader.send(greeting_frame, 0, own.view());
  const welcome answer = co_await receive_greeting<welcome>(leader);
  if (!answer.refusal.empty()) throw error(fault::refused, answer.refusal);
  co_return answer.leaders;
}

template <environment Env>
awaitable<void> ordering<Env>::serve_follower(basic_channel<Env>& from) {
  const claim theirs = co_await receive_greeting<claim>(from);
  const std::string name = name_of(from.peer().node);
  welcome answer;
  try {
    const bool counts = seat_named(node_.members(), name) != nullptr;
    if (!counts && !options_.members.contains(from.peer().node)) throw error(fault::invalid, name + " is no member");
    co_await node_.admit(name, theirs);
    answer.leaders = node_.leaders();
  } catch (const error& why) {
    answer.refusal = why.what();
  }
  const byte_buffer bytes = value_bytes(answer);
  co_await from.send(greeting_frame, 0, bytes.view());
  if (answer.refusal.empty()) co_await node_.serve(name, from);
}

template <environment Env>
awaitable<void> ordering<Env>::serve_copies(basic_channel<Env>& to) {
  source_options options;
  options.is_complete = [this] { return node_.is(phase::leading); };
  basic_source<Env> source(env_, node_.log(), options);
  co_await source.serve(to);
}

template <environment Env>
void ordering<Env>::changed() {
  if (this->on_change) this->on_change();
  const bool was_following = std::exchange(is_following_, node_.following().is_connected());
  if (is_following_ && !was_following)
    report({about::leader, false, "following the leader at " + node_.leader_address()});
}

// A command may be applied long after it has arrived, and log time runs from its arrival.
template <environment Env>
void ordering<Env>::received(index_t first, index_t last, std::size_t /*bytes*/) {
  if (!node_.store().holds()) return;
  const position written = node_.store().last_write();
  if (written.index < first || written.index > last) return;
  parts_.clock().follow(written.index, time_of(written.index));
  parts_.clock().cover(written.epoch);
}

template <environment Env>
duration ordering<Env>::cannot_follow(const std::vector<failure>& tried) {
  std::string text = "no leader";
  for (const failure& each : tried) text += "; " + each.leader.to_string() + ": " + each.text;
  if (std::exchange(reported_, text) != text) report({about::leader, true, text});
  return retries_.next(env_.random());
}

template <environment Env>
awaitable<void> ordering<Env>::give_up(index_t shared) {
  if (node_.store().summarize().last_write.index <= shared && node_.store().snapshots().can_rewind_to(shared))
    co_return;
  std::string saved = co_await node_.store().save_records_after(shared);
  if (!node_.store().snapshots().can_rewind_to(shared)) {
    const std::string aside = co_await node_.store().set_aside();
    saved += ", and the whole state in " + aside;
  }
  report({about::divergence, true,
          "the leader lacks the records after " + std::to_string(shared) + "; they are saved in " + saved});
}

// --- leading

template <environment Env>
node_id ordering<Env>::leader() {
  if (node_.is(phase::leading)) return node_.moves_records() ? options_.id : 0;
  if (!node_.following().is_connected()) return 0;
  const std::string followed = node_.leader_address();
  for (const auto& [id, where] : options_.members) {
    if (id != options_.id && where.to_string() == followed) return id;
  }
  return 0;
}

template <environment Env>
std::map<node_id, std::string> ordering<Env>::recorded_members() {
  std::map<node_id, std::string> all;
  for (const seat& each : node_.members()) {
    node_id id = 0;
    (void)std::from_chars(each.name.data() + (each.name.rfind(' ') + 1), each.name.data() + each.name.size(), id);
    if (each.name == name_of(id)) all[id] = each.address;
  }
  return all;
}

template <environment Env>
bool ordering<Env>::append(bytes_view command) {
  if (!node_.is(phase::leading)) return false;
  const auto time = stamp();
  const std::array<bytes_view, 2> pieces{bytes_view(time), command};
  return node_.append(pieces, data_record);
}

template <environment Env>
index_t ordering<Env>::acknowledged() {
  const index_t durable = node_.log().acked().index;
  return node_.followers().are_awaited() ? std::min(durable, node_.followers().confirmed()) : durable;
}

template <environment Env>
bool ordering<Env>::has_written() {
  const history known = node_.store().summarize();
  return known.last.index == known.last_write.index;
}

template <environment Env>
bool ordering<Env>::is_between_histories() {
  const lineage& applied = state_.leaders();
  if (applied.epochs.empty() || applied.epochs.back().index != state_.at().index) return false;
  const position written = node_.store().last_kept();
  return written.index != 0 && applied.latest.lossy_epoch() > written.epoch;
}

template <environment Env>
bool ordering<Env>::is_receiving(node_id successor, index_t record) {
  bool lacks_it = false;
  node_.followers().for_each([&](const std::string& name, bool is_connected, index_t acked) {
    lacks_it = lacks_it || (name == name_of(successor) && is_connected && acked < record);
  });
  return lacks_it;
}

template <environment Env>
awaitable<replicated::group_answer> ordering<Env>::take_lead(bool forces, time_point deadline) {
  replicated::group_answer done;
  try {
    const std::string loss = co_await node_.promote_until(deadline, forces);
    done.result.append(as_bytes(loss));
  } catch (const error& why) {
    if (why.kind() == fault::outcome_unknown) co_return lockstep::detail::timed_out_answer();
    done = replicated::detail::refused_answer(why.what());
  }
  co_return done;
}

}  // namespace lockstep::shipping::detail
