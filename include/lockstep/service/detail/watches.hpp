// A member serves watches of its state machine's changes.
#pragma once

#include "lockstep/service/member.hpp"

namespace lockstep::replicated {

namespace detail {

inline field_writer begin_item(byte_buffer& to, watch_item kind, index_t index) {
  field_writer item(to);
  item.number(static_cast<std::uint8_t>(kind)).number(index);
  return item;
}

inline void write_batch(byte_buffer& to, const change_batch& from, const change_reader& by) {
  if (from.is_gap()) begin_item(to, watch_item::gap, from.index);
  for (const published_change& each : from.changes) {
    if (by.wants(each)) begin_item(to, watch_item::change, from.index).text(each.topic).text(each.body);
  }
}

}  // namespace detail

template <environment Env>
basic_feed_watch<Env> basic_serving_member<Env>::watch_feed(std::string topic) {
  return basic_feed_watch<Env>(this->env(), *machine_.feed, std::move(topic), machine_.feed->last());
}

/// Waits until this node has applied everything committed so far. If it throws, the client tries another member.
template <environment Env>
awaitable<void> basic_serving_member<Env>::catch_up() {
  const time_point asked = this->env().now();
  const error_code late = co_await read_barrier(detail::default_call_limit);
  if (late) throw rpc_error(refused_not_leader, "this node has no leader");
  caught_up_at_ = asked;
}

template <environment Env>
awaitable<void> basic_serving_member<Env>::answer_watch(std::uint32_t method, const rpc_request& in,
                                                        rpc_item_writer& out) {
  constexpr duration silence = std::chrono::seconds(1);     // an idle watch reports its progress this often
  constexpr std::size_t long_item = std::size_t{64} << 10;  // batches share an item up to this size
  if (!machine_.feed) throw rpc_error(refused_request, "this group's state machine publishes no changes");
  std::optional<watch_request> asked = read_value<watch_request>(in.arguments);
  if (!asked) throw rpc_error(refused_malformed, "malformed request");
  co_await catch_up();
  const engine_status began = engine_->status();
  // The index may be one of the earlier group.
  if (method == watch_method && began.has_predecessor) asked->after.reset();
  change_feed& feed = *machine_.feed;
  index_t reported = asked->after.value_or(feed.last());
  basic_feed_watch<Env> changes(this->env(), feed, asked->topic, reported);
  byte_buffer item;
  if (!asked->after) detail::begin_item(item, watch_item::gap, reported);
  for (;;) {
    if (!item.empty()) co_await out.write(item.view());
    item.clear();
    if (item.capacity() > 2 * long_item) item = byte_buffer();
    std::shared_ptr<const change_batch> next = co_await changes.next_batch(saturating_add(this->env().now(), silence));
    if (next && !in.has_room()) co_await in.wait_for_room();
    // A deposed leader of such an engine may apply records that its successor lacks.
    if (!began.followers_read && !is_established_in(began.term)) {
      throw rpc_error(refused_not_leader, "this node does not lead");
    }
    while (next) {
      detail::write_batch(item, *next, changes.reader());
      reported = next->index;
      next = item.size() < long_item ? changes.reader().read() : nullptr;
    }
    if (!item.empty()) continue;
    if (this->env().now() - caught_up_at_ >= silence) co_await catch_up();
    if (const index_t now = changes.reader().read_up_to(); now != reported) {
      detail::begin_item(item, watch_item::progress, now);
      reported = now;
    }
  }
}

}  // namespace lockstep::replicated
