#include "prkdb/client.hpp"

#include "prkdb/core/config.hpp"
#include "prkdb/node/protocol.hpp"

#include <lockstep/base/values.hpp>
#include <lockstep/flow/admission_queue.hpp>
#include <lockstep/rpc/client.hpp>
#include <lockstep/service/group_calls.hpp>
#include <lockstep/service/request_batches.hpp>

namespace lockstep::prkdb {
namespace {

error error_of(const rpc_status& ended, bool changes_data) {
  if (ended.code() == errc::remote_failure && ended.remote_code() != 0) {
    const std::size_t end = ended.text().find('\n');
    return {static_cast<fault>(ended.remote_code()), ended.text().substr(end + 1), ended.text().substr(0, end)};
  }
  if (ended.code() == errc::unknown_method)
    return {fault::unavailable, "the node runs an earlier version of PrkDB, which lacks this request; upgrade it"};
  if (ended.code() == errc::frame_too_large) return {fault::too_large, ended.message()};
  if (changes_data && (ended.outcome_unknown() || ended.code() == errc::remote_failure))
    return {fault::outcome_unknown, ended.message()};
  return {fault::unavailable, ended.text().empty() ? ended.code().message() : ended.text()};
}

page page_in(std::string_view packed) {
  std::string scratch;
  return from_bytes<page>(unpack(packed, scratch));
}

byte_buffer request_of(std::string_view token, std::string_view arguments) {
  byte_buffer request(4 + token.size() + arguments.size());
  field_writer(request).text(token);
  request.append(as_bytes(arguments));
  return request;
}

/// The group id of a cluster's member; 0 if it names none. Nothing if it does not answer.
awaitable<std::optional<std::uint32_t>> group_at(basic_rpc_client<env>& node, const std::string& token,
                                                 duration limit) {
  const replicated::operator_request asked{raft::member_view_method, {}, std::nullopt, token};
  const byte_buffer request = value_bytes(asked);
  byte_buffer result;
  const rpc_status ended = co_await node.call(raft::operator_method, request.view(), result, limit);
  if (ended.code() == errc::closed || ended.code() == errc::timed_out) co_return std::nullopt;
  co_return read_value<replicated::member_view>(result.view()).value_or(replicated::member_view()).group;
}

/// If so, this machine shares the members' addresses, as in server_list::may_name_group().
bool is_listed(const address& reached, bytes_view members) {
  return std::ranges::any_of(from_bytes<member_list>(as_text(members)).members,
                             [&](const member_entry& each) { return address::parse(each.address) == reached; });
}

}  // namespace

struct client::shared_writes {
  shared_writes(env& in, const client_options& options)
      : token(options.token), batches(in, static_cast<std::uint32_t>(method::write), options.timeout), admission(in) {}

  /// The last copy of the result closes the batches. One that is under way keeps the object alive.
  static std::shared_ptr<shared_writes> open(env& in, const client_options& options) {
    const auto made = std::make_shared<shared_writes>(in, options);
    made->batches.send_by(std::bind_front(&shared_writes::send, made.get()), replicated::batch_target::maybe_remote,
                          made);
    return {made.get(), [made](shared_writes* /*same*/) { made->batches.close(); }};
  }

  awaitable<replicated::call_effect> send(bytes_view arguments, byte_buffer& answers, duration limit) {
    const connection to = over.lock();
    const auto peer = to ? to->open_connection() : nullptr;
    const byte_buffer request = request_of(token, as_text(arguments));
    byte_buffer result;
    const replicated::call_effect effect = co_await replicated::call_batch(
        peer, static_cast<std::uint32_t>(method::write_many), request.view(), result, limit);
    if (effect != replicated::call_effect::applied) co_return effect;
    field_reader from(result.view());
    const partition theirs{from.number<std::uint32_t>(), from.number<std::uint32_t>()};
    if (theirs.index >= theirs.count) co_return replicated::call_effect::unknown;
    of = theirs;
    answers.append(from.rest());
    co_return replicated::call_effect::applied;
  }

