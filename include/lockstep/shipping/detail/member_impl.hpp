// The function bodies of lockstep/shipping/member.hpp. docs/formats.md has its protocol.
#pragma once

#include "lockstep/shipping/member.hpp"
#include "lockstep/storage/detail/directory_owner.hpp"

namespace lockstep::shipping {

namespace detail {
inline constexpr const char* follow_purpose = "follow";
inline constexpr const char* copies_purpose = "copies";
inline constexpr std::uint8_t greeting_frame = 64;
inline constexpr std::uint32_t apply_method = 4;
inline constexpr std::uint32_t apply_in_session_method = 16;
inline constexpr duration retry_pause = std::chrono::milliseconds(20);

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

inline replicated::group_answer not_leader_answer(std::string why) {
  replicated::group_answer refused;
  refused.error = errc::not_leader;
  refused.text = std::move(why);
  return refused;
}

}  // namespace detail

template <environment Env>
basic_member<Env>::basic_member(Env& env, member_options options,
                                std::unique_ptr<replicated::detail::any_machine> machine)
    : basic_program<Env>(env, options.cluster),
      env_(env),
      options_(std::move(options)),
      lock_(node_storage::lock_node_directory(env, options_.directory)),
      state_(env, machine_),
      node_(env, for_node(options_), state_, *this),
      machine_(env, options_, std::move(machine), node_.store().snapshots(), {options_.min_followers + 1, 1}),
      tasks_(env.get_executor()) {
  for (const std::uint32_t method : {detail::apply_method, detail::apply_in_session_method}) {
    node_.service().on(method, [this](const rpc_request& in, rpc_reply& out) { return answer_forwarded(in, out); });
  }
}

template <environment Env>
node_options basic_member<Env>::for_node(const member_options& options) {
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
  constexpr std::size_t session_bytes = sizeof(std::uint64_t);  // they take nothing from the size of a command
  made.log.max_payload_bytes =
      std::min(made.log.max_payload_bytes, log_format::max_payload_bytes - session_bytes) + session_bytes;
  made.snapshots = options.snapshots;
  return made;
}

// Any member supplies records. Only a leader vouches that this node may give up its files.
template <environment Env>
awaitable<void> basic_member<Env>::open_files() {
  co_await sync_names(env_, file_paths::parent(options_.directory));
  const lockstep::detail::directory_owner owner(env_, options_.directory, options_.cluster, options_.id);
  const std::function warn = [this](const std::string& text) { report({about::own_trouble, true, text}); };
  co_await owner.claim_for_shipping(warn);
  co_await machine_.open();
  mend_options<Env> mending(options_.directory);
  mending.hello = hello_to_leader();
  mending.hello.purpose = detail::copies_purpose;
  mending.hello.expects_node_certificate = true;  // no operator_rule guards this port
  mending.serves_at = options_.members.at(options_.id);
  for (const auto& [id, where] : options_.members) {
    if (id == options_.id) continue;
    mending.sources[name_of(id)] = [this, at = where, as = mending.hello] {
      return dial_channel(env_, at, as, as.handshake_timeout);
    };
  }
  co_await node_.open(mending);
}

template <environment Env>
channel_options basic_member<Env>::hello() const {
  channel_options made;
  made.cluster = options_.cluster;
  made.node = options_.id;
  made.keepalive = std::chrono::seconds(1);
  made.idle_timeout = std::chrono::seconds(5);
  made.max_frame_bytes = std::max(made.max_frame_bytes, 2 * options_.log.max_payload_bytes);
  return made;
}

template <environment Env>
void basic_member<Env>::serve_on(basic_server<Env>& port) {
  using lockstep::detail::serve_members;
  const std::size_t members = options_.members.size();
  serve_members(port, detail::follow_purpose, members,
                [this](basic_channel<Env>& from) { return serve_follower(from); });
  serve_members(port, detail::copies_purpose, members, [this](basic_channel<Env>& to) { return serve_copies(to); });
  serve_members(port, peers_purpose, members, node_.service());
  machine_.serve_on(port);
}

template <environment Env>
std::string basic_member<Env>::metrics_text() {
  lockstep::detail::member_metrics all(options_.cluster, options_.id);
  all.add_role(leads(), leads() || is_following_, node_.latest().epoch, not_ready());
  all.add_log(at().index, machine_.room().is_full() || node_.write_failure() || !node_.own_trouble().empty(),
              node_.repairs());
  return machine_.metrics_text(std::move(all), node_.store().snapshots());
}

template <environment Env>
awaitable<void> basic_member<Env>::keep_leading() {
  for (std::string reported; !closing_.has_begun();) {
    std::string trouble;
    try {
      if (!leads()) trouble = co_await promote();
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
awaitable<void> basic_member<Env>::run() {
  tasks_.spawn(node_.run());
  tasks_.spawn(machine_.run());
  if (options_.id == options_.members.begin()->first) tasks_.spawn(found_if_new());
  co_await tasks_.join_passing_cancellation();
}

template <environment Env>
awaitable<void> basic_member<Env>::close_parts() {
  first_failure failure, reported_by_run;
  machine_.room().stop();
  co_await failure.of(node_.close());
  tasks_.cancel();
  co_await reported_by_run.of(tasks_.join());
  failure.rethrow();
}

// A first leader that has lost its disk must not begin a second history.
template <environment Env>
awaitable<void> basic_member<Env>::found_if_new() {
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
channel_options basic_member<Env>::hello_to_leader() {
  channel_options made = hello();
  made.purpose = detail::follow_purpose;
  made.handshake_timeout = std::chrono::seconds(2);
  return made;
}

template <environment Env>
awaitable<lineage> basic_member<Env>::greet(basic_channel<Env>& leader) {
  const byte_buffer own = value_bytes(node_.latest());
  co_await leader.send(detail::greeting_frame, 0, own.view());
  const detail::welcome answer = co_await detail::receive_greeting<detail::welcome>(leader);
  if (!answer.refusal.empty()) throw error(fault::refused, answer.refusal);
  co_return answer.leaders;
}

template <environment Env>
awaitable<void> basic_member<Env>::serve_follower(basic_channel<Env>& from) {
  const claim theirs = co_await detail::receive_greeting<claim>(from);
  const std::string name = name_of(from.peer().node);
  detail::welcome answer;
  try {
    if (!options_.members.contains(from.peer().node)) throw error(fault::invalid, name + " is no member");
    co_await node_.admit(name, theirs);
    answer.leaders = state_.leaders();
  } catch (const error& why) {
    answer.refusal = why.what();
  }
  const byte_buffer bytes = value_bytes(answer);
  co_await from.send(detail::greeting_frame, 0, bytes.view());
  if (answer.refusal.empty()) co_await node_.serve(name, from);
}

template <environment Env>
awaitable<void> basic_member<Env>::serve_copies(basic_channel<Env>& to) {
  source_options options;
  options.is_complete = [this] { return node_.is(phase::leading); };
  basic_source<Env> source(env_, node_.log(), options);
  co_await source.serve(to);
}

template <environment Env>
void basic_member<Env>::changed() {
  if (on_change_) on_change_();
  const bool was_following = std::exchange(is_following_, node_.following().is_connected());
  if (is_following_ && !was_following)
    report({about::leader, false, "following the leader at " + node_.leader_address()});
}

template <environment Env>
duration basic_member<Env>::cannot_follow(const std::vector<failure>& tried) {
  std::string text = "no leader";
  for (const failure& each : tried) text += "; " + each.leader.to_string() + ": " + each.text;
  if (std::exchange(reported_, text) != text) report({about::leader, true, text});
  return retries_.next(env_.random());
}

template <environment Env>
awaitable<void> basic_member<Env>::give_up(index_t shared) {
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

// --- commands

template <environment Env>
std::size_t basic_member<Env>::max_command_bytes() const {
  return node_.options().log.max_payload_bytes - lockstep::detail::timestamp_bytes - sizeof(state_.own_session());
}

template <environment Env>
awaitable<replicated::group_answer> basic_member<Env>::apply(bytes_view command, duration limit) {
  if (command.size() > max_command_bytes()) {
    co_return lockstep::detail::too_large_answer(command.size(), max_command_bytes());
  }
  const time_point deadline = saturating_add(env_.now(), limit);
  for (;;) {
    replicated::group_answer answer;
    if (node_.following().is_connected()) {
      answer = co_await forward(command, deadline);
    } else {
      answer = co_await apply_here(command, state_.own_session(), deadline);
    }
    if (answer.error != errc::not_leader || env_.now() >= deadline) co_return answer;
    co_await sleep_for(env_, std::min<duration>(deadline - env_.now(), detail::retry_pause));
    if (env_.now() >= deadline) co_return answer;
  }
}

template <environment Env>
awaitable<replicated::group_answer> basic_member<Env>::apply_here(bytes_view command, std::uint64_t session,
                                                                  time_point deadline) {
  if (command.size() > max_command_bytes()) {
    co_return lockstep::detail::too_large_answer(command.size(), max_command_bytes());
  }
  if (machine_.sessions().is_new() && node_.leads()) co_await machine_.sessions().ask_founders(deadline);
  typename basic_node<Env>::pass pass(node_, {1, command.size()}, deadline);
  if (!pass.try_enter(env_.now())) co_await pass.wait(session);
  if (!pass.is_admitted()) co_return replicated::busy_answer();
  typename lockstep::detail::room_keeper<Env>::claim room(machine_.room(), command.size());
  if (node_.leads() && !room.try_enter(pass.admitted_at())) {
    const std::function<bool()> is_stuck = [this] { return !node_.moves_records(); };
    replicated::group_answer refusal = co_await room.wait(deadline, &is_stuck);
    if (refusal.is_busy && is_stuck()) refusal = detail::not_leader_answer(node_.not_ready());
    if (!refusal.ok()) co_return refusal;
  }
  const record_kind kind = machine_.sessions().kind_of_next();
  std::array<std::byte, sizeof(std::uint64_t)> time{}, sender{};
  if (node_.is(phase::leading)) time = state_.stamp(node_.log().last().index + 1);
  store_le(sender.data(), session);
  const std::array<bytes_view, 3> payload{
      bytes_view(time), bytes_view(sender).first(kind == session_record ? sender.size() : 0), command};
  const auto results = machine_.claim_results();
  try {
    const position at = co_await node_.commit_until(deadline, payload, kind);
    pass.finish();
    co_return machine_.take_result(results, at.index);
  } catch (const error& why) {
    if (why.kind() == fault::outcome_unknown) co_return lockstep::detail::timed_out_answer();
    co_return detail::not_leader_answer(why.kind() == fault::not_leader ? node_.not_ready() : why.what());
  }
}

template <environment Env>
awaitable<replicated::group_answer> basic_member<Env>::forward(bytes_view command, time_point deadline) {
  const std::string leader = node_.leader_address();
  const auto is_same = [&] { return node_.following().is_connected() && node_.leader_address() == leader; };
  replicated::group_answer answer;
  answer.error = errc::not_leader;
  duration took{0};
  {
    admission_queue<Env>& queue = forwarded_.try_emplace(leader, env_).first->second;
    typename admission_queue<Env>::pass pass(queue, {1, command.size()}, deadline);
    if (!pass.try_enter(env_.now())) co_await pass.wait(0);
    if (!is_same()) co_return answer;
    if (!pass.is_admitted()) co_return replicated::busy_answer();
    // What takes longer than on a distant link of 1 Mbit/s was a pause, which need not recur.
    const duration on_slow_link = std::chrono::microseconds(400'000 + 8 * queue.window().under_way().bytes);
    answer = co_await call_leader(command, std::max<duration>(deadline - env_.now(), std::chrono::milliseconds(1)));
    if (answer.ok()) pass.finish();
    if (answer.error != errc::not_leader) co_return answer;
    took = std::min<duration>(env_.now() - pass.admitted_at(), on_slow_link);
  }
  // Refused copies of a long command must not fill the link, and the next answer must come in time.
  constexpr std::size_t long_bytes = 4096;
  time_point again = env_.now() + (command.size() < long_bytes ? duration(0) : 8 * took);
  if (again + 2 * took + detail::retry_pause >= deadline) again = deadline;
  while (is_same() && env_.now() < again)
    co_await sleep_for(env_, std::min<duration>(again - env_.now(), detail::retry_pause));
  co_return answer;
}

template <environment Env>
awaitable<replicated::group_answer> basic_member<Env>::call_leader(bytes_view command, duration limit) {
  const time_point deadline = saturating_add(env_.now(), limit);
  basic_rpc_client<Env>& leader = this->peer_at(node_.leader_address());
  byte_buffer request, bytes;
  field_writer(request).number(state_.own_session());
  request.append(command);
  rpc_status ended = co_await leader.call(detail::apply_in_session_method, request.view(), bytes, limit);
  const duration left = deadline - env_.now();
  if (ended.code() == errc::unknown_method && left > duration(0)) {  // a leader of 0.3.0
    ended = co_await leader.call(detail::apply_method, command, bytes, left);
  }
  replicated::group_answer answer;
  if (ended.ok()) {
    field_reader from(bytes.view());
    answer.at = from.at();
    answer.result.append(from.rest());
    co_return answer;
  }
  using lockstep::detail::refusal_cause;
  const refusal_cause cause = lockstep::detail::cause_in(ended.text());
  if (ended.code() == errc::overloaded || cause == refusal_cause::overloaded) co_return replicated::busy_answer();
  if (cause == refusal_cause::no_room) co_return lockstep::detail::no_room_answer();
  const auto told = static_cast<errc>(ended.remote_code());
  const bool has_run = ended.code() == errc::remote_failure;
  answer.outcome_unknown =
      has_run ? told != errc::not_leader && told != errc::record_too_large : ended.outcome_unknown();
  answer.error = answer.outcome_unknown ? errc::timed_out : has_run ? told : errc::not_leader;
  if (ended.code() == errc::frame_too_large) answer.error = errc::record_too_large;
  answer.text = ended.text();
  co_return answer;
}

template <environment Env>
awaitable<void> basic_member<Env>::answer_forwarded(const rpc_request& in, rpc_reply& out) {
  field_reader request(in.arguments);
  const std::uint64_t session = in.method == detail::apply_method ? env_.random() | 1 : request.number<std::uint64_t>();
  if (!request.good()) co_return out.fail(static_cast<std::uint32_t>(errc::malformed), "malformed request");
  const replicated::group_answer done = co_await apply_here(request.rest(), session, in.deadline);
  // Earlier versions take any other code for an unknown outcome.
  if (done.is_busy || done.error == std::errc::no_space_on_device) {
    const char* const text =
        done.is_busy ? lockstep::detail::wire_text::overloaded : lockstep::detail::wire_text::no_room;
    co_return out.fail(static_cast<std::uint32_t>(errc::not_leader), text);
  }
  if (!done.ok()) co_return out.fail(static_cast<std::uint32_t>(done.error.value()), done.text);
  field_writer(out.body()).at(done.at);
  out.body().append(done.result.view());
}

}  // namespace lockstep::shipping
