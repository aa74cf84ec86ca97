// Builds one content in the store, block by block, and checks it against its hash.
#pragma once

#include "live_files/content_hash.hpp"
#include "live_files/protocol.hpp"
#include "live_files/workspace.hpp"

#include <list>

namespace lockstep::live_files {

struct transfer_counters {
  std::uint64_t received_bytes = 0;  ///< from other nodes
  std::uint64_t reused_bytes = 0;    ///< found in an older version, or in an interrupted transfer
};

/// Thread safety: none.
class download {
 public:
  static constexpr const char* unavailable = "no reachable node has its content";

  /// @param of, counted  outlive it.
  download(workspace& of, wanted_content wanted, transfer_counters& counted)
      : of_(of), wanted_(std::move(wanted)), counted_(counted) {}

  /// Tries local files that should have the content, then `peers`. @return why it failed; empty: the store has it.
  awaitable<std::string> run(std::vector<file_ptr> local, std::vector<node_id> peers);
  /// Call it after run(): an open file would look as if a program were writing it.
  void close() { partial_ = older_ = nullptr; }

  [[nodiscard]] const wanted_content& wanted() const noexcept { return wanted_; }
  [[nodiscard]] std::uint64_t done() const noexcept { return done_; }

 private:
  struct source {
    file_ptr file;  // null if the source is a peer
    node_id peer = 0;
  };
  struct block {
    std::uint64_t offset = 0;
    byte_buffer bytes;
    bool is_written = false;
    bool is_pending = false;
    std::optional<admission_queue<env>::pass> admitted;
  };
  /// The blocks from done() on. An unavailable block is left short.
  struct pipeline {
    explicit pipeline(const asio::any_io_executor& on) : arrived(on), tasks(on) {}
    [[nodiscard]] std::size_t most_blocks() const;

    std::list<block> blocks;
    std::optional<duration> fastest;  // of the peer's answers
    content_hasher hasher;
    wait_list arrived;
    task_group tasks;
  };

  awaitable<bool> attempt(source from);
  awaitable<bool> learn_sums(node_id peer);
  void check_room() const;
  void need_room(std::uint64_t bytes) const;
  awaitable<void> write_blocks(const source& from, pipeline& ahead);
  awaitable<void> await_first(const source& from, pipeline& ahead);
  awaitable<void> fetch(node_id peer, block& one, pipeline& ahead);
  bool find_locally(block& one);
  void read_block(const open_file& from, block& one) const;
  awaitable<bool> receive_appended(node_id peer, block& one);
  awaitable<void> receive(node_id peer, block& one);
  [[nodiscard]] std::size_t size_at(std::uint64_t offset) const;
  [[nodiscard]] byte_buffer request_for(std::uint64_t offset) const;

  workspace& of_;
  const wanted_content wanted_;
  transfer_counters& counted_;
  file_ptr partial_;
  file_ptr older_;             // the folder's present version
  block_sums sums_;            // empty for a local source, and for a peer of an older version
  std::uint64_t resumed_ = 0;  // the size of partial_ before this attempt
  std::uint64_t done_ = 0;
};

}  // namespace lockstep::live_files
