// The status of a node for live_ctl, its page and Prometheus.
#include "kit/http/metric_families.hpp"
#include "kit/log_writes.hpp"
#include "kit/output.hpp"
#include "live_files/content_hash.hpp"
#include "live_files/event_text.hpp"
#include "live_files/node.hpp"
#include "live_files/page.hpp"
#include "live_files/reading.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <cctype>
#include <cstring>

namespace lockstep::live_files {

using examples::escape;
using namespace std::chrono_literals;

static bool is_recent(const deletion_run& run, wall_time now, duration age) {
  return duration(run.last_ns) + age > now.time_since_epoch();
}

static std::string for_shell(const std::string& word) {
  const auto is_plain = [](unsigned char each) { return std::isalnum(each) || std::strchr("/.,:_-", each); };
  if (std::ranges::all_of(word, is_plain)) return word;
  std::string quoted = "'";
  for (const char each : word) quoted += each == '\'' ? std::string("'\\''") : std::string(1, each);
  return quoted + "'";
}

std::string node::describe(const deletion_run& run) {
  std::string path = run.within;
  while (escape(path) != path) path = parent_of(path);  // a terminal could not show it
  std::vector<std::string> words;
  if (!path.empty()) words.push_back(for_shell(path.starts_with('-') ? "./" + path : path));
  std::vector<std::string> members;
  for (const auto& [id, where] : self_.member().node().core().members().addresses) members.push_back(where);
  words.push_back("--endpoints " + for_shell(escape(fmt::format("{}", fmt::join(members, ",")))));
  if (options_.cluster != default_cluster) words.push_back("--cluster " + for_shell(escape(options_.cluster)));
  return fmt::format("node {} has deleted {} {}; to undo that: live_ctl restore --at {} --only-deleted {}", run.author,
                     run.files, run.files == 1 ? "file" : "files", run.before, fmt::join(words, " "));
}

std::string node::notice() {
  std::vector<std::string> all;
  if (watcher_.is_incomplete()) all.emplace_back(watcher::too_few_watches);
  if (!self_.space().known.is_written()) all.emplace_back("the journal has no room: edits from and to this node wait");
  for (const node_id older : self_.versions().older()) {
    all.push_back(
        fmt::format(fmt::runtime(self_.space().files.has_new_records()
                                     ? "node {} is of an older version, and cannot follow: upgrade it, move its folder "
                                       "away, and give it a new --state"
                                     : "the group writes older records until node {} is upgraded and reached"),
                    older));
  }
  return fmt::format("{}", fmt::join(all, "; "));
}

std::string node::trouble() {
  const std::string found = fault();
  return found.empty() ? registrar_->why_outside() : found;
}

std::string node::fault() {
  if (users_->is_there() && store_->is_there()) return escape(self_.member().node().status().trouble);
  std::string text = escape(users_->is_there() ? options_.store : options_.folder) +
                     " is gone: nothing is deleted elsewhere for that; start this node again when it is back";
  const std::vector<deletion_run>& runs = self_.space().files.deleted();
  const auto own = std::find_if(runs.rbegin(), runs.rend(), [this](auto& each) { return each.author == options_.id; });
  if (own != runs.rend() && is_recent(*own, env_.wall_now(), std::min<duration>(1h, env_.now() - started_)))
    text += ". Deletions from before it was gone are sent already: " + describe(*own);
  return text;
}

std::string node::not_ready() {
  if (!users_->is_there() || !store_->is_there()) return fault();
  const std::string why = registrar_->why_outside();
  return why.empty() ? escape(self_.member().node().status().not_ready) : why;
}

node::json node::status() {
  constexpr std::size_t most_paths = 2000;  // an answer is one frame
  constexpr std::size_t most_conflicts = 200;
  const auto& core = self_.member().node().core();
  json told;
  told["id"] = options_.id;
  told["leader"] = core.leader() == 0 ? json() : json(core.leader());
  told["term"] = core.term();
  told["applied"] = self_.space().on.applied();
  told["files"] = self_.space().files.all().all().size();
  told["to_send"] = self_.to_send();
  told["to_place"] = self_.incoming().waiting();
  told["trouble"] = trouble();
  told["not_ready"] = not_ready();
  told["notice"] = notice();
  told["mass_deletions"] = json::array();
  for (const deletion_run& each : self_.space().files.deleted()) {
    if (each.is_mass() && is_recent(each, env_.wall_now(), 24h)) told["mass_deletions"].push_back(describe(each));
  }
  told["log_writes"] = examples::way_of_writing(self_.member().node().log().writes_directly());
  told["stored_bytes"] = self_.space().contents.bytes();
  told["received_bytes"] = self_.contents().counters().received_bytes;
  told["reused_bytes"] = self_.contents().counters().reused_bytes;
  told["transfers"] = json::array();
  for (const download* const each : self_.contents().running()) {
    told["transfers"].push_back(
        {{"path", escape(each->wanted().path)}, {"done", each->done()}, {"size", each->wanted().size}});
  }
  told["late"] = json::array();
  for (const auto& [path, at] : self_.incoming().late()) {
    if (told["late"].size() < most_paths) told["late"].push_back(escape(path));
  }
  const std::set<std::string>& conflicts = self_.space().files.all().conflicts();
  told["conflict_count"] = conflicts.size();
  told["conflicts"] = json::array();
  for (auto each = conflicts.begin(); each != conflicts.end() && told["conflicts"].size() < most_conflicts; ++each) {
    told["conflicts"].push_back(escape(*each));
  }
  const std::map<std::string, std::string> skipped = self_.skipped();
  told["skipped_count"] = skipped.size();
  json& listed = told["skipped"] = json::object();
  for (const bool ignored : {false, true}) {  // failures first
    for (const auto& [path, why] : skipped) {
      if ((why == "ignored") == ignored && listed.size() < most_paths) listed[escape(path)] = escape(why);
    }
  }
  return told;
}

void node::serve_status() {
  rpc_service& service = self_.member().service();
  service.on(status_method, [this](const rpc_request&, rpc_reply& out) -> awaitable<void> {
    out.body().append(as_bytes(status().dump()));
    co_return;
  });
  service.on(verify_method, [this](const rpc_request&, rpc_reply& out) -> awaitable<void> {
    if (!users_->is_there()) throw rpc_error(1, trouble());
    const mode_lookup mode_of = std::bind_front(&workspace::replicated_mode, &self_.space());
    const folder_sum sum = co_await sum_up(*users_, options_.ignored, mode_of);
    json told;
    told["id"] = options_.id;
    told["items"] = sum.items;
    told["sum"] = to_text(sum.hash);
    told["unread"] = sum.unread;
    told["first_unread"] = escape(sum.first_unread);
    told["peers"] = self_.space().on.peers();
    out.body().append(as_bytes(told.dump()));
  });
}

awaitable<node::json> node::group_status() {
  json told;
  told["nodes"].push_back(status());
  const std::vector<node_id> peers = self_.space().on.peers();
  for (const node_id peer : peers) {
    byte_buffer answer;
    const rpc_status called =
        co_await self_.member().call(peer, status_method, {}, answer, std::chrono::milliseconds(400));
    json one = called.ok() ? json::parse(as_text(answer.view())) : json::object();
    one["id"] = peer;
    one["reached"] = called.ok();
    told["nodes"].push_back(std::move(one));
  }
  told["nodes"][0]["reached"] = true;
  told["events"] = json::array();
  for (const event& each : self_.space().files.past().newest("", 20)) told["events"].push_back(json_of(each));
  co_return told;
}

std::string node::metrics() {
  const json now = status();
  examples::metric_families all;
  const auto gauge = [&](const char* name, const char* key, const char* help) {
    all.gauge(name, help, now[key].is_null() ? 0 : now[key].get<double>());
  };
  gauge("live_leader", "leader", "Id of the leader, 0 when none is known");
  gauge("live_applied_index", "applied", "Last log record applied");
  gauge("live_items", "files", "Files, folders and links in the agreed tree");
  gauge("live_paths_to_send", "to_send", "Local paths that are not compared or committed yet");
  gauge("live_paths_to_place", "to_place", "Committed paths that are not in the folder yet");
  gauge("live_paths_skipped", "skipped_count", "Paths that status lists as skipped");
  gauge("live_conflicts", "conflict_count", "Conflict copies in the agreed tree");
  gauge("live_stored_bytes", "stored_bytes", "Old versions, and contents that wait to be placed");
  all.gauge("live_polling", "1 when there are too few inotify watches", watcher_.is_incomplete() ? 1 : 0);
  const transfer_counters& counted = self_.contents().counters();
  all.counter("live_received_bytes_total", "Content fetched from other nodes, beside the log", counted.received_bytes);
  all.counter("live_reused_bytes_total", "Content that transfers found on this node", counted.reused_bytes);
  return all.text();
}

examples::monitored node::monitor() {
  examples::monitored made;
  made.page = page_html;
  made.group = [this] { return group_status(); };
  made.status = [this] { return status(); };
  made.metrics = [this] { return metrics(); };
  made.not_ready = [this] { return not_ready(); };
  made.directory = [this] { return options_.state; };
  made.repairs = [this] { return self_.member().node().status().repairs; };
  return made;
}

}  // namespace lockstep::live_files
