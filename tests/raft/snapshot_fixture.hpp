// Sample snapshots, and a store on a faulty disk, for the tests of snapshot_store.
#pragma once

#include "lockstep/raft/snapshot_store.hpp"

#include "support/faulty_env.hpp"
#include "support/run.hpp"
#include "support/temporary_directory.hpp"

#include <gtest/gtest.h>

#include <algorithm>
#include <cerrno>
#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

namespace lockstep::raft::snapshot_store_test {

using namespace lockstep::test;
using byte_vector = std::vector<std::byte>;

inline constexpr std::uint32_t block_bytes = 16;
inline constexpr const char* directory = "/node/snapshots";

inline snapshot_options small_options(sync_on where = sync_on::disk_thread) {
  snapshot_options options;
  options.block_bytes = block_bytes;
  options.sync_bytes = 100;
  options.sync_where = where;
  return options;
}

inline configuration some_members() {
  configuration config;
  config.voters.incoming = {1};
  config.learners = {2};
  config.addresses = {{1, "a:1"}};
  return config;
}

inline position at(index_t index) { return {5, index, index * 1000003}; }

/// The state at `index`. Its content and length differ for each index.
inline std::string state_at(index_t index, std::size_t size) {
  std::string state;
  for (std::size_t i = 0; i < size; ++i) state += static_cast<char>('a' + (i * i + index * 7 + i / 26) % 26);
  return state;
}
inline std::string state_at(index_t index) { return state_at(index, static_cast<std::size_t>(100 + 3 * index)); }

inline std::string file_name(index_t index, std::string_view suffix = ".snap") {
  return directory + ("/" + log_files::numbered(index, suffix));
}

template <class Env>
awaitable<snapshot_info> write_snapshot(basic_snapshot_store<Env>& store, index_t index, std::string state,
                                        std::size_t piece) {
  const auto writer = store.begin(at(index), some_members());
  for (bytes_view rest = as_bytes(state); !rest.empty();) {
    const bytes_view part = rest.first(std::min(piece, rest.size()));
    co_await writer->write(part);
    rest = rest.subspan(part.size());
  }
  co_return co_await writer->finish();
}

template <class Env>
std::string read_state(const basic_snapshot_store<Env>& store, index_t index, std::size_t piece = 7) {
  const auto reader = store.read(index);
  std::string state;
  std::vector<std::byte> into(piece);
  for (;;) {
    const std::size_t got = reader->read(into);
    state += as_text({into.data(), got});
    if (got < piece) return state;
  }
}

/// Lists the indexes of the good snapshots, newest first, through newest_before().
template <class Env>
std::vector<index_t> indexes(const basic_snapshot_store<Env>& store) {
  std::vector<index_t> found;
  for (index_t before = ~index_t{0};;) {
    const auto next = store.newest_before(before);
    if (!next) return found;
    before = next->id.at.index;
    found.push_back(before);
  }
}

/// Passes the rest of `file` to the receiver, `piece` bytes at a time. `file` may be a prefix of the snapshot.
template <class Receiver>
awaitable<void> feed(Receiver& to, bytes_view file, std::size_t piece) {
  while (to.offset() < file.size()) {
    const bytes_view next = file.subspan(to.offset()).first(std::min(piece, file.size() - to.offset()));
    co_await to.write(to.offset(), next);
  }
}

/// One incarnation of a node that keeps its snapshots on a faulty_disk.
struct incarnation {
  using store_type = basic_snapshot_store<faulty_env>;

  asio::io_context io;
  faulty_env env;
  std::unique_ptr<store_type> store;

  explicit incarnation(faulty_disk& disk) : env(io.get_executor(), disk) { disk.make_directory("/node"); }

  incarnation& opened(const snapshot_options& options = small_options()) {
    store = run(io, store_type::open(env, directory, options));
    return *this;
  }
  snapshot_info write(index_t index, const std::string& state, std::size_t piece = 23) {
    return run(io, write_snapshot(*store, index, state, piece));
  }
  snapshot_info write(index_t index) { return write(index, state_at(index)); }
  std::unique_ptr<store_type::receiver> receive(const snapshot_id& id) { return run(io, store->receive(id)); }
  snapshot_info receive_whole(const snapshot_id& id, bytes_view file, std::size_t piece = 23) {
    const auto receiver = receive(id);
    run(io, feed(*receiver, file, piece));
    return run(io, receiver->finish());
  }
  void remove_older(std::size_t keep) { run(io, store->remove_older(keep)); }
};

/// A snapshot that another node has.
struct remote_snapshot {
  snapshot_info info;
  byte_vector file;

  explicit remote_snapshot(index_t index, const std::string& state) {
    faulty_disk disk;
    info = incarnation(disk).opened().write(index, state);
    file = *disk.bytes(file_name(index));
  }
  explicit remote_snapshot(index_t index) : remote_snapshot(index, state_at(index)) {}
};

inline std::vector<index_t> found_in(faulty_disk& disk) {
  incarnation next(disk);
  next.opened();
  const std::vector<index_t> found = indexes(*next.store);
  for (const index_t each : found) EXPECT_EQ(read_state(*next.store, each), state_at(each)) << each;
  return found;
}

using index_list = std::vector<index_t>;

inline std::string what_of(const std::function<void()>& call) {
  try {
    call();
  } catch (const system_error& error) {
    EXPECT_EQ(error.code(), errc::corrupt) << error.what();
    return error.what();
  }
  return "";
}

}  // namespace lockstep::raft::snapshot_store_test
