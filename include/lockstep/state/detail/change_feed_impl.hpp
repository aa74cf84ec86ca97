// The function bodies of lockstep/state/change_feed.hpp. See base/detail/linkage.hpp.
#pragma once

#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/state/change_feed.hpp"

namespace lockstep::replicated {

LOCKSTEP_DECL void change_feed::publish(std::string_view topic, std::string_view body) {
  pending_bytes_ += topic.size() + body.size() + sizeof(published_change);
  if (pending_bytes_ > longest_batch) body = {};  // they will be dropped, but the topic must wake its readers
  const std::size_t size = 2 * sizeof(std::uint32_t) + topic.size() + body.size();
  if (blocks_.empty() || blocks_.back().bytes.capacity() - blocks_.back().bytes.size() < size) begin_block(size);
  std::byte* at = blocks_.back().bytes.extend(size);
  for (const std::string_view text : {topic, body}) {
    store_le(at, static_cast<std::uint32_t>(text.size()));
    at += sizeof(std::uint32_t);
    at += text.copy(reinterpret_cast<char*>(at), text.size());
  }
  pending_size_ += size;
}

// The pending changes move along, so that a batch stays in one piece. Blocks begin small, for thousands of idle feeds.
LOCKSTEP_DECL void change_feed::begin_block(std::size_t more) {
  const std::size_t usual = std::min(blocks_.empty() ? 0 : 2 * blocks_.back().bytes.capacity(), block_bytes);
  block next{std::exchange(spare_, byte_buffer()), 0};
  next.bytes.clear();
  next.bytes.reserve(std::max(usual, 2 * pending_size_ + more));
  if (pending_size_ != 0) next.bytes.append(blocks_.back().bytes.view().last(pending_size_));
  if (!blocks_.empty() && blocks_.back().last == 0) blocks_.pop_back();
  blocks_.push_back(std::move(next));
}

LOCKSTEP_DECL void change_feed::keep(std::size_t bytes) {
  most_bytes_ = bytes;
  drop_oldest();
}

LOCKSTEP_DECL void change_feed::drop_oldest() {
  while (bytes_ > most_bytes_ && kept_.size() > 1) {
    complete_after_ = kept_.front().index;
    bytes_ -= kept_.front().bytes;
    kept_.pop_front();
    if (blocks_.front().last > complete_after_) continue;
    if (blocks_.front().bytes.capacity() <= block_bytes) spare_ = std::move(blocks_.front().bytes);
    blocks_.pop_front();
  }
}

LOCKSTEP_DECL void change_feed::drop_all() {
  kept_.clear();
  blocks_.clear();
  last_decoded_.reset();
  bytes_ = pending_bytes_ = pending_size_ = 0;
}

LOCKSTEP_DECL std::shared_ptr<const change_batch> change_feed::decoded(const kept_batch& kept) {
  if (last_decoded_ && last_decoded_->index == kept.index) return last_decoded_;
  const auto made = std::make_shared<change_batch>();
  made->index = kept.index;
  for (field_reader from(kept.changes); from.left() != 0;) {
    published_change& next = made->changes.emplace_back();
    next.topic = from.text();
    next.body = from.text();
  }
  return last_decoded_ = made;
}

LOCKSTEP_DECL change_reader::change_reader(change_feed& feed, std::string topic, index_t last_seen,
                                           std::function<void()> on_readable)
    : of_(feed),
      on_readable_(std::move(on_readable)),
      after_(last_seen),
      readers_(feed.readers_),
      place_(feed.readers_->emplace(std::move(topic), this)) {}

LOCKSTEP_DECL change_reader::~change_reader() { readers_->erase(place_); }

LOCKSTEP_DECL bool change_reader::wants_some(bytes_view changes) const {
  for (field_reader from(changes); from.left() != 0; (void)from.text()) {
    if (from.text() == place_->first || place_->first.empty()) return true;
  }
  return false;
}

LOCKSTEP_DECL void change_feed::applied(index_t index) {
  if (pending_size_ == 0) {
    last_ = index;
    return;
  }
  const bytes_view changes = blocks_.back().bytes.view().last(std::exchange(pending_size_, 0));
  const std::size_t size = std::exchange(pending_bytes_, 0);
  if (!readers_->empty()) wake_for(changes);
  if (size > longest_batch) {
    drop_all();
    complete_after_ = index;
  } else {
    kept_.push_back({index, changes, size});
    blocks_.back().last = index;
    bytes_ += size;
    drop_oldest();
  }
  last_ = index;
}

LOCKSTEP_DECL void change_feed::wake_for(bytes_view changes) {
  for (field_reader from(changes); from.left() != 0; (void)from.text()) {
    if (const std::string_view topic = from.text(); !topic.empty()) wake(topic, last_);
  }
  wake({}, last_);
}

LOCKSTEP_DECL void change_feed::restored(index_t index) {
  drop_all();
  for (const auto& [topic, each] : *readers_) {
    if (!std::exchange(each->is_waiting_, false)) continue;
    each->after_ = last_;
    each->on_readable_();
  }
  last_ = index;
  complete_after_ = index;
}

LOCKSTEP_DECL void change_feed::wake(std::string_view topic, index_t before) {
  for (auto [each, end] = readers_->equal_range(topic); each != end; ++each) {
    change_reader& reader = *each->second;
    if (!std::exchange(reader.is_waiting_, false)) continue;
    reader.after_ = before;
    reader.on_readable_();
  }
}

LOCKSTEP_DECL std::shared_ptr<const change_batch> change_reader::read() {
  if (is_waiting_) return nullptr;
  const index_t complete_after = of_.complete_after_;
  // A reader beyond the end has read another history, which was lost with the disks of a majority.
  const bool is_foreign = after_ > of_.last_;
  if (after_ < complete_after || is_foreign) {
    after_ = is_foreign ? of_.last_ : complete_after;
    return std::make_shared<const change_batch>(change_batch{after_, {}});
  }
  auto next = std::upper_bound(of_.kept_.begin(), of_.kept_.end(), after_,
                               [](index_t after, const auto& each) { return after < each.index; });
  next = std::find_if(next, of_.kept_.end(), [this](const auto& each) { return wants_some(each.changes); });
  is_waiting_ = next == of_.kept_.end();
  if (is_waiting_) return nullptr;
  after_ = next->index;
  return of_.decoded(*next);
}

}  // namespace lockstep::replicated
