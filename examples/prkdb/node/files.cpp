#include "prkdb/node/files.hpp"

#include "prkdb/core/error.hpp"

#include <lockstep/env/replace_file.hpp>
#include <lockstep/raft/hard_state_file.hpp>
#include <lockstep/storage/detail/directory_parts.hpp>
#include <lockstep/storage/node_directory.hpp>

#include <sys/stat.h>
#include <unistd.h>

#include <filesystem>

namespace lockstep::prkdb {
namespace {

constexpr bool has_real_files = std::is_same_v<env, real::env>;

constexpr std::string_view temporary_prefix = "prkdb-memory-";
constexpr const char* temporary_mark = "temporary";  // made once the directory is locked

/// Removes what killed processes of this user have left.
void remove_abandoned(env& in, const std::filesystem::path& parent) {
  std::error_code ec;
  for (const std::string& name : in.list(parent, ec)) {
    const std::filesystem::path path = parent / name;
    struct stat found {};
    if (!name.starts_with(temporary_prefix) || ::lstat(path.c_str(), &found) != 0) continue;
    if (!S_ISDIR(found.st_mode) || found.st_uid != ::geteuid() || !exists(path / temporary_mark, ec)) continue;
    const env::file_lock unused = in.lock(file_paths::join(path.string(), file_paths::lock), ec);
    if (!ec) remove_all(path, ec);
  }
}

std::string make_directory(env& in, const std::string& path) {
  if (!has_real_files) return path.empty() ? "prkdb-" + std::to_string(in.random()) : path;
  if (!path.empty()) {
    std::filesystem::create_directories(path);
    return absolute_path(in, path);
  }
  remove_abandoned(in, std::filesystem::temp_directory_path());
  std::string made = std::filesystem::temp_directory_path() / (std::string(temporary_prefix) + "XXXXXX");
  if (::mkdtemp(made.data()) == nullptr) throw std::system_error(errno, std::system_category(), "cannot make " + made);
  return made;
}

}  // namespace

node_directory::node_directory(env& in, const std::string& path)
    : env_(in),
      is_temporary_(path.empty()),
      path_(make_directory(in, path)),
      lock_(lockstep::node_storage::lock_node_directory(in, path_)) {
  std::error_code ignored;
  if (is_temporary_) (void)in.open(*this / temporary_mark, open_mode::truncate, ignored);
}

node_directory::~node_directory() {
  std::error_code ignored;
  if (is_temporary_ && has_real_files) std::filesystem::remove_all(path_, ignored);
}

awaitable<void> node_directory::require_layout(std::string layout) const {
  const auto found = map("layout");
  const lockstep::detail::directory_parts<env> parts(env_, path_);
  const std::string_view stored = found ? as_text(found->bytes()) : std::string_view();
  const bool is_cut_short = stored.size() <= layout.find('/') + 1 && layout.starts_with(stored);
  if (parts.lists("layout") && is_cut_short) {
    throw parts.loss_of(
        "layout", "If this node's options are unchanged, write the text '" + layout + "' into it, without a line end");
  }
  for (const std::string& name : names()) {
    const bool is_unfinished = name.ends_with(".tmp") && (name.starts_with("snapshot") || name.starts_with("lost-"));
    if (found && is_unfinished) remove(name);
    if (!found && (name == "log" || name == "snapshot" || (name == "raft" && !holds_restored_member()))) {
      throw error(fault::invalid, path_ + " holds another program's data; choose an empty directory");
    }
  }
  if (found && stored != layout) {
    throw error(fault::invalid,
                path_ + " was made as '" + std::string(stored) + "', and cannot be used as '" + layout + "'");
  }
  std::error_code ec;
  if (!found) {
    const std::string parent = log_files::parent(path_);
    ec = co_await env_.sync_directory(parent, sync_on::disk_thread);
    if (!ec) ec = co_await replace_file(env_, *this / "layout", as_bytes(layout));
  }
  if (ec) throw std::system_error(ec, "cannot write to " + path_);
  co_await sync();  // the last process may have died between a rename and its sync
}

awaitable<void> node_directory::list_layout() const {
  lockstep::detail::directory_parts<env> parts(env_, path_);
  co_await parts.add("layout");
}

// lockstep-ctl restore makes only the folder `raft`. Its hard state has the name of the cluster.
bool node_directory::holds_restored_member() const {
  const auto state = map("raft/" + std::string(raft::hard_state_format::file_name));
  return state && as_text(state->bytes()).find(std::string_view("prkdb\0", 6)) != std::string_view::npos;
}

std::vector<std::string> node_directory::names() const {
  std::error_code ec;
  std::vector<std::string> all = env_.list(path_, ec);
  if (ec) throw std::system_error(ec, "cannot list " + path_);
  return all;
}

void node_directory::remove(std::string_view name) const {
  std::error_code ec;
  env_.remove(*this / name, ec);
  if (ec && ec != std::errc::no_such_file_or_directory) throw std::system_error(ec, "cannot remove " + *this / name);
}

record verified_record(const basic_append_log<env>& of, bytes_view records, const position& before) {
  record found;
  if (log_codec::decode_record(records, before, found) == log_codec::record_verdict::ok) return found;
  throw std::system_error(errc::corrupt, of.directory() + ": record " + std::to_string(before.index + 1));
}

}  // namespace lockstep::prkdb
