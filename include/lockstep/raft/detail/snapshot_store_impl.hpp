// The bodies of raft/snapshot_store.hpp: verifying a file, publishing it, and the store's directory.
#pragma once

#include "lockstep/base/detail/sort_compactly.hpp"
#include "lockstep/env/replace_file.hpp"
#include "lockstep/env/unreadable.hpp"
#include "lockstep/raft/snapshot_store.hpp"

namespace lockstep::raft {

// --- the parts of a file

template <environment Env>
bool basic_snapshot_store<Env>::file_parts::load(std::uint64_t begin, std::uint64_t end) {
  skipped_ = 0;
  buffer_.resize(static_cast<std::size_t>(end - begin));
  error_code ec;
  const std::size_t got =
      lockstep::detail::read_around_damage(*file_, begin, {buffer_.data(), buffer_.size()}, ec).first_gap;
  if (ec) throw system_error(ec, "cannot read " + path_);
  return got == buffer_.size();
}

template <environment Env>
auto basic_snapshot_store<Env>::file_parts::load_header(std::uint64_t end, std::uint64_t file_bytes) -> verdict {
  if (end < snapshot_format::fixed_header_bytes) return verdict::incomplete;
  if (!load(0, snapshot_format::fixed_header_bytes)) return verdict::bad;
  const auto size = snapshot_format::header::size_of(buffer_.view());
  if (!size) return verdict::bad;
  if (*size > end) return verdict::incomplete;
  if (!load(0, *size)) return verdict::bad;
  auto found = snapshot_format::header::decode(buffer_.view());
  if (!found) return verdict::bad;
  header_ = std::move(*found);
  where_ = {*size, file_bytes, header_.block_bytes};
  return where_.possible() ? verdict::good : verdict::bad;
}

template <environment Env>
bool basic_snapshot_store<Env>::file_parts::load_block(std::uint64_t block) {
  if (!load(where_.begin_of(block) - snapshot_format::check_bytes, where_.end_of(block))) return false;
  skipped_ = snapshot_format::check_bytes;
  const auto previous = load_le<std::uint64_t>(buffer_.data());
  const bytes_view state = bytes().first(bytes().size() - snapshot_format::check_bytes);
  return check() == snapshot_format::block_check(previous, state);
}

template <environment Env>
std::optional<snapshot_format::trailer> basic_snapshot_store<Env>::file_parts::load_trailer(std::uint64_t file_bytes) {
  if (file_bytes < snapshot_format::trailer_bytes) return std::nullopt;
  if (!load(file_bytes - snapshot_format::trailer_bytes, file_bytes)) return std::nullopt;
  const auto found = snapshot_format::trailer::decode(buffer_.view());
  if (!found || found->file_bytes != file_bytes) return std::nullopt;
  return found;
}

template <environment Env>
index_t basic_snapshot_store<Env>::parse_name(std::string_view name, std::string_view of) noexcept {
  constexpr std::size_t digits = 20;
  if (name.size() != digits + of.size() || !name.ends_with(of)) return 0;
  index_t index = 0;
  const auto [end, error] = std::from_chars(name.data(), name.data() + digits, index);
  return error == std::errc{} && end == name.data() + digits ? index : 0;
}

/// Verifies the header and trailer of the snapshot at `index`, but not its blocks.
template <environment Env>
auto basic_snapshot_store<Env>::examine(file_parts& parts, index_t index) -> entry {
  entry found;
  found.index = index;
  error_code ec;
  const std::uint64_t size = parts.handle()->size(ec);
  if (ec) throw system_error(ec, "cannot read " + parts.path());
  const auto trailer = parts.load_trailer(size);
  if (!trailer) {
    found.damage = "its trailer is damaged";
  } else if (parts.load_header(size, size) != file_parts::verdict::good) {
    found.damage = "its header is damaged, or of another version";
  } else if (parts.header().at.index != index) {
    found.damage = "it holds the snapshot at index " + std::to_string(parts.header().at.index);
  } else if (parts.where().blocks() == 0 && parts.check() != trailer->checksum) {
    found.damage = "header and trailer do not belong together";
  } else {
    found.good = parts.info(trailer->checksum);
  }
  return found;
}

// --- state shared with the writer and the receiver

template <environment Env>
void basic_snapshot_store<Env>::shared::throw_if_failed() const {
  if (!env) throw system_error(errc::closed, directory);
  if (failure) throw system_error(errc::log_failed, directory + " (" + failure.message() + ")");
}

template <environment Env>
void basic_snapshot_store<Env>::shared::remove_quietly(const std::string& name) noexcept {
  error_code ignored;
  if (env) env->remove(name, ignored);
}

// F1. Some file systems report a full disk only at the sync (NFS, quotas). That fails this file, but not the store.
template <environment Env>
awaitable<error_code> basic_snapshot_store<Env>::shared::sync(file_ptr of) {
  const error_code ec = co_await of->datasync(options.sync_where);
  if (ec && !is_disk_full(ec)) failure = ec;
  co_return ec;
}

template <environment Env>
awaitable<error_code> basic_snapshot_store<Env>::shared::sync_directory() {
  if (!env) co_return errc::closed;
  const error_code ec = co_await env->sync_directory(directory, options.sync_where);
  if (ec) failure = ec;
  co_return ec;
}

/// D1. Syncs `of`, renames it from `from` to its final name, and lists it as the snapshot `info`.
template <environment Env>
awaitable<void> basic_snapshot_store<Env>::shared::publish(file_ptr of, std::string from, snapshot_info info) {
  const index_t index = info.id.at.index;
  // Cancellation must not separate the rename from the directory's sync.
  const bool throws = co_await this_coro::throw_if_cancelled();
  co_await this_coro::throw_if_cancelled(false);
  error_code ec = co_await sync(of);
  if (!ec && !env) ec = errc::closed;
  if (!ec) env->rename(from, path(index, suffix), ec);
  if (!ec) ec = co_await sync_directory();
  co_await this_coro::throw_if_cancelled(throws);
  if (ec) throw system_error(ec, "cannot make a snapshot of " + from);
  const auto next =
      std::find_if(entries.begin(), entries.end(), [&](const entry& each) { return each.index >= index; });
  entry added;
  added.index = index;
  added.good = std::move(info);
  if (next != entries.end() && next->index == index) {
    *next = std::move(added);
  } else {
    entries.insert(next, std::move(added));
  }
}

// --- the store

template <environment Env>
auto basic_snapshot_store<Env>::open(Env& env, std::string directory, snapshot_options options)
    -> awaitable<std::unique_ptr<basic_snapshot_store>> {
  assert(options.block_bytes != 0 && options.block_bytes <= snapshot_format::max_block_bytes);
  directory = absolute_path(env, std::move(directory));
  auto store = std::make_unique<basic_snapshot_store>(passkey(), env, directory, options);
  std::vector<entry>& entries = store->shared_->entries;
  error_code ec;
  const std::vector<std::string> names = env.list(directory, ec);
  if (ec == std::errc::no_such_file_or_directory) env.create_directory(directory, ec);
  if (ec) throw system_error(ec, "cannot open snapshot directory " + directory);
  for (const std::string& name : names) {
    const index_t index = parse_name(name, suffix);
    if (index == 0) continue;
    const std::string path = file_paths::join(directory, name);
    const auto opened = std::make_shared<file>(env.open(path, open_mode::read, ec));
    if (ec) throw system_error(ec, "cannot open " + path);
    file_parts parts(opened, path);
    entries.push_back(examine(parts, index));
  }
  lockstep::detail::sort_compactly(entries, [](const entry& a, const entry& b) { return a.index < b.index; });

  const bool damaged = std::any_of(entries.begin(), entries.end(), [](const entry& each) { return !each.good; });
  const index_t newest = entries.empty() ? 0 : entries.back().index;
  for (const std::string& name : names) {
    if (damaged) break;  // C7
    const index_t part = parse_name(name, part_suffix);
    const bool outdated = part != 0 && part <= newest;
    if (!outdated && parse_name(name, file_paths::temporary_suffix) == 0) continue;
    env.remove(file_paths::join(directory, name), ec);
    if (ec) throw system_error(ec, "cannot remove " + file_paths::join(directory, name));
  }
  // D2. Also needed for an existing directory: its creator may have crashed before this sync.
  if (entries.empty()) ec = co_await env.sync_directory(file_paths::parent(directory), options.sync_where);
  // F2. A name may be in the cache only.
  if (!ec) ec = co_await env.sync_directory(directory, options.sync_where);
  if (ec) throw system_error(ec, "cannot sync " + directory);
  co_return store;
}

template <environment Env>
std::optional<snapshot_info> basic_snapshot_store<Env>::newest_before(index_t index) const {
  const std::vector<entry>& entries = shared_->entries;
  const auto next =
      std::find_if(entries.begin(), entries.end(), [&](const entry& each) { return each.index >= index; });
  if (next == entries.begin()) return std::nullopt;
  const entry& found = *std::prev(next);
  if (!found.good) {
    throw system_error(errc::corrupt,
                       shared_->path(found.index, suffix) + ": " + found.damage + "; nothing was changed");
  }
  return found.good;
}

template <environment Env>
auto basic_snapshot_store<Env>::begin(position last, configuration config, group_id group) -> std::unique_ptr<writer> {
  shared_->throw_if_failed();
  auto result = std::make_unique<writer>(passkey(), shared_, last, std::move(config), group);
  result->begin();
  return result;
}

template <environment Env>
auto basic_snapshot_store<Env>::read(index_t index) const -> std::unique_ptr<reader> {
  const std::string path = shared_->path(index, suffix);
  error_code ec;
  const auto opened = std::make_shared<file>(shared_->env->open(path, open_mode::read, ec));
  if (ec) throw system_error(ec, "cannot open " + path);
  file_parts parts(opened, path);
  entry found = examine(parts, index);
  if (!found.good) throw parts.corrupt(found.damage);
  return std::make_unique<reader>(passkey(), std::move(parts), std::move(*found.good));
}

template <environment Env>
auto basic_snapshot_store<Env>::receive(snapshot_id id) -> awaitable<std::unique_ptr<receiver>> {
  shared_->throw_if_failed();
  if (id.at.index == 0 || id.bytes < snapshot_format::header_bytes(0) + snapshot_format::trailer_bytes) {
    throw system_error(errc::malformed,
                       "a snapshot of " + std::to_string(id.bytes) + " bytes at index " + std::to_string(id.at.index));
  }
  auto result = std::make_unique<receiver>(passkey(), shared_, id);
  error_code ec;
  for (const std::string& name : shared_->env->list(directory(), ec)) {
    const index_t index = parse_name(name, part_suffix);
    if (index == 0 || index == id.at.index) continue;
    shared_->env->remove(shared_->path(name), ec);
    if (ec) throw system_error(ec, "cannot remove " + shared_->path(name));
  }
  if (ec) throw system_error(ec, "cannot list " + directory());
  result->begin();
  co_await result->resume();
  co_return result;
}

template <environment Env>
awaitable<void> basic_snapshot_store<Env>::remove_older(std::size_t count) {
  assert(count != 0);
  shared_->throw_if_failed();
  std::vector<entry>& entries = shared_->entries;
  auto oldest_kept = entries.end();
  while (count != 0 && oldest_kept != entries.begin()) {
    --oldest_kept;
    if (oldest_kept->good) --count;
  }
  if (count != 0 || oldest_kept == entries.begin()) co_return;
  for (const index_t end = oldest_kept->index; entries.front().index != end; entries.erase(entries.begin())) {
    const std::string path = shared_->path(entries.front().index, suffix);
    const error_code ec = lockstep::detail::remove_if_present(*shared_->env, path);
    if (ec) throw system_error(ec, "cannot remove " + path);
  }
  const error_code ec = co_await shared_->sync_directory();
  if (ec) throw system_error(ec, "cannot sync " + directory());
}

}  // namespace lockstep::raft
