// prkdb export and import.

#include "kit/logging.hpp"
#include "kit/result_file.hpp"
#include "kit/text_input.hpp"
#include "prkdb/core/export_format.hpp"
#include "prkdb/program/client_command.hpp"

#include <unistd.h>

#include <cstdio>
#include <set>

namespace lockstep::prkdb {
using namespace examples;

namespace {

// --- export

bool covers(write_token one, const write_token& other) {
  const write_token before = one;
  one.include(other);
  return one == before;
}

/// Writes go on between the pages of a scan. The changes since its first page bring all records to one moment.
awaitable<void> run_export(env& in, const client_flags& flags) {
  const auto db = flags.database(in);
  result_file to(flags.file);
  feed records(*db, {.collection = {}, .limit = 1000});
  records.resync(flags.fresh);
  write_token scanned;
  std::uint64_t count = 0;
  for (std::string text = export_start(); records.is_copying() || !covers(records.token(), scanned); text.clear()) {
    const bool is_scan = records.is_copying();
    const page got = co_await records.next();
    if (is_scan) scanned.include(got.token);
    if (count == 0 && is_scan) tell_staleness(got, flags.fresh);
    for (const item& each : got.items) text += export_line(each);
    count += got.items.size();
    to.write(text);
  }
  to.write(export_end(count));
  to.finish();
}

// --- import

/// The records of a file, which can be read twice. What comes from a pipe is kept in a temporary file.
class import_file {
 public:
  explicit import_file(const std::string& path)
      : name(path == "-" ? "standard input" : path),
        file_(path == "-" ? ::fdopen(::dup(STDIN_FILENO), "rb") : std::fopen(path.c_str(), "rb"), std::fclose) {
    if (!file_) fail();
    if (std::ftell(file_.get()) == 0) return;
    copy_.reset(std::tmpfile());
    if (!copy_) fail();
  }

  /// @return nothing at the end. @throws error: invalid, too_large.
  std::optional<write_op> next() try {
    while (const std::optional<std::string> line = next_line()) {
      if (std::optional<write_op> found = reader_.take(*line)) return found;
    }
    reader_.finish();
    return std::nullopt;
  } catch (const error& why) {
    throw error(why.kind(), name + ": " + why.what());
  } catch (const line_too_long& why) {
    throw error(fault::too_large, name + ": " + why.what());
  } catch (const std::invalid_argument& why) {
    throw error(fault::invalid, name + ": " + why.what());
  }

  void rewind() {
    if (copy_) file_ = std::move(copy_);
    if (std::fseek(file_.get(), 0, SEEK_SET) != 0) fail();
    lines_ = {};
    reader_ = {};
  }

  [[nodiscard]] bool is_counted() const { return reader_.is_counted(); }
  const std::string name;

 private:
  [[noreturn]] void fail() const {
    throw usage_error("cannot read " + name + ": " + describe(std::error_code(errno, std::generic_category())));
  }

  std::optional<std::string> next_line() {
    while (lines_.empty() && std::feof(file_.get()) == 0) {
      std::string piece(std::size_t{64} << 10, '\0');
      piece.resize(std::fread(piece.data(), 1, piece.size(), file_.get()));
      if (std::ferror(file_.get()) != 0) fail();
      if (copy_ && std::fwrite(piece.data(), 1, piece.size(), copy_.get()) != piece.size()) fail();
      lines_.add(piece);
      if (std::feof(file_.get()) != 0) lines_.finish();
    }
    return lines_.take();
  }

  using stream = std::unique_ptr<std::FILE, int (*)(std::FILE*)>;
  stream file_;
  stream copy_{nullptr, std::fclose};
  line_splitter lines_;
  export_reader reader_;
};

/// Collects the records of one partition.
class import_batch {
 public:
  [[nodiscard]] bool has_room_for(const write_op& one) const {
    return changes_.size() < 1000 && bytes_ < page_bytes && !keys_.contains(storage_key(one.collection, one.key));
  }
  void add(write_op one) {
    keys_.insert(storage_key(one.collection, one.key));
    bytes_ += one.key.size() + (one.value ? one.value->size() : 0);
    changes_.push_back(std::move(one));
  }
  /// A batch may be written twice.
  awaitable<void> send(endpoint& to) {
    for (int attempts = 1; !changes_.empty(); ++attempts) {
      try {
        (void)co_await to.write(changes_);
        *this = {};
      } catch (const error& why) {
        if (attempts < 3 && (why.kind() == fault::outcome_unknown || why.kind() == fault::unavailable)) continue;
        throw error(why.kind(), why.what() + std::string("; the import is incomplete, and can be repeated"));
      }
    }
  }

 private:
  write_batch changes_;
  std::set<std::string> keys_;
  std::size_t bytes_ = 0;
};

awaitable<void> run_import(env& in, const client_flags& flags) {
  const auto db = flags.database(in);
  import_file from(flags.file);
  std::set<std::string> names;
  while (const std::optional<write_op> each = from.next()) names.insert(each->collection);
  if (!from.is_counted()) spdlog::warn("{} has no count of its records, so a cut cannot be noticed", escape(from.name));
  for (const std::string& each : names) {
    const scan_request registered{.collection = each, .limit = 0};
    (void)co_await db->scan(registered);
  }
  for (const std::string& each : flags.addresses) {
    client part(in, each, flags.options);
    co_await part.renew_versions();
  }

  from.rewind();
  std::vector<import_batch> batches(flags.addresses.size());
  std::uint64_t count = 0;
  for (std::optional<write_op> next = from.next(); next; next = from.next(), ++count) {
    import_batch& batch = batches[partition_of(next->key, batches.size())];
    if (!batch.has_room_for(*next)) co_await batch.send(*db);
    batch.add(std::move(*next));
  }
  for (import_batch& each : batches) co_await each.send(*db);
  report().add("Records", count).print(flags.format);
}

}  // namespace

void add_export_commands(program& to) {
  client_command out(to, "export", "Write all records to a file.", {"a backup", "prkdb export --latest --file backup"},
                     run_export);
  out.reads();
  add_option(out.app, "--file", out.flags->file, "Replaced when the export is whole; - or no flag: standard output")
      ->type_name("PATH");

  const client_command in(to, "import", "Check a file of prkdb export, and then write its records.",
                          {"into a new database", "prkdb import --file backup"}, run_import);
  add_option(in.app, "--file", in.flags->file, "- or no flag: standard input")->type_name("PATH");
}

}  // namespace lockstep::prkdb
