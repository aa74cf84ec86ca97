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
  return {page_html, [&of] { return group_seen_by(of); }, [&of] { return of.status(); },
          [&of] { return metrics_text(of); }, [&of] { return of.not_ready(); }};
}

}  // namespace lockstep::raft_replication
