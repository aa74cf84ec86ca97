// RESTinio parses requests and writes responses, on connections that lockstep accepts. RESTinio's own acceptor stops
// for good at its first error, and leaves its sockets to child programs. The classes of restinio::impl that take its
// place here are the same in versions 0.6.16 and 0.7.9.
#include "lockstep/http/listener.hpp"

#include "lockstep/http/visit.hpp"

#include <lockstep/async/wait_list.hpp>
#include <lockstep/base/detail/os/sockets.hpp>
#include <lockstep/env/detail/listen_error.hpp>

#if defined(LOCKSTEP_USE_BOOST_ASIO) && !defined(RESTINIO_USE_BOOST_ASIO)
#define RESTINIO_USE_BOOST_ASIO
#endif

// RESTinio 0.6 does not compile once its copy of expected-lite stands for C++23's std::expected.
#if __has_include(<restinio/third_party/expected-lite/expected.hpp>) && !defined(nsel_CONFIG_SELECT_EXPECTED)
#define nsel_CONFIG_SELECT_EXPECTED nsel_EXPECTED_NONSTD  // NOLINT(readability-identifier-naming)
#endif

#include <poll.h>
#include <strings.h>
#include <sys/socket.h>
#include LOCKSTEP_ASIO(asio/co_spawn.hpp)
#include LOCKSTEP_ASIO(asio/detached.hpp)
#include <restinio/helpers/http_field_parsers/accept-encoding.hpp>
#include <restinio/http_server.hpp>
#include <restinio/uri_helpers.hpp>

namespace lockstep::detail::http {
namespace {

using namespace std::chrono_literals;
using visit = http_visit;
using url_rules = restinio::parse_query_traits::relaxed;

restinio::http_status_line_t status_line(std::uint16_t status) {
  using namespace restinio;
  for (const http_status_line_t& each :
       {status_ok(), status_temporary_redirect(), status_bad_request(), status_unauthorized(), status_forbidden(),
        status_not_found(), status_method_not_allowed(), status_conflict(), status_gone(), status_payload_too_large(),
        status_request_header_fields_too_large(), http_status_line_t(http_status_code_t(421), "Misdirected Request"),
        status_internal_server_error(), status_service_unavailable(), status_gateway_time_out()}) {
    if (each.status_code().raw_code() == status) return each;
  }
  return {http_status_code_t(status), ""};
}

class restinio_exchange final : public http_exchange {
 public:
  restinio_exchange(restinio::request_handle_t asked, const std::shared_ptr<visit>& in)
      : asked_(std::move(asked)), visit_(in), upload_(in->upload.take()) {}

  [[nodiscard]] std::string_view verb() const override { return asked_->header().method().c_str(); }
  [[nodiscard]] const std::string& target() const override { return asked_->header().request_target(); }
  [[nodiscard]] const std::string& body() const override { return asked_->body(); }
  [[nodiscard]] std::string header(std::string_view name) const override {
    const std::string value = asked_->header().get_field_or(name, "");
    return value.substr(0, value.find_last_not_of(" \t") + 1);
  }

  [[nodiscard]] bool has_client_left() const override {
    const std::shared_ptr<visit> open = visit_.lock();
    pollfd watched{open ? open->socket : -1, os::poll_peer_closed, 0};
    return !open || ::poll(&watched, 1, 0) > 0;
  }

  [[nodiscard]] std::string path() const override {
    std::string given;
    for (const char each : asked_->header().path())
      given += each == '+' ? "%2B" : std::string(1, each);  // a space only in queries
    const auto decoded = restinio::utils::try_unescape_percent_encoding<url_rules>(given);
    if (!decoded) throw bad_request("the path is not percent-encoded UTF-8");
    return *decoded;
  }

  [[nodiscard]] std::map<std::string, std::string> query() const override {
    const auto parsed = restinio::try_parse_query<url_rules>(asked_->header().query());
    if (!parsed || parsed->tag()) throw bad_request("the query is not percent-encoded NAME=VALUE pairs");
    std::map<std::string, std::string> all;
    for (const auto& [name, value] : *parsed) {
      if (!all.emplace(name, value).second) throw bad_request(std::string(name) + " is given twice");
    }
    return all;
  }

