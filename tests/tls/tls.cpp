#include "lockstep/tls.hpp"

#include "lockstep/catchup/mend.hpp"
#include "lockstep/mux/multiplexer.hpp"
#include "lockstep/rpc/client.hpp"
#include "lockstep/rpc/mesh.hpp"
#include "lockstep/rpc/server.hpp"

#include "authority.hpp"
#include "run.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include LOCKSTEP_ASIO(asio/io_context.hpp)
#include LOCKSTEP_ASIO(asio/read.hpp)
#include LOCKSTEP_ASIO(asio/write.hpp)

#include <filesystem>
#include <fstream>
#include <memory>
#include <string>

namespace lockstep {
namespace {

using namespace std::chrono_literals;
using testing::HasSubstr;

struct authority : test::authority {
  using test::authority::authority;

  /// Turns this authority into an intermediate one.
  void subordinate_to(const authority& root) {
    std::ofstream(path("extensions")) << "basicConstraints=critical,CA:TRUE";
    openssl("x509 -x509toreq -in " + path("ca.pem") + " -signkey " + path("ca.key") + " -out " + path("ca.csr"));
    openssl("x509 -req -in " + path("ca.csr") + " -CA " + root.path("ca.pem") + " -CAkey " + root.path("ca.key") +
            " -CAcreateserial -extfile " + path("extensions") + " -out " + path("ca.pem"));
  }

  /// Signs a certificate whose validity begins and ends so long from now.
  void sign_for(const std::string& name, std::chrono::seconds from, std::chrono::seconds until) {
    const auto in = [](std::chrono::seconds time) {
      return "$(date -u -d '" + std::to_string(time.count()) + " seconds' +%y%m%d%H%M%SZ)";
    };
    sign(name);
    std::ofstream(path("index")).flush();
    std::ofstream(path("ca.cnf")) << "[ca]\ndefault_ca=it\n[it]\ndatabase=" << path("index")
                                  << "\nserial=" << path("ca.srl") << "\npolicy=any\n[any]\ncommonName=supplied\n";
    openssl("ca -batch -notext -md sha256 -rand_serial -config " + path("ca.cnf") + " -outdir " + path(".") +
            " -cert " + path("ca.pem") + " -keyfile " + path("ca.key") + " -startdate " + in(from) + " -enddate " +
            in(until) + " -in " + path(name + ".csr") + " -out " + path(name + ".pem"));
  }

  std::shared_ptr<tls::certificates> certificate(const std::string& name, const std::string& extensions = {}) {
    sign(name, extensions);
    return std::make_shared<tls::certificates>(path(name + ".pem"), path(name + ".key"), path("ca.pem"));
  }
};

constexpr auto overwrite = std::filesystem::copy_options::overwrite_existing;

std::shared_ptr<tls::certificates> load(const authority& signer, const std::string& name, const authority& trusted) {
  return std::make_shared<tls::certificates>(signer.path(name + ".pem"), signer.path(name + ".key"),
                                             trusted.path("ca.pem"));
}

void append(const std::string& to, const std::string& file) {
  std::ofstream(to, std::ios::app) << std::ifstream(file).rdbuf();
}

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
    options.channel.expects_node_certificate = insists_on_node;
    options.waits_for_server = false;
    rpc_client client(from, options);
    byte_buffer result;
    const std::string large(3'000'000, 'x');
    const rpc_status status = test::run(io, client.call(1, as_bytes(large), result, 5s));
    test::run(io, client.close());
    if (!status.ok()) return status.message();
    return as_text(result.view()) == large ? "ok" : "something else came back";
  }

  /// Replaces the server's certificate and key.
  void renew_from(authority& signer, const std::string& name) {
    signer.sign(name);
    std::filesystem::copy_file(signer.path(name + ".pem"), ours.path("node-1.pem"), overwrite);
    std::filesystem::copy_file(signer.path(name + ".key"), ours.path("node-1.key"), overwrite);
  }

