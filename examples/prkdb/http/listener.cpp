#include "prkdb/core/document.hpp"
#include "prkdb/core/error.hpp"
#include "prkdb/http/exchange.hpp"

#include <lockstep/async/wait_list.hpp>
#include <lockstep/tls.hpp>

#include <restinio/helpers/http_field_parsers/accept-encoding.hpp>
#include <restinio/http_server.hpp>
#include <restinio/tls.hpp>
#include <restinio/uri_helpers.hpp>

namespace lockstep::prkdb {
namespace {

using url_rules = restinio::parse_query_traits::relaxed;

class restinio_exchange final : public http_exchange {
 public:
  explicit restinio_exchange(restinio::request_handle_t asked) : asked_(std::move(asked)) {}

  [[nodiscard]] std::string_view verb() const override { return asked_->header().method().c_str(); }
  [[nodiscard]] const std::string& body() const override { return asked_->body(); }
  [[nodiscard]] std::string header(std::string_view name) const override {
    return asked_->header().get_field_or(name, "");
  }

  [[nodiscard]] std::string path() const override {
    std::string given;
    for (const char each : asked_->header().path())
      given += each == '+' ? "%2B" : std::string(1, each);  // a space only in queries
    const auto decoded = restinio::utils::try_unescape_percent_encoding<url_rules>(given);
    if (!decoded) throw error(fault::invalid, "the path is not percent-encoded UTF-8");
    return *decoded;
  }

  [[nodiscard]] std::map<std::string, std::string> query() const override {
    const auto parsed = restinio::try_parse_query<url_rules>(asked_->header().query());
    if (!parsed || parsed->tag()) throw error(fault::invalid, "the query is not percent-encoded NAME=VALUE pairs");
    std::map<std::string, std::string> all;
    for (const auto& [name, value] : *parsed) {
      if (!all.emplace(name, value).second) throw error(fault::invalid, std::string(name) + " is given twice");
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
    auto answer = begin<restinio::user_controlled_output_t>(status);
    answer.set_content_length(content.size());
    if (verb() != "HEAD") answer.set_body(std::move(content));
    answer.done();
  }

  awaitable<void> stream(std::string part) override {
    struct outcome {
      explicit outcome(const asio::any_io_executor& on) : known(on) {}
      wait_list known;
      std::optional<std::error_code> error;
    };
    const auto executor = co_await this_coro::executor;
    const auto sent = std::make_shared<outcome>(executor);
    if (!chunks_) chunks_.emplace(begin<restinio::chunked_output_t>(200));
    chunks_->append_chunk(std::move(part));
    chunks_->flush([waiting = std::weak_ptr(sent)](const std::error_code& ec) {
      const auto told = waiting.lock();
      if (!told) return;
      told->error = ec;
      told->known.notify_all();
    });
    while (!sent->error) (void)co_await sent->known.wait();
    if (*sent->error) throw std::system_error(*sent->error);
  }

  void end_stream() override { chunks_->done(); }

 private:
  template <class Output>
  restinio::response_builder_t<Output> begin(std::uint16_t status) {
    auto answer = asked_->create_response<Output>(
        {restinio::http_status_code_t(status), http_status_str(static_cast<http_status>(status))});
    for (const auto& [name, value] : headers) answer.append_header(name, value);
    return answer;
  }

  const restinio::request_handle_t asked_;
  std::optional<restinio::response_builder_t<restinio::chunked_output_t>> chunks_;
};

// Hands each connection over to the context of the present certificate files.
std::shared_ptr<asio::ssl::context> renewing_context(const std::shared_ptr<tls::certificates>& files) {
  const std::shared_ptr<asio::ssl::context> made(new asio::ssl::context(asio::ssl::context::tls_server),
                                                 [files](asio::ssl::context* ended) { delete ended; });
  made->set_verify_mode(asio::ssl::verify_peer | asio::ssl::verify_fail_if_no_peer_cert);
  ::SSL_CTX_set_min_proto_version(made->native_handle(), TLS1_3_VERSION);
  ::SSL_CTX_set_num_tickets(made->native_handle(), 0);
  const auto hand_over = [](SSL* connection, int* /*alert*/, void* of) {
    const bool is_set =
        ::SSL_set_SSL_CTX(connection, static_cast<tls::certificates*>(of)->context()->native_handle()) != nullptr;
    return is_set ? SSL_CLIENT_HELLO_SUCCESS : SSL_CLIENT_HELLO_ERROR;
  };
  ::SSL_CTX_set_client_hello_cb(made->native_handle(), hand_over, files.get());
  return made;
}

template <class Traits>
class restinio_listener final : public http_listener {
 public:
  using settings = restinio::server_settings_t<Traits>;

  restinio_listener(real::env& in, const address& where, handler answer, settings begun)
      : answer_(std::make_shared<handler>(std::move(answer))),
        server_(restinio::external_io_context(static_cast<asio::io_context&>(in.get_executor().context())),
                completed(std::move(begun), where)) {
    server_.open_sync();
  }

 private:
  settings completed(settings made, const address& where) {
    made.address(where.host)
        .port(where.port)
        .buffer_size(64 << 10)
        .handle_request_timeout(std::chrono::minutes(10))
        .write_http_response_timelimit(std::chrono::minutes(2))
        .incoming_http_msg_limits(restinio::incoming_http_msg_limits_t().max_body_size(4 * max_value_bytes))
        .socket_options_setter([](auto& socket) { socket.set_option(asio::ip::tcp::no_delay(true)); })
        .acceptor_post_bind_hook([this](asio::ip::tcp::acceptor& bound) {
          local = address(bound.local_endpoint().address().to_string(), bound.local_endpoint().port());
        })
        .request_handler([listening = std::weak_ptr(answer_)](const restinio::request_handle_t& asked) {
          const auto answer = listening.lock();
          if (!answer) return asked->create_response(restinio::status_service_unavailable()).connection_close().done();
          (*answer)(std::make_shared<restinio_exchange>(asked));
          return restinio::request_accepted();
        });
    return made;
  }

  const std::shared_ptr<handler> answer_;
  restinio::http_server_t<Traits> server_;
};

}  // namespace

std::unique_ptr<http_listener> http_listener::open(real::env& in, const address& where, handler answer) try {
  using plain = restinio_listener<restinio::default_single_thread_traits_t>;
  using encrypted =
      restinio_listener<restinio::single_thread_tls_traits_t<restinio::asio_timer_manager_t, restinio::null_logger_t>>;
  if (!in.encrypted_by()) return std::make_unique<plain>(in, where, std::move(answer), plain::settings());
  const auto files = std::dynamic_pointer_cast<tls::certificates>(in.encrypted_by());
  if (!files) throw error(fault::invalid, "HTTPS needs an environment with tls::certificates");
  return std::make_unique<encrypted>(in, where, std::move(answer),
                                     encrypted::settings().tls_context(renewing_context(files)));
} catch (const std::system_error& why) {
  throw std::system_error(why.code(), "cannot listen on " + where.to_string());
}

}  // namespace lockstep::prkdb
