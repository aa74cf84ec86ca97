#include "cityhall/frozen_state.hpp"

#include <gtest/gtest.h>

#include <random>
#include <string>

namespace lockstep::cityhall {
namespace {

struct changing_state {
  kv_state state;

  void change(operation op, const std::string& key, const std::string& value, frozen_state* frozen = nullptr) {
    write_batch batch;
    batch.add({op, key, value});
    record next;
    next.index = state.at().index + 1;
    next.epoch = 1;
    next.kind = data_record;
    next.payload = batch.payload();
    const auto keep = [frozen](std::string_view changed, const std::string* now) {
      if (frozen) frozen->before_change(changed, now);
    };
    ASSERT_EQ(state.apply(next, keep), apply_verdict::ok);
  }
};

std::string text_of(bytes_view bytes) { return std::string(as_text(bytes)); }

TEST(cityhall_frozen_state, writes_the_state_as_it_was_whatever_changes_meanwhile) {
  for (unsigned seed = 1; seed <= 200; ++seed) {
    std::mt19937 random(seed);
    changing_state city;
    const auto change_something = [&](frozen_state* frozen) {
      const std::string key(random() % 3, static_cast<char>('a' + random() % 8));  // the empty key too
      const bool erases = random() % 3 == 0;
      city.change(erases ? operation::del : operation::put, key, erases ? "" : std::string(random() % 40, 'v'), frozen);
    };
    for (auto i = random() % 60; i != 0; --i) change_something(nullptr);
    const byte_buffer expected = encode_snapshot(city.state);
    frozen_state frozen(city.state);
    EXPECT_EQ(frozen.bytes(), expected.size());
    byte_buffer written;
    do {
      for (auto i = random() % 5; i != 0; --i) change_something(&frozen);
    } while (frozen.write(written, 1 + random() % 60));
    change_something(&frozen);
    ASSERT_EQ(text_of(written.view()), text_of(expected.view())) << "seed " << seed;
  }
}

TEST(cityhall_frozen_state, a_state_knows_its_size_after_every_change) {
  changing_state city;
  city.change(operation::put, "city", "Nairobi");
  city.change(operation::put, "city", "Mombasa, by the sea");
  city.change(operation::put, "country", "Kenya");
  city.change(operation::del, "city", "");
  city.change(operation::del, "nothing", "");
  EXPECT_EQ(snapshot_bytes(city.state), encode_snapshot(city.state).size());
  EXPECT_EQ(city.state.bytes(), 8 + std::string("countryKenya").size());
}

}  // namespace
}  // namespace lockstep::cityhall