  asio::io_context io{1};
  authority ours{"ours"};
  authority theirs{"theirs"};
  std::shared_ptr<tls::certificates> own = ours.certificate("node-1");
  real::env node{io.get_executor(), with(own)};
  rpc_service service;
  bool insists_on_node = false;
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

TEST_F(tls_test, a_common_name_counts_beside_a_host_name_and_so_does_a_dns_name) {
  EXPECT_EQ(ask(ours.certificate("node-2", "subjectAltName=DNS:db2.example.org"), 2), "ok");
  EXPECT_EQ(ask(ours.certificate("db3", "subjectAltName=DNS:db3.example.org,DNS:Node-3"), 3), "ok");
}

TEST_F(tls_test, a_name_that_only_resembles_that_of_a_node_is_refused) {
  const auto similar = ours.certificate(
      "node-02", "subjectAltName=DNS:node-2.example.org,DNS:node-*,DNS:node-22,DNS:xnode-2,DNS:2,email:node-2");
  EXPECT_THAT(ask(similar, 2), HasSubstr("the certificate names 'node-02', not node 2"));
}

TEST_F(tls_test, an_intermediate_authority_admits_its_own_certificates_and_not_those_of_its_sibling) {
  authority sibling("sibling");
  authority root("root");
  ours.subordinate_to(root);
  sibling.subordinate_to(root);
  ours.sign("node-1");
  EXPECT_EQ(ask(ours.certificate("ann")), "ok");
  EXPECT_EQ(own->trouble(), "");

  sibling.sign("bob");
  append(sibling.path("bob.pem"), sibling.path("ca.pem"));
  append(sibling.path("bob.pem"), root.path("ca.pem"));
  EXPECT_THAT(ask(load(sibling, "bob", ours)), HasSubstr("unknown ca"));
}

TEST_F(tls_test, a_second_authority_may_have_the_name_of_the_first) {
  authority next("ours");
  authority stranger("ours");
  const auto before = ours.certificate("ann");
  append(ours.path("ca.pem"), next.path("ca.pem"));
  renew_from(next, "node-1");
  next.sign("bob");
  stranger.sign("eve");
  EXPECT_EQ(ask(before), "ok");
  EXPECT_EQ(ask(load(next, "bob", ours)), "ok");
  EXPECT_EQ(own->trouble(), "");
  EXPECT_NE(ask(load(stranger, "eve", ours)), "ok");
}

TEST_F(tls_test, a_client_can_insist_on_the_certificate_of_a_node) {
  insists_on_node = true;
  const auto client = ours.certificate("ann");
  EXPECT_EQ(ask(client), "ok");

  real::env posing(io.get_executor(), with(ours.certificate("bob")));
  test::run(io, serving->close());
  serving.emplace(posing, address("127.0.0.1", 0), server_options());
  serving->on("echo", service);
  running = test::start(io, serving->run());
  EXPECT_THAT(ask(client), HasSubstr("names 'bob', and a node's must name node-N"));
  insists_on_node = false;
  EXPECT_EQ(ask(client), "ok");
  test::run(io, serving->close());
}

TEST_F(tls_test, cancelling_one_operation_spares_the_other) {
  for (const bool cancels_read : {true, false}) {
    for (const bool during_handshake : {true, false}) {
      SCOPED_TRACE(std::to_string(cancels_read) + std::to_string(during_handshake));
      error_code ec;
      real::acceptor listening = node.listen(address("127.0.0.1", 0), ec);
      real::env plain(io.get_executor());
      real::stream near = test::run(io, plain.connect(listening.local_address(), 10s));
      std::optional<real::stream> far;
      auto accepting = test::start(io, [](real::acceptor& from, std::optional<real::stream>& into) -> awaitable<void> {
        into.emplace(co_await from.accept());
      }(listening, far));
      ASSERT_TRUE(test::run_until(io, [&] { return accepting.done(); }));
      near.encrypt(*own, real::encryption::side::client);

      const std::vector<char> large(32 << 20);
      std::vector<char> received(large.size());
      char one = 0;
      asio::cancellation_signal stop_read, stop_write;
      std::optional<error_code> read, written;
      const auto into = [](std::optional<error_code>& result, asio::cancellation_signal& stop) {
        return asio::bind_cancellation_slot(stop.slot(), [&result](error_code of, std::size_t) { result = of; });
      };
      near.async_read_some(asio::buffer(&one, 1), into(read, stop_read));
      asio::async_write(near, asio::buffer(large), into(written, stop_write));
      if (!during_handshake) {
        test::run(io, far->shake_hands());
        ASSERT_TRUE(test::run_until(io, [&] { return far->lowest_layer().available() > 0; }));
      }

      (cancels_read ? stop_read : stop_write).emit(asio::cancellation_type::terminal);
      ASSERT_TRUE(test::run_until(io, [&] { return read || written; }));
      EXPECT_EQ(cancels_read ? read : written, error_code(asio::error::operation_aborted));
      bool has_answered = false;
      const auto answered = [&has_answered](error_code, std::size_t) { has_answered = true; };
      if (cancels_read) asio::async_read(*far, asio::buffer(received), answered);
      if (!cancels_read) asio::async_write(*far, asio::buffer("x", 1), answered);
      ASSERT_TRUE(test::run_until(io, [&] { return read && written && has_answered; }));
      EXPECT_FALSE(cancels_read ? *written : *read);
    }
  }
}

struct tls_renewal : tls_test {
  /// Expects that the server's files are refused for this reason, and that it still serves.
  void expect_refused(const std::string& reason) {
    EXPECT_EQ(ask(client), "ok");
    EXPECT_THAT(own->trouble(), HasSubstr(reason));
  }
  std::shared_ptr<tls::certificates> client = ours.certificate("ann");
};

TEST_F(tls_renewal, an_expired_certificate_is_refused) {
  ours.sign_for("node-1", -2h, -1h);
  expect_refused("it has expired");
}

TEST_F(tls_renewal, a_certificate_is_taken_once_it_is_valid) {
  int changes = 0;
  own->on_trouble = [&changes](const std::string&) { ++changes; };
  // On a slow machine a certificate may be valid before the server sees it.
  for (auto ahead = 2s; own->trouble().empty() && ahead < 60s; ahead *= 2) {
    ours.sign_for("node-1", ahead, 1h);
    (void)own->context();
  }
  EXPECT_THAT(own->trouble(), HasSubstr("it is not valid yet"));
  const auto deadline = std::chrono::steady_clock::now() + 90s;
  while (!own->trouble().empty() && std::chrono::steady_clock::now() < deadline) ASSERT_EQ(ask(client), "ok");
  EXPECT_EQ(own->trouble(), "");
  EXPECT_EQ(changes, 2);
}

TEST_F(tls_renewal, a_certificate_of_another_authority_is_refused_until_that_is_trusted) {
  renew_from(theirs, "node-1");
  expect_refused("peers would refuse it: unable to get local issuer certificate");
  append(ours.path("ca.pem"), theirs.path("ca.pem"));
  EXPECT_EQ(ask(client), "ok");
  EXPECT_EQ(own->trouble(), "");
}

TEST_F(tls_renewal, an_authority_that_has_not_signed_the_certificate_is_refused) {
  std::filesystem::copy_file(ours.path("ca.pem"), ours.path("kept.pem"));
  client = std::make_shared<tls::certificates>(ours.path("ann.pem"), ours.path("ann.key"), ours.path("kept.pem"));
  std::filesystem::copy_file(theirs.path("ca.pem"), ours.path("ca.pem"), overwrite);
  expect_refused("peers would refuse it");
}

TEST_F(tls_renewal, the_certificate_of_another_node_is_refused) {
  renew_from(ours, "node-2");
  expect_refused("it does not name node-1");
}

TEST_F(tls_renewal, a_node_needs_both_key_usages_and_a_client_one) {
  ours.sign("node-1", "extendedKeyUsage=clientAuth");
  expect_refused("lacks serverAuth");
  ours.sign("node-1", "extendedKeyUsage=serverAuth");
  expect_refused("lacks clientAuth");
  ours.sign("ann", "extendedKeyUsage=clientAuth");
  EXPECT_EQ(ask(client), "ok");
  EXPECT_EQ(client->trouble(), "");
}

TEST_F(tls_renewal, a_key_with_a_pass_phrase_is_refused_without_a_question) {
  authority::openssl("pkey -aes256 -passout pass:secret -in " + ours.path("node-1.key") + " -out " + ours.path("new"));
  std::filesystem::rename(ours.path("new"), ours.path("node-1.key"));
  expect_refused("node-1.key, which has a pass phrase");
}

TEST_F(tls_renewal, a_pipe_is_not_opened) {
  std::filesystem::remove(ours.path("node-1.key"));
  ASSERT_EQ(::mkfifo(ours.path("node-1.key").c_str(), 0600), 0);
  expect_refused("node-1.key: it is not a regular file");
}

TEST_F(tls_renewal, a_copy_that_keeps_the_time_of_modification_is_noticed) {
  const auto before = own->context();
  const auto modified = [this](const char* file) { return std::filesystem::last_write_time(ours.path(file)); };
  const auto certificate_time = modified("node-1.pem");
  const auto key_time = modified("node-1.key");
  ours.sign("node-1");
  std::filesystem::last_write_time(ours.path("node-1.pem"), certificate_time);
  std::filesystem::last_write_time(ours.path("node-1.key"), key_time);
  EXPECT_NE(own->context(), before);
}

TEST_F(tls_renewal, a_certificate_is_renewed_although_only_the_peers_trust_its_authority) {
  theirs.sign("bob");
  const auto foreign = load(theirs, "bob", ours);
  const auto before = foreign->context();
  theirs.sign("bob");
  EXPECT_NE(foreign->context(), before);
  EXPECT_EQ(foreign->trouble(), "");
}

TEST_F(tls_test, a_slow_handshake_delays_only_its_own_connection) {
  real::env plain(io.get_executor());
  const real::stream silent = test::run(io, plain.connect(serving->local_address(), 1s));
  EXPECT_EQ(ask(ours.certificate("ann")), "ok");
}

TEST_F(tls_test, a_server_that_does_not_shake_hands_is_given_up) {
  real::env plain(io.get_executor());
  error_code ec;
  const real::acceptor silent = plain.listen(address("127.0.0.1", 0), ec);
  ASSERT_FALSE(ec);
  real::env client(io.get_executor(), with(ours.certificate("ann")));
  auto connecting = test::start(io, client.connect(silent.local_address(), 200ms));
  ASSERT_TRUE(test::run_until(io, [&] { return connecting.done(); }));
  EXPECT_EQ(connecting.error(), errc::timed_out);
}

struct tls_busy_member : tls_test {
  tls_busy_member() { patient.handshake_timeout = 1h; }

