// The Unix-domain sockets of real::env.
#include "lockstep/env/socket.hpp"

#include "socket_fixture.hpp"

namespace lockstep::real::socket_tests {
namespace {

// --- Unix-domain sockets

using unix_test = socket_test;

TEST_F(unix_test, the_path_is_the_local_address_and_the_clients_remote_one) {
  acceptor listening = listen(unix_address());
  EXPECT_EQ(listening.local_address(), unix_address());
  stream client = connect(unix_address());
  EXPECT_EQ(client.remote_address(), unix_address().to_string());
  stream server = run(io, listening.accept());
  EXPECT_EQ(server.remote_address().rfind("unix:", 0), 0u) << server.remote_address();
}

TEST_F(unix_test, the_path_is_removed_by_close_and_by_the_destructor) {
  {
    acceptor listening = listen(unix_address());
    EXPECT_TRUE(std::filesystem::exists(unix_address().path));
    listening.close();
    EXPECT_FALSE(std::filesystem::exists(unix_address().path));
  }
  { acceptor listening = listen(unix_address()); }
  EXPECT_FALSE(std::filesystem::exists(unix_address().path));
}

TEST_F(unix_test, a_moved_from_acceptor_does_not_remove_the_path) {
  std::optional<acceptor> first(listen(unix_address()));
  const acceptor second(std::move(*first));
  first.reset();
  EXPECT_TRUE(std::filesystem::exists(unix_address().path));
  (void)connect(unix_address());
}

TEST_F(unix_test, closing_late_does_not_remove_the_next_listeners_path) {
  acceptor first = listen(unix_address());
  first.close();
  acceptor second = listen(unix_address());
  first.close();
  EXPECT_TRUE(std::filesystem::exists(unix_address().path));
}

// Leaves a socket file without a listener, as a killed process does.
void leave_stale_socket(const std::string& path) {
  const detail::descriptor fd(::socket(AF_UNIX, SOCK_STREAM, 0));
  const asio::local::stream_protocol::endpoint at(path);
  ASSERT_EQ(::bind(fd.get(), static_cast<const sockaddr*>(at.data()), static_cast<socklen_t>(at.size())), 0);
  ASSERT_EQ(::listen(fd.get(), 1), 0);
}

TEST_F(unix_test, a_stale_socket_file_is_replaced) {
  leave_stale_socket(unix_address().path);
  acceptor listening = listen(unix_address());
  (void)connect(unix_address());
}

TEST_F(unix_test, a_file_that_is_no_socket_is_left_alone) {
  std::ofstream(unix_address().path) << "precious";
  EXPECT_EQ(listen_error(unix_address()), asio::error::address_in_use);
  std::string content;
  std::ifstream(unix_address().path) >> content;
  EXPECT_EQ(content, "precious");
}

TEST_F(unix_test, a_listener_with_a_full_queue_is_not_stale) {
  const full_listener full(asio::local::stream_protocol::endpoint(unix_address().path));
  EXPECT_EQ(listen_error(unix_address()), asio::error::address_in_use);
  EXPECT_TRUE(std::filesystem::exists(unix_address().path));
}

TEST_F(unix_test, connecting_to_a_stale_socket_is_refused) {
  leave_stale_socket(unix_address().path);
  EXPECT_EQ(test::error_of([&] { (void)connect(unix_address()); }), asio::error::connection_refused);
}

TEST_F(unix_test, connecting_to_a_missing_path_names_it) {
  try {
    (void)connect(unix_address());
    FAIL() << "connected";
  } catch (const system_error& thrown) {
    EXPECT_EQ(thrown.code(), asio_error(ENOENT));
    EXPECT_NE(std::string(thrown.what()).find(unix_address().to_string()), std::string::npos) << thrown.what();
  }
}

TEST_F(unix_test, connecting_to_a_full_listener_fails_and_does_not_block) {
  const full_listener full(asio::local::stream_protocol::endpoint(unix_address().path));
  EXPECT_EQ(test::error_of([&] { (void)connect(full.where()); }), asio::error::no_buffer_space);
}

TEST_F(unix_test, a_path_that_is_too_long_is_an_error_code) {
  const address where = address::unix_socket(directory.file(std::string(200, 'x')));
  EXPECT_EQ(listen_error(where), asio::error::name_too_long);
  try {
    (void)connect(where);
    FAIL() << "connected";
  } catch (const system_error& thrown) {
    EXPECT_EQ(thrown.code(), asio::error::name_too_long);
    EXPECT_NE(std::string(thrown.what()).find("cannot connect to unix:"), std::string::npos) << thrown.what();
  }
}

TEST_F(unix_test, a_directory_that_is_missing_is_an_error_code) {
  EXPECT_EQ(listen_error(address::unix_socket(directory.file("missing/socket"))), asio_error(ENOENT));
}

}  // namespace
}  // namespace lockstep::real::socket_tests