  [[nodiscard]] bool accepts_zstd() const override {
    const auto parsed = restinio::http_field_parsers::accept_encoding_value_t::try_parse(header("Accept-Encoding"));
    return parsed && std::any_of(parsed->codings.begin(), parsed->codings.end(), [](const auto& each) {
             return each.content_coding == "zstd" && each.weight.as_uint() != 0;
           });
  }

  void respond(std::uint16_t status, std::string content) override {
    if (const std::shared_ptr<visit> open = visit_.lock()) {
      if (verb() == "GET" && !open->response.has_room_for(content.size())) {
        status = 503;
        headers = {{"Content-Type", "application/json"}, {"Retry-After", "1"}};
        content = R"({"error":"overloaded: too many answers wait for slow clients"})"
                  "\n";
      }
      if (verb() != "HEAD") open->on_response(content.size());
    }
    auto answer = begin<restinio::user_controlled_output_t>(status);
    answer.set_content_length(content.size());
    if (verb() != "HEAD") answer.set_body(std::move(content));
    answer.done();
  }

  awaitable<void> stream(std::string part) override {
    struct outcome {
      explicit outcome(const asio::any_io_executor& on) : known(on) {}
      wait_list known;
      std::optional<error_code> error;
    };
    headers["X-Accel-Buffering"] = "no";  // nginx would hold the parts back
    if (verb() == "HEAD") {
      end_stream();
      throw system_error(asio::error::eof);
    }
    const auto executor = co_await this_coro::executor;
    const auto sent = std::make_shared<outcome>(executor);
    send(std::move(part), [waiting = std::weak_ptr(sent)](const error_code& ec) {
      const auto told = waiting.lock();
      if (!told) return;
      told->error = ec;
      told->known.notify_all();
    });
    while (!sent->error) (void)co_await sent->known.wait();
    if (*sent->error) throw system_error(*sent->error);
  }

  void end_stream() override {
    if (takes_chunks()) {
      chunks().done();
    } else {
      send_unframed({}, restinio::response_parts_attr_t::final_parts, {});
    }
  }

 private:
  template <class Output>
  restinio::response_builder_t<Output> begin(std::uint16_t status) {
    auto answer = asked_->create_response<Output>(status_line(status));
    for (const auto& [name, value] : headers) answer.append_header(name, value);
    return answer;
  }

  [[nodiscard]] bool takes_chunks() const { return verb() != "HEAD" && asked_->header().http_minor() >= 1; }

  restinio::response_builder_t<restinio::chunked_output_t>& chunks() {
    if (!chunks_) chunks_.emplace(begin<restinio::chunked_output_t>(200));
    return *chunks_;
  }

  void send(std::string part, restinio::write_status_cb_t sent) {
    if (takes_chunks()) {
      chunks().append_chunk(std::move(part)).flush(std::move(sent));
    } else {
      send_unframed(std::move(part), restinio::response_parts_attr_t::not_final_parts, std::move(sent));
    }
  }

  // HTTP/1.0 has no chunks: the end of the connection ends the content. RESTinio's builders have no such form.
  void send_unframed(std::string part, restinio::response_parts_attr_t which, restinio::write_status_cb_t sent) {
    if (!std::exchange(has_sent_head_, true)) {
      restinio::http_response_header_t head(status_line(200));
      for (const auto& [name, value] : headers) head.set_field(name, value);
      part.insert(0, restinio::impl::create_header_string(
                         head, restinio::impl::content_length_field_presence_t::skip_content_length));
    }
    restinio::writable_items_container_t items;
    items.emplace_back(std::move(part));
    restinio::write_group_t group(std::move(items));
    if (sent) group.after_write_notificator(std::move(sent));
    restinio::impl::access_req_connection(*asked_)->write_response_parts(
        asked_->request_id(), {which, restinio::response_connection_attr_t::connection_close}, std::move(group));
  }

