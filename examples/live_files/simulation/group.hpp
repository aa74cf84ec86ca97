// group: the sites of one run with their users, and what a scenario can do to them.
#pragma once

#include "live_files/simulation/checker.hpp"
#include "live_files/simulation/user.hpp"
#include "live_files/simulation/worker.hpp"

#include <sys/inotify.h>

namespace lockstep::live_files {

/// A folder or an open file that a node has renamed.
struct nodes_rename {
  std::string path;
  stamp item;
  std::uint64_t incarnation = 0;
};

struct workplace : site {
  std::optional<user> editor;
  std::deque<worker> workers;
  bool is_user_acting = false;
  bool has_new_records = false;
  bool is_set_back = false;             ///< until its node has compared the folder
  std::optional<nodes_rename> renamed;  ///< the same, or until that incarnation has stopped cleanly
  duration full_until{0};
  std::set<std::string> told_as_wider;  ///< the paths that its log has named
};

enum class ending : std::uint8_t { stop, kill, power_loss };

class group {
 public:
  /// @param run  outlives the nodes, which this outlives.
  explicit group(sim::simulation& run) : check(run), run_(run), random_(run.random("group")) {}
  ~group() {
    for (workplace& each : sites) each.disk.on_event = nullptr;
  }

  checker check;
  std::deque<workplace> sites;
  std::vector<site*> members;
  /// Called when a node has changed its folder.
  std::function<void(workplace&, const std::string& path)> on_nodes_change = [](workplace&, const std::string&) {};

  /// The caller adds it to `members` when the group does.
  workplace& add_site() {
    workplace& at = sites.emplace_back();
    at.id = static_cast<node_id>(sites.size());
    const std::string name = "n" + std::to_string(at.id);
    at.editor.emplace(at.disk, check.texts, run_.random("user of " + name));
    at.disk.now_ns = [this, &at] { return (sim::wall_begin + now() + at.computer->clock.wall_offset).count(); };
    at.disk.is_full = [this, &at] { return now() < at.full_until; };
    at.disk.on_event = std::bind_front(&group::hear, this, std::ref(at));
    at.on_open = std::bind_front(&group::watch_node, this, std::ref(at));
    at.on_closed = [&at] {
      if (at.renamed && at.renamed->incarnation == at.computer->lives()) at.renamed.reset();
    };
    at.computer = &run_.add(name, [&at](sim::env& env) { return take_part(env, at); });
    return at;
  }
  workplace& any_member() { return sites[members[random_.below(members.size())]->id - 1]; }
  workplace& other_member(const site& than) {
    for (;;) {
      if (workplace& drawn = any_member(); &drawn != &than) return drawn;
    }
  }
  [[nodiscard]] const machine& files() const { return members.front()->running->space().files; }
  [[nodiscard]] duration now() const { return run_.in().elapsed(); }

  /// Lets a user work. @param work  returns a line for the timeline.
  void act(workplace& at, const std::function<std::string()>& work) {
    if (has_compared(at)) {
      at.is_set_back = false;
      at.renamed.reset();
    }
    const bool was_acting = std::exchange(at.is_user_acting, true);
    note(at, work());
    at.is_user_acting = was_acting;
    if (at.is_set_back || has_lost_renamed(at)) at.editor->doubt_work();
    // With the old records, a new time wins against a deletion.
    at.has_new_records |= at.running && at.running->space().files.has_new_records();
    if (at.has_new_records && at.running) check.on_new_records(at.running->space().on.applied());
    if (!at.has_new_records) at.editor->given_up_here.clear();
  }

  /// After a power loss, or when the folder is replaced.
  void note_setback(workplace& at) {
    check.on_setback(at.id);
    at.editor->doubt_work();
    at.is_set_back = true;
  }

