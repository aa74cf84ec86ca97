// The rpc messages, one frame each. The caller chooses the frame's id: the low 16 bits are its slot, and the rest is
// the slot's generation. Both sides call and serve, each with its own ids; the kind determines whose call a frame
// belongs to. Integers are little-endian.
//
//   kind     from     payload
//   request  caller   u32 method | u32 time left in ms, 0 none | u32 credit in bytes, 0 one reply | arguments
//   reply    server   result
//   failure  server   u8 cause | u8[3], 0 | u32 code | text            ends a call or a stream; the code is the
//                                                                      handler's, or if overloaded the limit or 0
//   item     server   one item of a stream                              costs its size + 24 of the credit
//   end      server   nothing                                           ends a stream
//   cancel   caller   nothing                                           the caller no longer wants an answer
//   credit   caller   u32 bytes                                         more items of a stream may come
//   goodbye  both     nothing, id 0                                     the sender makes no new requests; the side
//                                                                       that sent it first also serves no new ones;
//                                                                       the peer answers with a goodbye
#pragma once

#include "lockstep/base/language.hpp"

#include <cstddef>
#include <cstdint>

namespace lockstep {

enum class rpc_kind : std::uint8_t {
  request = 1,
  reply = 2,
  failure = 3,
  item = 4,
  end = 5,
  cancel = 6,
  credit = 7,
  goodbye = 8,
};

/// Why a call failed at its server.
enum class rpc_cause : std::uint8_t {
  handler = 1,         ///< the handler failed, with a code and a text of its own
  unknown_method = 2,  ///< not started: the method is not registered, or not as this kind (call or stream)
  overloaded = 3,      ///< not started: max_requests handlers are busy, or the server holds too many bytes
  closing = 4,         ///< not started: the server sent goodbye
  interrupted = 5,     ///< started, then cancelled by the server
};

/// The method of a liveness probe. It has no handler, so the peer answers with unknown_method.
inline constexpr std::uint32_t rpc_probe_method = 0xffff'ffff;

inline constexpr std::size_t rpc_request_prefix_bytes = 12;
inline constexpr std::size_t rpc_failure_prefix_bytes = 8;
inline constexpr std::size_t rpc_item_overhead = 24;  ///< credit that an item costs beside its size
inline constexpr std::size_t rpc_slots = 1 << 16;     ///< calls that one side can have under way at most

}  // namespace lockstep
