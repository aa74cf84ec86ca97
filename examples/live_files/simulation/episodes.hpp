// episodes: the second part of a run. Each begins and ends with equal folders, and has one outcome that is right.
#pragma once

#include "live_files/simulation/group.hpp"

namespace lockstep::live_files {

using namespace std::chrono_literals;

class episodes {
 public:
  /// @param run, nodes  outlive it.
  episodes(sim::simulation& run, group& nodes) : run_(run), nodes_(nodes), random_(run.random("episodes")) {}

  void play() {
    if (nodes_.sites.size() > founders) replace_founder();
    for (const auto each : {&episodes::merge_changes, &episodes::send_late, &episodes::delete_many,
                            &episodes::set_disk_back, &episodes::work_alone, &episodes::work_in_doubt}) {
      if (random_.chance(0.5)) (this->*each)(nodes_.any_member());
    }
  }

 private:
  void replace_founder() {
    nodes_.await_change({replicated::change_type::add_voter, nodes_.sites.back().id, ""});
    const auto leaving = nodes_.members.begin() + static_cast<std::ptrdiff_t>(random_.below(founders));
    nodes_.await_change({replicated::change_type::remove, (*leaving)->id, ""});
    (*leaving)->computer->crash();
    nodes_.members.erase(leaving);
    nodes_.settle();
  }

  static void write(const site& at, const std::string& path, const std::string& text) {
    const file_ptr file = at.disk.users().create(path);
    file->resize(0);
    file->write(0, as_bytes(text));
  }
  static item item_at(const site& at, const std::string& path) { return items_in(at.disk.users(), path).at(path); }

  // --- content, permissions and time

  /// What one of two users does to a file.
  struct deed {
    bool removes = false;
    bool edits = false;
    std::optional<std::uint32_t> mode;
    bool touches = false;
    item left;
  };

