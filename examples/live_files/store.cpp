#include "live_files/store.hpp"

#include "live_files/content_hash.hpp"
#include "live_files/reading.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <tuple>

namespace lockstep::live_files {
namespace {

std::optional<content_hash> parse_hash(const std::string& name) {
  content_hash found;
  if (name.size() != 32) return std::nullopt;
  const char* const middle = name.data() + 16;
  const auto high = std::from_chars(name.data(), middle, found.high, 16);
  const auto low = std::from_chars(middle, middle + 16, found.low, 16);
  const bool is_hash = high.ptr == middle && low.ptr == middle + 16;
  return is_hash ? std::optional(found) : std::nullopt;
}

std::string upload_path(std::uint64_t upload) { return fmt::format("stage/upload-{:x}", upload); }

}  // namespace

store::store(folder& state) : state_(state) {
  if (!state_.look("stage")) state_.make_folder("stage");
  std::vector<std::string> names = state_.list("stage");
  std::sort(names.begin(), names.end());  // the kept ones first
  for (const std::string& name : names) {
    const std::string path = "stage/" + name;
    if (const auto hash = parse_hash(name)) list({*hash, use::kept}, state_.look(path).value_or(stamp()));
    if (const auto hash = parse_hash(name.starts_with("new-") ? name.substr(4) : "")) retain(*hash);
    if (name.starts_with("part-")) keep_if_whole(path);
    if (!name.starts_with("tmp-")) continue;
    last_temporary_ = std::max<std::uint64_t>(last_temporary_, std::strtoull(name.c_str() + 4, nullptr, 10));
  }
}

void store::rescue_all() {
  for (const std::string& name : state_.list("stage")) {
    if (name.starts_with("tmp-")) rescue("stage/" + name);
  }
}

std::string store::stored_path(const slot& at) {
  return (at.second == use::fresh ? "stage/new-" : "stage/") + to_text(at.first);
}
std::string store::partial_path(const content_hash& hash) { return "stage/part-" + to_text(hash); }
side_path store::temporary() { return {state_, fmt::format("stage/tmp-{}", ++last_temporary_)}; }

side_path store::temporary_with(bytes_view content) {
  side_path at = temporary();
  try {
    state_.create(at.path)->write(0, content);
  } catch (const std::system_error&) {
    (void)state_.erase(at.path);
    throw;
  }
  return at;
}

/// A finished transfer is synced before it is renamed, so a power loss can bring its old name back.
void store::keep_if_whole(const std::string& partial) {
  const file_ptr file = state_.open(partial);
  const content_hash hash = file ? hash_at_once(*file) : content_hash();
  if (partial == partial_path(hash)) keep(hash, partial, use::kept);
}

void store::list(const slot& at, const stamp& file) {
  unlist(at);
  bytes_ += files_.emplace(at, entry{file.size, file.changed_ns}).first->second.bytes();
}

void store::unlist(const slot& at) {
  if (const auto old = files_.extract(at)) bytes_ -= old.mapped().bytes();
}

void store::erase(const slot& at) {
  (void)state_.erase(stored_path(at));
  unlist(at);
}

void store::drop(const content_hash& hash) {
  for (const use each : {use::fresh, use::kept}) erase({hash, each});
}

std::uint64_t store::room_of(const content_hash& hash) const {
  const auto found = files_.lower_bound({hash, use::fresh});
  return found != files_.end() && found->first.first == hash ? found->second.bytes() : 0;
}

void store::put(const content_hash& hash, bytes_view content, use is) try {
  if (is == use::kept && has_fresh(hash)) retain(hash);
  if (const file_ptr old = open(hash); old && hash_at_once(*old) == hash) return;
  // Removes the file instead of overwriting it, because it may be a hard link to a user's file.
  if (files_.contains({hash, use::kept})) erase({hash, use::kept});
  const file_ptr to = state_.create(stored_path({hash, is}));
  to->write(0, content);
  list({hash, is}, to->look());
} catch (const std::system_error&) {
  erase({hash, is});
  unwritten_.emplace(hash, as_text(content));
}

bool store::flush() {
  while (!unwritten_.empty()) {
    const auto next = unwritten_.extract(unwritten_.begin());
    put(next.key(), as_bytes(next.mapped()), use::kept);
    if (unwritten_.contains(next.key())) return false;
  }
  return true;
}

void store::add_piece(std::uint64_t upload, std::uint64_t offset, bytes_view bytes) try {
  state_.create(upload_path(upload))->write(offset, bytes);
} catch (const std::system_error&) {
  (void)state_.erase(upload_path(upload));
}

void store::finish(std::uint64_t upload, const content_hash& hash, std::uint64_t size) {
  try {
    state_.create(upload_path(upload))->resize(size);
    keep(hash, upload_path(upload), use::kept);  // pieces may be missing
  } catch (const std::system_error&) {
    // It is fetched from another node.
  }
  (void)state_.erase(upload_path(upload));
}

void store::keep(const content_hash& hash, const std::string& from, use is) {
  const std::optional<stamp> file = state_.look(from);
  const slot at(hash, is);
  const auto old = files_.find(at);
  // Of two files, the older one is more likely to be durable, unless a power loss has cut it.
  const bool is_better =
      file && file->kind == item_kind::file && (old == files_.end() || old->second.size < file->size);
  if (is_better && !state_.move(from, state_, stored_path(at), move_mode::replace)) return list(at, *file);
  if (file && old != files_.end()) old->second.since_ns = file->changed_ns;
  (void)state_.erase(from);
}

void store::retain(const content_hash& hash) {
  unlist({hash, use::fresh});
  keep(hash, stored_path({hash, use::fresh}), use::kept);
}

void store::retain_synced(const content_hash& hash) {
  if (!has_fresh(hash)) return;
  unlist({hash, use::kept});
  retain(hash);
}

void store::rescue(const std::string& from) try {
  if (const file_ptr file = state_.open(from)) return keep(hash_at_once(*file), from, use::kept);
  (void)state_.erase(from);
} catch (const std::system_error&) {
  // An unreadable file stays where it is.
}

bool store::has_fresh(const content_hash& hash) const { return files_.contains({hash, use::fresh}); }

file_ptr store::open(const content_hash& hash) const try {
  const slot at(hash, has_fresh(hash) ? use::fresh : use::kept);
  return files_.contains(at) ? state_.open(stored_path(at)) : nullptr;
} catch (const std::system_error&) {
  return nullptr;
}

side_path store::take(const content_hash& hash) {
  side_path to = temporary();
  const std::error_code failed = state_.move(stored_path({hash, use::fresh}), state_, to.path, move_mode::no_replace);
  if (!failed || failed == std::errc::no_such_file_or_directory) unlist({hash, use::fresh});
  if (failed) throw std::system_error(failed);
  return to;
}

void store::trim(std::uint64_t most_bytes, const std::function<worth(const content_hash&)>& worth_of,
                 const std::function<std::uint64_t(const content_hash&)>& surplus_of) {
  if (bytes_ <= most_bytes) return;
  std::vector<std::tuple<worth, std::uint64_t, std::int64_t, slot>> spare;
  std::uint64_t spare_bytes = 0;
  for (const auto& [at, each] : files_) {
    const worth is = worth_of(at.first);
    if (is == worth::needed) continue;
    // A content that can never fit must not evict all the others first.
    spare.emplace_back(each.bytes() > most_bytes ? worth::duplicate : is, 0, each.since_ns, at);
    spare_bytes += each.bytes();
  }
  if (spare_bytes <= most_bytes) return;
  for (auto& [is, rank, since, at] : spare) rank = UINT64_MAX - surplus_of(at.first);
  std::sort(spare.begin(), spare.end());
  constexpr std::size_t at_once = 2000;  // the caller's thread also sends heartbeats
  spare.resize(std::min(spare.size(), at_once));
  for (const auto& [is, rank, since, at] : spare) {
    if (spare_bytes <= most_bytes) break;
    spare_bytes -= files_.at(at).bytes();
    erase(at);
  }
}

void store::drop_partials(std::int64_t before_ns) {
  for (const std::string& name : state_.list("stage")) {
    if (!name.starts_with("part-") && !name.starts_with("upload-")) continue;
    const std::string path = "stage/" + name;
    if (state_.look(path).value_or(stamp()).modified_ns < before_ns) (void)state_.erase(path);
  }
}

std::set<content_hash> store::hashes() const {
  std::set<content_hash> all;
  for (const auto& [at, each] : files_) all.insert(all.end(), at.first);
  return all;
}

}  // namespace lockstep::live_files
