// The function bodies of lockstep/raft/change_feed.hpp. See base/detail/linkage.hpp.
#pragma once

#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/raft/change_feed.hpp"

namespace lockstep::raft {

LOCKSTEP_DECL void change_feed::publish(std::string_view topic, std::string_view body) {
  pending_bytes_ += topic.size() + body.size() + sizeof(published_change);
  if (!pending_) pending_ = std::make_shared<change_batch>();
  if (published_ == pending_->changes.size()) pending_->changes.emplace_back();
  published_change& next = pending_->changes[published_];
  overwrite(next.topic, topic);
  overwrite(next.body, body);
  ++published_;
}

LOCKSTEP_DECL void change_feed::keep(std::size_t bytes) {
  most_bytes_ = bytes;
  drop_oldest();
}

LOCKSTEP_DECL void change_feed::drop_oldest() {
  while (bytes_ > most_bytes_ && kept_.size() > 1) {
    complete_after_ = kept_.front().what->index;
    bytes_ -= kept_.front().bytes;
    if (!pending_ && kept_.front().what.use_count() == 1) pending_ = std::move(kept_.front().what);
    kept_.pop_front();
  }
}

LOCKSTEP_DECL void change_feed::overwrite(std::string& text, std::string_view with) {
  if (text.size() == with.size()) return (void)with.copy(text.data(), with.size());
  if (text.capacity() > 2 * with.size() + 32) std::string().swap(text);
  text.assign(with);
}

LOCKSTEP_DECL change_reader::change_reader(change_feed& of, std::string topic, index_t after,
                                           std::function<void()> on_readable)
    : of_(of),
      on_readable_(std::move(on_readable)),
      after_(after),
      readers_(of.readers_),
      place_(of.readers_->emplace(std::move(topic), this)) {}

LOCKSTEP_DECL change_reader::~change_reader() { readers_->erase(place_); }

LOCKSTEP_DECL bool change_reader::wants_some(const change_batch& of) const {
  return std::any_of(of.changes.begin(), of.changes.end(), [this](const auto& each) { return wants(each); });
}

LOCKSTEP_DECL void change_feed::applied(index_t index) {
  if (published_ == 0) {
    last_ = index;
    return;
  }
  std::shared_ptr<change_batch> batch = std::move(pending_);
  batch->index = index;
  batch->changes.resize(std::exchange(published_, 0));
  if (batch->changes.capacity() > 2 * batch->changes.size()) batch->changes.shrink_to_fit();
  const std::size_t size = std::exchange(pending_bytes_, 0);
  if (!readers_->empty()) wake_for(*batch);
  if (size > longest_batch) {
    kept_.clear();
    bytes_ = 0;
    complete_after_ = index;
  } else {
    kept_.push_back({std::move(batch), size});
    bytes_ += size;
    drop_oldest();
  }
  last_ = index;
}

LOCKSTEP_DECL void change_feed::wake_for(const change_batch& next) {
  for (const published_change& each : next.changes) {
    if (!each.topic.empty()) wake(each.topic, last_);
  }
  wake({}, last_);
}

LOCKSTEP_DECL void change_feed::restored(index_t index) {
  published_ = 0;
  pending_bytes_ = 0;
  kept_.clear();
  bytes_ = 0;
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
                               [](index_t after, const auto& each) { return after < each.what->index; });
  next = std::find_if(next, of_.kept_.end(), [this](const auto& each) { return wants_some(*each.what); });
  is_waiting_ = next == of_.kept_.end();
  if (is_waiting_) return nullptr;
  after_ = next->what->index;
  return next->what;
}

}  // namespace lockstep::raft
