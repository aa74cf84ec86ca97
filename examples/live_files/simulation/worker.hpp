// worker: makes the system calls of git, an editor or a build, one at a time, in a folder of its own.
//
// Unlike a user's texts, its contents repeat: locks are empty, and a checkout brings earlier files back.
#pragma once

#include "live_files/reading.hpp"
#include "live_files/simulation/memory_disk.hpp"

#include <deque>

namespace lockstep::live_files {

class worker {
 public:
  enum class trade : std::uint8_t { git, editor, build };

  worker(memory_disk& on, trade as, sim::random_stream random)
      : disk_(on), folder_(on.users()), trade_(as), random_(random) {}

  /// Makes the next call. One that fails changes nothing. @return what it did.
  std::string step() try {
    if (left_.empty()) plan();
    const call next = std::move(left_.front());
    left_.pop_front();
    next.run();
    return next.text;
  } catch (const std::system_error&) {
    return "";
  }
  [[nodiscard]] bool is_within_command() const noexcept { return !left_.empty(); }
  /// As when the program is killed.
  void stop() {
    left_.clear();
    open_ = nullptr;
  }

 private:
  struct call {
    std::string text;
    std::function<void()> run;
  };

  void plan() {
    if (trade_ == trade::git) return plan_git();
    trade_ == trade::editor ? plan_editor() : plan_build();
  }

  void plan_git() {
    const std::string branch = "repo/.git/refs/" + one_of(3);
    switch (random_.below(8)) {
      case 0:  // status
        write("repo/.git/index.lock", "");
        return remove("repo/.git/index.lock");
      case 1:  // branch -D
        write(branch + ".lock", "");
        remove(branch);
        return remove(branch + ".lock");
      case 2:
      case 3:  // checkout
        for (const std::string file : {"repo/src/0", "repo/src/1"}) {
          remove(file);
          if (random_.chance(0.8)) write(file, "source " + one_of(2));
        }
        return replace("repo/.git/HEAD", branch);
      case 4:  // rebase
        write("repo/.git/rebase-merge/todo", new_text());
        replace(branch, new_text());
        return remove("repo/.git/rebase-merge");
      case 5:  // gc
        replace("repo/.git/pack", new_text());
        return remove("repo/.git/objects");
      default:  // commit
        replace("repo/.git/objects/" + one_of(3) + "/" + new_text(), new_text(), 0444);
        replace("repo/.git/index", new_text());
        return replace(branch, "commit " + one_of(3));
    }
  }

  void plan_editor() {
    const std::string file = "notes/" + one_of(2) + "/" + one_of(2);
    if (random_.chance(0.2)) return rename("notes/" + one_of(2), "notes/" + one_of(3));
    if (random_.chance(0.1)) return remove("notes/" + one_of(3));
    write(file + ".swp", "swap", 0600);
    const bool keeps_backup = random_.chance(0.5);
    if (keeps_backup) rename(file, file + "~");
    write(file, new_text(), random_.chance(0.3) ? 0600 : 0644);
    if (keeps_backup) remove(file + "~");
    remove(file + ".swp");
  }

  void plan_build() {
    switch (random_.below(6)) {
      case 0: return remove("build");
      case 1: remove("build/old"); return rename("build/out", "build/old");
      case 2: return write("build/stamp", "");
      case 3:
        remove("build/out/program");
        return write("build/out/program", std::string(random_.chance(0.2) ? largest_inside : 0, 'x') + new_text(),
                     0755);
      default:
        for (std::uint64_t left = random_.between(1, 4); left != 0; --left)
          write("build/out/" + one_of(6) + ".o", "object " + one_of(8));
    }
  }

  /// Creates or truncates a file, and writes to it with a second call.
  void write(const std::string& path, const std::string& text, std::uint32_t mode = 0644) {
    left_.push_back({"opens " + path, [this, path, mode] {
                       make_folders(parent_of(path));
                       folder_.create(path)->resize(0);
                       item as = item_of(folder_.look(path).value());
                       as.mode = mode;
                       folder_.set_attributes(path, as);
                       open_ = disk_.open_for_writing(path);
                     }});
    left_.push_back({"writes and closes " + path, [this, text] {
                       if (const file_ptr file = std::exchange(open_, nullptr)) file->write(0, as_bytes(text));
                     }});
  }
  void replace(const std::string& path, const std::string& text, std::uint32_t mode = 0644) {
    write(path + ".lock", text, mode);
    rename(path + ".lock", path);
  }
  void rename(const std::string& from, const std::string& to) {
    left_.push_back({"renames " + from + " to " + to,
                     [this, from, to] { (void)folder_.move(from, folder_, to, move_mode::replace); }});
  }
  void remove(const std::string& path) {
    left_.push_back({"removes " + path, [this, path] { erase_all(path); }});
  }
  void erase_all(const std::string& path) {
    for (const std::string& name : folder_.list(path)) erase_all(join_path(path, name));
    (void)folder_.erase(path);
  }
  void make_folders(const std::string& path) {
    if (folder_.look(path) || path.empty()) return;
    make_folders(parent_of(path));
    folder_.make_folder(path);
  }

  std::string one_of(std::uint64_t count) { return std::to_string(random_.below(count)); }
  std::string new_text() { return std::to_string(random_()); }

  memory_disk& disk_;
  folder& folder_;
  const trade trade_;
  sim::random_stream random_;
  std::deque<call> left_;
  file_ptr open_;
};

}  // namespace lockstep::live_files
