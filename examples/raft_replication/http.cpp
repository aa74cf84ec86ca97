#include "raft_replication/http.hpp"

#include "raft_replication/page.hpp"

namespace lockstep::raft_replication {
namespace {

using namespace std::chrono_literals;
using json = nlohmann::ordered_json;

awaitable<json> group_seen_by(replica& of) {
  json view;
  view["nodes"] = co_await of.group_status(400ms);
  view["seen_by"] = of.options().id;
  json events = json::array();
  for (const group_event& each : of.events()) {
    json event;
    event["ms"] = std::chrono::duration_cast<std::chrono::milliseconds>(each.when.time_since_epoch()).count();
    event["text"] = each.text;
    events.push_back(std::move(event));
  }
  view["events"] = std::move(events);
  co_return view;
}

}  // namespace

examples::monitored monitor(replica& of) {
  examples::monitored made;
  made.page = page_html;
  made.group = [&of] { return group_seen_by(of); };
  made.status = [&of] { return of.status(); };
  made.metrics = [&of] { return metrics_text(of); };
  made.not_ready = [&of] { return of.not_ready(); };
  made.directory = [&of] { return of.options().data_dir; };
  made.repairs = [&of] { return of.node().status().repairs; };
  return made;
}

}  // namespace lockstep::raft_replication
