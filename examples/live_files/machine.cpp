#include "live_files/machine.hpp"

#include "live_files/protocol.hpp"

#include <lockstep/base/endian.hpp>

#include <array>

namespace lockstep::live_files {
namespace {

constexpr std::uint8_t piece_command = 1;
constexpr std::uint8_t old_change_command = 2;
constexpr std::uint8_t change_command = 3;
constexpr std::uint32_t old_snapshot_version = 2;
constexpr std::uint32_t snapshot_version = 3;

struct snapshot_head {
  history::horizon begin;
  std::uint64_t events = 0;
};

struct new_head {
  std::map<node_id, index_t> sessions;
  std::vector<deletion_run> deleted;
};

template <class T>
void append_sized(byte_buffer& to, const T& value) {
  const byte_buffer one = value_bytes(value);
  field_writer(to).number(static_cast<std::uint32_t>(one.size()));
  to.append(one.view());
}

/// @return false at the end of the snapshot.
awaitable<bool> read_sized(replicated::snapshot_source& from, byte_buffer& into) {
  std::array<std::byte, 4> number;
  into.clear();
  const std::size_t count = co_await from.read(mutable_bytes(number).first(1));
  if (count == 0) co_return false;
  co_await replicated::read_whole(from, mutable_bytes(number).subspan(1));
  const std::size_t size = load_le<std::uint32_t>(number.data());
  const mutable_bytes room(into.extend(size), size);
  co_await replicated::read_whole(from, room);
  co_return true;
}

template <class T>
byte_buffer command_of(std::uint8_t kind, const T& value) {
  byte_buffer bytes;
  field_writer(bytes).number(kind);
  write_value(bytes, value);
  return bytes;
}

void append_items(byte_buffer& to, const tree& of) {
  for (const auto& each : of.all()) append_sized(to, std::pair<std::string, item>(each));
}

}  // namespace

byte_buffer to_command(const change& of) { return command_of(change_command, of); }
byte_buffer to_command(const old_change& of) { return command_of(old_change_command, of); }

void machine::apply(const replicated::entry& next, byte_buffer& result) {
  time_ns_ = next.time_ns;
  if (next.payload.empty()) return;
  const auto kind = std::to_integer<std::uint8_t>(next.payload.front());
  const bytes_view rest = next.payload.subspan(1);
  if (kind == piece_command) {
    const std::optional<piece> part = read_value<piece>(rest);
    if (part) contents_.add_piece(part->upload, part->offset, as_bytes(part->bytes));
  }
  if (const auto old = kind == old_change_command ? read_value<old_change>(rest) : std::nullopt)
    apply_change(next, from_old(*old), &*old, result);
  if (const auto all = kind == change_command ? read_value<change>(rest) : std::nullopt)
    apply_change(next, *all, nullptr, result);
}

void machine::apply_change(const replicated::entry& next, const change& all, const old_change* old,
                           byte_buffer& result) {
  const index_t at = next.at.index;
  if (const auto newest = sessions_.find(all.author); newest != sessions_.end() && next.session < newest->second)
    return;
  if (!old && all.author != 0) sessions_[all.author] = next.session;
  std::vector<difference> changed;
  std::vector<std::string> widened;
  const std::vector<verdict> verdicts =
      old ? tree_.apply_old(all, at, changed) : tree_.apply(all, at, changed, widened);
  keep_contents(all, old, next.session, verdicts);
  write_value(result, verdicts);
  for (const edit& each : all.edits) {
    const bool is_rename = each.is && each.is->kind == item_kind::folder && is_path(each.content);
    if (is_rename) deletions_.add_rename(each.content, each.path);
    if (is_rename && all.author != id_) on_renamed(each.content, each.path);
  }
  for (const std::string& path : widened) on_widened(path, at);
  history_.make_room_for(2 * tree_.all().size());  // so that the removal of everything can be undone
  const std::uint64_t calendar_ns = next.time_ns - static_cast<std::uint64_t>(all.clock_error_ns);
  for (difference& each : changed) {
    on_changed(each.path);
    event made{at, calendar_ns, all.author, std::move(each.path), std::move(each.before), std::move(each.after)};
    deletions_.add(made, tree_);
    history_.add(std::move(made));
  }
}

/// The author stores the content too, for the history: users on all nodes may overwrite their files in place.
void machine::keep_contents(const change& of, const old_change* old, index_t session,
                            const std::vector<verdict>& verdicts) {
  const store::use as = of.author == id_ ? store::use::kept : store::use::fresh;
  for (std::size_t i = 0; i < verdicts.size(); ++i) {
    const edit& each = of.edits[i];
    const bool is_in = verdicts[i].is == verdict::what::taken || verdicts[i].is == verdict::what::kept_elsewhere;
    if (!is_in || !each.is || each.is->kind != item_kind::file) continue;
    if (old && each.way == content_way::pieces) contents_.finish(old->edits[i].upload, each.is->hash, each.is->size);
    if (each.way != content_way::inside) continue;
    if (of.author != id_) recent_.remember(session, each.is->hash, each.content);
    if (of.author != id_ && is_placed(verdicts[i].version, each.is->hash)) continue;
    contents_.put(each.is->hash, as_bytes(each.content), as);
  }
}

// | version u32 | snapshot_head | new_head | events | pairs of path and item |, each value prefixed by its size (u32).
// Version 2 lacks new_head, and is written until the new records begin. Version 1 has only the pairs.
awaitable<void> machine::snapshot(replicated::snapshot_sink& to) {
  byte_buffer all;
  field_writer(all).number(has_new_records() ? snapshot_version : old_snapshot_version);
  append_sized(all, snapshot_head{history_.begin(), history_.all().size()});
  if (has_new_records()) append_sized(all, new_head{sessions_, deletions_.runs()});
  for (const event& each : history_.all()) append_sized(all, each);
  append_items(all, tree_);
  co_await recent_.store_all();
  // The log is the only durable copy of contents that are not written yet.
  if (!contents_.flush()) throw std::system_error(std::make_error_code(std::errc::no_space_on_device), "file contents");
  co_await contents_.sync();  // the log that holds them may be compacted
  for (std::size_t at = 0; at < all.size(); at += block_bytes) {
    co_await to.write(all.view().subspan(at, std::min(block_bytes, all.size() - at)));
  }
}

awaitable<void> machine::digest(replicated::snapshot_sink& to) {
  byte_buffer all;
  append_items(all, tree_);
  co_await to.write(all.view());
}

awaitable<void> machine::restore(replicated::snapshot_source& from) {
  std::array<std::byte, 4> number;
  co_await replicated::read_whole(from, number);
  const auto version = load_le<std::uint32_t>(number.data());
  if (version == 0 || version > snapshot_version) {
    throw std::system_error(errc::malformed, "the snapshot is of a later version");
  }
  if (version < snapshot_version && has_new_records())
    throw std::system_error(errc::malformed,
                            "the snapshot is of an older node, which has skipped this group's changes");
  byte_buffer one;
  snapshot_head head{history::unknown, 0};
  if (version > 1) {
    (void)co_await read_sized(from, one);
    head = decoded<snapshot_head>(one.view());
  }
  new_head more;
  if (version > old_snapshot_version) {
    (void)co_await read_sized(from, one);
    more = decoded<new_head>(one.view());
  }
  history past(head.begin);
  past.make_room_for(head.events);
  tree::items read;
  for (std::uint64_t count = 0;; ++count) {
    const bool has_more = co_await read_sized(from, one);
    if (!has_more) break;
    if (count < head.events) {
      past.add(decoded<event>(one.view()));
    } else {
      read.insert(decoded<std::pair<std::string, item>>(one.view()));
    }
  }
  if (!history_.all().empty()) co_await contents_.sync();  // the log that holds them is reset
  history_ = std::move(past);
  sessions_ = std::move(more.sessions);
  deletions_ = deletions(std::move(more.deleted));
  const tree::items before = tree_.all();
  tree_.replace(std::move(read));
  for (const auto& [path, each] : before) on_changed(path);
  for (const auto& [path, each] : tree_.all()) on_changed(path);
}

}  // namespace lockstep::live_files
