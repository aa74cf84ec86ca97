#include "prkdb/http/http_api.hpp"

#include "kit/output.hpp"
#include "kit/values.hpp"
#include "prkdb/core/export_format.hpp"
#include "prkdb/node/neighbours.hpp"

#include <lockstep/async/first_failure.hpp>
#include <lockstep/flow/admission_queue.hpp>

#include <fmt/format.h>
#include <strings.h>

namespace lockstep::prkdb {
namespace {

std::uint16_t status_of(fault kind) {
  switch (kind) {
    case fault::invalid: return 400;
    case fault::unauthorized: return 401;
    case fault::forbidden: return 403;
    case fault::unknown_collection: return 404;
    case fault::version_mismatch:
    case fault::refused:
    case fault::other_history: return 409;
    case fault::gone: return 410;
    case fault::too_large: return 413;
    case fault::not_leader:
    case fault::wrong_partition: return 421;
    case fault::unavailable: return 503;
    case fault::outcome_unknown: return 504;
  }
  return 500;
}

std::string error_json(const error& why, const std::string& leader_url = {}) {
  nlohmann::ordered_json made{{"error", why.what()}};
  if (!why.leader().empty()) made["leader"] = why.leader();
  if (!leader_url.empty()) made["leader_url"] = leader_url;
  if (needs_resync(why)) made["snapshot"] = "/replication/snapshot";
  return examples::json_text(made);
}

std::string json_array(const std::vector<item>& items) {
  std::string made = "[";
  for (const item& each : items) made += (made.size() == 1 ? "" : ",") + each.line();
  return made + "]";
}

class api_request {
 public:
  api_request(node& at, http_exchange& with) : node_(at), http_(with) {}

  awaitable<void> answer() {
    try {
      co_await answer_or_refuse();
    } catch (const examples::bad_request& why) {
      refuse(400, why.what());
    } catch (const std::exception& why) {
      if (!is_streaming_) refuse(500, why.what());  // a stream is cut off instead, so that it does not look whole
    }
  }

  /// Cancels `work` when the client has left.
  awaitable<void> while_client_waits(awaitable<void> work) {
    first_failure failure;
    task_group both(node_.in.get_executor());
    both.spawn(work_and_cancel(std::move(work), failure, both));
    both.spawn(cancel_when_client_leaves(both));
    co_await both.join_passing_cancellation();
    failure.rethrow();
  }

 private:
  /// A stream notices by itself, when it sends.
  [[nodiscard]] bool is_abandoned() const { return !is_streaming_ && http_.has_client_left(); }

  static awaitable<void> work_and_cancel(awaitable<void> work, first_failure& failure, task_group& both) {
    co_await failure.of(std::move(work));
    both.cancel();
  }
  awaitable<void> cancel_when_client_leaves(task_group& both) {
    do {  // not at once: a client may close its sending half after its request
      co_await sleep_for(node_.in, std::chrono::seconds(2));
    } while (!is_abandoned());
    both.cancel();
  }

  awaitable<void> answer_or_refuse() {
    std::optional<error> why;
    try {
      path_ = http_.path();
      query_ = http_.query();
      if (node_.is_starting && path_ != "/replication/health" && path_ != "/replication/state")
        co_await wait_for_start();
      co_await route();
    } catch (const error& thrown) {
      why = thrown;
    }
    if (!why || is_streaming_) co_return;
    if (why->kind() == fault::not_leader) co_return co_await refer_to_leader(*why);
    if (why->kind() == fault::unauthorized) http_.headers["WWW-Authenticate"] = R"(Bearer realm="prkdb")";
    if (why->kind() == fault::unavailable) http_.headers["Retry-After"] = "1";
    // An EventSource reconnects after a stream that has ended, and never after an error's status.
    if (why->kind() == fault::unavailable && path_ == "/replication/stream" &&
        http_.header("Accept").find("text/event-stream") != std::string::npos) {
      co_return co_await end_events(*why);
    }
    respond(status_of(why->kind()), error_json(*why));
  }

  awaitable<void> wait_for_start() {
    const time_point deadline = node_.in.now() + std::chrono::minutes(1);
    while (node_.is_starting && node_.in.now() < deadline) co_await sleep_for(node_.in, std::chrono::milliseconds(50));
  }

