// checker: knows what each user has done, and what the nodes may therefore do.
//
// It excuses only what the manual says of a power loss, a replaced folder, an older disk, the old records, and a kill
// during a rename.
#pragma once

#include "live_files/content_hash.hpp"
#include "live_files/simulation/ledger.hpp"
#include "live_files/simulation/site.hpp"

namespace lockstep::live_files {

class checker {
 public:
  /// @param run  outlives it.
  explicit checker(sim::simulation& run) : run_(run) {}

  ledger texts;

  // --- checked at once

  void on_users_change(node_id at, const std::string& path) {
    work_[at].since_settled.insert(top_of(path));
    work_[at].ever.insert(top_of(path));
  }
  /// Where only a node's own user works, that node has nothing to place or to remove.
  void on_nodes_change(node_id at, const std::string& path) {
    if (work_[at].repairs) return;
    for (const auto& [other, its] : work_) {
      if (other != at && its.since_settled.contains(top_of(path))) return;
    }
    fail_soon("n" + std::to_string(at) + " changes " + path + ", where no other node's user has worked");
  }
  /// An edit that the node has not noticed yet moves with its folder.
  void on_nodes_rename(node_id at, const std::string& from, const std::string& to) {
    if (work_[at].since_settled.contains(top_of(from))) on_users_change(at, to);
  }
  /// A node has placed a text where its own user had deleted or overwritten it.
  void on_return(node_id at, const content_hash& text, const std::string& path) const {
    if (is_certain(text)) fail_soon("n" + std::to_string(at) + " brings " + texts.saved.at(text) + " back to " + path);
  }
  /// The group has begun the new records, at that index or before.
  void on_new_records(index_t applied) { old_up_to_ = old_up_to_.value_or(applied); }
  void on_send(node_id at, const std::string& path) {
    if (!work_[at].since_settled.contains(top_of(path)))
      fail_soon("n" + std::to_string(at) + " sends " + path + ", where its user has not worked");
  }
  /// The folder is no longer as the node has left it. Its user's earlier work may count as new.
  void on_setback(node_id at) {
    work_[at].repairs = true;
    work_[at].since_settled = work_[at].ever;
  }
  /// Its folder and its state are set back together, to a time when it had nothing to send.
  void on_older_disk(node_id at) { work_[at].repairs = true; }

  // --- checked when nothing is under way

  void check_folders(const std::vector<site*>& members) {
    const machine& files = members.front()->running->space().files;
    for (const site* const each : members) {
      const std::string& name = each->computer->name;
      const tree::items found = items_in(each->disk.users());
      for (const auto& [path, is] : found)
        run_.require(files.all().find(path) && files.all().find(path)->looks_like(is), name + " differs at " + path);
      for (const auto& [path, is] : files.all().all()) run_.require(found.contains(path), name + " lacks " + path);
    }
    for (const event& each : files.past().all()) {
      if (each.index > checked_) on_send(each.author, each.path);
    }
    check_folders_rights(files);
    checked_ = members.front()->running->space().on.applied();
    for (auto& [at, its] : work_) its = {{}, std::move(its.ever), false};
  }

  /// Each saved text is in the folders, unless a user or a power loss has taken it. A committed one is in the history.
  void check_saved_texts(const std::vector<site*>& members) const {
    const machine& files = members.front()->running->space().files;
    std::map<content_hash, std::uint64_t> committed;  // with the sizes
    for (const event& each : files.past().all()) {
      if (each.after) committed[each.after->hash] = each.after->size;
    }
    run_.require(!committed.empty(), "nothing was replicated");
    for (const auto& [hash, text] : texts.saved) {
      if (files.all().has_content(hash)) continue;
      // Before its commit, a text exists only in its own folder, where a user or a power loss can destroy it.
      const bool was_destroyed =
          texts.given_up.contains(hash) || texts.outside.contains(hash) || texts.cut_off.contains(hash);
      if (!committed.contains(hash)) {
        run_.require(was_destroyed || texts.discarded.contains(hash), text + " was never sent");
        continue;
      }
      run_.require(is_stored(members, hash, committed[hash]), text + " is not in the history");
      run_.require(was_destroyed, text + " has left the folders, and no user removed it");
    }
  }

  /// No text is back where a user has deleted or overwritten it, or has won a conflict against its own successor.
  void check_given_up_texts(const machine& files) const {
    for (const auto& [path, is] : files.all().all()) {
      if (is_certain(is.hash) && texts.given_up_at.contains({is.hash, path}))
        run_.require(texts.saved.at(is.hash) + " is back at " + path + ", where a user has given it up");
    }
    std::map<std::string, content_hash> now;
    for (const event& each : files.past().all()) {
      const content_hash text = now[each.path] = each.after.value_or(item()).hash;
      if (is_old(each)) continue;  // new permissions or a new time may win a conflict
      const std::string original = original_of(each.path);
      const std::size_t name = original.rfind('/') + 1;
      const std::string copy = original.substr(0, name) + conflict_name(original.substr(name), each.author, each.index);
      if (each.path == copy && is_certain(text) && is_certain(now[original]) && succeeds(text, now[original]))
        run_.require(each.path + " is a conflict copy, but its user had seen " + texts.saved.at(now[original]));
    }
  }

 private:
  struct work {
    std::set<std::string> since_settled;  // the first parts of the paths
    std::set<std::string> ever;
    bool repairs = false;
  };

  [[nodiscard]] bool is_old(const event& one) const { return one.index <= old_up_to_.value_or(one.index); }

  /// No user opens a folder to others. The old records may, and users then rename it.
  void check_folders_rights(const machine& files) const {
    const auto is_open = [](const item& is) { return is.kind == item_kind::folder && (is.mode & 0007U) != 0; };
    for (const event& each : files.past().all()) {
      if (each.after && is_open(*each.after) && is_old(each)) return;
    }
    for (const auto& [path, is] : files.all().all())
      run_.require(!is_open(is), path + " has rights that no user gave it");
  }

  /// The caller is a node, whose code would catch an exception.
  void fail_soon(const std::string& why) const {
    run_.in().at(run_.in().elapsed(), [why] { sim::simulation::require(why); });
  }

  [[nodiscard]] bool is_certain(const content_hash& text) const {
    return texts.saved.contains(text) && !texts.moved.contains(text) && !texts.in_doubt.contains(text);
  }
  [[nodiscard]] bool succeeds(content_hash text, const content_hash& earlier) const {
    for (auto before = texts.successor_of.find(text); before != texts.successor_of.end();
         before = texts.successor_of.find(text)) {
      text = before->second;
      if (text == earlier) return true;
    }
    return false;
  }

  static bool is_stored(const std::vector<site*>& members, const content_hash& hash, std::uint64_t size) {
    for (const site* const each : members) {
      for (const file_ptr& file : each->running->contents().local_sources(hash)) {
        if (hash_of(as_bytes(read_start(*file, size))) == hash) return true;
      }
    }
    return false;
  }

  sim::simulation& run_;
  std::map<node_id, work> work_;
  index_t checked_ = 0;
  std::optional<index_t> old_up_to_;
};

}  // namespace lockstep::live_files
