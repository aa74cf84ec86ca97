// any_machine: hides the type of a state machine, so that the node is compiled once for all of them.
#pragma once

#include "lockstep/base/checksum.hpp"
#include "lockstep/state/change_feed.hpp"
#include "lockstep/state/state_machine.hpp"

namespace lockstep::replicated::detail {

class any_machine {
 public:
  virtual ~any_machine() = default;

  struct fingerprint {
    std::uint64_t format;
    std::uint64_t of_result;
  };

  /// @param result  is empty.
  virtual fingerprint apply(const entry& next, byte_buffer& result) = 0;
  virtual awaitable<void> snapshot(snapshot_sink& to) = 0;
  virtual awaitable<void> restore(snapshot_source& from) = 0;
  virtual awaitable<void> digest(snapshot_sink& to) = 0;
  [[nodiscard]] virtual std::uint64_t format() const = 0;
  /// The log time of the last command, if the state has it, as that of raft::sessions does. Otherwise 0.
  [[nodiscard]] virtual std::uint64_t time_ns() const = 0;

  // See stored_machine. commit() returns the size of what it has added to the mark.
  virtual std::optional<std::string> stored() = 0;
  virtual std::size_t commit(std::string_view mark) = 0;
  virtual awaitable<void> sync() = 0;

  // These two advance the machine's change feed, if it has one.
  virtual void on_applied(index_t index) = 0;
  virtual void on_restored(index_t index) = 0;
};

template <state_machine Machine>
class machine_adaptor final : public any_machine {
 public:
  explicit machine_adaptor(Machine& machine) : machine_(machine) {}

  fingerprint apply(const entry& next, byte_buffer& result) override {
    machine_.apply(next, result);
    return {format_of(machine_), xxh3_64(compared_part_of<Machine>(result.view()))};
  }
  awaitable<void> snapshot(snapshot_sink& to) override { return machine_.snapshot(to); }
  awaitable<void> restore(snapshot_source& from) override { return machine_.restore(from); }
  awaitable<void> digest(snapshot_sink& to) override { return digest_of(machine_, to); }
  [[nodiscard]] std::uint64_t format() const override { return format_of(machine_); }
  [[nodiscard]] std::uint64_t time_ns() const override {
    if constexpr (requires { machine_.table().time_ns(); }) return machine_.table().time_ns();
    return 0;
  }

  std::optional<std::string> stored() override {
    if constexpr (stored_machine<Machine>) return machine_.stored();
    return std::nullopt;
  }
  std::size_t commit([[maybe_unused]] std::string_view mark) override {
    if constexpr (stored_machine<Machine>) machine_.commit(mark);
    if constexpr (stored_machine<Machine> && requires { machine_.mark_bytes(); }) return machine_.mark_bytes();
    return 0;
  }
  awaitable<void> sync() override { return sync_of(machine_); }

  void on_applied([[maybe_unused]] index_t index) override {
    if constexpr (publishing_machine<Machine>) machine_.changes().applied(index);
  }
  void on_restored([[maybe_unused]] index_t index) override {
    if constexpr (publishing_machine<Machine>) machine_.changes().restored(index);
  }

 private:
  Machine& machine_;
};

}  // namespace lockstep::replicated::detail
