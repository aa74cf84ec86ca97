#include "cityhall/idle_watches.hpp"

#include <gtest/gtest.h>

#include <list>
#include <memory>
#include <set>
#include <string>
#include <vector>

namespace lockstep::cityhall {
namespace {

TEST(cityhall_idle_watches, a_change_wakes_exactly_the_watches_of_its_prefixes) {
  const std::vector<std::string> keys{"", "a", "aa", "aab", "ab", "aba", "abb", "b", "ba", "\xff"};
  for (unsigned chosen = 0; chosen < 1U << keys.size(); ++chosen) {
    idle_watches watches;
    std::list<idle_watches::registration> registered;
    std::vector<std::string> prefixes;
    std::multiset<std::string> woken;
    for (std::size_t i = 0; i < 2 * keys.size(); ++i) {  // two watches of each prefix
      if ((chosen >> (i / 2) & 1U) == 0) continue;
      prefixes.push_back(keys[i / 2]);
      registered.emplace_back(watches, prefixes.back(), [&, i] { woken.insert(keys[i / 2]); });
    }
    for (const std::string& key : keys) {
      std::multiset<std::string> expected;
      for (const std::string& prefix : prefixes) {
        if (key.starts_with(prefix)) expected.insert(prefix);
      }
      woken.clear();
      watches.wake(key);
      ASSERT_EQ(woken, expected) << key;
    }
  }
}

TEST(cityhall_idle_watches, a_registration_ends_with_its_destructor_and_may_outlive_the_watches) {
  auto watches = std::make_unique<idle_watches>();
  int woken = 0;
  const idle_watches::registration stays(*watches, "a", [&] { woken += 1; });
  {
    const idle_watches::registration leaves(*watches, "b", [&] { woken += 10; });
  }
  watches->wake_all();
  EXPECT_EQ(woken, 1);
  watches.reset();
}

}  // namespace
}  // namespace lockstep::cityhall
