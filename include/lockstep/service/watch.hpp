// A client's watch of the changes in a group.
#pragma once

#include "lockstep/base/fields.hpp"
#include "lockstep/base/values.hpp"
#include "lockstep/rpc/client.hpp"
#include "lockstep/service/detail/member_tracker.hpp"
#include "lockstep/service/feed_watch.hpp"
#include "lockstep/service/group_calls.hpp"
#include "lockstep/service/watch_outage.hpp"

#include <chrono>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

namespace lockstep::replicated {

namespace detail {
template <environment Env, class Change>
class typed_watch;
}  // namespace detail

/// A client's stream of the changes that a group's state machine publishes to its change_feed.
///
/// @code
///   auto watch = client.watch("gold");                       // a raft::client
///   for (;;) {
///     const auto next = co_await watch.next();
///     if (next.change) use(next.change->body); else use_all(co_await client.read(everything));
///   }
/// @endcode
///
/// Changes arrive in log order, each once. If the connection or the member fails, the watch resumes at another member
/// after the last change that it returned. If that member no longer has the next changes, the watch reports a gap.
/// It also reports one if it resumes in another group. In a group from raft::restore_group() or raft::recover_group(),
/// a watch from a given index begins with a gap, unless that is the index of its client's last read.
///
/// To continue in another process, store watched::resume_after, not the index, which several changes may share.
///
/// A watch may outlive its client, but the client's close() ends it.
///
/// Thread safety: none; use it on the environment's executor only.
template <environment Env>
class basic_watch {
 public:
  using line_type = basic_rpc_client<Env>;

  /// Sends nothing before the first next(). Programs usually call basic_group_client::watch() instead.
  /// @param env    must outlive this.
  /// @param connection   may be shared; one connection carries about 200 watches.
  /// @param addresses  addresses to keep, in addition to those that the members report.
  /// @param group  where `request.after` is from; 0: not known.
  /// @param outages  null: outages are not reported.
  basic_watch(Env& env, std::shared_ptr<line_type> connection, std::vector<address> addresses, watch_request request,
              group_id group = 0, std::unique_ptr<detail::outage_monitor<Env>> outages = nullptr)
      : basic_watch(env,
                    std::make_shared<detail::member_tracker<Env>>(env, std::move(connection), std::move(addresses)),
                    std::move(request), group, std::move(outages)) {}
  /// For the watches of one client, which share what they know of the members.
  basic_watch(Env& env, std::shared_ptr<detail::member_tracker<Env>> tracker, watch_request request, group_id group,
              std::unique_ptr<detail::outage_monitor<Env>> outages)
      : env_(env),
        tracker_(std::move(tracker)),
        asked_(std::move(request)),
        group_(group),
        outages_(std::move(outages)) {}

  /// Waits for the next change or gap, without a time limit. One call at a time.
  /// client_options::on_watch_outage tells an outage from an idle group.
  /// @throws system_error: invalid_argument if the state machine publishes nothing; unknown_method if no member's
  ///   version supports watches; closed, with the reason, if the client is closed or does not wait for its servers.
  /// Cancellation: throws operation_aborted; no change is lost.
  awaitable<watched<published_change>> next();

  /// The connection to the serving member, for the program's own calls.
  [[nodiscard]] line_type& line() noexcept { return *rpc_; }

 private:
  template <environment, class>
  friend class detail::typed_watch;

  void note_search(std::string refusal = {}) {
    tracker_->note_use();  // connects, and the errors of that are the report's reason
    if (outages_) outages_->searching(std::move(refusal));
  }
  awaitable<void> open();
  awaitable<void> fail_over();
  awaitable<void> back_off();
  awaitable<void> learn_members(basic_rpc_peer<Env>& from);
  std::optional<watched<published_change>> take();
  [[nodiscard]] bool resumes() const noexcept { return group_ != 0 && !has_met_older_; }

