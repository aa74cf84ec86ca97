// history_machine: a machine with sessions, on a log that may lose applied records.
//
// Such a log uses the lost indexes again, while clients still hold them as positions of watches or as fencing tokens.
// So the service counts the log's index plus the id base of its history. That base is 0 at first, and jumps ahead with
// each new history. An index from a lost record then lies outside the change feed, and gives a gap.
#pragma once

#include "lockstep/service/engine.hpp"
#include "lockstep/state/detail/any_machine.hpp"
#include "lockstep/state/reports.hpp"

namespace lockstep::replicated::detail {

class history_machine final : public any_machine {
 public:
  /// @param on_progress  gets the log's index after each record and each restore.
  history_machine(std::unique_ptr<any_machine> inner, const machine_access& access, std::vector<index_t> rejected,
                  std::function<void(index_t)> on_progress)
      : inner_(std::move(inner)),
        access_(access),
        rejected_(std::move(rejected)),
        on_progress_(std::move(on_progress)) {}

  fingerprint apply(const entry& next, byte_buffer& result) override {
    const bool is_history = as_text(next.payload).starts_with(history_request);
    if (access_.table->group() == 0 && !is_history) throw std::runtime_error("this log is not a service's");
    entry shifted = next;
    shifted.at.index += base_;
    if (is_history && time_ns() == 0) shifted.time_ns = 0;  // a group is new until its clock starts
    if (access_.service && std::count(rejected_.begin(), rejected_.end(), next.at.index) != 0) {
      access_.service->rejected_records.push_back(shifted.at.index);
    }
    return inner_->apply(shifted, result);
  }
  void on_applied(index_t index) override {
    if (base_ != access_.table->id_base()) return on_restored(index);
    inner_->on_applied(base_ + index);
    on_progress_(index);
  }
  void on_restored(index_t index) override {
    base_ = access_.table->id_base();
    inner_->on_restored(base_ + index);
    on_progress_(index);
  }

  awaitable<void> snapshot(snapshot_sink& to) override { return inner_->snapshot(to); }
  awaitable<void> restore(snapshot_source& from) override { return inner_->restore(from); }
  awaitable<void> digest(snapshot_sink& to) override { return inner_->digest(to); }
  [[nodiscard]] std::uint64_t format() const override { return inner_->format(); }
  [[nodiscard]] std::uint64_t time_ns() const override { return inner_->time_ns(); }
  std::optional<std::string> stored() override { return inner_->stored(); }
  std::size_t commit(std::string_view mark) override { return inner_->commit(mark); }
  awaitable<void> sync() override { return inner_->sync(); }

 private:
  const std::unique_ptr<any_machine> inner_;
  const machine_access& access_;
  const std::vector<index_t> rejected_;  // indexes of the log
  const std::function<void(index_t)> on_progress_;
  index_t base_ = 0;
};

}  // namespace lockstep::replicated::detail
