// machine_state: the records and the snapshot of a shipping::member. Grammar: docs/formats.md.
#pragma once

#include "lockstep/shipping/program.hpp"
#include "lockstep/state/detail/member_parts.hpp"

namespace lockstep::shipping::detail {

template <environment Env>
class machine_state final : public state {
 public:
  explicit machine_state(lockstep::detail::member_parts<Env>& parts) : parts_(parts) {}

  [[nodiscard]] position at() const override { return parts_.at(); }
  [[nodiscard]] const lineage& leaders() const override { return head_.leaders; }

  void apply(const record& next) override {
    field_reader from(next.payload);
    const auto time_ns = from.number<std::uint64_t>();
    const std::uint64_t sender = next.kind == session_record ? from.number<std::uint64_t>() : 0;
    if ((next.kind == data_record || next.kind == session_record) && from.good()) {
      if (!parts_.may_apply(std::max(head_.time_ns, time_ns))) return;
      head_.time_ns = std::max(head_.time_ns, time_ns);
      return parts_.apply({next.position(), head_.time_ns, from.rest(), sender}, next.kind);
    }
    const std::optional<claim> by = next.kind == epoch_record ? read_value<claim>(next.payload) : std::nullopt;
    if (!by)
      throw replicated::apply_failed(next.index, "record " + std::to_string(next.index) + " is of another program");
    head_.leaders.latest = *by;
    head_.leaders.epochs.push_back(next.position());
    parts_.state().pass(next.position());
  }
  [[nodiscard]] std::optional<record_kind> claim_kind() const override { return epoch_record; }
  void replays(index_t last) override { parts_.replays(last); }
  record_kind write_claim(const claim& own, byte_buffer& to) override {
    write_value(to, own);
    return epoch_record;
  }

  awaitable<void> snapshot(snapshot_writer& to) override { return parts_.snapshot(to, value_bytes(head_).view()); }
  awaitable<void> restore(snapshot_reader& from, position upto) override {
    const auto parts = parts_.split(from.rest());
    const std::optional<head> found = read_value<head>(parts.head);
    if (!found) throw system_error(errc::corrupt);
    co_await parts_.restore(parts, upto, found->time_ns);
    head_ = *found;
  }
  awaitable<void> clear() override {
    head_ = {};
    return parts_.clear();
  }

  /// The last leader founds another database, as if the record `first` were its claim. It may do so at another address.
  static byte_buffer head_of_successor(bytes_view encoded, const position& first) {
    std::optional<head> made = read_value<head>(encoded);
    if (!made) throw system_error(errc::corrupt, "the head of the snapshot");
    made->leaders.latest = {(xxh3_64(encoded) ^ first.chain) | 1, first.epoch, made->leaders.latest.leader, {}};
    made->leaders.epochs = {first};
    return value_bytes(*made);
  }
  /// Whether only claims follow such a head. Any other lineage begins with record 1.
  [[nodiscard]] bool is_just_restored() const {
    const std::vector<position>& claims = head_.leaders.epochs;
    return !claims.empty() && claims.front().index > 1 && claims.front().index + claims.size() == at().index + 1;
  }

 private:
  struct head {
    lineage leaders;
    std::uint64_t time_ns = 0;
  };

  lockstep::detail::member_parts<Env>& parts_;
  head head_;
};

}  // namespace lockstep::shipping::detail

#ifdef LOCKSTEP_SEPARATE_SHIPPING  // see lockstep/compiled.hpp
extern template class lockstep::shipping::detail::machine_state<lockstep::real::env>;
#endif
