#include "live_files/machine.hpp"

#include "live_files/content_hash.hpp"
#include "live_files/posix_folder.hpp"

#include "temporary_directory.hpp"

#include <gtest/gtest.h>

namespace lockstep::live_files {
namespace {

/// Node 1, which applies the changes of node 2.
class live_machine : public testing::Test, public raft::snapshot_sink {
 protected:
  static content_hash hash_of_text(const std::string& text) { return hash_of(as_bytes(text)); }

  /// The file is named after its text.
  void save(index_t session, const std::string& text) { save(session, 2, text, text); }
  void save(index_t session, node_id author, const std::string& path, const std::string& text) {
    change made{author, {}};
    edit& one = made.edits.emplace_back();
    one.path = path;
    one.content = text;
    one.way = content_way::inside;
    one.is.emplace().kind = item_kind::file;
    one.is->size = text.size();
    one.is->hash = hash_of_text(text);
    const byte_buffer command = to_command(made);
    raft::entry next;
    next.at.index = ++last;
    next.session = session;
    next.payload = command.view();
    byte_buffer answer;
    files.apply(next, answer);
  }
  void place(const std::string& text) { contents.drop(hash_of_text(text)); }
  /// @param meanwhile  runs when the snapshot first suspends.
  void take_snapshot(const std::function<void()>& meanwhile = [] {}) {
    asio::io_context io;
    asio::co_spawn(io, files.snapshot(*this), [](const std::exception_ptr& failure) { EXPECT_FALSE(failure); });
    asio::post(io, meanwhile);
    io.run();
  }
  awaitable<void> write(bytes_view bytes) override {
    written += as_text(bytes);
    co_return;
  }

  std::string written;
  index_t last = 0;
  test::temporary_directory directory;
  asio::thread_pool syncing{1};
  const std::unique_ptr<folder> state = open_posix_folder(directory.file(""), syncing);
  store contents{*state};
  recent_contents recent{contents, store::room_for(0)};
  machine files{contents, recent, 1};
};

TEST_F(live_machine, a_snapshot_stores_the_placed_contents_that_their_author_may_not_have_synced) {
  save(7, "before a restart");
  for (const char* text : {"a", "b", "c"}) save(8, text);
  for (const char* text : {"before a restart", "a", "b", "c"}) place(text);
  take_snapshot();
  EXPECT_EQ(contents.hashes(), (std::set{hash_of_text("before a restart"), hash_of_text("b"), hash_of_text("c")}));
}

TEST_F(live_machine, a_change_that_is_applied_during_a_snapshot_waits_for_the_next_one) {
  for (index_t session = 1; session <= 300; ++session) save(session, std::to_string(session));
  take_snapshot([this] { save(1, "later"); });
  EXPECT_EQ(written.find("later"), std::string::npos);
  place("later");
  take_snapshot();
  EXPECT_NE(written.find("later"), std::string::npos);
  EXPECT_TRUE(contents.open(hash_of_text("later")));
}

TEST_F(live_machine, a_synced_content_replaces_a_copy_that_a_crash_may_have_left_unsynced) {
  const content_hash hash = hash_of_text("a");
  contents.put(hash, as_bytes("a"), store::use::kept);
  const side_path synced = contents.temporary_with(as_bytes("a"));
  const std::uint64_t inode = state->look(synced.path).value().inode;
  contents.keep(hash, synced.path, store::use::fresh);
  contents.retain_synced(hash);
  EXPECT_FALSE(contents.has_fresh(hash));
  EXPECT_EQ(contents.open(hash)->look().inode, inode);
  EXPECT_EQ(contents.bytes(), store::room_for(1));
}

TEST_F(live_machine, a_late_edit_of_a_killed_incarnation_is_noticed_whatever_the_sessions_ids) {
  for (const index_t base : {index_t{0}, index_t{1} << 40}) {
    const index_t killed = base + ++last;
    const index_t restarted = base + ++last;
    save(killed, 1, "file", "first");
    save(restarted, 1, "file", "newest");
    EXPECT_FALSE(files.was_overtaken("file", last - 1));
    save(killed, 1, "file", "late");
    EXPECT_TRUE(files.was_overtaken("file", last - 1)) << "with ids from " << base;
  }
}

TEST_F(live_machine, a_retried_change_does_not_store_a_placed_content_again) {
  save(7, "a");
  place("a");
  files.is_placed = [placed = last](index_t version, const content_hash&) { return version <= placed; };
  save(7, "a");
  EXPECT_EQ(contents.bytes(), 0u);
}

}  // namespace
}  // namespace lockstep::live_files
