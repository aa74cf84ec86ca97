// Fuzzes the sequencer's messages and its sender table: any input is either rejected or survives a round trip.
//
// Input: a byte that selects the codec, then the bytes to decode.
#include "lockstep/sequencer/codec.hpp"
#include "lockstep/sequencer/sender_table.hpp"

#include "support/fuzz_input.hpp"

#include <cstdint>
#include <cstdlib>

namespace {

using namespace lockstep;

void check(bool holds) {
  if (!holds) std::abort();
}

void decode_message(bytes_view bytes) {
  const auto of = sequencer::decode_message(bytes);
  if (!of) return;
  byte_buffer again;
  const sequencer::encoded_message encoded(*of);
  for (const bytes_view part : encoded.parts()) again.append(part);
  check(equal(again.view(), bytes));
}

void decode_senders(bytes_view bytes) {
  sequencer::sender_limits limits;
  limits.window = bytes.size() + 1;  // all numbers are kept
  field_reader from(bytes);
  const auto table = sequencer::sender_table::decode(from, limits);
  if (!table) return;
  byte_buffer again;
  table->encode(again);
  check(equal(again.view(), bytes.first(bytes.size() - from.left())));
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  test::fuzz_input from(data, size);
  if (from.number(1) % 2 == 0) {
    decode_message(from.take(size));
  } else {
    decode_senders(from.take(size));
  }
  return 0;
}
