// machine_state: the records and the snapshot of a shipping::member. Grammar: docs/formats.md.
#pragma once

#include "lockstep/shipping/program.hpp"
#include "lockstep/state/detail/checked_machine.hpp"

namespace lockstep::shipping::detail {

template <environment Env>
class machine_state final : public state {
 public:
  machine_state(Env& env, lockstep::detail::checked_machine<Env>& machine) : env_(env), machine_(machine) {}

  /// The log time of a record that the leader appends now. It stands still between two leaders.
  [[nodiscard]] std::uint64_t stamp() {
    if (std::exchange(stamped_in_, head_.leaders.latest.epoch) != head_.leaders.latest.epoch) {
      const duration last = head_.time_ns != 0 ? duration(head_.time_ns) : env_.wall_now().time_since_epoch();
      ahead_of_clock_ = last - env_.now().time_since_epoch();
    }
    return static_cast<std::uint64_t>((env_.now().time_since_epoch() + ahead_of_clock_).count());
  }

  [[nodiscard]] position at() const override { return machine_.at(); }
  [[nodiscard]] const lineage& leaders() const override { return head_.leaders; }

  void apply(const record& next) override {
    field_reader from(next.payload);
    const auto time_ns = from.number<std::uint64_t>();
    if (next.kind == data_record && from.good()) {
      head_.time_ns = std::max(head_.time_ns, time_ns);
      return machine_.apply({next.position(), head_.time_ns, from.rest()});
    }
    const std::optional<claim> by = next.kind == epoch_record ? read_value<claim>(next.payload) : std::nullopt;
    if (!by) throw raft::apply_failed(next.index, "record " + std::to_string(next.index) + " is of another program");
    head_.leaders.latest = *by;
    head_.leaders.epochs.push_back(next.position());
    machine_.pass(next.position());
  }
  record_kind write_claim(const claim& own, byte_buffer& to) override {
    write_value(to, own);
    return epoch_record;
  }

  awaitable<void> snapshot(snapshot_writer& to) override {
    byte_buffer bytes;
    write_value(bytes, head_);
    field_writer(to.pending()).text(as_text(bytes.view()));
    return machine_.snapshot(to);
  }
  awaitable<void> restore(snapshot_reader& from, position upto) override {
    field_reader parts(from.rest());
    const std::optional<head> found = read_value<head>(as_bytes(parts.text()));
    if (!found) throw system_error(errc::corrupt);
    snapshot_reader rest(parts.rest());
    co_await machine_.restore(rest, upto);
    head_ = *found;
  }
  awaitable<void> clear() override {
    head_ = {};
    return machine_.clear();
  }

 private:
  struct head {
    lineage leaders;
    std::uint64_t time_ns = 0;
  };

  Env& env_;
  lockstep::detail::checked_machine<Env>& machine_;
  head head_;
  epoch_t stamped_in_ = 0;
  duration ahead_of_clock_{0};
};

}  // namespace lockstep::shipping::detail