  Env& env_;
  std::shared_ptr<detail::member_tracker<Env>> tracker_;
  line_type* rpc_ = tracker_->rpc().get();
  detail::group_check<Env>& check_ = tracker_->check();
  watch_request asked_;         // `after` is the watch's current position
  group_id group_ = 0;          // where that position is from; 0: not known
  bool has_met_older_ = false;  // a member without resume_watch_method
  std::optional<basic_rpc_stream<Env>> items_;
  bytes_view item_;              // the unread rest of the last item; a record's changes share one item
  address where_;                // the serving member
  group_id served_by_ = 0;       // its group; the connection may have moved on while items_ are unread
  std::size_t unsupported_ = 0;  // consecutive members that did not support watches
  backoff pause_{std::chrono::milliseconds(10), std::chrono::milliseconds(500)};
  std::unique_ptr<detail::outage_monitor<Env>> outages_;
};

using watch = basic_watch<real::env>;
#ifdef LOCKSTEP_SEPARATE_COMPILATION  // see lockstep/compiled.hpp
extern template class basic_feed_watch<real::env>;
extern template class basic_watch<real::env>;
#endif

// --- implementation

template <environment Env>
awaitable<watched<published_change>> basic_watch<Env>::next() {
  if (!items_) note_search();
  for (;;) {
    while (!item_.empty()) {
      std::optional<watched<published_change>> event = take();
      if (event) co_return std::move(*event);
    }
    while (!items_) co_await open();
    const std::optional<bytes_view> item = co_await items_->next();
    if (!item) {
      co_await fail_over();
      continue;
    }
    item_ = *item;
    unsupported_ = 0;
    pause_.reset();
    if (outages_) outages_->served();
  }
}

/// Decodes the next part of item_. Returns nothing for a progress report.
template <environment Env>
std::optional<watched<published_change>> basic_watch<Env>::take() {
  field_reader from(item_.subspan(1));
  watched<published_change> event;
  event.index = from.number<std::uint64_t>();
  const watch_item kind{std::to_integer<std::uint8_t>(item_.front())};
  if (kind == watch_item::change) {
    event.change.emplace();
    event.change->topic = from.text();
    event.change->body = from.text();
  }
  if (!from.good() || kind > watch_item::progress)
    throw system_error(errc::malformed, "cannot decode an item of a watch");
  asked_.after = event.index;
  if (std::exchange(group_, served_by_) != served_by_ && served_by_ == check_.group()) check_.note_service();
  item_ = from.rest();
  field_reader following(item_);
  const bool has_more = !item_.empty() && watch_item{following.number<std::uint8_t>()} == watch_item::change &&
                        following.number<std::uint64_t>() == event.index;
  event.resume_after = has_more ? event.index - 1 : event.index;
  return kind == watch_item::progress ? std::nullopt : std::optional(std::move(event));
}

template <environment Env>
awaitable<void> basic_watch<Env>::open() {
  const std::shared_ptr<basic_rpc_peer<Env>> peer = co_await rpc_->connection(time_point::max());
  if (!peer) throw system_error(errc::closed, rpc_->why_down());
  where_ = rpc_->where();
  const rpc_status checked = co_await check_.check(*rpc_, peer, duration::max());
  if (!checked.ok() || !check_.has_passed(peer)) {  // a node without a group may yet join any
    note_search(checked.ok() ? where_.to_string() + " has no group" : checked.text());
    if (rpc_->open_connection() == peer) rpc_->go_on();
    co_return co_await back_off();
  }
  if (group_ != 0 && group_ != check_.group()) asked_.after.reset();
  served_by_ = check_.group();
  co_await learn_members(*peer);
  const std::uint32_t method = resumes() ? resume_watch_method : watch_method;
  byte_buffer arguments;
  write_value(arguments, asked_);
  basic_rpc_stream<Env> opened = co_await peer->open_stream(method, arguments.view());
  items_.emplace(std::move(opened));
  if (outages_) outages_->opened();
}

template <environment Env>
awaitable<void> basic_watch<Env>::learn_members(basic_rpc_peer<Env>& from) {
  byte_buffer result;
  const rpc_status status = co_await from.call(find_leader_method, {}, result, duration::max());
  const std::optional<group_view> group = status.ok() ? read_value<group_view>(result.view()) : std::nullopt;
  if (group) check_.learn(*rpc_, *group);
}

/// Moves to another member after the stream has ended. Throws if no member can serve the watch.
template <environment Env>
awaitable<void> basic_watch<Env>::fail_over() {
  const rpc_status ended = items_->status();
  items_.reset();
  const bool is_refused = ended.code() == errc::remote_failure;
  note_search(is_refused ? check_.explain(*rpc_, where_.to_string() + ": " + ended.text()) : std::string());
  if (ended.code() == errc::unknown_method && resumes()) {
    has_met_older_ = true;
    co_return;
  }
  const bool is_final = ended.remote_code() == refused_request || ended.remote_code() == refused_malformed;
  if (is_refused && is_final) {
    outages_.reset();
    throw system_error(generic_error(std::errc::invalid_argument), ended.text());
  }
  if (ended.code() == errc::unknown_method && ++unsupported_ >= check_.known().size()) {
    outages_.reset();
    throw system_error(ended.code(), "the group's members serve no watches");
  }
  if (ended.code() != errc::closed && rpc_->where() == where_) rpc_->go_on();
  co_await back_off();
}

template <environment Env>
awaitable<void> basic_watch<Env>::back_off() {
  typename Env::timer timer(env_);
  timer.expires_after(pause_.next(env_.random()));
  if (const error_code cancelled = co_await timer.wait()) throw system_error(cancelled, "watch");
}

}  // namespace lockstep::replicated