  /// The node starts again within half a second.
  void interrupt(workplace& at, ending how) {
    if (!at.running || at.computer->paused()) return;
    if (how == ending::stop) {
      note(at, "stops its node");
      return at.tasks->cancel();
    }
    if (how == ending::kill) at.computer->crash();
    if (how == ending::power_loss) {
      cut_power_of_folder(at);
      at.computer->lose_power(sim::power_cut::seeded(random_()));
    }
    run_.in().at(now() + duration(random_.below(500'000'000)), [&at, lives = at.computer->lives()] {
      if (at.computer->lives() == lives) at.computer->start();
    });
  }

  /// For a caller within the node's own turn. The node writes nothing more to its logs.
  void kill_at_once(workplace& at) {
    at.computer->storage.crash();
    run_.in().at(now(), [this, &at] {
      interrupt(at, ending::kill);
      at.computer->storage.crash_process();
    });
  }

  void cut_power_of_folder(workplace& at) {
    close_files(at);
    const tree::items in_folder = items_in(at.disk.users());
    std::map<std::string, std::optional<stamp>> put_back;
    for (const auto& [path, is] : in_folder) {
      if (check.texts.moved.contains(is.hash)) put_back[path] = at.disk.users().look(path);
    }
    at.disk.lose_power(random_);
    // The return of a file may be undone together with its removal, which the group has.
    for (const auto& [path, was] : put_back) {
      if (at.disk.users().look(path) != was) check.texts.cut_off.insert(in_folder.at(path).hash);
    }
    // A copy at another path does not save the text: the group may have replaced that one already.
    check.texts.cut_off.merge(thinned_out_in(at.disk.users(), in_folder));
    note_setback(at);
  }

  /// What a node places is no filled folder and no open file, so it has renamed those.
  static bool is_renamed(const site& at, const std::string& path) {
    return !at.disk.users().list(path).empty() || at.disk.users().has_writer(path);
  }

  static void close_files(workplace& at) {
    at.editor->close();
    for (worker& each : at.workers) each.stop();
  }

  /// What a node does every 30 s, which is longer than the users work.
  static void checkpoint(workplace& at) {
    if (!has_compared(at) || at.computer->paused()) return;
    at.running->space().tasks.spawn(at.running->space().known.checkpoint(at.disk.users()));
  }

  /// Asks a running member for the change, and does not wait.
  void change_members(const replicated::change& wanted) {
    workplace& at = any_member();
    if (at.running && !at.computer->paused()) at.tasks->spawn(ask_for(*at.running, wanted));
  }
  void await_change(const replicated::change& wanted) {
    for (const duration deadline = now() + std::chrono::seconds(120); has_changed_ != wanted;) {
      run_.require(now() < deadline, "the members do not change");
      change_members(wanted);
      (void)run_.in().run_until([&] { return has_changed_ == wanted; }, std::chrono::seconds(2));
    }
  }

  /// Waits until the group has the user's edits.
  void await_sent(const site& at) {
    const auto is_sent = [&] { return at.running && !at.watching->has_unread() && at.running->to_send() == 0; };
    run_.require(run_.in().run_until(is_sent, std::chrono::seconds(60)), at.computer->name + " does not send");
  }

  /// Waits until nothing is under way, and requires equal folders.
  void settle() {
    const duration deadline = now() + std::chrono::seconds(300);
    while (unfinished() && now() < deadline) run_.in().run_for(std::chrono::milliseconds(20));
    if (members.front()->running) note_history(*members.front()->running);
    sim::simulation::require(unfinished());
    check.check_folders(members);
  }

 private:
  static bool has_compared(const site& at) {
    return at.running && at.running->to_send() == 0 && !at.disk.state().look("stage/restored");
  }

  /// The node was killed after a rename, and a user has removed or replaced that item.
  static bool has_lost_renamed(const workplace& at) {
    return at.renamed && at.renamed->incarnation != at.computer->lives() &&
           !at.disk.users().look(at.renamed->path).value_or(stamp()).is_same_inode(at.renamed->item);
  }

  awaitable<void> ask_for(replica& at, replicated::change wanted) {
    const replicated::group_answer done = co_await at.member().change(wanted, std::chrono::seconds(2));
    if (done.ok()) has_changed_ = wanted;
  }

