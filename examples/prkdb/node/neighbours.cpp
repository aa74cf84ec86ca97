#include "prkdb/node/neighbours.hpp"

#include "kit/values.hpp"

#include <fmt/format.h>

namespace lockstep::prkdb {
namespace {

constexpr duration most_clock_skew = std::chrono::seconds(3);
constexpr duration between_questions = std::chrono::seconds(5);

void note_clock(node& self, const std::string& of, duration offset, duration doubt) {
  clock_reading& known = self.clocks[of];
  known.skew = std::chrono::abs(offset);
  if (known.skew - doubt <= most_clock_skew) return known.warning.clear();
  const std::string text = fmt::format("this node's clock is {} {} that of {}",
                                       examples::format_duration(std::chrono::round<std::chrono::seconds>(known.skew)),
                                       offset > duration(0) ? "ahead of" : "behind", of);
  if (std::exchange(known.warning, text).empty()) self.warn(text + "; conflicts are resolved by these clocks");
}

/// A listener on all interfaces is reached at the host of the node's port.
std::string url_for_clients(const introduction& of, const address& node_port) {
  std::optional<address> http = address::parse(of.http_address);
  if (!http || (is_loopback(*http) && !is_loopback(node_port))) return {};
  if (http->is_wildcard()) http->host = node_port.is_unix() ? "localhost" : node_port.host;
  return (of.is_encrypted ? "https://" : "http://") + http->to_string();
}

awaitable<void> ask_leader(node& self, std::string where, bool has_caller) {
  const std::optional<address> node_port = address::parse(where);
  leader_contact& known = self.own_leader;
  if (!node_port || (known.address == where && self.in.now() < known.asked_at + between_questions)) co_return;
  std::optional<introduction> told;
  try {
    client leader(self.in, where, has_caller ? self.as_impatient_client() : self.as_client());
    told = co_await introduction_of(self, leader, own_leader_name);
  } catch (const error&) {
    // Replication reports a leader that does not answer.
  }
  if (told || known.address != where) known.http_url = told ? url_for_clients(*told, *node_port) : "";
  known.address = where;
  known.asked_at = told ? self.in.now() : self.in.now() - between_questions + std::chrono::seconds(1);
}

}  // namespace

awaitable<std::optional<introduction>> introduction_of(node& self, client& leader, std::string name) {
  const time_point asked = self.in.now();
  const std::optional<std::string> answer = co_await leader.call_if_known(method::introduce, std::string());
  if (!answer) co_return std::nullopt;
  introduction told = from_bytes<introduction>(*answer);
  const duration doubt = (self.in.now() - asked) / 2;
  note_clock(self, name, self.in.wall_now() - doubt - told.now, doubt);
  co_return told;
}

awaitable<std::string> http_url_of_leader(node& self, std::string where) {
  co_await ask_leader(self, where, /*has_caller=*/true);
  co_return self.own_leader.address == where ? self.own_leader.http_url : std::string();
}

awaitable<void> keep_comparing(node& self) {
  std::set<std::string> told;
  for (settings_inputs compared; self.is_running;) {
    if (self.role->leads()) self.clocks.erase(own_leader_name);
    if (!self.role->leads() && self.sync.connected)
      co_await ask_leader(self, self.role->leader_address(), /*has_caller=*/false);
    if (std::exchange(compared, self.inputs_of_settings()) != self.inputs_of_settings()) {
      for (const std::string& each : self.wanted_settings().overridden(self.types, self.config.regions)) {
        if (told.insert(each).second) self.warn("the database's settings override this node's: " + each);
      }
    }
    co_await sleep_for(self.in, std::chrono::milliseconds(500));
  }
}

}  // namespace lockstep::prkdb