  /// 307 only on request: a client that follows no redirect, such as `curl -f`, would take it for a success.
  awaitable<void> refer_to_leader(const error& why) {
    std::string url = co_await http_url_of_leader(node_, why.leader());
    const bool redirects = !url.empty() && number("redirect", 0, 1) == 1;
    if (!url.empty()) http_.headers["Location"] = url + http_.target();
    respond(redirects ? 307 : 421, error_json(why, url));
  }

  awaitable<void> route() {
    if (path_ == "/collections" || path_ == "/collections/") return read(list());
    if (path_ == "/batch") return http_.verb() == "POST" ? write_all() : refuse_verb("POST");
    constexpr std::string_view collections = "/collections/";
    if (path_.starts_with(collections)) {
      const std::size_t slash = path_.find('/', collections.size());
      collection_ = path_.substr(collections.size(), slash - collections.size());
      if (slash == std::string::npos) return read(scan());
      key_ = path_.substr(slash + 1);
      return http_.verb() == "PUT" || http_.verb() == "DELETE" ? write() : read(get(), "GET, HEAD, PUT, DELETE");
    }
    if (path_ == "/replication/changes") return read(changes());
    if (path_ == "/replication/stream") return read(stream());
    if (path_ == "/replication/snapshot") return read(snapshot());
    if (path_ == "/replication/health") return read(health());
    if (path_ == "/replication/state") return read(state());
    throw error(fault::unknown_collection, "no such path; see /collections/NAME and /replication/changes");
  }

  awaitable<void> read(awaitable<void> getting, const char* allowed = "GET, HEAD") {
    return http_.verb() == "GET" || http_.verb() == "HEAD" ? std::move(getting) : refuse_verb(allowed);
  }
  awaitable<void> refuse_verb(const char* allowed) {
    http_.headers["Allow"] = allowed;
    co_return refuse(405, std::string("allowed: ") + allowed);
  }

  // --- the request ---

  /// A misspelled if_version must not make a write unconditional.
  void admit(right needed, std::initializer_list<std::string_view> parameters) const {
    const std::string given = http_.header("Authorization");
    const bool is_bearer = ::strncasecmp(given.c_str(), "Bearer ", 7) == 0;
    node_.config.access.require(needed, is_bearer ? given.substr(given.find_first_not_of(' ', 7)) : "");
    for (const auto& [name, value] : query_) {
      if (name == "redirect" || std::find(parameters.begin(), parameters.end(), name) != parameters.end()) continue;
      throw error(fault::invalid, fmt::format("unknown parameter '{}'; known: {}", name, fmt::join(parameters, ", ")));
    }
    (void)number("redirect", 0, 1);
  }

