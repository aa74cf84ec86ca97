// daily_work: the first part of a run. Users and workers edit on some of the nodes, while all nodes meet faults.
#pragma once

#include "live_files/simulation/group.hpp"

namespace lockstep::live_files {

using namespace std::chrono_literals;

class daily_work {
 public:
  /// @param run, nodes  outlive the nodes, as this does.
  daily_work(sim::simulation& run, group& nodes) : run_(run), nodes_(nodes), random_(run.random("daily work")) {}

  void play() {
    for (node_id id = 1; id <= founders; ++id) nodes_.members.push_back(&nodes_.add_site());
    if (random_.chance(0.3)) add_learner();
    // An empty folder would be filled again.
    nodes_.act(nodes_.sites[0], [this] {
      nodes_.sites[0].disk.users().create("kept");
      return "";
    });

    sim::fault_plan_options faults;
    faults.lasts = 20s;
    faults.begin = random_.chance(0.3) ? plan_upgrade() : 0s;
    // Then only nodes without a user lose power, so the checker has less to excuse.
    if (random_.chance(0.6)) faults.families = faults.families.without(sim::fault_family::power_loss);
    // Each restart compares the whole folder, so a missed event shows only in the edits after the faults.
    work_until_ = faults.begin + faults.lasts + 3s;
    hire();
    plan_interruptions(faults.begin, faults.begin + faults.lasts);
    if (random_.chance(0.5)) keep_checkpointing(nodes_.sites.back());
    run_.on_fault = std::bind_front(&daily_work::hit, this);
    run_.chaos(faults);
    run_.calm();
    is_calm_ = true;
    for (workplace& each : nodes_.sites) each.full_until = {};
    run_.in().run_for(std::max(work_until_ - nodes_.now(), duration(0)));
    work_until_ = {};
    for (workplace& each : nodes_.sites) group::close_files(each);
    if (nodes_.sites.size() > founders) finish_adding();
    nodes_.settle();
    run_.require(nodes_.files().has_new_records(), "the new records do not begin");
    for (const site* const each : nodes_.members) (void)each->running->space().contents.flush();  // due in a second
    nodes_.check.check_saved_texts(nodes_.members);
    nodes_.check.check_given_up_texts(nodes_.files());
  }

 private:
  /// The first sites have a user each. The others have none, and no worker.
  void hire() {
    staffed_ = random_.between(1, founders);
    for (std::size_t i = 0; i < staffed_; ++i) let_race(nodes_.sites[i]);
    // A placed content may exist only in the folders of a majority, so at most one site loses its folder.
    if (random_.chance(0.3)) restored_ = &nodes_.sites[random_.below(staffed_)];
    keep_editing();
    for (const auto trade : {worker::trade::git, worker::trade::editor, worker::trade::build}) {
      if (random_.chance(0.4)) continue;
      workplace& at = nodes_.sites[random_.below(staffed_)];
      keep_working(at, at.workers.emplace_back(at.disk, trade, sim::random_stream(random_())));
    }
  }