  deed do_something(workplace& at, const std::string& path) {
    constexpr std::array<std::uint32_t, 4> modes{0600, 0640, 0664, 0755};
    deed done{random_.chance(0.15), random_.chance(0.4), std::nullopt, random_.chance(0.4), {}};
    if (random_.chance(0.5)) done.mode = modes[random_.below(modes.size())];
    nodes_.act(at, [&] {
      if (done.edits) write(at, path, path + " of " + at.computer->name);
      done.left = item_at(at, path);
      done.left.mode = done.mode.value_or(done.left.mode);
      if (done.touches) done.left.modified_ns += static_cast<std::int64_t>(random_.between(1, 1'000'000'000));
      if (done.mode || done.touches) at.disk.users().set_attributes(path, done.left);
      if (done.removes) (void)at.disk.users().erase(path);
      return "may change " + path;
    });
    return done;
  }

  /// Two users change the same files, and the second one's node is away.
  void merge_changes(workplace& first) {
    workplace& second = nodes_.other_member(first);
    const std::array<std::string, 4> paths{"both/0", "both/1", "both/2", "both/3"};
    std::map<std::string, item> before;
    nodes_.act(first, [&] {
      first.disk.users().make_folder("both");
      for (const std::string& path : paths) {
        write(first, path, path);
        before[path] = item_at(first, path);
        before[path].mode = 0644;
        before[path].modified_ns = 0;
        first.disk.users().set_attributes(path, before[path]);
      }
      return "makes both";
    });
    nodes_.settle();
    const bool is_off = random_.chance(0.5);
    is_off ? second.computer->crash() : run_.in().net().isolate(*second.computer);
    std::map<std::string, std::pair<deed, deed>> deeds;
    for (const std::string& path : paths) {
      deeds[path].first = do_something(first, path);
      deeds[path].second = do_something(second, path);
    }
    nodes_.await_sent(first);
    is_off ? second.computer->start() : run_.in().net().rejoin(*second.computer);
    nodes_.settle();
    for (const auto& [path, both] : deeds)
      check_merge(path, before[path], both.first, both.second, first.told_as_wider.contains(path));
  }

  void check_merge(const std::string& path, const item& before, const deed& first, const deed& second,
                   bool is_told) const {
    const item* const now = nodes_.files().all().find(path);
    const item* copy = nullptr;
    for (const std::string& each : nodes_.files().all().conflicts()) {
      if (original_of(each) == path) copy = nodes_.files().all().find(each);
    }
    const bool is_conflict = first.edits && second.edits && !first.removes && !second.removes;
    run_.require((copy != nullptr) == is_conflict, path + (copy ? " has a" : " has no") + " conflict copy");
    if (first.removes || second.removes) {
      const deed& other = first.removes ? second : first;
      const bool stays = other.edits && !other.removes;
      return run_.require(stays ? now && now->looks_like(other.left) : !now, path + ": only an edit beats a deletion");
    }
    run_.require(now && now->has_content_of(first.edits ? first.left : second.left), path + " has lost its content");
    const std::uint32_t allowed = first.mode.value_or(0777) & second.mode.value_or(0777);
    if (copy) {
      run_.require(copy->has_content_of(second.left), "the copy of " + path + " has another content");
      const bool is_wider = (now->mode & ~(allowed & first.left.mode)) || (copy->mode & ~(allowed & second.left.mode));
      return run_.require(!is_wider, "a conflict has widened the permissions of " + path);
    }
    run_.require(now->mode == (first.mode || second.mode ? allowed : before.mode), path + " has other permissions");
    for (const deed* const each : {&first, &second})
      run_.require(is_told || !each->edits || !is_wider(*now, each->left),
                   path + " has wider rights, and the first node's log does not name it");
    run_.require(now->modified_ns == std::max(first.left.modified_ns, second.left.modified_ns),
                 path + " has another time");
  }

  // --- an edit that outlives its node

  /// A node is killed while an edit is on its way. That may arrive after the next one.
  void send_late(workplace& at) {
    const auto delay = [&](duration by) {
      for (const site* const each : nodes_.members) run_.in().net().delay(*at.computer, *each->computer, by);
    };
    const auto save = [&](const std::string& text) {
      nodes_.act(at, [&] {
        write(at, "late", text);
        return "saves " + text;
      });
    };
    save("none");
    nodes_.settle();
    save("first");
    (void)run_.in().run_until([&] { return at.running->space().busy.contains("late"); }, 1s);
    delay(duration(random_.below(1'500'000'000)));  // only briefly, so that other connections end with the process
    run_.in().run_for(duration(random_.below(20'000'000)));
    delay(0s);
    at.computer->crash();
    const bool is_removed = random_.chance(0.5);
    if (is_removed) nodes_.act(at, [&] { return at.editor->remove("late"); });
    if (!is_removed) save("second");
    const tree::items left = items_in(at.disk.users());
    at.computer->start();
    run_.in().run_for(1500ms);
    nodes_.settle();
    run_.require(nodes_.files().all().all().size() == left.size() && missing_from(at.disk.users(), left).empty(),
                 "a late edit has undone the next one");
  }

  // --- mass deletions

  /// The disk fills up when the node learns of the deletion, and the node is killed while it is full.
  void fill_disk_at_deletion(workplace& at, const std::string& path) {
    const auto has_learned = [&] { return !at.running || !at.running->space().files.all().find(path); };
    run_.require(run_.in().run_until(has_learned, 60s), "a deletion does not arrive");
    at.computer->storage.set_capacity(0);
    run_.in().run_for(duration(random_.below(300'000'000)));
    at.computer->crash();
    at.computer->storage.set_capacity(UINT64_MAX);
    at.computer->start();
  }

  void erase_slowly(workplace& at, const std::string& path, duration pause) {
    for (const std::string& name : at.disk.users().list(path)) erase_slowly(at, join_path(path, name), pause);
    if (path.empty()) return at.disk.remove_folder();
    nodes_.act(at, [&] { return at.disk.users().erase(path) ? "" : "removes " + path; });
    run_.in().run_for(pause);
  }

  /// Their removal raises no event.
  void make_ignored_files(workplace& at) {
    nodes_.act(at, [&] {
      at.disk.users().make_folder(ignored_folder);
      for (int i = 0; i < 300; ++i) at.disk.users().create(join_path(ignored_folder, std::to_string(i)));
      return "makes ignored files";
    });
    run_.in().run_for(10ms);
  }

  /// The user removes many files, or the whole folder, as a move to another disk does.
  void delete_many(workplace& at) {
    const std::uint64_t count = random_.between(20, 40);
    nodes_.act(at, [&] {
      for (const char* const each : {"many", "many/more"}) at.disk.users().make_folder(each);
      for (std::uint64_t i = 0; i <= count; ++i)
        write(at, (i % 2 == 0 ? "many/" : "many/more/") + std::to_string(i), std::to_string(i % 8));
      return "makes many";
    });
    nodes_.settle();
    const duration usual_delay = std::exchange(at.longest_event_delay, 1ms);
    nodes_.act(at, [&] { return at.disk.users().erase("many/0") ? "" : "removes many/0"; });
    run_.in().run_for(25ms);
    run_.require(!at.running->space().known.find("many/0") || at.running->space().busy.contains("many/0"),
                 "the deletion of one file waits");
    nodes_.settle();
    run_.in().run_for(3s);  // what follows is another deletion

    const tree::items before = items_in(at.disk.users());
    const duration pause(random_.below(15'000'000));
    const bool is_whole = random_.chance(0.5);
    if (is_whole && random_.chance(0.5)) make_ignored_files(at);
    erase_slowly(at, is_whole ? "" : "many", pause);
    run_.in().run_for(is_whole ? 3s : 0s);
    if (!is_whole && random_.chance(0.5)) fill_disk_at_deletion(nodes_.other_member(at), "many");
    at.longest_event_delay = usual_delay;
    if (is_whole) {
      at.computer->crash();
      at.disk.replace_folder();
      nodes_.note_setback(at);
      at.computer->start();
    }
    nodes_.settle();
    for (const auto& [path, is] : before) {
      const bool stays = is_whole || !is_within(path, "many");
      run_.require((nodes_.files().all().find(path) != nullptr) == stays, path + (stays ? " is deleted" : " stays"));
    }
    if (is_whole) return;
    for (const site* const each : nodes_.members) {
      const std::vector<deletion_run>& runs = each->running->space().files.deleted();
      const deletion_run told = runs.empty() ? deletion_run() : runs.back();
      run_.require(told.files == count && told.within == "many" && told.author == at.id,
                   each->computer->name + " does not tell of the deletion");
      const auto undone = deleted_in(told, nodes_.files().past());
      run_.require(undone.size() == count + 2, "a restore would not bring all files back");
    }
  }

  // --- disks and folders that are set back

  /// The machine gets an empty disk or an image of its own. The others' work since then must stay.
  void set_disk_back(workplace& at) {
    workplace& other = nodes_.other_member(at);
    const auto work = [&] {
      for (std::uint64_t left = random_.below(8); left != 0; --left) {
        nodes_.act(other, [&] { return other.editor->do_something(); });
        run_.in().run_for(duration(random_.below(50'000'000)));
      }
      other.editor->close();
    };
    work();
    const bool is_emptied = random_.chance(0.3);
    const memory_disk::image image = is_emptied ? memory_disk().take_image() : at.disk.take_image();
    const sim::disk logs = is_emptied ? sim::disk() : at.computer->storage.process_crash();
    work();
    nodes_.settle();
    nodes_.act(at, [&] { return at.editor->save("d"); });
    nodes_.settle();

    at.computer->crash();
    at.disk.put_back(image);
    at.computer->storage.lose("/node");
    for (const std::string& path : logs.files()) at.computer->storage.replace(path, logs.bytes(path).value());
    nodes_.check.on_older_disk(at.id);
    at.computer->start();
    work();
    nodes_.settle();
  }

  /// Leaves the user with a backup that is outdated, and with a file whose removal is committed.
  void prepare_absence(workplace& at) {
    at.editor->take_backup();
    nodes_.act(at, [&] { return at.editor->save("a"); });
    nodes_.act(at, [&] { return at.editor->move_out(); });
    nodes_.settle();
  }

  /// In the folder that the node knows, every change is an edit.
  void work_alone(workplace& at) {
    prepare_absence(at);
    run_.in().run_for(2s);  // the node's housekeeping ends an earlier repair
    at.computer->crash();
    if (random_.chance(0.2)) nodes_.act(at, [&] { return at.editor->restore_backup(false); });
    for (std::uint64_t left = random_.below(12); left != 0; --left)
      nodes_.act(at, [&] { return at.editor->do_something(); });
    at.editor->close();
    at.computer->start();
    nodes_.settle();  // the checker lets the node change nothing in the folder
  }

  /// After a power loss or in a replaced folder, both the group's files and those that the node finds must stay.
  void work_in_doubt(workplace& at) {
    at.disk.sync_now();
    prepare_absence(at);
    const tree::items agreed = items_in(at.disk.users());
    if (random_.chance(0.5)) {
      at.computer->crash();
      nodes_.act(at, [&] { return at.editor->restore_backup(true); });
    } else {
      at.computer->lose_power({});
      at.disk.sync_now();  // the folder is ahead of the journal
      at.disk.lose_power(random_);
    }
    nodes_.note_setback(at);
    nodes_.act(at, [&] { return at.editor->put_back(); });
    const tree::items found = items_in(at.disk.users());
    at.computer->start();
    nodes_.settle();
    for (const tree::items* const each : {&agreed, &found}) {
      const std::set<content_hash> lost = missing_from(at.disk.users(), *each);
      for (const auto& [path, is] : *each)
        run_.require(is.size == 0 || !lost.contains(is.hash), "a version of " + path + " was dropped in doubt");
    }
  }

  sim::simulation& run_;
  group& nodes_;
  sim::random_stream random_;
};

}  // namespace lockstep::live_files