  template <class Parse>
  auto parameter(const char* name, Parse parse) const -> std::optional<decltype(parse(""))> {
    try {
      if (query_.contains(name)) return parse(query_.at(name));
      return std::nullopt;
    } catch (const std::exception& why) {
      throw error(fault::invalid, std::string(name) + ": " + why.what());
    }
  }
  [[nodiscard]] std::optional<std::uint64_t> number(const char* name, std::uint64_t least, std::uint64_t most) const {
    return parameter(name, [=](std::string_view text) { return examples::parse_number(text, least, most); });
  }
  [[nodiscard]] std::uint32_t limit() const {
    return static_cast<std::uint32_t>(number("limit", 1, 10'000).value_or(changes_per_request));
  }
  [[nodiscard]] duration wait(duration by_default) const {
    return std::min<duration>(parameter("wait", examples::parse_duration).value_or(by_default),
                              std::chrono::minutes(5));
  }
  [[nodiscard]] write_token token_in(const char* header, const write_token& otherwise) const {
    const std::string given = http_.header(header);
    return given.empty() ? otherwise : write_token::parse(given);
  }
  awaitable<write_token> since() {
    const auto given = query_.find("since");
    if (given != query_.end() && given->second == "now") co_return co_await node_.current_token();
    co_return parameter("since", write_token::parse).value_or(beginning);
  }
  [[nodiscard]] freshness fresh() const {
    return {token_in("Prkdb-After", beginning), wait(freshness().wait),
            parameter("max_staleness", examples::parse_duration), number("latest", 0, 1) == 1};
  }

  // --- the answer ---

  void respond(std::uint16_t status, std::string content) {
    if (!content.ends_with('\n')) content += '\n';
    if (content.size() >= compress_from_bytes && http_.accepts_zstd()) {
      http_.headers["Content-Encoding"] = "zstd";
      content = compress(content);
    }
    http_.respond(status, std::move(content));
  }
  void refuse(std::uint16_t status, const std::string& why) { respond(status, error_json(error(fault::invalid, why))); }
  void tell_position(const page& of) {
    http_.headers["Prkdb-Position"] = of.token.text();
    http_.headers["Prkdb-Staleness"] =
        of.staleness == unknown_staleness ? "Infinity" : fmt::format("{:.3f}", seconds_of(of.staleness));
  }
  void begin_stream(const char* type) {
    http_.headers["Content-Type"] = type;
    is_streaming_ = true;
  }

  awaitable<void> end_events(const error& why) {
    begin_stream("text/event-stream");
    std::string last =
        fmt::format("event: {}\ndata: {}\n\n", needs_resync(why) ? "gone" : "unavailable", error_json(why));
    co_await http_.stream(std::move(last));
    http_.end_stream();
  }

  // --- the paths ---

  awaitable<void> write() {
    admit(right::write, {"if_version"});
    if (!(http_.header("If-Match") + http_.header("If-None-Match")).empty())
      throw error(fault::invalid, "a condition is given as ?if_version=N");
    write_batch batch(1);
    batch[0] = {collection_, key_, std::nullopt, number("if_version", 0, UINT64_MAX)};
    if (http_.verb() == "PUT") batch[0].value = http_.body();
    co_await commit(batch);
  }

  awaitable<void> write_all() {
    admit(right::write, {});
    write_batch batch;
    export_reader lines;
    for (std::string_view rest = http_.body(); !rest.empty() && batch.size() <= max_batch_changes;) {
      const std::string_view line = rest.substr(0, rest.find('\n'));
      rest.remove_prefix(std::min(line.size() + 1, rest.size()));
      if (std::optional<write_op> one = lines.take(line)) batch.push_back(std::move(*one));
    }
    if (!batch.empty() && batch.size() <= max_batch_changes) lines.finish();
    co_await commit(batch);
  }

  // A request states no limit. So a burst of bounded size waits for its turn for as long as its clients do.
  awaitable<void> commit(const write_batch& batch) {
    constexpr std::size_t most_late_bytes = 32 << 20, request_bytes = 16 << 10;
    const std::size_t bytes = request_bytes + http_.body().size();
    try {
      co_return co_await commit_by(batch, node_.request_deadline());
    } catch (const error& why) {
      const bool may_wait = node_.late_http_bytes + bytes <= most_late_bytes && !is_abandoned();
      const bool is_overloaded = lockstep::detail::cause_in(why.what()) == lockstep::detail::refusal_cause::overloaded;
      if (!is_overloaded || !may_wait || !node_.makes_progress()) throw;
    }
    node_.late_http_bytes += bytes;
    first_failure failure;
    co_await failure.of(while_client_waits(commit_by(batch, time_point::max())));
    node_.late_http_bytes -= bytes;
    failure.rethrow();
  }

  awaitable<void> commit_by(const write_batch& batch, time_point deadline) {
    const write_token written = co_await node_.write(batch, writer::of(this, deadline));
    http_.headers["Prkdb-Position"] = written.text();
    respond(200, fmt::format(R"({{"token":"{}","version":{}}})", written.text(), node_.version_of(written)));
  }

  awaitable<void> get() {
    admit(right::read, {"wait", "max_staleness", "latest"});
    const freshness wanted = fresh();
    const page found = co_await node_.get(collection_, key_, wanted);
    tell_position(found);
    if (found.items.empty()) co_return refuse(404, collection_ + " " + key_ + " does not exist");
    http_.headers["Prkdb-Version"] = std::to_string(found.items[0].version);
    respond(200, one_line(found.items[0].value));
  }

  awaitable<void> list() {
    admit(right::read, {"wait", "max_staleness", "latest"});
    const freshness wanted = fresh();
    const std::vector<std::string> names = co_await node_.collections(wanted);
    respond(200, examples::json_text({{"collections", names}}));
  }

  awaitable<void> scan() {
    admit(right::read, {"from", "to", "prefix", "limit", "wait", "max_staleness", "latest"});
    check_name("collection", collection_);
    scan_request asked{collection_, query_["from"], query_["to"], {}, limit(), fresh()};
    asked.keep_to_prefix(query_["prefix"]);
    const page found = co_await node_.scan(asked);
    tell_position(found);
    const json next = found.has_more ? json(split_storage_key(found.resume).second) : json();
    respond(200, fmt::format(R"({{"records":{},"next":{}}})", json_array(found.items), next.dump()));
  }

  awaitable<void> changes() {
    admit(right::read, {"since", "collection", "limit", "wait"});
    const write_token after = co_await since();
    const changes_request asked{query_["collection"], after, limit(), wait(duration(0))};
    const page found = co_await node_.changes(asked);
    tell_position(found);
    respond(200, fmt::format(R"({{"changes":{},"next":"{}","has_more":{}}})", json_array(found.items),
                             found.token.text(), found.has_more));
  }

  awaitable<void> stream() {
    admit(right::read, {"since", "collection"});
    const write_token after = co_await since();
    changes_request asked{query_["collection"], token_in("Last-Event-ID", after), 1000};
    const freshness reached{asked.since};
    co_await node_.be_fresh(reached);
    page found = co_await node_.changes(asked);
    begin_stream("text/event-stream");
    asked.wait = std::chrono::seconds(5);
    std::optional<error> ending;
    try {
      for (;;) {
        std::string events;
        for (const item& each : found.items) events += "id: " + each.token.text() + "\ndata: " + each.line() + "\n\n";
        if (events.empty()) events = "id: " + found.token.text() + "\n\n";  // also shows whether the client is there
        co_await http_.stream(std::move(events));
        asked.since = found.token;
        found = co_await node_.changes(asked);
      }
    } catch (const error& why) {
      ending = why;
    }
    co_await end_events(*ending);
  }

  awaitable<void> snapshot() {
    admit(right::read, {"wait", "max_staleness", "latest"});
    const freshness wanted = fresh();
    co_await node_.be_fresh(wanted);
    const auto all = node_.data.view_from(first_user_key);
    const version_eras versions = node_.data.eras();
    http_.headers["Prkdb-Position"] = node_.applied_token().text();
    const bool compresses = http_.accepts_zstd();
    if (compresses) http_.headers["Content-Encoding"] = "zstd";
    begin_stream("application/x-ndjson");
    for (bool has_more = true; has_more;) {
      std::string lines;
      for (std::string_view key, stored; lines.size() < page_bytes && all->next(key, stored);) {
        item found = item::of(key, stored);
        found.version = versions.of(found.version);
        if (!found.value.empty()) lines += found.line() + "\n";
      }
      has_more = lines.size() >= page_bytes;
      if (compresses) lines = compress(lines);
      co_await http_.stream(std::move(lines));
    }
    http_.end_stream();
  }

  awaitable<void> health() {
    const node_status now = node_.status();
    co_return respond(now.health.healthy ? 200 : 503, examples::json_text(now.health_json()));
  }
  awaitable<void> state() { co_return respond(200, examples::json_text(node_.status().state_json())); }

  node& node_;
  http_exchange& http_;
  std::string path_;
  std::map<std::string, std::string> query_;
  std::string collection_;
  std::string key_;
  bool is_streaming_ = false;
};

awaitable<void> answer_http(std::shared_ptr<node> at, std::shared_ptr<http_exchange> with) {
  api_request request(*at, *with);
  const bool may_wait_long = with->verb() == "GET" && with->target().find("wait=") != std::string::npos;
  if (!may_wait_long) co_return co_await request.answer();
  co_await request.while_client_waits(request.answer());
}

}  // namespace

http_api::http_api(const database& of, const address& where) : requests_(of.node_->in.get_executor()) {
  of.node_->config.access.check_listener(where, is_encrypted(of.node_->in));
  const auto answer = [this, at = of.node_](std::shared_ptr<http_exchange> with) {
    requests_.spawn(answer_http(at, std::move(with)));
  };
  listener_ = http_listener::open(of.node_->in, where, answer, {.max_body_bytes = 4 * max_value_bytes});
  local_ = listener_->local;
  of.node_->http_address = local_.to_string();
}

awaitable<void> http_api::close() {
  listener_.reset();
  requests_.cancel();
  co_await requests_.join();
}

}  // namespace lockstep::prkdb
