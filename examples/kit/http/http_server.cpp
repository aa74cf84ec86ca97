#include "kit/http/http_server.hpp"

#include "kit/exit_codes.hpp"
#include "kit/http/http_listener.hpp"
#include "kit/output.hpp"

#include <lockstep/async/task_group.hpp>
#include <lockstep/async/wait_list.hpp>
#include <lockstep/env/vitals.hpp>

#include <fmt/format.h>

namespace lockstep::examples {

using namespace std::chrono_literals;
using json = nlohmann::ordered_json;

std::string metric_text(std::string_view name, std::string_view help, std::uint64_t value) {
  const char* const type = name.ends_with("_total") ? "counter" : "gauge";
  return fmt::format("# HELP {0} {1}\n# TYPE {0} {2}\n{0} {3}\n", name, help, type, value);
}

class http_server::implementation {
 public:
  implementation(real::env& env, monitored of, const address& where)
      : env_(env), node_(std::move(of)), fed_(env.get_executor()), tasks_(env.get_executor()) {
    const http_options& options = lockstep::detail::http::probe_options;
    try {
      listener_ = http_listener::open(
          env, where, [this](std::shared_ptr<http_exchange> with) { tasks_.spawn(answer(std::move(with))); }, options);
    } catch (const std::system_error& error) {
      throw cannot_listen(where.to_string(), error.code());
    }
    local_ = listener_->local;
    max_viewers_ = listener_->max_connections / 2;
  }

  awaitable<void> close() {
    listener_.reset();
    tasks_.cancel();
    co_await tasks_.join();
  }

  [[nodiscard]] const address& local_address() const noexcept { return local_; }

 private:
  static void respond(http_exchange& to, std::uint16_t status, const char* type, std::string body) {
    to.headers["Content-Type"] = type;
    to.respond(status, std::move(body));
  }
  static void say(http_exchange& to, std::uint16_t status, const std::string& line) {
    respond(to, status, "text/plain", line + "\n");
  }

  // A failure affects only this request.
  awaitable<void> answer(std::shared_ptr<http_exchange> with) {
    try {
      co_await route(*with);
    } catch (const bad_request& error) {
      say(*with, 400, error.what());
    } catch (const std::exception& error) {
      say(*with, 500, error.what());
    }
  }

  awaitable<void> route(http_exchange& with) {
    const std::string path = with.path();
    const bool is_stream = path == "/events" && node_.group;  // endless, so it has no length for HEAD
    if (with.verb() != "GET" && (with.verb() != "HEAD" || is_stream)) {
      with.headers["Allow"] = is_stream ? "GET" : "GET, HEAD";
      say(with, 405, "GET only");
    } else if (is_stream) {
      co_await view(with);
    } else if (path == "/" && node_.group) {
      std::string page = co_await page_of_now();
      respond(with, 200, "text/html; charset=utf-8", std::move(page));
    } else {
      if (node_.refresh) co_await node_.refresh();
      report(with, path);
    }
  }

  [[nodiscard]] std::string not_ready() const {
    if (env_.encrypted_by()) (void)env_.encrypted_by()->expiry();  // finds a renewal, though no client may connect now
    const std::string why = certificate_trouble(env_);
    return why.empty() ? node_.not_ready() : why;
  }

  [[nodiscard]] std::string metrics() const {
    std::string text = node_.metrics ? node_.metrics() : std::string();
    text += metric_text("lockstep_ready", "1 if clients may use this node.", not_ready().empty() ? 1 : 0);
    if (node_.repairs)
      text += metric_text("lockstep_repairs_total", "The repairs of this node's damaged files.", node_.repairs());
    return text + metrics_text(vitals_of(env_, node_.directory()));
  }

  void report(http_exchange& to, const std::string& path) const {
    if (path == "/metrics") return respond(to, 200, "text/plain; version=0.0.4; charset=utf-8", metrics());
    if (path == "/status" && node_.status) return to.respond(200, json_text(node_.status(), 2) + "\n");
    if (path == "/health" && node_.health) {
      return to.respond(not_ready().empty() ? 200 : 503, json_text(node_.health(), 2) + "\n");
    }
    if (path == "/healthz") return say(to, 200, "ok");
    if (path != "/readyz") return say(to, 404, "not found");
    const std::string why_not = not_ready();
    say(to, why_not.empty() ? 200 : 503, why_not.empty() ? "ready" : why_not);
  }

  // Embeds the group's current state, so that the page shows it before the stream begins.
  awaitable<std::string> page_of_now() {
    const json told = co_await node_.group();
    std::string now = json_text(told);
    for (std::size_t at = 0; (at = now.find('<', at)) != std::string::npos;) now.replace(at, 1, "\\u003c");
    std::string page = node_.page;
    constexpr std::string_view place = "null /* the group */";
    page.replace(page.find(place), place.size(), now);
    co_return page;
  }

  // A slow page skips events.
  awaitable<void> view(http_exchange& with) {
    if (viewers_ >= max_viewers_) co_return say(with, 503, "too many open pages");  // probes must find room
    with.headers["Content-Type"] = "text/event-stream";
    ++viewers_;
    try {
      co_await with.stream(std::string());
      if (!std::exchange(is_feeding_, true)) tasks_.spawn(feed());
      while (is_feeding_) {
        const std::error_code cancelled = co_await fed_.wait();
        if (cancelled || !is_feeding_) break;
        co_await with.stream(event_);
      }
    } catch (const std::system_error&) {  // NOLINT(bugprone-empty-catch): the page has gone
    }
    --viewers_;
    with.end_stream();
  }

  // Makes an event four times a second while a page is open, since lags change all the time. A failure ends the
  // streams, and the pages reconnect.
  awaitable<void> feed() {
    try {
      real::timer timer(env_);
      while (viewers_ > 0) {
        const json told = co_await node_.group();
        event_ = "data: " + json_text(told) + "\n\n";
        fed_.notify_all();
        timer.expires_after(250ms);
        if (co_await timer.wait()) break;
      }
    } catch (const std::exception&) {  // NOLINT(bugprone-empty-catch)
    }
    is_feeding_ = false;
    fed_.notify_all();
  }

  real::env& env_;
  const monitored node_;
  address local_;
  std::size_t max_viewers_ = 0;
  std::size_t viewers_ = 0;
  bool is_feeding_ = false;
  std::string event_;
  wait_list fed_;
  task_group tasks_;
  std::unique_ptr<http_listener> listener_;
};

http_server::http_server(real::env& env, monitored of, const address& where)
    : implementation_(std::make_unique<implementation>(env, std::move(of), where)) {}

http_server::~http_server() = default;

awaitable<void> http_server::close() { return implementation_->close(); }

const address& http_server::local_address() const { return implementation_->local_address(); }

}  // namespace lockstep::examples
