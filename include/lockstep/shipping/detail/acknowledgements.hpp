// acknowledgements: how far a log with a rule may be applied, and the claims in the part that is not applied yet.
//
// The file `acknowledged` has the last applied record, in the format of storage/commit_file.hpp. It only lets a
// restarted node show its data before it has heard from the others, so it is not synced, and its errors are ignored.
#pragma once

#include "lockstep/shipping/program.hpp"
#include "lockstep/storage/commit_file.hpp"

namespace lockstep::shipping::detail {

template <environment Env>
class acknowledgements {
 public:
  acknowledgements(Env& env, const std::string& directory, const state& data)
      : env_(env), path_(file_paths::join(directory, "acknowledged")), state_(data) {}

  /// Call it whenever the log has been opened.
  void open(basic_append_log<Env>& log) {
    claim_kind_ = state_.claim_kind();
    scanned_.reset();
    told_ = 0;
    if (!claim_kind_) return;
    position noted;
    try {
      if (const auto file = map_file(env_, path_))
        noted = replicated::commit_format::decode(lockstep::detail::readable_front(*file, file->bytes())).at;
    } catch (const system_error&) {
      return;
    }
    const bool lies_ahead = noted.index > log.last().index && noted.epoch == log.last().epoch;  // before its own sync
    if (lies_ahead || log.position_at(noted.index) == noted) told_ = std::min(noted.index, log.last().index);
  }

  void store(const position& applied) {
    if (!file_ && env_.now() < retry_at_) return;
    try {
      if (!file_) file_.emplace(env_, path_);
      file_->note(applied, 0);
    } catch (const system_error&) {
      file_.reset();
      retry_at_ = env_.now() + std::chrono::seconds(1);
    }
  }

  /// @return whether that is news.
  bool raise(index_t last) noexcept { return last > told_ && (told_ = last) != 0; }
  void lower(index_t last) noexcept { told_ = std::min(told_, last); }

  /// The state's lineage, continued by the claims of the log.
  const lineage& leaders(basic_append_log<Env>& log, basic_snapshots<Env>& snapshots) {
    if (!claim_kind_ || state_.at().epoch == log.last().epoch) return state_.leaders();
    const std::pair now(log.rewinds(), log.last().epoch);
    if (scanned_ == now) return of_log_;
    if (!snapshots.is_in_step()) return state_.leaders();
    lineage all = state_.leaders();
    for (position at = state_.at(); at.epoch != log.last().epoch; all.epochs.push_back(at))
      at = read_claim_after(log, at, all.latest);
    of_log_ = std::move(all);
    scanned_ = now;
    return of_log_;
  }

  /// A leader writes only after its claim is confirmed, so a record after the claim shows that too.
  index_t last(basic_append_log<Env>& log, basic_snapshots<Env>& snapshots) {
    const lineage& all = leaders(log, snapshots);
    if (!all.latest.rule) return told_;
    const index_t begun = all.epochs.back().index;
    return std::max({told_, all.latest.rule->acknowledged, log.last().index > begun ? begun : 0, state_.at().index});
  }

  bool holds(basic_append_log<Env>& log, basic_snapshots<Env>& snapshots) {
    const lineage& all = leaders(log, snapshots);
    if (!all.latest.rule) return false;
    const group_rule& rule = *all.latest.rule;
    return rule.now.min_followers != 0 || (!rule.before.empty() && last(log, snapshots) < all.epochs.back().index);
  }

 private:
  position read_claim_after(basic_append_log<Env>& log, const position& known, claim& into) const {
    index_t same = known.index, later = log.last().index;
    while (later - same > 1) {
      const index_t middle = same + (later - same) / 2;
      (log.position_at(middle).value_or(known).epoch == known.epoch ? same : later) = middle;
    }
    typename basic_append_log<Env>::read_place place;
    place.next = later;
    const record_batch found = log.read(place, 1, visibility::staged);
    const record first = *found.begin();
    std::optional<claim> by = first.kind == *claim_kind_ ? read_value<claim>(first.payload) : std::nullopt;
    if (!by) throw replicated::apply_failed(later, "record " + std::to_string(later) + " is of another program");
    into = std::move(*by);
    return first.position();
  }

  Env& env_;
  const std::string path_;
  const state& state_;
  std::optional<record_kind> claim_kind_;
  index_t told_ = 0;
  lineage of_log_;
  std::optional<std::pair<std::uint64_t, epoch_t>> scanned_;  // the log's rewinds() and last epoch, for of_log_
  std::optional<replicated::basic_commit_file<Env>> file_;
  time_point retry_at_{};
};

}  // namespace lockstep::shipping::detail
