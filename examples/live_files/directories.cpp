#include "live_files/directories.hpp"

#include "kit/data_directory.hpp"
#include "kit/exit_codes.hpp"
#include "kit/unique_fd.hpp"
#include "live_files/ignore.hpp"

#include <lockstep/raft/hard_state_file.hpp>

#include <filesystem>
#include <set>
#include <tuple>

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

namespace lockstep::live_files {
namespace {

namespace fs = std::filesystem;

bool is_one_mount(const std::string& a, const std::string& b) {
  const auto mount_of = [](const std::string& path) {
    struct statx of {};
    (void)::statx(AT_FDCWD, path.c_str(), 0, STATX_MNT_ID, &of);
    return std::tuple(of.stx_dev_major, of.stx_dev_minor, of.stx_mnt_id);
  };
  return mount_of(a) == mount_of(b);
}

/// Other users may be able to create that name in the folder.
bool is_own_directory(const std::string& path) {
  struct stat found {};
  return ::lstat(path.c_str(), &found) == 0 && S_ISDIR(found.st_mode) && found.st_uid == ::geteuid();
}

/// This node may be part of the only majority that has a content. The store checks what it finds, so a copy that was
/// cut short does no harm.
void move_stage(const fs::path& from, const fs::path& to) {
  if (!fs::exists(from / "stage")) return;
  fs::create_directory(to / "stage");
  fs::permissions(to / "stage", fs::perms::owner_all);
  for (const fs::directory_entry& each : fs::directory_iterator(from / "stage")) {
    if (!fs::is_regular_file(each.symlink_status())) continue;
    const fs::path copy = to / "stage" / each.path().filename();
    if (fs::exists(copy) && fs::file_size(copy) >= each.file_size()) continue;
    fs::remove(copy);  // it may be a hard link to a user's file
    if (::access(each.path().c_str(), R_OK) == 0) fs::copy_file(each.path(), copy);
  }
  const examples::unique_fd target(::open(to.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (::syncfs(target.get()) != 0) throw std::system_error(errno, std::system_category(), to.string());
  fs::remove_all(from / "stage");
}

}  // namespace

void hide_from_other_users(const std::string& state) {
  for (const char* const name : {"/raft", "/seen"})
    fs::permissions(examples::open_data_directory(state + name).path, fs::perms::owner_all);
  const std::set<fs::path> own{file_paths::lock, "raft", "seen", "seen.reserve", "stage", "history"};
  for (const fs::directory_entry& each : fs::directory_iterator(state)) {
    if (!own.contains(each.path().filename())) return;  // others use this directory too
  }
  std::error_code not_the_owner;
  fs::permissions(state, fs::perms::owner_all, not_the_owner);
}

bool is_mount_point(const std::string& path) { return !is_one_mount(path, path + "/.."); }

std::string open_store_directory(const std::string& folder, const std::string& state) {
  std::string inside = (fs::path(folder) / own_directory).string();
  if (is_one_mount(folder, state)) {
    if (is_own_directory(inside)) move_stage(inside, state);
    return state;
  }
  if (!fs::is_symlink(inside)) (void)examples::open_data_directory(inside);
  if (!is_own_directory(inside))
    throw examples::usage_error(inside + ": must be a directory of this user; move it away");
  fs::permissions(inside, fs::perms::owner_all);
  move_stage(state, inside);
  return inside;
}

}  // namespace lockstep::live_files