  const restinio::request_handle_t asked_;
  const std::weak_ptr<visit> visit_;
  const byte_share upload_;
  std::optional<restinio::response_builder_t<restinio::chunked_output_t>> chunks_;
  bool has_sent_head_ = false;
};

/// Whether the client whose request is being parsed waits for "100 Continue" (RFC 9110, 10.1.1). The parser's callback
/// cannot reach its connection. But before any other connection runs, RESTinio reads on, hands the request over, or
/// closes.
thread_local bool owes_continue = false;
/// Likewise, the status for a request that is malformed or has passed a limit. RESTinio would close without a word.
thread_local std::uint16_t owes_refusal = 0;
/// Likewise, the bytes of content that the parser has just taken.
thread_local std::size_t parsed_bytes = 0;
/// The connection whose read is being parsed. Null for a pipelined request that was in the buffer already.
thread_local visit* reading = nullptr;

/// Reads on after the answer, because closing with unread bytes would reset the connection, and destroy the answer.
/// The listener ends it when `in` has no time left.
awaitable<void> refuse_and_close(real::stream over, std::shared_ptr<visit> in, std::uint16_t status) {
  in->time_left = 5s;
  in->upload.set(0);
  const std::string reason = status_line(status).reason_phrase();
  const std::string content =
      R"({"error":")" + (status == 503 ? "overloaded: too many uploads are under way; nothing was changed" : reason) +
      "\"}\n";
  std::string bytes =
      "HTTP/1.1 " + std::to_string(status) + " " + reason + (status == 503 ? "\r\nRetry-After: 1" : "") +
      "\r\nContent-Type: application/json\r\nConnection: close\r\nContent-Length: " + std::to_string(content.size()) +
      "\r\n\r\n" + content;
  co_await asio::async_write(over, asio::buffer(bytes), use_awaitable);
  error_code ignored;
  over.shutdown_send(ignored);
  for (bytes.resize(64 << 10); in->time_left > 0s;) co_await over.async_read_some(asio::buffer(bytes), use_awaitable);
}

/// A stream, in the form that RESTinio expects of a socket.
class http_socket {
 public:
  using executor_type = real::stream::executor_type;

  /// `place` is released when the stream closes.
  http_socket(real::stream over, std::shared_ptr<visit> place, duration read_timeout)
      : stream_(std::move(over)), place_(std::move(place)), read_timeout_(read_timeout) {}

  template <class Handler>
  void async_read_some(asio::mutable_buffer into, Handler handler) {
    const duration earned = std::chrono::milliseconds(std::exchange(parsed_bytes, 0));
    if (place_) place_->time_left = std::min(read_timeout_, place_->time_left.value_or(read_timeout_) + earned);
    if (!std::exchange(owes_continue, false)) return read(into, std::move(handler));
    // No response is under way, since requests are taken one at a time. The handler keeps this object alive.
    constexpr std::string_view go_on = "HTTP/1.1 100 Continue\r\n\r\n";
    asio::async_write(stream_, asio::buffer(go_on.data(), go_on.size()),
                      [this, into, handler = std::move(handler)](error_code, std::size_t) mutable {
                        read(into, std::move(handler));
                      });
  }
  template <class Buffers, class Handler>
  void async_write_some(const Buffers& from, Handler&& handler) {
    if (place_) place_->write_time_left = 2 * read_timeout_;
    stream_.async_write_some(from,
                             [this, next = std::forward<Handler>(handler)](error_code ec, std::size_t size) mutable {
                               if (place_) place_->on_written(size);
                               next(ec, size);
                             });
  }

  executor_type get_executor() { return stream_.get_executor(); }
  [[nodiscard]] bool is_open() const { return place_ != nullptr; }
  void cancel(error_code& ec) { stream_.lowest_layer().cancel(ec); }
  void shutdown(asio::socket_base::shutdown_type what, error_code& ec) {
    if (owes_refusal == 0) stream_.lowest_layer().shutdown(what, ec);
  }
  void close() {
    owes_continue = false;
    parsed_bytes = 0;
    const std::uint16_t status = std::exchange(owes_refusal, 0);
    if (status != 0 && place_) {
      const executor_type on = get_executor();
      asio::co_spawn(on, refuse_and_close(std::move(stream_), place_, status), asio::detached);
    } else {
      stream_.close();
    }
    place_.reset();
  }

  // The first read shakes hands, so that its timeout covers both.
  template <class Connection, class Start, class Fail>
  friend void prepare_connection_and_start_read(http_socket& /*of*/, Connection& /*in*/, Start start, Fail /*fail*/) {
    start();
  }
  friend restinio::impl::tls_socket_t* make_tls_socket_pointer_for_state_listener(http_socket& /*of*/) noexcept {
    return nullptr;
  }