  /// Stops the nodes one by one while the users work, and starts them as the new release. @return when that is over.
  duration plan_upgrade() {
    duration time = 2s;
    for (node_id id = 1; id <= founders; ++id) {
      workplace& each = nodes_.sites[id - 1];
      each.is_upgraded = false;
      time += duration(random_.below(1'000'000'000));
      run_.in().at(time, [this, &each] {
        const bool has_begun = each.running && each.running->space().files.has_new_records();
        run_.require(!has_begun, "the new records begin before all nodes know them");
        nodes_.interrupt(each, ending::stop);
        each.is_upgraded = true;
      });
    }
    return time + 2s;
  }

  /// Of any order of magnitude.
  duration pause_of_up_to(duration longest) {
    return duration(random_.below(static_cast<std::uint64_t>(longest.count()) >> random_.below(12)));
  }

  void keep_editing() {
    run_.in().at(nodes_.now() + pause_of_up_to(1s), [this] {
      if (nodes_.now() >= work_until_) return;
      workplace& at = nodes_.sites[random_.below(staffed_)];
      if (!at.disk.is_full()) nodes_.act(at, [&] { return edit(at); });
      keep_editing();
    });
  }

  std::string edit(workplace& at) {
    if (random_.chance(0.1)) at.editor->take_backup();
    if (at.computer->running() || &at != restored_ || !random_.chance(0.2)) return at.editor->do_something();
    const bool is_new_folder = random_.chance(0.5);
    if (is_new_folder) group::close_files(at);
    if (is_new_folder) nodes_.note_setback(at);
    return at.editor->restore_backup(is_new_folder);
  }

  void keep_working(workplace& at, worker& one) {
    run_.in().at(nodes_.now() + pause_of_up_to(one.is_within_command() ? 200ms : 4s), [this, &at, &one] {
      if (nodes_.now() >= work_until_) return;
      if (!at.disk.is_full()) nodes_.act(at, [&] { return one.step(); });
      keep_working(at, one);
    });
  }

  /// A user saves or removes at the worst moment, also at the name of a conflict copy.
  void let_race(workplace& at) {
    at.disk.before_move = [this, &at, raced_at = duration(-1)](const std::string& path) mutable {
      if (is_calm_ || at.disk.is_full() || !user::works_at(path)) return;
      if (!parent_of(path).empty() && random_.chance(0.2)) {
        run_.in().at(nodes_.now() + 1us, [this, &at, path] {
          if (!is_calm_) nodes_.act(at, [&] { return at.editor->remove(path); });
        });
      }
      if (random_.chance(0.05) && std::exchange(raced_at, nodes_.now()) != nodes_.now())
        nodes_.act(at, [&] { return at.editor->save(path); });
    };
  }

  /// Beside the planned faults: short ones at any time, and just after a node has changed its folder.
  void plan_interruptions(duration from, duration to) {
    const auto interrupt_at = [this](duration time, workplace& at) {
      const auto how = static_cast<ending>(random_.below(at.id > staffed_ ? 3 : 2));
      run_.in().at(time, [this, &at, how] {
        if (!is_calm_) nodes_.interrupt(at, how);
      });
    };
    for (std::uint64_t left = random_.below(12); left != 0; --left) {
      const duration time = from + duration(random_.below(static_cast<std::uint64_t>((to - from).count())));
      interrupt_at(time, nodes_.sites[random_.below(nodes_.sites.size())]);
    }
    nodes_.on_nodes_change = [this, interrupt_at, from, rate = 0.02 * random_.unit()](workplace& at,
                                                                                      const std::string& path) {
      if (nodes_.now() < from || !random_.chance(group::is_renamed(at, path) ? 20 * rate : rate)) return;
      const bool is_at_once = !is_calm_ && random_.chance(0.3);
      const duration time = nodes_.now() + (is_at_once ? 0s : pause_of_up_to(1ms) / 100);
      is_at_once ? nodes_.kill_at_once(at) : interrupt_at(time, at);
      if (at.id <= staffed_ && user::works_at(path))
        run_.in().at(time + 1us, [this, &at, path] { overwrite(at, path); });
    };
  }

  void overwrite(workplace& at, const std::string& path) {
    if (is_calm_ || at.disk.is_full()) return;
    nodes_.act(at, [&] {
      if (at.disk.users().has_writer(path)) return at.editor->append();
      return random_.chance(0.5) ? at.editor->save(path) : at.editor->remove(path);
    });
  }

  void keep_checkpointing(workplace& at) {
    run_.in().at(nodes_.now() + pause_of_up_to(1s) + 20ms, [this, &at] {
      if (is_calm_) return;
      group::checkpoint(at);
      keep_checkpointing(at);
    });
  }

  void hit(const sim::fault_event& fault, const sim::node& target) {
    workplace& at = nodes_.sites[target.index];
    if (fault.family == sim::fault_family::disk_full) at.full_until = nodes_.now() + fault.lasts;
    if (fault.family == sim::fault_family::power_loss) nodes_.cut_power_of_folder(at);
  }

  void add_learner() {
    const workplace& learner = nodes_.add_site();
    run_.in().at(duration(random_.below(20'000'000'000)), [this, &learner] {
      nodes_.change_members({replicated::change_type::add_learner, learner.id, address_of(learner.id)});
    });
  }

  /// The first attempt may have met a fault.
  void finish_adding() {
    workplace& learner = nodes_.sites.back();
    nodes_.await_change({replicated::change_type::add_learner, learner.id, address_of(learner.id)});
    nodes_.members.push_back(&learner);
  }

  sim::simulation& run_;
  group& nodes_;
  sim::random_stream random_;
  std::size_t staffed_ = 0;
  const workplace* restored_ = nullptr;
  duration work_until_{};
  bool is_calm_ = false;
};

}  // namespace lockstep::live_files
