// The bodies of disk_state for crashes, power losses and images. See sim/detail/disk_state.hpp.
#pragma once

#include "lockstep/sim/detail/decl.hpp"
#include "lockstep/sim/detail/disk_state.hpp"

namespace lockstep::sim::detail {

// Copies of inodes and directories, each made once.
struct disk_state::copier {
  disk_state& image;
  std::map<const inode*, std::shared_ptr<inode>> inodes;
  std::map<const directory*, std::shared_ptr<directory>> directories;

  std::shared_ptr<inode> copy(const std::shared_ptr<inode>& of) {
    if (!of) return nullptr;
    auto& made = inodes[of.get()];
    if (made) return made;
    made = std::make_shared<inode>();
    made->copy_from(*of);
    return made;
  }

  std::shared_ptr<live_file> copy(const std::shared_ptr<live_file>& of) {
    return of ? image.revived(copy(of->node)) : nullptr;
  }

  std::shared_ptr<directory> copy(const std::shared_ptr<directory>& of) {
    if (!of) return nullptr;
    if (const auto known = directories.find(of.get()); known != directories.end()) return known->second;
    auto made = directories[of.get()] = std::make_shared<directory>();
    for (const auto& [name, entry] : of->cached) made->cached[name] = {copy(entry.file), copy(entry.folder)};
    for (const auto& [name, entry] : of->durable) made->durable[name] = {copy(entry.file), copy(entry.folder)};
    return made;
  }
};

LOCKSTEP_SIM_DECL void disk_state::crash_process() {
  const auto ended = begin_incarnation();
  revive(*root);
  const auto forget_if_unnamed = [this](const std::shared_ptr<inode>& file) {
    if (!file) return;
    file->syncs_in_flight = 0;
    if (file->owner && file->owner->space == space) return;
    file->owner = nullptr;
    file->blocks.clear();
  };
  for_each_durable_name(*root, forget_if_unnamed);
  for (const name_change& each : name_changes) {
    forget_if_unnamed(each.what.file);
    if (each.what.folder) for_each_durable_name(*each.what.folder, forget_if_unnamed);
  }
}

LOCKSTEP_SIM_DECL void disk_state::lose_power(const power_cut& cut) {
  const auto ended = begin_incarnation();
  random_stream random(cut.seed);
  std::size_t kept = cut.directory == survives::everything ? name_changes.size() : 0;
  if (cut.directory == survives::something) kept = static_cast<std::size_t>(random.below(name_changes.size() + 1));
  for (std::size_t i = 0; i < kept; ++i) name_changes[i].make_durable();
  // The names that did not survive own files and directories until the new ones are known.
  const std::vector<name_change> lost = std::exchange(name_changes, {});
  survive(*root, cut, random);
}

LOCKSTEP_SIM_DECL std::shared_ptr<disk_state> disk_state::copy() const {
  auto image = std::make_shared<disk_state>();
  copier copies{*image, {}, {}};
  image->root = copies.copy(root);
  for (const name_change& each : name_changes) {
    image->name_changes.push_back({each.sequence,
                                   copies.copy(each.from),
                                   copies.copy(each.to),
                                   each.from_name,
                                   each.to_name,
                                   {copies.copy(each.what.file), copies.copy(each.what.folder)}});
  }
  image->sequence = sequence;
  image->capacity_pages = capacity_pages;
  image->takes_direct_writes = takes_direct_writes;
  image->last_pid = last_pid;
  image->keeps_history = keeps_history;
  return image;
}

LOCKSTEP_SIM_DECL std::vector<disk_state::held_sync> disk_state::begin_incarnation() {
  ++incarnation;
  is_crashed = false;
  locks.clear();
  std::erase_if(faults, [](const fault& each) { return each.error == crashed_error(); });
  space->is_past = true;
  space = std::make_shared<disk_space>();
  holding = false;
  return std::exchange(held, {});
}

LOCKSTEP_SIM_DECL std::shared_ptr<live_file> disk_state::revived(const std::shared_ptr<inode>& file) {
  if (file->owner && file->owner->space == space) return file->owner->shared_from_this();
  auto made = std::make_shared<live_file>(file, space);
  space->pages_used += file->blocks.count();
  return made;
}

LOCKSTEP_SIM_DECL void disk_state::revive(directory& at) {
  for (auto& [name, entry] : at.cached) {
    if (entry.folder)
      revive(*entry.folder);
    else
      entry.file = revived(entry.file->node);
  }
}

LOCKSTEP_SIM_DECL void disk_state::survive(directory& at, const power_cut& cut, random_stream& random) {
  std::map<std::string, directory::cached_entry, std::less<>> names;
  for (const auto& [name, entry] : at.durable) {
    directory::cached_entry& made = names.emplace_hint(names.end(), name, directory::cached_entry())->second;
    if (entry.folder) {
      survive(*entry.folder, cut, random);
      made.folder = entry.folder;
      continue;
    }
    const bool is_known = entry.file->owner && entry.file->owner->space == space;
    if (!is_known) entry.file->lose_power(cut, random);
    made.file = revived(entry.file);
  }
  at.cached = std::move(names);
}

}  // namespace lockstep::sim::detail