 private:
  template <class Handler>
  void read(asio::mutable_buffer into, Handler parse) {
    stream_.async_read_some(into, [this, parse = std::move(parse)](error_code ec, std::size_t size) mutable {
      owes_refusal = ec ? 0 : 400;  // if the parser closes the connection
      const std::shared_ptr<visit> open = place_;
      reading = open.get();
      parse(ec, size);
      reading = nullptr;
      owes_refusal = 0;
    });
  }

  real::stream stream_;
  std::shared_ptr<visit> place_;
  duration read_timeout_;
};

struct traits : restinio::default_single_thread_traits_t {
  using stream_socket_t = http_socket;
};
using connection_settings = restinio::impl::connection_settings_t<traits>;

int refusing_with(std::uint16_t status, int result) {
  if (result < 0) owes_refusal = status;
  return result;
}

/// Content of an announced length is admitted whole, so only a chunked upload can be refused halfway.
int admit_content(const void* context, int result) {
  if (result < 0) return refusing_with(413, result);
  const std::size_t bytes = static_cast<const restinio::impl::http_parser_ctx_t*>(context)->m_body.capacity();
  return !reading || reading->upload.try_grow_to(bytes) ? result : refusing_with(503, -1);
}

auto parser_settings() {
  static const auto usual = restinio::impl::create_parser_settings<traits::http_methods_mapper_t>();
  auto made = usual;
  made.on_headers_complete = [](auto* parser) {
    auto& head = static_cast<restinio::impl::http_parser_ctx_t*>(parser->data)->m_header;
    head.http_minor(parser->http_minor);  // RESTinio leaves it at 1
    owes_continue =
        parser->http_minor >= 1 && ::strncasecmp(head.get_field_or("Expect", "").c_str(), "100-continue", 12) == 0;
    return admit_content(parser->data, usual.on_headers_complete(parser));
  };
  made.on_header_field = [](auto* parser, const char* at, std::size_t size) {
    return refusing_with(431, usual.on_header_field(parser, at, size));
  };
  made.on_header_value = [](auto* parser, const char* at, std::size_t size) {
    return refusing_with(431, usual.on_header_value(parser, at, size));
  };
  made.on_body = [](auto* parser, const char* at, std::size_t size) {
    parsed_bytes += size;
    return admit_content(parser->data, usual.on_body(parser, at, size));
  };
  return made;
}

/// Accepts connections. Its coroutine owns it.
class doorway : public std::enable_shared_from_this<doorway> {
 public:
  doorway(real::env& in, real::acceptor listening, http_listener::handler answer, std::size_t max_connections,
          duration read_timeout)
      : acceptor_(std::move(listening)),
        answer_(std::move(answer)),
        max_connections_(max_connections),
        read_timeout_(read_timeout),
        pause_(in),
        tick_(in) {}

  /// RESTinio's own timeouts would also end a transfer that flows.
  static awaitable<void> end_silent_visits(std::shared_ptr<doorway> self) {
    const duration period = std::min<duration>(1s, self->read_timeout_ / 4);
    while (self->answer_) {
      self->tick_.expires_after(period);
      (void)co_await self->tick_.wait();
      for (const auto& [id, each] : self->visits_) {
        const std::shared_ptr<visit> open = each.lock();
        std::optional<duration>& left = open->write_time_left ? open->write_time_left : open->time_left;
        if (!left) continue;
        *left -= period;
        if (*left < 0s || (!self->answer_ && open->time_left)) ::shutdown(open->socket, SHUT_RDWR);
      }
    }
  }

  static awaitable<void> accept_all(std::shared_ptr<doorway> self, std::shared_ptr<connection_settings> settings) {
    while (self->answer_) {
      const bool is_full = self->visits_.size() >= self->max_connections_;
      if (!is_full) {
        const bool has_accepted = co_await self->accept_one(settings);
        if (has_accepted || !self->answer_) continue;
      }
      self->pause_.expires_after(is_full ? duration(1h) : duration(100ms));
      (void)co_await self->pause_.wait();
    }
  }

