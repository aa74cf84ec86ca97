#include "prkdb/core/snapshot.hpp"

#include <lockstep/base/checksum.hpp>

#include <asio/post.hpp>

namespace lockstep::prkdb {

awaitable<void> yield() {
  const auto executor = co_await this_coro::executor;
  co_await asio::post(executor, use_awaitable);
}

awaitable<void> write_block(replicated::snapshot_sink& to, bytes_view content) {
  byte_buffer head;
  field_writer(head).number(static_cast<std::uint32_t>(content.size())).number(xxh3_64(content));
  co_await to.write(head.view());
  if (!content.empty()) co_await to.write(content);
  co_await yield();
}

awaitable<void> read_block(replicated::snapshot_source& from, byte_buffer& content) {
  std::array<std::byte, 12> head{};
  co_await replicated::read_whole(from, head);
  const std::size_t length = load_le<std::uint32_t>(head.data());
  if (length <= max_message_bytes) {
    content.resize(length);
    co_await replicated::read_whole(from, mutable_bytes(content.data(), length));
    if (xxh3_64(content.view()) == load_le<std::uint64_t>(head.data() + 4)) co_return;
  }
  throw std::system_error(errc::corrupt, "a block has a wrong checksum");
}

awaitable<state_summary> read_summary(replicated::snapshot_source& from) {
  byte_buffer block;
  co_await read_block(from, block);
  const std::string_view text = as_text(block.view());
  if (!text.starts_with(snapshot_magic))
    throw std::system_error(errc::corrupt, "not a snapshot of this version of PrkDB");
  co_return from_bytes<state_summary>(text.substr(snapshot_magic.size()));
}

awaitable<position> read_position(replicated::snapshot_source& from, bool whole) {
  const state_summary summary = co_await read_summary(from);
  for (byte_buffer block; whole; whole = !block.empty()) co_await read_block(from, block);
  co_return summary.at;
}

}  // namespace lockstep::prkdb
