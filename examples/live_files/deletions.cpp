#include "live_files/deletions.hpp"

namespace lockstep::live_files {

void deletions::add(const event& next) {
  constexpr std::uint64_t longest_pause_ns = 2'000'000'000;
  if (next.author == 0) {
    const auto is_restored = [&](const deletion_run& run) { return next.after && is_within(next.path, run.within); };
    std::erase_if(last_, [&](const auto& each) { return is_restored(each.second); });
    if (mass_ && is_restored(*mass_)) mass_.reset();
    return;
  }
  if (std::exchange(record_, next.index) != next.index) arrived_.clear();
  if (next.after && next.after->kind != item_kind::folder) arrived_.insert(next.after->hash);
  if (next.after || !next.before) return;
  const bool is_file = next.before->kind != item_kind::folder;
  if (is_file && arrived_.extract(next.before->hash)) return;

  deletion_run& run = last_[next.author];
  const auto [earlier, later] = std::minmax(run.last_ns, next.time_ns);  // the clock may have been set back
  if (run.files == 0 || later - earlier > longest_pause_ns) {
    if (!is_file) return;
    run = {next.author, 0, next.index - 1, next.path, 0, 0};
  }
  if (next.before->version > run.before) return;
  run.files += is_file ? 1 : 0;
  while (!is_within(next.path, run.within)) run.within = parent_of(run.within);
  run.last = next.index;
  run.last_ns = next.time_ns;
  if (run.is_mass()) mass_ = run;
}

}  // namespace lockstep::live_files