  std::shared_ptr<connection_settings> settings(asio::io_context& io, const http_options& options) {
    restinio::server_settings_t<traits> made;
    made.buffer_size(std::clamp<std::size_t>(options.max_body_bytes, 4 << 10, 64 << 10))
        .read_next_http_message_timelimit(24h)
        .handle_request_timeout(10min)
        .write_http_response_timelimit(24h)
        .incoming_http_msg_limits(restinio::incoming_http_msg_limits_t()
                                      .max_url_size(80 << 10)
                                      .max_field_count(128)
                                      .max_field_name_size(1 << 10)
                                      .max_field_value_size(32 << 10)
                                      .max_body_size(options.max_body_bytes))
        .request_handler([of = weak_from_this()](const restinio::request_handle_t& asked) {
          owes_continue = false;
          owes_refusal = 0;
          parsed_bytes = 0;
          const auto self = of.lock();
          if (!self || !self->answer_) return asked->create_response(status_line(503)).connection_close().done();
          reading = nullptr;
          const std::shared_ptr<visit> in = self->visits_.at(asked->connection_id()).lock();
          in->time_left.reset();
          self->answer_(std::make_shared<restinio_exchange>(asked, in));
          return restinio::request_accepted();
        });
    return std::make_shared<connection_settings>(made, parser_settings(), made.timer_factory()->create(io));
  }

  void close() {
    answer_ = nullptr;
    acceptor_.close();
    pause_.cancel();
    tick_.cancel();
  }

 private:
  /// A failure, such as a lack of descriptors, passes.
  awaitable<bool> accept_one(const std::shared_ptr<connection_settings>& settings) {
    try {
      real::stream accepted = co_await acceptor_.accept();
      serve(std::move(accepted), settings);
    } catch (const std::exception&) {
      co_return false;
    }
    co_return true;
  }

  void serve(real::stream accepted, const std::shared_ptr<connection_settings>& settings) {
    using connection = restinio::impl::connection_t<traits>;
    const restinio::connection_id_t id = ++connections_;
    const auto leave = [id, of = weak_from_this()](const visit* ended) {
      delete ended;
      const auto self = of.lock();
      if (self && self->visits_.size() >= self->max_connections_) self->pause_.cancel();
      if (self) self->visits_.erase(id);
    };
    std::shared_ptr<visit> place(new visit{accepted.native_handle(), byte_share(uploads_), byte_share(responses_)},
                                 leave);
    visits_[id] = place;
    std::make_shared<connection>(id, http_socket(std::move(accepted), std::move(place), read_timeout_), settings,
                                 restinio::endpoint_t(), connection::lifetime_monitor_t(nullptr))
        ->init();
  }

  real::acceptor acceptor_;
  http_listener::handler answer_;  // null once it is closed
  const std::size_t max_connections_;
  const duration read_timeout_;
  std::map<restinio::connection_id_t, std::weak_ptr<visit>> visits_;
  const std::shared_ptr<std::size_t> uploads_ = std::make_shared<std::size_t>();
  const std::shared_ptr<std::size_t> responses_ = std::make_shared<std::size_t>();
  real::timer pause_;
  real::timer tick_;
  restinio::connection_id_t connections_ = 0;
};

class restinio_listener final : public http_listener {
 public:
  restinio_listener(real::env& in, real::acceptor listening, handler answer, const http_options& options) {
    local = listening.local_address();
    max_connections = std::max<std::size_t>(1, std::min(options.max_connections, real::descriptor_limit() / 4));
    if (!options.encrypts) listening.encrypt(nullptr);
    const auto made =
        std::make_shared<doorway>(in, std::move(listening), std::move(answer), max_connections, options.read_timeout);
    auto& io = static_cast<asio::io_context&>(in.get_executor().context());
    asio::co_spawn(in.get_executor(), doorway::accept_all(made, made->settings(io, options)), asio::detached);
    asio::co_spawn(in.get_executor(), doorway::end_silent_visits(made), asio::detached);
    doorway_ = made;
  }
  ~restinio_listener() override {
    if (const auto open = doorway_.lock()) open->close();
  }

 private:
  std::weak_ptr<doorway> doorway_;
};

}  // namespace

std::unique_ptr<http_listener> http_listener::open(real::env& in, const address& where, handler answer,
                                                   const http_options& options) {
  error_code ec;
  real::acceptor listening = in.listen(where, ec);
  if (ec) throw_listen_error(where, ec);
  return std::make_unique<restinio_listener>(in, std::move(listening), std::move(answer), options);
}

}  // namespace lockstep::detail::http
