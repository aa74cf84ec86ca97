#include "lockstep/tls.hpp"

#include "lockstep/rpc/client.hpp"
#include "lockstep/rpc/server.hpp"

#include "authority.hpp"
#include "run.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <asio/io_context.hpp>

#include <fstream>
#include <memory>
#include <string>

namespace lockstep {
namespace {

using namespace std::chrono_literals;
using testing::HasSubstr;

struct authority : test::authority {
  using test::authority::authority;
  std::shared_ptr<tls::certificates> certificate(const std::string& name) {
    sign(name);
    return std::make_shared<tls::certificates>(path(name + ".pem"), path(name + ".key"), path("ca.pem"));
  }
};

real::env_options with(std::shared_ptr<real::encryption> encryption) {
  real::env_options made;
  made.encryption = std::move(encryption);
  return made;
}

struct tls_test : testing::Test {
  tls_test() {
    service.on(1, [](const rpc_request& in, rpc_reply& out) -> awaitable<void> {
      out.body().append(in.arguments);
      co_return;
    });
    server_options options;
    options.channel.node = 1;
    options.channel.handshake_timeout = 2s;
    options.on_event = [this](const server_event& what) { told += what.text + "\n"; };
    serving.emplace(node, address("127.0.0.1", 0), options);
    serving->on("echo", service);
    running = test::start(io, serving->run());
  }
  ~tls_test() override { test::run(io, serving->close()); }

  /// @return "ok" if a large text was echoed intact, otherwise the error.
  std::string ask(std::shared_ptr<real::encryption> as_client, node_id as = 0) {
    real::env from(io.get_executor(), with(std::move(as_client)));
    rpc_client_options options({serving->local_address()}, "echo");
    options.channel.node = as;
    options.waits_for_server = false;
    rpc_client client(from, options);
    byte_buffer result;
    const std::string large(3'000'000, 'x');
    const rpc_status status = test::run(io, client.call(1, as_bytes(large), result, 5s));
    test::run(io, client.close());
    if (!status.ok()) return status.message();
    return as_text(result.view()) == large ? "ok" : "something else came back";
  }

  asio::io_context io{1};
  authority ours{"ours"};
  authority theirs{"theirs"};
  std::shared_ptr<tls::certificates> own = ours.certificate("node-1");
  real::env node{io.get_executor(), with(own)};
  rpc_service service;
  std::string told;  // by the server
  std::optional<server> serving;
  std::optional<test::started<void>> running;
};

TEST_F(tls_test, those_whose_certificates_the_same_authority_has_signed_talk) {
  EXPECT_EQ(ask(ours.certificate("ann")), "ok");
}

TEST_F(tls_test, a_certificate_of_another_authority_is_refused) {
  EXPECT_THAT(ask(theirs.certificate("ann")), HasSubstr("certificate"));
}

TEST_F(tls_test, a_client_without_a_certificate_is_refused) {
  EXPECT_NE(ask(nullptr), "ok");
  EXPECT_EQ(ask(ours.certificate("ann")), "ok");
}

TEST_F(tls_test, a_certificate_names_its_node) {
  const auto second = ours.certificate("node-2");
  EXPECT_EQ(ask(second, 2), "ok");
  EXPECT_THAT(ask(second, 3), HasSubstr("the certificate names 'node-2', not node 3"));
  EXPECT_THAT(told, HasSubstr("claims to be node 3, and its certificate names 'node-2'"));
}

TEST_F(tls_test, renewed_certificates_are_used_and_broken_ones_are_not) {
  const auto client = ours.certificate("ann");
  std::ofstream(ours.path("node-1.pem")) << "broken";
  EXPECT_EQ(ask(client), "ok");
  EXPECT_THAT(own->trouble(), HasSubstr("node-1.pem"));
  EXPECT_THAT(own->trouble(), HasSubstr("the last certificate stays in use"));
  (void)ours.certificate("node-1");
  EXPECT_EQ(ask(client), "ok");
  EXPECT_EQ(own->trouble(), "");
}

TEST_F(tls_test, a_slow_handshake_delays_only_its_own_connection) {
  real::env plain(io.get_executor());
  const real::stream silent = test::run(io, plain.connect(serving->local_address(), 1s));
  EXPECT_EQ(ask(ours.certificate("ann")), "ok");
}

TEST_F(tls_test, a_server_that_does_not_shake_hands_is_given_up) {
  real::env plain(io.get_executor());
  std::error_code ec;
  const real::acceptor silent = plain.listen(address("127.0.0.1", 0), ec);
  ASSERT_FALSE(ec);
  real::env client(io.get_executor(), with(ours.certificate("ann")));
  auto connecting = test::start(io, client.connect(silent.local_address(), 200ms));
  ASSERT_TRUE(test::run_until(io, [&] { return connecting.done(); }));
  EXPECT_EQ(connecting.error(), errc::timed_out);
}

TEST_F(tls_test, a_file_that_cannot_be_used_is_named) {
  const auto reason = [this](const std::string& certificate, const std::string& key) -> std::string {
    try {
      tls::certificates(certificate, key, ours.path("ca.pem"));
    } catch (const std::system_error& error) {
      return error.what();
    }
    return "";
  };
  (void)ours.certificate("ann");
  (void)ours.certificate("bob");
  EXPECT_THAT(reason("missing.pem", ours.path("ann.key")), HasSubstr("cannot use missing.pem: "));
  EXPECT_THAT(reason(ours.path("ann.pem"), ours.path("bob.key")), HasSubstr("bob.key"));
}

}  // namespace
}  // namespace lockstep
