// The bodies of sim::disk. See sim/disk.hpp.
#pragma once

#include "lockstep/sim/detail/decl.hpp"
#include "lockstep/sim/disk.hpp"

namespace lockstep::sim {

LOCKSTEP_SIM_DECL disk::disk(std::uint64_t capacity) : state_(std::make_shared<state>()) { set_capacity(capacity); }

LOCKSTEP_SIM_DECL void disk::inject(fault failure) { state_->faults.push_back(std::move(failure)); }
LOCKSTEP_SIM_DECL void disk::fail_operation(std::uint64_t nth, int error_number) {
  inject({.nth = nth, .error = disk_error(error_number)});
}
LOCKSTEP_SIM_DECL void disk::clear_faults() { state_->faults.clear(); }
LOCKSTEP_SIM_DECL std::uint64_t disk::faults_hit() const { return state_->hit; }
LOCKSTEP_SIM_DECL void disk::crash_at(std::uint64_t nth, std::uint64_t short_write) {
  inject({.nth = nth, .error = crashed_error(), .how_often = times::from_then_on, .short_write = short_write});
}
LOCKSTEP_SIM_DECL void disk::crash() { state_->is_crashed = true; }
LOCKSTEP_SIM_DECL bool disk::crashed() const { return state_->is_crashed; }
LOCKSTEP_SIM_DECL void disk::set_capacity(std::uint64_t bytes) { state_->capacity_pages = bytes / page_size; }
LOCKSTEP_SIM_DECL std::uint64_t disk::used() const { return state_->space->pages_used * page_size; }
LOCKSTEP_SIM_DECL std::optional<std::uint64_t> disk::free_space() const {
  if (state_->capacity_pages == std::numeric_limits<std::uint64_t>::max() / page_size) return std::nullopt;
  return std::max(state_->capacity_pages * page_size, used()) - used();
}

LOCKSTEP_SIM_DECL void disk::allow_direct_writes(bool allows) { state_->takes_direct_writes = allows; }

LOCKSTEP_SIM_DECL void disk::hold_syncs() { state_->holding = true; }
LOCKSTEP_SIM_DECL void disk::release_syncs() {
  state_->holding = false;
  const auto released = std::exchange(state_->held, {});
  for (const auto& each : released) each.let_end();
}
LOCKSTEP_SIM_DECL std::size_t disk::held_syncs() const { return state_->held.size(); }

LOCKSTEP_SIM_DECL std::uint64_t disk::operations() const { return state_->operations; }
LOCKSTEP_SIM_DECL std::uint64_t disk::operations(op_kind kind) const {
  return state_->operations_of[static_cast<std::size_t>(kind)];
}
LOCKSTEP_SIM_DECL void disk::keep_history(bool keep) {
  state_->keeps_history = keep;
  if (!keep) state_->history.clear();
}
LOCKSTEP_SIM_DECL const std::vector<op>& disk::history() const { return state_->history; }
LOCKSTEP_SIM_DECL std::string disk::story(std::size_t last) const {
  std::string text;
  const auto& all = state_->history;
  for (std::size_t i = all.size() > last ? all.size() - last : 0; i < all.size(); ++i)
    text += all[i].description() + "\n";
  return text;
}
LOCKSTEP_SIM_DECL void disk::on_operation(std::function<void(const op&)> hook) { state_->hook = std::move(hook); }

LOCKSTEP_SIM_DECL std::vector<std::string> disk::files(view contents) const {
  std::vector<std::string> paths;
  state::walk(*state_->root, contents, "", [&paths](const std::string& path, const auto&) { paths.push_back(path); });
  std::sort(paths.begin(), paths.end());
  return paths;
}
LOCKSTEP_SIM_DECL bool disk::exists(const std::string& path, view contents) const {
  return state_->find(path, contents) != nullptr;
}
LOCKSTEP_SIM_DECL std::optional<std::vector<std::byte>> disk::bytes(const std::string& path, view contents) const {
  const auto found = state_->find(path, contents);
  if (!found) return std::nullopt;
  if (contents == view::durable) return found->durable_bytes();
  return std::vector<std::byte>(found->cached.data(), found->cached.data() + found->size);
}
LOCKSTEP_SIM_DECL std::vector<std::pair<std::string, durable_file>> disk::durable_files(
    const std::string& directory) const {
  std::vector<std::pair<std::string, durable_file>> files;
  const auto folder = state_->find_durable(directory).folder;
  if (!folder) return files;
  files.reserve(folder->durable.size());
  for (const auto& [name, entry] : folder->durable) {
    if (entry.file) files.emplace_back(name, durable_file(entry.file));
  }
  return files;
}
LOCKSTEP_SIM_DECL std::uint64_t disk::durable_version(const std::string& directory) const {
  const auto folder = state_->find_durable(directory).folder;
  return folder ? folder->durable_version : 0;
}
LOCKSTEP_SIM_DECL bool disk::is_durable(const std::string& path, std::uint64_t offset, bytes_view expected) const {
  const auto found = state_->find(path, view::durable);
  if (!found || offset > found->durable_size || expected.size() > found->durable_size - offset) return false;
  std::vector<std::byte> bytes(expected.size());
  found->read_durable(offset, bytes);
  return equal(bytes, expected);
}
LOCKSTEP_SIM_DECL void disk::replace(const std::string& path, bytes_view bytes) { state_->replace(path, bytes); }
LOCKSTEP_SIM_DECL void disk::flip_bit(const std::string& path, std::uint64_t offset, unsigned bit) {
  const auto file = state_->find_file(path);
  if (!file || offset >= file->node->size) throw std::logic_error("disk: no such byte in " + path);
  file->node->alter(offset, 1, [bit](std::byte& byte, std::size_t) { byte ^= static_cast<std::byte>(1u << bit); });
}
LOCKSTEP_SIM_DECL std::optional<std::uint64_t> disk::rot(const std::string& path, random_stream& random) {
  const auto file = state_->find_file(path);
  const std::uint64_t size = file ? std::min(file->node->size, file->node->durable_size) : 0;
  if (size == 0) return std::nullopt;
  const std::uint64_t offset = random.below(size);
  flip_bit(path, offset, static_cast<unsigned>(random.below(8)));
  return offset;
}
LOCKSTEP_SIM_DECL void disk::lose(const std::string& path) { state_->lose(path); }
LOCKSTEP_SIM_DECL void disk::make_directory(const std::string& path) {
  (void)state_->make_directory(detail::parts_of(path));
}
LOCKSTEP_SIM_DECL void disk::settle() { state_->settle(); }
LOCKSTEP_SIM_DECL std::uint64_t disk::fingerprint() const {
  std::string all;
  const auto add_number = [&all](std::uint64_t value) {
    for (int shift = 0; shift < 64; shift += 8) all.push_back(static_cast<char>(value >> shift & 0xff));
  };
  state::walk(*state_->root, view::cached, "",
              [&](const std::string& path, const std::shared_ptr<detail::inode>& file) {
                all += path;
                add_number(file->size);
                add_number(xxh3_64({file->cached.data(), static_cast<std::size_t>(file->size)}));
              });
  return xxh3_64(as_bytes(all));
}

LOCKSTEP_SIM_DECL void disk::crash_process() { state_->crash_process(); }
LOCKSTEP_SIM_DECL void disk::lose_power(const power_cut& cut) { state_->lose_power(cut); }
LOCKSTEP_SIM_DECL disk disk::process_crash() const {
  disk image(state_->copy());
  image.crash_process();
  return image;
}
LOCKSTEP_SIM_DECL disk disk::power_loss(const power_cut& cut) const {
  disk image(state_->copy());
  image.lose_power(cut);
  return image;
}

}  // namespace lockstep::sim