  void watch_node(workplace& at, replica& node) {
    node.space().on_widened = [&at](const std::string& path) { at.told_as_wider.insert(path); };
    if (has_lost_renamed(at)) at.editor->doubt_work();
    seen& known = node.space().known;
    if (!known.all().empty() || !known.notes().empty()) {
      if (at.disk.users().list("").empty()) note_setback(at);  // it takes that for a replaced folder
    }
    known.append = [this, &at, &known, append = known.append, is_settled = false](bytes_view record) mutable {
      is_settled |= known.notes().empty();  // the last incarnation's notes were checked when it wrote them
      for (const auto& [path, each] : known.notes()) {
        if (is_settled && each.is == work_note::of::send) check.on_send(at.id, path);
      }
      return append(record);
    };
  }

  void hear(workplace& at, std::uint64_t above, const std::string& path, std::uint32_t mask) {
    if (at.running) at.watching->raise(above, path, mask);
    if (mask == IN_CLOSE_WRITE) return;
    if (at.is_user_acting) return check.on_users_change(at.id, path);
    if ((mask & (IN_MOVED_FROM | IN_MOVED_TO)) != 0)
      note(at, ((mask & IN_MOVED_TO) != 0 ? "its node places " : "its node takes away ") + path);
    if (at.running) note_history(*at.running);
    check.on_nodes_change(at.id, path);
    if ((mask & IN_MOVED_TO) != 0 && user::works_at(path))
      run_.in().at(now(), [this, &at, path] { check_placed(at, path); });
    if ((mask & IN_MOVED_FROM) != 0) last_taken_ = path;
    if ((mask & IN_MOVED_TO) != 0 && is_renamed(at, path)) {
      check.on_nodes_rename(at.id, last_taken_, path);
      at.renamed = {path, at.disk.users().look(path).value(), at.computer->lives()};
    }
    on_nodes_change(at, path);
  }

  /// After the node's turn, in which it may have undone the move.
  void check_placed(workplace& at, const std::string& path) const {
    const known_item* const known = at.running ? at.running->space().known.find(path) : nullptr;
    if (!known || known->version == 0 || at.disk.users().look(path) != known->disk) return;
    if (at.editor->given_up_here.contains({known->hash, path})) check.on_return(at.id, known->hash, path);
  }

  void note(const site& at, const std::string& text) {
    if (!run_.in().keep_timeline || text.empty()) return;
    sim::timeline_entry entry;
    entry.node = at.computer->name;
    entry.kind = "note";
    entry.text = text;
    run_.in().note(std::move(entry));
  }

  void note_history(replica& of) {
    if (!run_.in().keep_timeline) return;
    for (const event& each : of.space().files.past().all()) {
      if (each.index <= noted_) continue;
      const auto text = each.after ? check.texts.saved.find(each.after->hash) : check.texts.saved.end();
      note(sites[each.author - 1], "record " + std::to_string(each.index) + (each.after ? " puts " : " removes ") +
                                       each.path + (text == check.texts.saved.end() ? "" : ": " + text->second));
    }
    noted_ = std::max(noted_, of.space().files.past().last_index());
  }

  [[nodiscard]] std::optional<std::string> unfinished() const {
    for (const site* const each : members) {
      const std::string& name = each->computer->name;
      if (!each->running) return name + " does not run: " + each->computer->failure_text();
      for (const auto& [path, why] : each->running->skipped()) return name + " skips " + path + ": " + why;
      if (each->watching->has_unread()) return name + " has events to read";
      if (each->running->to_send() != 0) return name + " has paths to send";
      if (each->running->incoming().waiting() != 0) return name + " has paths to place";
      if (each->running->space().on.applied() != members.front()->running->space().on.applied())
        return name + " is behind";
    }
    return std::nullopt;
  }

  sim::simulation& run_;
  sim::random_stream random_;
  replicated::change has_changed_;
  std::string last_taken_;
  index_t noted_ = 0;  // the timeline has the records up to this one
};

}  // namespace lockstep::live_files