  const std::string token;
  std::weak_ptr<basic_rpc_client<env>> over;
  partition of;
  replicated::request_batches<env> batches;
  admission_queue<env> admission;
  time_point failed_at{};  // of the last write that no leader has answered
};

client::client(env& in, std::string_view addresses, client_options options)
    : env_(in),
      options_(std::move(options)),
      addresses_(addresses_in("address", addresses)),
      given_(addresses_.size()),
      connections_(given_),
      writes_(shared_writes::open(in, options_)) {}

client::connection client::connect(const address& node) const {
  rpc_client_options with;
  with.where = {node};
  with.channel = channel_for(client_purpose);
  with.channel.expects_node_certificate = !options_.token.empty();
  if (is_patient_) with.channel.features = patient_feature;
  with.waits_for_server = false;
  if (given_ == 1) {  // there is no other node to turn to, so a busy one gets the caller's time
    with.rpc.silence_limit = std::max(with.rpc.silence_limit, options_.timeout);
    with.connect_timeout = std::max(with.connect_timeout, options_.timeout / 2);
  }
  connection made = std::make_shared<basic_rpc_client<env>>(env_, std::move(with));
  made->extend_timeouts(options_.timeout);
  return made;
}

client::connection client::connection_to(std::size_t node) {
  if (!connections_[node]) connections_[node] = connect(addresses_[node]);
  return connections_[node];
}

void client::move_on_from(std::size_t node) {
  if (current_ == node) current_ = (node + 1) % addresses_.size();
}

// Only a cluster's members answer this request. Other followers may name a deposed leader that still takes writes.
awaitable<void> client::follow(const referral& named, time_point deadline) {
  const auto left = [this, deadline] {
    return std::max<duration>(deadline - env_.now(), std::chrono::milliseconds(1));
  };
  const byte_buffer request = request_of(options_.token, to_bytes(members_request{false}));
  byte_buffer listed;
  const connection over = connection_to(named.node);
  const rpc_status ended =
      co_await over->call(static_cast<std::uint32_t>(method::members), request.view(), listed, left());
  std::optional<std::uint32_t> ours;
  if (ended.ok()) ours = co_await group_at(*over, options_.token, left());
  if (!over->is_connected()) connections_[named.node] = nullptr;
  if (!ours) co_return;
  // From this machine, the leader's address may lead nowhere, or to another cluster.
  const connection to_leader = connect(named.leader);
  const std::optional<std::uint32_t> theirs = co_await group_at(*to_leader, options_.token, left());
  if (!theirs) co_return;
  if (*theirs != 0 && (*ours != 0 ? *theirs != *ours : !is_listed(addresses_[named.node], listed.view()))) co_return;
  addresses_.resize(given_ + 1);
  connections_.resize(given_ + 1);
  if (std::exchange(addresses_[given_], named.leader) != named.leader) connections_[given_] = to_leader;
  current_ = given_;
}

awaitable<std::string> client::call(method what, std::string arguments, duration wait) {
  return call(what, std::move(arguments), wait, nullptr);
}

awaitable<std::optional<std::string>> client::call_if_known(method what, std::string arguments, duration wait) {
  bool is_unknown = false;
  std::optional<std::string> answer = co_await call(what, std::move(arguments), wait, &is_unknown);
  if (is_unknown) answer.reset();
  co_return answer;
}

awaitable<std::string> client::call(method what, std::string arguments, duration wait, bool* is_unknown) {
  const byte_buffer request = request_of(options_.token, arguments);
  const bool changes_data = what == method::write || what == method::write_with_version || what == method::promote ||
                            what == method::change_members || what == method::configure;
  const bool seeks_leader = what == method::members || what == method::change_members;
  byte_buffer result;
  const bool is_unlimited = wait == duration::max();
  const time_point deadline =
      saturating_add(saturating_add(env_.now(), options_.timeout), is_unlimited ? duration(0) : wait);
  constexpr duration pause = std::chrono::milliseconds(25);
  std::optional<referral> named;
  std::optional<std::size_t> full;  // a node; it may yet make way for one that has room
  bool may_reconnect = !changes_data && given_ == 1 && connections_[current_] != nullptr;
  for (std::size_t attempts = 1;; ++attempts) {
    const std::size_t node = current_;
    const connection over = connection_to(node);
    const duration left = is_unlimited ? duration(0) : std::max(deadline - env_.now(), pause);
    const rpc_status ended = co_await over->call(static_cast<std::uint32_t>(what), request.view(), result, left);
    if (ended.ok()) co_return as_text(result.view());
    if (is_unknown != nullptr && ended.code() == errc::unknown_method) {
      *is_unknown = true;
      co_return std::string();
    }
    const error why = error_of(ended, changes_data);
    using lockstep::detail::refusal_cause;
    const refusal_cause cause = lockstep::detail::cause_in(why.what());
    if (cause == refusal_cause::overloaded) throw error(why);  // no other node would do better
    const bool lacks_room = cause == refusal_cause::disk_full || cause == refusal_cause::no_room;
    if (lacks_room && std::exchange(full, node) == node) throw error(why);
    if (!over->is_connected()) connections_[node] = nullptr;  // it would go on reconnecting
    // The node closes the connection of a client that was blocked, as by a full pipe.
    if (std::exchange(may_reconnect, false) && ended.code() == errc::closed) {
      connections_[node] = nullptr;
      attempts = 0;
      continue;
    }
    const bool may_retry = why.kind() == fault::unavailable || why.kind() == fault::not_leader;
    if (may_retry || why.kind() == fault::outcome_unknown) move_on_from(node);
    const bool has_choice = given_ > 1 || (seeks_leader && (node == given_ || ended.code() == errc::remote_failure));
    if (!may_retry || !has_choice || deadline - env_.now() < 2 * pause) throw error(why);
    const std::optional<address> leader = address::parse(why.leader());
    if (leader && std::find(addresses_.begin(), addresses_.end(), *leader) == addresses_.end()) named = {node, *leader};
    if (attempts < addresses_.size()) continue;
    attempts = 0;
    if (named) co_await follow(*named, deadline - pause);
    if (deadline - env_.now() < 2 * pause) throw error(why);
    named.reset();
    co_await sleep_for(env_, pause);
  }
}

awaitable<member_list> client::members(bool latest) {
  const members_request asked{latest};
  const std::string answer = co_await call(method::members, to_bytes(asked));
  co_return from_bytes<member_list>(answer);
}

awaitable<member_list> client::change_members(const member_change& wanted) {
  const duration wait = wanted.what == member_change::kind::promote ? wanted.wait : duration(0);
  const std::string answer = co_await call(method::change_members, to_bytes(wanted), wait);
  co_return from_bytes<member_list>(answer);
}

awaitable<write_token> client::write(const write_batch& batch) {
  std::string request = to_bytes(batch);
  const time_point now = env_.now();
  const time_point deadline = is_patient_ ? time_point::max() : saturating_add(now, options_.timeout);
  admission_queue<env>::pass pass(writes_->admission, {1, request.size()}, deadline);
  if (!pass.try_enter(now)) co_await pass.wait(0);
  if (!pass.is_admitted()) throw error(fault::unavailable, overloaded_text);
  // Otherwise each write of a long queue would wait for a silent node in turn.
  if (is_patient_ && writes_->failed_at > now && env_.now() - now >= options_.timeout)
    throw error(fault::unavailable, "the writes before this one have failed; nothing was changed");
  const std::size_t node = current_;
  writes_->over = connections_[node];
  replicated::group_answer together;
  replicated::request_batches<env>::seat seat(writes_->batches, time_point::max(), together);
  seat.enter(as_bytes(request));
  while (seat.must_wait()) co_await seat.wait();
  if (seat.is_answered()) pass.finish();
  if (seat.is_answered() && together.result.empty()) co_return write_token::of(together.at, writes_->of);
  if (seat.is_doubtful()) {
    writes_->failed_at = env_.now();
    move_on_from(node);
    throw error(fault::outcome_unknown, "the write was sent, but not acknowledged; outcome unknown");
  }
  try {
    const std::string answer = co_await call(method::write, std::move(request));
    if (node == current_) pass.finish();
    co_return from_bytes<write_token>(answer);
  } catch (const error& why) {
    const fault kind = why.kind();
    if (kind == fault::unavailable || kind == fault::not_leader || kind == fault::outcome_unknown)
      writes_->failed_at = env_.now();
    throw;
  }
}

awaitable<versioned_write> client::write_with_version(const write_batch& batch) {
  const std::optional<std::string> answer = co_await call_if_known(method::write_with_version, to_bytes(batch));
  if (answer) co_return from_bytes<versioned_write>(*answer);
  versioned_write made;
  made.token = co_await write(batch);
  for (const position& each : made.token.positions) made.version = std::max(made.version, each.index);
  co_return made;
}

awaitable<void> client::renew_versions() { (void)co_await call_if_known(method::renew_versions, std::string()); }

awaitable<database_settings> client::configure(const database_settings& changes) {
  const std::string answer = co_await call(method::configure, to_bytes(changes));
  co_return from_bytes<database_settings>(answer);
}

awaitable<page> client::scan(const scan_request& asked) {
  const duration wait = asked.fresh.after == beginning ? duration(0) : asked.fresh.wait;
  const std::string answer = co_await call(method::scan, to_bytes(asked), wait);
  co_return page_in(answer);
}

awaitable<page> client::changes(const changes_request& asked) {
  const std::string answer = co_await call(method::changes, to_bytes(asked), asked.wait);
  co_return page_in(answer);
}

}  // namespace lockstep::prkdb
