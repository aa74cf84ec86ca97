// Fuzzes the election and membership codecs: any input is either rejected or survives a round trip.
//
// Input: a byte that selects the codec, then the bytes to decode.
#include "lockstep/election/codec.hpp"
#include "lockstep/membership/codec.hpp"

#include "support/fuzz_input.hpp"

#include <cstdint>
#include <cstdlib>

namespace {

using namespace lockstep;

void check(bool holds) {
  if (!holds) std::abort();
}

void decode_election(bytes_view bytes) {
  const auto of = election::decode_message(bytes, 1, 2);
  if (!of) return;
  byte_buffer again;
  election::encode_message(again, *of);
  check(equal(again.view(), bytes));
}

void decode_membership(bytes_view bytes) {
  const auto of = membership::decode_message(bytes);
  if (!of) return;
  byte_buffer again;
  membership::encode_message(again, *of);
  check(equal(again.view(), bytes));
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  test::fuzz_input from(data, size);
  if (from.number(1) % 2 == 0) {
    decode_election(from.take(size));
  } else {
    decode_membership(from.take(size));
  }
  return 0;
}
