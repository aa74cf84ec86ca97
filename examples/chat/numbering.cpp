#include "chat/numbering.hpp"

#include "chat/protocol.hpp"

#include <lockstep/base/fields.hpp>

#include <fmt/format.h>

#include <algorithm>

namespace lockstep::chat {
namespace {

std::system_error no_snapshots() {
  return {std::make_error_code(std::errc::operation_not_supported), "the chat keeps its whole log"};
}

sequencer::submit_status status_of(sequencer::sender_table::what is) {
  using what = sequencer::sender_table::what;
  using sequencer::submit_status;
  switch (is) {
    case what::next:
    case what::ordered: return submit_status::ordered;
    case what::forgotten: return submit_status::forgotten;
    case what::pending:
    case what::out_of_turn: return submit_status::out_of_turn;
    case what::unknown: return submit_status::unknown_sender;
  }
  return submit_status::out_of_turn;
}

/// Builds the message that follows `before`, and advances the log time `time_ns`.
ordered_message number(const position& before, epoch_t term, std::uint64_t said_ns, const sequencer::submission& of,
                       std::uint64_t& time_ns) {
  sequencer::entry message;
  message.sender = of.sender;
  message.n = of.n;
  message.time_ns = std::max(said_ns, time_ns);
  message.payload = of.payload;
  ordered_message made = to_ordered_message({term, before.index + 1, 0}, message);
  made.at.chain = chain_of(before, made);
  time_ns = std::max(time_ns + 1, message.time_ns);  // as the table of senders does
  return made;
}

}  // namespace

awaitable<void> numbering::snapshot(replicated::snapshot_sink& /*to*/) { throw no_snapshots(); }
awaitable<void> numbering::restore(replicated::snapshot_source& /*from*/) { throw no_snapshots(); }

// The last message's chain covers all before it.
awaitable<void> numbering::digest(replicated::snapshot_sink& to) const {
  byte_buffer bytes;
  field_writer(bytes).at(last_);
  co_await to.write(bytes.view());
}

void numbering::apply(const replicated::entry& next, byte_buffer& result) {
  const std::optional<sequencer::submission> submitted = decode_submission(next.payload);
  if (!submitted) return;
  forget_proposal(*submitted);
  const auto known = senders_.check(submitted->sender, submitted->n, submitted->since_ns);
  sequencer::answer told{submitted->sender, submitted->n, status_of(known.is), known.index};
  if (told.status == sequencer::submit_status::out_of_turn || told.status == sequencer::submit_status::unknown_sender) {
    told.index = last_.index;
  }
  if (known.is == sequencer::sender_table::what::next) {
    told.index = last_.index + 1;
    deliver(next, *submitted);
  }
  encode(result, told);
}

// A retry of a message in flight must not be appended again: that would slow down a log that is already late.
numbering::advice numbering::advise(epoch_t term, index_t applied, const sequencer::submission& of,
                                    sequencer::answer& told) {
  const auto known = senders_.check(of.sender, of.n, of.since_ns);
  if (known.is == sequencer::sender_table::what::ordered) {
    told = {of.sender, of.n, sequencer::submit_status::ordered, known.index};
    return advice::answer;
  }
  if (std::exchange(proposed_in_, term) != term) proposed_.clear();
  index_t& last = proposed_[{of.sender, of.n}];
  if (applied < last) return advice::wait;
  last = ~index_t{0};
  return advice::propose;
}

void numbering::deliver(const replicated::entry& from, const sequencer::submission& of) {
  std::uint64_t time_ns = senders_.time_ns();
  const bool continues = !stretches_.empty() && from.at.index == last_at_ + 1 &&
                         last_.index - stretches_.back().before.index < longest_stretch;
  if (!continues) stretches_.push_back({from.at.index, last_, time_ns});
  const ordered_message next = number(last_, from.at.epoch, from.time_ns, of, time_ns);
  senders_.deliver({of.sender, of.n, next.time_ns, {}}, next.at.index);
  last_ = next.at;
  last_at_ = from.at.index;
  log_->debug("Delivering seq_no={}", last_.index);
  listener_.deliver(next);
}

std::vector<ordered_message> numbering::read(append_log& log, index_t first, std::size_t max_bytes) {
  std::vector<ordered_message> found;
  if (first == 0 || first > last_.index) return found;
  auto from = std::upper_bound(stretches_.begin(), stretches_.end(), first,
                               [](index_t number, const stretch& each) { return number <= each.before.index; });
  --from;
  for (std::size_t bytes = 0; from != stretches_.end() && bytes < max_bytes; ++from) {
    const index_t end = from + 1 == stretches_.end() ? last_.index : (from + 1)->before.index;
    position before = from->before;
    std::uint64_t time_ns = from->time_ns;
    append_log::read_place place;
    place.next = from->at;
    while (before.index < end && bytes < max_bytes) {
      const record_batch batch = log.read(place, 64 << 10);
      if (batch.empty()) return found;
      for (const lockstep::record each : batch) {
        if (before.index == end || bytes >= max_bytes) break;
        const bytes_view payload = each.payload.subspan(std::min(each.payload.size(), sizeof(std::uint64_t)));
        const std::optional<sequencer::submission> submitted = decode_submission(payload);
        if (!submitted) throw std::system_error(errc::corrupt, fmt::format("message {}", before.index + 1));
        ordered_message next =
            number(before, each.epoch, load_le<std::uint64_t>(each.payload.data()), *submitted, time_ns);
        before = next.at;
        if (next.at.index < first) continue;
        bytes += next.text.size() + sizeof next;
        found.push_back(std::move(next));
      }
    }
  }
  return found;
}

}  // namespace lockstep::chat
