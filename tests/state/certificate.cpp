// The row of state/ways.cpp that needs real::env: the simulator has no certificates.
#include "state/ways.hpp"

#include "run.hpp"
#include "temporary_directory.hpp"

namespace lockstep::all_ways {
namespace {

struct expiring final : real::encryption {
  std::shared_ptr<real::encrypted_socket> begin(real::detail::generic_socket, side) override { return nullptr; }
  [[nodiscard]] bool has_expired() const noexcept override { return is_expired; }
  bool is_expired = false;
};

template <class Way>
struct each_real_way : testing::Test {};
TYPED_TEST_SUITE(each_real_way, three_ways);

TYPED_TEST(each_real_way, a_member_is_not_ready_while_its_certificate_has_expired) {
  const test::temporary_directory folder;
  const auto certificate = std::make_shared<expiring>();
  asio::io_context io;
  real::env_options encrypted;
  encrypted.encryption = certificate;
  real::env env(io.get_executor(), encrypted);
  settings given;
  given.members.emplace(1, address("unix:" + folder.path() + "/socket"));
  given.directory = folder.path() + "/data";
  recorder machine;
  const auto self = test::run(io, TypeParam::template member<real::env>::open(env, TypeParam::options(given), machine));
  const auto running = test::start(io, self->run());
  EXPECT_TRUE(test::run(io, self->apply(as_bytes("x"), 1h)).ok());

  certificate->is_expired = true;
  EXPECT_THAT(self->not_ready(), HasSubstr("certificate"));
  certificate->is_expired = false;
  EXPECT_EQ(self->not_ready(), "");

  test::run(io, self->close());
  io.restart();
  io.run_for(test::patience);
  EXPECT_TRUE(running.done() && io.stopped()) << "a closed member has left work, such as the timer of its limits";
}

}  // namespace
}  // namespace lockstep::all_ways
