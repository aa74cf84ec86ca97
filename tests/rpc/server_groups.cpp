// Several clusters share one port. The handshake selects the cluster.
#include "lockstep/rpc/server.hpp"

#include "lockstep/rpc/client.hpp"

#include "run.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include LOCKSTEP_ASIO(asio/io_context.hpp)

#include <string>

namespace lockstep {
namespace {

using namespace std::chrono_literals;
using testing::HasSubstr;

struct rpc_server_groups : testing::Test {
  static channel_options member(std::string cluster, node_id node) {
    channel_options who;
    who.cluster = std::move(cluster);
    who.node = node;
    return who;
  }
  static void tell(rpc_service& by, std::string name) {
    by.on(1, [name](const rpc_request&, rpc_reply& out) -> awaitable<void> {
      out.body().append(as_bytes(name));
      co_return;
    });
  }

  rpc_server_groups() {
    tell(users, "users");
    tell(orders, "orders");
    tell(second, "another member of users");
    serving.on("kv", users);
    serving.as(member("orders", 7)).on("kv", orders);
    serving.as(member("users", 2)).on("other", second);
    running = test::start(io, serving.run());
  }
  ~rpc_server_groups() override { test::run(io, serving.close()); }

  std::string ask(const std::string& cluster, const std::string& purpose, node_id expected = 0) {
    rpc_client_options options({serving.local_address()}, purpose, cluster);
    options.channel.expected_node = expected;
    options.waits_for_server = false;
    rpc_client client(env, options);
    byte_buffer result;
    const rpc_status status = test::run(io, client.call(1, {}, result, 5s));
    return status.ok() ? std::string(as_text(result.view())) : status.message();
  }

  static server_options options() {
    server_options made;
    made.channel = member("users", 1);
    return made;
  }

  asio::io_context io{1};
  real::env env{io.get_executor()};
  rpc_service users;
  rpc_service orders;
  rpc_service second;
  server serving{env, address("127.0.0.1", 0), options()};
  std::optional<test::started<void>> running;
};

TEST_F(rpc_server_groups, are_selected_by_cluster_and_purpose) {
  EXPECT_EQ(ask("users", "kv", 1), "users");
  EXPECT_EQ(ask("orders", "kv", 7), "orders");
  EXPECT_EQ(ask("users", "other", 2), "another member of users");
}

TEST_F(rpc_server_groups, refusals_name_the_missing_cluster_or_purpose) {
  EXPECT_THAT(ask("orders", "other"), HasSubstr("this node serves 'kv', not 'other'"));
  EXPECT_THAT(ask("stock", "kv"), HasSubstr("belongs to cluster 'users', this node to 'stock'"));
  EXPECT_THAT(ask("orders", "kv", 1), HasSubstr("is node 7, not node 1"));
}

}  // namespace
}  // namespace lockstep