  /// Answers the first connection only when a later one has used up its connect_timeout.
  error_code shake_hands_late() {
    real::stream first = test::run(io, busy.accept());
    EXPECT_EQ(test::error_of([&] { (void)test::run(io, node.connect(where, connect_timeout)); }), errc::timed_out);
    return test::error_of([&] { test::run(io, first.shake_hands()); });
  }

  mesh_options for_mesh() const {
    mesh_options made;
    made.id = 1;
    made.channel = patient;
    made.connect_timeout = connect_timeout;
    return made;
  }

  static constexpr duration connect_timeout = 200ms;
  channel_options patient;
  error_code not_listening;
  real::acceptor busy = node.listen(address("127.0.0.1", 0), not_listening);
  address where = busy.local_address();
};

TEST_F(tls_busy_member, a_mesh_waits_for_its_handshake) {
  mesh dialling(node, for_mesh());
  dialling.set_members({{2, where}});
  EXPECT_EQ(shake_hands_late(), error_code());
  test::run(io, dialling.close());
}

TEST_F(tls_busy_member, a_mesh_closes_without_waiting_for_it) {
  mesh dialling(node, for_mesh());
  dialling.set_members({{2, where}});
  real::stream silent = test::run(io, busy.accept());
  ASSERT_TRUE(test::run_until(io, [&] { return silent.lowest_layer().available() > 0; }));
  EXPECT_NO_THROW(test::run(io, dialling.close()));
}

TEST_F(tls_busy_member, a_multiplexer_waits_for_its_handshake) {
  mux::multiplexer_options options;
  options.channel = patient;
  options.connect_timeout = connect_timeout;
  const auto inbox = std::make_shared<detail::mailbox<mux::wire_event>>(io.get_executor(), [](mux::wire_event&) {});
  mux::basic_multiplexer<real::env> dialling(node, options, {inbox});
  dialling.set_machine(2, where);
  EXPECT_EQ(shake_hands_late(), error_code());
  test::run(io, dialling.close());
}

TEST_F(tls_busy_member, dial_channel_waits_for_its_handshake) {
  const auto dialling = test::start(io, dial_channel(node, where, patient, connect_timeout));
  EXPECT_EQ(shake_hands_late(), error_code());
  ASSERT_TRUE(test::run_until(io, [&] { return dialling.done(); }));
}

TEST_F(tls_test, a_file_that_cannot_be_used_is_named) {
  const auto reason = [this](const std::string& certificate, const std::string& key) -> std::string {
    try {
      tls::certificates(certificate, key, ours.path("ca.pem"));
    } catch (const system_error& error) {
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
