// Requests that the leader keeps out of the log, because decoding or applying them could stop the group.
#include "lockstep/service/detail/machine.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

namespace admission_test {

struct tree {
  std::vector<tree> children;
};
struct parsed {};

struct forest {
  std::vector<tree> apply(const tree& it, const lockstep::replicated::context&) { return {it}; }
  void apply(const parsed&, const lockstep::replicated::context&) {}
};

}  // namespace admission_test

template <>
struct lockstep::value_as<admission_test::parsed> {
  static bool to(admission_test::parsed) { return true; }
  static admission_test::parsed from(bool) { throw std::runtime_error("syntax error"); }
};

namespace admission_test {

template <class Request>
std::string why_refused(std::uint8_t number, const Request& request) {
  lockstep::byte_buffer command = lockstep::value_bytes(number);
  lockstep::write_value(command, request);
  const lockstep::replicated::detail::typed_machine<forest, tree, parsed> machine;
  return machine.why_refused(command.view(), machine.own(), true);
}

TEST(service_admission, a_request_has_at_most_1000_levels) {
  tree root;
  tree* leaf = &root;
  for (int levels = 1; levels < 1000; ++levels) leaf = &leaf->children.emplace_back();
  EXPECT_EQ(why_refused(0, root), "");
  leaf->children.emplace_back();
  EXPECT_THAT(why_refused(0, root), testing::HasSubstr("nested too deeply"));
}

TEST(service_admission, any_exception_of_a_conversion_refuses_the_request) {
  EXPECT_EQ(why_refused(1, parsed()), "request 1 (parsed) cannot be decoded on the leader: syntax error");
}

}  // namespace admission_test
