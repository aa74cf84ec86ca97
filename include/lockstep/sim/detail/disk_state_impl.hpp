// The bodies of disk_state for file operations and faults. See sim/detail/disk_state.hpp.
#pragma once

#include "lockstep/sim/detail/decl.hpp"
#include "lockstep/sim/detail/disk_state.hpp"

namespace lockstep::sim::detail {

LOCKSTEP_SIM_DECL disk_state::verdict disk_state::begin(op_kind kind, const std::string& path, std::uint64_t offset,
                                                        std::uint64_t length, std::string_view to) {
  if (is_crashed) return {crashed_error(), 0, operations};
  verdict result;
  result.number = operations++;
  ++operations_of[static_cast<std::size_t>(kind)];
  if (keeps_history || hook) show({result.number, kind, path, std::string(to), offset, length, {}});
  if (is_crashed) result.error = crashed_error();
  if (!faults.empty()) match_faults(kind, path, offset, length, to, result);
  return result;
}

LOCKSTEP_SIM_DECL error_code disk_state::end(const verdict& begun, error_code error) {
  if (error && !history.empty()) {
    const std::uint64_t at = begun.number - history.front().number;
    if (at < history.size()) history[static_cast<std::size_t>(at)].error = error;
  }
  return error;
}

LOCKSTEP_SIM_DECL std::shared_ptr<directory> disk_state::find_directory(std::span<const std::string_view> parts,
                                                                        error_code& ec) const {
  const std::shared_ptr<directory>* at = &root;
  for (const std::string_view each : parts) {
    const auto found = (*at)->cached.find(each);
    if (found == (*at)->cached.end()) return ec = disk_error(ENOENT), nullptr;
    if (!found->second.folder) return ec = disk_error(ENOTDIR), nullptr;
    at = &found->second.folder;
  }
  return *at;
}

LOCKSTEP_SIM_DECL std::optional<disk_state::place> disk_state::find_place(const std::string& path,
                                                                          error_code& ec) const {
  const std::vector<std::string_view> parts = parts_of(path);
  if (parts.empty()) return ec = disk_error(EISDIR), std::nullopt;
  auto parent = find_directory(std::span(parts).first(parts.size() - 1), ec);
  if (!parent) return std::nullopt;
  return place{std::move(parent), parts.back()};
}

LOCKSTEP_SIM_DECL std::shared_ptr<live_file> disk_state::find_file(const std::string& path) const {
  error_code ec;
  const auto where = find_place(path, ec);
  const auto* const entry = where ? where->entry() : nullptr;
  return entry ? entry->file : nullptr;
}

LOCKSTEP_SIM_DECL bool disk_state::is_at(const live_file& file, const std::string& path, bytes_view beginning) const {
  if (is_crashed || file.is_past()) return true;
  const inode& node = *file.node;
  return find_file(path).get() == &file && node.size >= beginning.size() &&
         equal(beginning, {node.cached.data(), beginning.size()});
}

LOCKSTEP_SIM_DECL std::shared_ptr<live_file> disk_state::create_file(const place& where) {
  auto file = std::make_shared<live_file>(std::make_shared<inode>(), space);
  const std::string name(where.name);
  where.parent->cached[name] = {file, nullptr};
  name_changes.push_back({++sequence, nullptr, where.parent, {}, name, {file->node, nullptr}});
  return file;
}

LOCKSTEP_SIM_DECL std::shared_ptr<live_file> disk_state::open(const std::string& path, open_mode mode, error_code& ec) {
  ec.clear();
  const auto where = find_place(path, ec);
  const auto* const entry = where ? where->entry() : nullptr;
  const bool may_create = mode != open_mode::read && mode != open_mode::read_write;
  const bool creates = where && !entry && may_create;
  verdict begun = begin(creates ? op_kind::create : op_kind::open, path);
  if (!begun.error) begun.error = ec;
  if (!begun.error && !entry && !may_create) begun.error = disk_error(ENOENT);
  if (!begun.error && entry && mode == open_mode::create_new) begun.error = disk_error(EEXIST);
  if (!begun.error && entry && entry->folder) begun.error = disk_error(EISDIR);
  ec = end(begun, begun.error);
  if (ec) return nullptr;
  if (creates) return create_file(*where);
  std::shared_ptr<live_file> file = entry->file;
  if (mode == open_mode::truncate) truncate(*file->node, path, 0, ec);
  return ec ? nullptr : file;
}

LOCKSTEP_SIM_DECL void disk_state::rename(const std::string& from, const std::string& to, error_code& ec) {
  const verdict begun = begin(op_kind::rename, from, 0, 0, to);
  ec = begun.error;
  const auto source = ec ? std::nullopt : find_place(from, ec);
  const auto target = ec ? std::nullopt : find_place(to, ec);
  if (!ec && !source->entry()) ec = disk_error(ENOENT);
  if (!ec) {
    const auto* const moved = source->entry();
    const auto* const there = target->entry();
    if (there && there->folder && !moved->folder) ec = disk_error(EISDIR);
    if (there && !there->folder && moved->folder) ec = disk_error(ENOTDIR);
    if (there && there->folder && moved->folder && !there->folder->cached.empty()) ec = disk_error(ENOTEMPTY);
  }
  if (end(begun, ec)) return;
  if (source->parent == target->parent && source->name == target->name) return;
  const directory::cached_entry moved = *source->entry();
  const std::string from_name(source->name), to_name(target->name);
  source->parent->cached.erase(from_name);
  target->parent->cached[to_name] = moved;
  name_changes.push_back({++sequence,
                          source->parent,
                          target->parent,
                          from_name,
                          to_name,
                          {moved.file ? moved.file->node : nullptr, moved.folder}});
}

LOCKSTEP_SIM_DECL void disk_state::remove(const std::string& path, error_code& ec) {
  const verdict begun = begin(op_kind::remove, path);
  ec = begun.error;
  const auto where = ec ? std::nullopt : find_place(path, ec);
  const auto* const entry = where ? where->entry() : nullptr;
  if (!ec && !entry) ec = disk_error(ENOENT);
  if (!ec && entry->folder && !entry->folder->cached.empty()) ec = disk_error(ENOTEMPTY);
  if (end(begun, ec)) return;
  const std::string name(where->name);
  where->parent->cached.erase(name);
  name_changes.push_back({++sequence, where->parent, nullptr, name, {}, {}});
}

LOCKSTEP_SIM_DECL void disk_state::lose(const std::string& path) {
  error_code ec;
  const auto where = find_place(path, ec);
  if (!where || !where->entry()) throw std::logic_error("disk: there is no " + path);
  const std::string name(where->name);
  where->parent->cached.erase(name);
  name_changes.push_back({++sequence, where->parent, nullptr, name, {}, {}});
}

LOCKSTEP_SIM_DECL void disk_state::create_directory(const std::string& path, error_code& ec) {
  const verdict begun = begin(op_kind::create_directory, path);
  ec = begun.error;
  if (!ec && parts_of(path).empty()) return;
  const auto where = ec ? std::nullopt : find_place(path, ec);
  const auto* const entry = where ? where->entry() : nullptr;
  if (!ec && entry && entry->file) ec = disk_error(ENOTDIR);
  if (end(begun, ec) || entry) return;
  const auto made = std::make_shared<directory>();
  const std::string name(where->name);
  where->parent->cached[name] = {nullptr, made};
  name_changes.push_back({++sequence, nullptr, where->parent, {}, name, {nullptr, made}});
}

LOCKSTEP_SIM_DECL std::vector<std::string> disk_state::list(const std::string& path, error_code& ec) {
  const verdict begun = begin(op_kind::list, path);
  ec = begun.error;
  const auto listed = ec ? nullptr : find_directory(parts_of(path), ec);
  std::vector<std::string> names;
  if (end(begun, ec)) return names;
  names.reserve(listed->cached.size());
  for (const auto& [name, entry] : listed->cached) names.push_back(name);
  return names;
}

LOCKSTEP_SIM_DECL error_code disk_state::pwrite(inode& file, const std::string& path, std::uint64_t offset,
                                                std::span<const bytes_view> from, bool writable) {
  std::uint64_t total = 0;
  for (const bytes_view each : from) total += each.size();
  const verdict begun = begin(op_kind::pwrite, path, offset, total);
  const std::optional<elsewhere> misdirected = std::exchange(misdirected_to_, std::nullopt);
  if (!writable) return end(begun, disk_error(EBADF));
  file.is_written_meanwhile = true;
  if (begun.error) {
    (void)store(file, offset, from, std::min(begun.short_write, total));
    return begun.error;
  }
  if (misdirected) return end(begun, store_misdirected(file, offset, from, total, *misdirected));
  return end(begun, store(file, offset, from, total));
}

LOCKSTEP_SIM_DECL std::size_t disk_state::pread(const inode& file, const std::string& path, std::uint64_t offset,
                                                mutable_bytes into, error_code& ec) {
  ec = begin(op_kind::pread, path, offset, into.size()).error;
  if (ec || offset >= file.size) return 0;
  const auto count = static_cast<std::size_t>(std::min<std::uint64_t>(into.size(), file.size - offset));
  if (count != 0) std::memcpy(into.data(), file.cached.data() + offset, count);
  return count;
}

LOCKSTEP_SIM_DECL void disk_state::truncate(inode& file, const std::string& path, std::uint64_t length, error_code& ec,
                                            bool writable) {
  const verdict begun = begin(op_kind::truncate, path, 0, length);
  ec = begun.error;
  if (!ec && !writable) ec = disk_error(EINVAL);
  if (!ec && length > disk_region::most) ec = disk_error(EFBIG);
  if (end(begun, ec)) return;
  space->pages_used -= file.truncate(++sequence, length);
}

LOCKSTEP_SIM_DECL void disk_state::allocate(inode& file, const std::string& path, std::uint64_t offset,
                                            std::uint64_t length, error_code& ec, bool writable) {
  const verdict begun = begin(op_kind::allocate, path, offset, length);
  ec = begun.error;
  if (!ec && !writable) ec = disk_error(EBADF);
  if (!ec && length == 0) ec = disk_error(EINVAL);
  if (!ec && !is_within_largest(offset, length)) ec = disk_error(EFBIG);
  std::uint64_t missing = 0;
  for (std::uint64_t n = offset / page_size; !ec && n < pages_of(offset + length); ++n) {
    if (!file.blocks.contains(n)) ++missing;
  }
  if (!ec && missing > free_pages()) ec = disk_error(ENOSPC);
  if (!end(begun, ec)) (void)reserve(file, offset, length);
}

LOCKSTEP_SIM_DECL bytes_view disk_state::map(inode& file, const std::string& path, std::uint64_t offset,
                                             std::uint64_t length, error_code& ec) {
  const verdict begun = begin(op_kind::map, path, offset, length);
  ec = begun.error;
  if (!ec && !is_within_largest(offset, length)) ec = disk_error(ENOMEM);
  if (end(begun, ec) || length == 0) return {};
  return {file.cached.mapped() + offset, static_cast<std::size_t>(length)};
}

LOCKSTEP_SIM_DECL disk_state::sync disk_state::begin_datasync(const std::shared_ptr<inode>& file,
                                                              const std::string& path) {
  const verdict begun = begin(op_kind::datasync, path);
  ++file->syncs_in_flight;
  return {end(begun, begun.error), sequence, file, nullptr, incarnation};
}

LOCKSTEP_SIM_DECL error_code disk_state::begin_write_and_sync(const std::shared_ptr<inode>& file,
                                                              const std::string& path, std::uint64_t offset,
                                                              std::span<const bytes_view> from, bool writable,
                                                              bool may_be_direct, sync& begun) {
  if (const error_code ec = pwrite(*file, path, offset, from, writable)) return ec;
  begun = begin_datasync(file, path);
  begun.is_direct = may_be_direct && lockstep::detail::is_whole_pages(offset, from);
  if (begun.is_direct) file->is_written_meanwhile = false;
  return {};
}

LOCKSTEP_SIM_DECL disk_state::sync disk_state::begin_sync_directory(const std::string& path) {
  const verdict begun = begin(op_kind::sync_directory, path);
  error_code ec = begun.error;
  auto folder = ec ? nullptr : find_directory(parts_of(path), ec);
  return {end(begun, ec), sequence, nullptr, std::move(folder), incarnation};
}

LOCKSTEP_SIM_DECL error_code disk_state::end_sync(const sync& ending) {
  if (ending.incarnation != incarnation) return crashed_error();
  if (ending.file) --ending.file->syncs_in_flight;
  if (is_crashed) return crashed_error();
  // Linux reports that it could not drop the page cache's copy.
  const bool is_disturbed = ending.is_direct && ending.file->is_written_meanwhile;
  if (ending.error || is_disturbed) {
    if (ending.file) ending.file->mark_clean(ending.up_to);
    return ending.error ? ending.error : disk_error(EIO);
  }
  if (ending.file) ending.file->make_durable(ending.up_to);
  if (ending.folder) make_names_durable(ending.folder, ending.up_to);
  return {};
}

LOCKSTEP_SIM_DECL std::shared_ptr<live_file> disk_state::lock(const std::string& path, long pid, long& holder,
                                                              error_code& ec) {
  const verdict begun = begin(op_kind::lock, path);
  holder = 0;
  ec = begun.error;
  const auto where = ec ? std::nullopt : find_place(path, ec);
  const auto* const entry = where ? where->entry() : nullptr;
  if (!ec && entry && entry->folder) ec = disk_error(EISDIR);
  if (!ec && entry && locks.contains(entry->file->node.get())) {
    holder = locks.at(entry->file->node.get());
    ec = errc::log_locked;
  }
  if (end(begun, ec)) return nullptr;
  auto file = entry ? entry->file : create_file(*where);
  const std::string text = std::to_string(pid) + "\n";
  const std::array<bytes_view, 1> content = {as_bytes(text)};
  if (file->node->size != 0) space->pages_used -= file->node->truncate(++sequence, 0);
  ec = end(begun, store(*file->node, 0, content, text.size()));
  if (ec) return nullptr;
  locks[file->node.get()] = pid;
  holder = pid;
  return file;
}

LOCKSTEP_SIM_DECL void disk_state::unlock(const live_file& locked) noexcept {
  if (!locked.is_past()) locks.erase(locked.node.get());
}

LOCKSTEP_SIM_DECL directory::durable_entry disk_state::find_durable(std::string_view path) const {
  const directory::durable_entry top{nullptr, root};
  const directory::durable_entry* at = &top;
  for (const std::string_view each : parts_of(path)) {
    if (!at->folder) return {};
    const auto found = at->folder->durable.find(each);
    if (found == at->folder->durable.end()) return {};
    at = &found->second;
  }
  return *at;
}

LOCKSTEP_SIM_DECL std::shared_ptr<const inode> disk_state::find(const std::string& path, view which) const {
  if (which == view::durable) return find_durable(path).file;
  const auto file = find_file(path);
  return file ? file->node : nullptr;
}

LOCKSTEP_SIM_DECL std::shared_ptr<directory> disk_state::make_directory(std::span<const std::string_view> parts) {
  std::shared_ptr<directory> at = root;
  for (const std::string_view each : parts) {
    const std::string name(each);
    auto& entry = at->cached[name];
    if (entry.file) throw std::logic_error("disk: " + name + " is a file");
    if (!entry.folder) entry.folder = std::make_shared<directory>();
    at->set_durable(name, {nullptr, entry.folder});
    at = std::shared_ptr<directory>(entry.folder);
  }
  return at;
}

LOCKSTEP_SIM_DECL void disk_state::replace(const std::string& path, bytes_view bytes) {
  const std::vector<std::string_view> parts = parts_of(path);
  if (parts.empty()) throw std::logic_error("disk: " + path + " is a directory");
  const auto parent = make_directory(std::span(parts).first(parts.size() - 1));
  const std::string name(parts.back());
  auto& entry = parent->cached[name];
  if (entry.folder) throw std::logic_error("disk: " + path + " is a directory");
  if (!entry.file) entry.file = std::make_shared<live_file>(std::make_shared<inode>(), space);
  inode& file = *entry.file->node;
  space->pages_used -= file.blocks.count();
  file.become(bytes);
  space->pages_used += file.blocks.count();
  parent->set_durable(name, {entry.file->node, nullptr});
}

LOCKSTEP_SIM_DECL void disk_state::settle() {
  for (const name_change& each : name_changes) each.make_durable();
  name_changes.clear();
  walk(*root, view::cached, "",
       [this](const std::string&, const std::shared_ptr<inode>& file) { file->make_durable(sequence); });
}

LOCKSTEP_SIM_DECL bool disk_state::is_within_largest(std::uint64_t offset, std::uint64_t length) {
  return offset <= disk_region::most && length <= disk_region::most - offset;
}

LOCKSTEP_SIM_DECL std::uint64_t disk_state::free_pages() const {
  return capacity_pages > space->pages_used ? capacity_pages - space->pages_used : 0;
}

LOCKSTEP_SIM_DECL void disk_state::show(op shown) {
  if (keeps_history) history.push_back(shown);
  if (hook) hook(shown);
}

LOCKSTEP_SIM_DECL void disk_state::match_faults(op_kind kind, const std::string& path, std::uint64_t offset,
                                                std::uint64_t length, std::string_view to, verdict& result) {
  for (std::size_t i = 0; i < faults.size();) {
    fault& each = faults[i];
    const bool matches = concerns(each, kind, path, offset, length, to);
    if (!matches || each.nth > 0) {
      if (matches) --each.nth;
      ++i;
      continue;
    }
    if (!result.error && !misdirected_to_) {
      ++hit;
      if (each.misdirect) {
        misdirected_to_ = each.misdirect;
      } else {
        result.error = each.error;
        result.short_write = each.short_write;
        if (each.error == crashed_error()) is_crashed = true;
      }
    }
    if (each.how_often == times::once)
      faults.erase(faults.begin() + static_cast<std::ptrdiff_t>(i));
    else
      ++i;
  }
  (void)end(result, result.error);
}

LOCKSTEP_SIM_DECL bool disk_state::concerns(const fault& what, op_kind kind, const std::string& path,
                                            std::uint64_t offset, std::uint64_t length, std::string_view to) {
  if (!what.kinds.empty() && std::find(what.kinds.begin(), what.kinds.end(), kind) == what.kinds.end()) return false;
  if (what.misdirect && kind != op_kind::pwrite) return false;
  if (what.touching) {
    const bool has_range =
        kind == op_kind::pread || kind == op_kind::pwrite || kind == op_kind::allocate || kind == op_kind::map;
    if (!has_range || *what.touching < offset || *what.touching - offset >= length) return false;
  }
  if (what.path_contains.empty()) return true;
  if (to.empty()) return path.find(what.path_contains) != std::string::npos;
  return (path + std::string(to)).find(what.path_contains) != std::string::npos;
}

LOCKSTEP_SIM_DECL std::uint64_t disk_state::reserve(inode& file, std::uint64_t offset, std::uint64_t count) {
  for (std::uint64_t number = offset / page_size; number < pages_of(offset + count); ++number) {
    if (file.blocks.contains(number)) continue;
    if (free_pages() == 0) return number * page_size > offset ? number * page_size - offset : 0;
    file.blocks.insert(number);
    ++space->pages_used;
  }
  return count;
}

LOCKSTEP_SIM_DECL error_code disk_state::store(inode& file, std::uint64_t offset, std::span<const bytes_view> from,
                                               std::uint64_t count) {
  if (!is_within_largest(offset, count)) return disk_error(EFBIG);
  if (count == 0) return {};
  const std::uint64_t fitting = reserve(file, offset, count);
  if (fitting != 0) file.write(++sequence, offset, from, fitting);
  return fitting == count ? error_code() : disk_error(ENOSPC);
}

LOCKSTEP_SIM_DECL error_code disk_state::store_misdirected(inode& meant, std::uint64_t offset,
                                                           std::span<const bytes_view> from, std::uint64_t count,
                                                           const elsewhere& where) {
  if (!is_within_largest(offset, count)) return disk_error(EFBIG);
  const std::uint64_t fitting = reserve(meant, offset, count);
  meant.grow(++sequence, offset + fitting);
  const std::shared_ptr<live_file> other = where.path.empty() ? nullptr : find_file(where.path);
  inode* const hit_file = where.path.empty() ? &meant : other ? other->node.get() : nullptr;
  std::uint64_t at = where.page * page_size + offset % page_size;
  for (const bytes_view each : from) {
    if (hit_file) hit_file->alter(at, each.size(), [each](std::byte& byte, std::size_t i) { byte = each[i]; });
    at += each.size();
  }
  return fitting == count ? error_code() : disk_error(ENOSPC);
}

LOCKSTEP_SIM_DECL void disk_state::make_names_durable(const std::shared_ptr<directory>& folder, std::uint64_t up_to) {
  if (name_changes.empty()) return;
  // A rename between directories also makes the earlier changes of the other directory durable.
  std::vector<const directory*> concerned{folder.get()};
  const auto concerns = [&concerned](const std::shared_ptr<directory>& some) {
    return some && std::find(concerned.begin(), concerned.end(), some.get()) != concerned.end();
  };
  std::vector<bool> covered(name_changes.size());
  for (std::size_t i = name_changes.size(); i-- > 0;) {
    const name_change& each = name_changes[i];
    if (each.sequence > up_to || (!concerns(each.from) && !concerns(each.to))) continue;
    covered[i] = true;
    if (each.from && !concerns(each.from)) concerned.push_back(each.from.get());
    if (each.to && !concerns(each.to)) concerned.push_back(each.to.get());
  }
  std::vector<name_change> left;
  for (std::size_t i = 0; i < name_changes.size(); ++i) {
    if (covered[i])
      name_changes[i].make_durable();
    else
      left.push_back(std::move(name_changes[i]));
  }
  name_changes = std::move(left);
}

LOCKSTEP_SIM_DECL void directory::erase_durable(const std::string& name) {
  durable.erase(name);
  durable_version = unique_number();
}

LOCKSTEP_SIM_DECL void directory::set_durable(const std::string& name, durable_entry what) {
  durable[name] = std::move(what);
  durable_version = unique_number();
}

LOCKSTEP_SIM_DECL void name_change::make_durable() const {
  if (from) from->erase_durable(from_name);
  if (to) to->set_durable(to_name, what);
}

LOCKSTEP_SIM_DECL std::vector<std::string_view> parts_of(std::string_view path) {
  std::vector<std::string_view> parts;
  while (!path.empty()) {
    const std::string_view part = path.substr(0, path.find('/'));
    path.remove_prefix(std::min(part.size() + 1, path.size()));
    if (part.empty() || part == ".") continue;
    if (part != "..")
      parts.push_back(part);
    else if (!parts.empty())
      parts.pop_back();
  }
  return parts;
}

LOCKSTEP_SIM_DECL directory::cached_entry* disk_state::place::entry() const {
  const auto found = parent->cached.find(name);
  return found == parent->cached.end() ? nullptr : &found->second;
}

}  // namespace lockstep::sim::detail
