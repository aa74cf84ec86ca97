#include "prkdb/http/http_api.hpp"

#include "common/output.hpp"
#include "common/values.hpp"
#include "prkdb/node/node.hpp"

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

std::string error_json(const error& why) {
  nlohmann::ordered_json made{{"error", why.what()}};
  if (!why.leader().empty()) made["leader"] = why.leader();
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
      co_await route();
    } catch (const error& why) {
      if (why.kind() == fault::unauthorized) http_.headers["WWW-Authenticate"] = R"(Bearer realm="prkdb")";
      if (why.kind() == fault::unavailable) http_.headers["Retry-After"] = "1";
      if (!is_streaming_) respond(status_of(why.kind()), error_json(why));
    } catch (const examples::bad_request& why) {
      refuse(400, why.what());
    } catch (const std::exception& why) {
      if (!is_streaming_) refuse(500, why.what());  // a stream is cut off instead, so that it does not look whole
    }
  }

 private:
  awaitable<void> route() {
    const std::string path = http_.path();
    query_ = http_.query();
    constexpr std::string_view collections = "/collections/";
    if (path.starts_with(collections)) {
      const std::size_t slash = path.find('/', collections.size());
      collection_ = path.substr(collections.size(), slash - collections.size());
      if (slash == std::string::npos) return read(scan());
      key_ = path.substr(slash + 1);
      return http_.verb() == "PUT" || http_.verb() == "DELETE" ? write() : read(get(), "GET, HEAD, PUT, DELETE");
    }
    if (path == "/replication/changes") return read(changes());
    if (path == "/replication/stream") return read(stream());
    if (path == "/replication/snapshot") return read(snapshot());
    if (path == "/replication/health") return read(health());
    if (path == "/replication/state") return read(state());
    throw error(fault::unknown_collection, "no such path; see /collections/NAME and /replication/changes");
  }

  awaitable<void> read(awaitable<void> getting, const char* allowed = "GET, HEAD") {
    if (http_.verb() == "GET" || http_.verb() == "HEAD") co_return co_await std::move(getting);
    http_.headers["Allow"] = allowed;
    refuse(405, std::string("allowed: ") + allowed);
  }

  // --- the request ---

  /// A misspelled if_version must not make a write unconditional.
  void admit(right needed, std::initializer_list<std::string_view> parameters) const {
    const std::string given = http_.header("Authorization");
    const bool is_bearer = ::strncasecmp(given.c_str(), "Bearer ", 7) == 0;
    node_.config.access.require(needed, is_bearer ? given.substr(given.find_first_not_of(' ', 7)) : "");
    for (const auto& [name, value] : query_) {
      if (std::find(parameters.begin(), parameters.end(), name) != parameters.end()) continue;
      throw error(fault::invalid, fmt::format("unknown parameter '{}'; known: {}", name, fmt::join(parameters, ", ")));
    }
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
  [[nodiscard]] write_token since() const { return parameter("since", write_token::parse).value_or(beginning); }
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
    http_.headers["Prkdb-Staleness"] = fmt::format("{:.3f}", seconds_of(of.staleness));
  }
  void begin_stream(const char* type) {
    http_.headers["Content-Type"] = type;
    is_streaming_ = true;
  }

  // --- the paths ---

  awaitable<void> write() {
    admit(right::write, {"if_version"});
    if (!(http_.header("If-Match") + http_.header("If-None-Match")).empty())
      throw error(fault::invalid, "a condition is given as ?if_version=N");
    write_batch batch(1);
    batch[0] = {collection_, key_, std::nullopt, number("if_version", 0, UINT64_MAX)};
    if (http_.verb() == "PUT") batch[0].value = http_.body();
    const write_token written = co_await node_.write(batch);
    http_.headers["Prkdb-Position"] = written.text();
    respond(200,
            fmt::format(R"({{"token":"{}","version":{}}})", written.text(), written.at(node_.config.partition).index));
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

  awaitable<void> scan() {
    admit(right::read, {"from", "to", "limit", "wait", "max_staleness", "latest"});
    check_name("collection", collection_);
    const scan_request asked{collection_, query_["from"], query_["to"], {}, limit(), fresh()};
    const page found = co_await node_.scan(asked);
    tell_position(found);
    const json next = found.has_more ? json(split_storage_key(found.resume).second) : json();
    respond(200, fmt::format(R"({{"records":{},"next":{}}})", json_array(found.items), next.dump()));
  }

  awaitable<void> changes() {
    admit(right::read, {"since", "collection", "limit", "wait"});
    const changes_request asked{query_["collection"], since(), limit(), wait(duration(0))};
    const page found = co_await node_.changes(asked);
    tell_position(found);
    respond(200, fmt::format(R"({{"changes":{},"next":"{}","has_more":{}}})", json_array(found.items),
                             found.token.text(), found.has_more));
  }

  awaitable<void> stream() {
    admit(right::read, {"since", "collection"});
    changes_request asked{query_["collection"], token_in("Last-Event-ID", since()), 1000};
    const freshness reached{asked.since};
    co_await node_.be_fresh(reached);
    page found = co_await node_.changes(asked);
    begin_stream("text/event-stream");
    asked.wait = std::chrono::seconds(5);
    std::string last;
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
      last = fmt::format("event: {}\ndata: {}\n\n", needs_resync(why) ? "gone" : "unavailable", error_json(why));
    }
    co_await http_.stream(std::move(last));
    http_.end_stream();
  }

  awaitable<void> snapshot() {
    admit(right::read, {"wait", "max_staleness", "latest"});
    const freshness wanted = fresh();
    co_await node_.be_fresh(wanted);
    const auto all = node_.data.view_from(first_user_key);
    http_.headers["Prkdb-Position"] = node_.applied_token().text();
    const bool compresses = http_.accepts_zstd();
    if (compresses) http_.headers["Content-Encoding"] = "zstd";
    begin_stream("application/x-ndjson");
    for (bool has_more = true; has_more;) {
      std::string lines;
      for (std::string_view key, stored; lines.size() < page_bytes && all->next(key, stored);) {
        const item found = item::of(key, stored);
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
  std::map<std::string, std::string> query_;
  std::string collection_;
  std::string key_;
  bool is_streaming_ = false;
};

awaitable<void> answer_http(std::shared_ptr<node> at, std::shared_ptr<http_exchange> with) {
  api_request request(*at, *with);
  co_await request.answer();
}

}  // namespace

http_api::http_api(const database& of, const address& where) : requests_(of.node_->in.get_executor()) {
  of.node_->config.access.check_listener(where, is_encrypted(of.node_->in));
  const auto answer = [this, at = of.node_](std::shared_ptr<http_exchange> with) {
    requests_.spawn(answer_http(at, std::move(with)));
  };
  listener_ = http_listener::open(of.node_->in, where, answer, {.max_body_bytes = 4 * max_value_bytes});
  local_ = listener_->local;
}

awaitable<void> http_api::close() {
  listener_.reset();
  requests_.cancel();
  co_await requests_.join();
}

}  // namespace lockstep::prkdb
