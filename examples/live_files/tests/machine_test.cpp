#include "live_files/machine.hpp"

#include "live_files/content_hash.hpp"
#include "live_files/posix_folder.hpp"

#include "temporary_directory.hpp"

#include <gtest/gtest.h>

namespace lockstep::live_files {
namespace {

/// Node 1, which applies the changes of node 2.
class live_machine : public testing::Test, public replicated::snapshot_sink, public replicated::snapshot_source {
 protected:
  static content_hash hash_of_text(const std::string& text) { return hash_of(as_bytes(text)); }

  /// The file is named after its text.
  void save(index_t session, const std::string& text) { save(session, 2, text, text); }
  void save(index_t session, node_id author, const std::string& path, const std::string& text) {
    (void)apply(files, session, to_command(saving(author, path, text)));
  }
  static change saving(node_id author, const std::string& path, const std::string& text) {
    change made{author, {}};
    edit& one = made.edits.emplace_back();
    one.path = path;
    one.content = text;
    one.way = content_way::inside;
    one.is.emplace().kind = item_kind::file;
    one.is->size = text.size();
    one.is->hash = hash_of_text(text);
    return made;
  }
  byte_buffer apply(machine& to, index_t session, const byte_buffer& command) {
    replicated::entry next;
    next.at.index = ++last;
    next.session = session;
    next.payload = command.view();
    byte_buffer answer;
    to.apply(next, answer);
    return answer;
  }
  void restore(machine& into, const std::string& snapshot) {
    unread = snapshot;
    asio::io_context io;
    asio::co_spawn(io, into.restore(*this), [](const std::exception_ptr& failure) {
      if (failure) std::rethrow_exception(failure);
    });
    io.run();
  }
  awaitable<std::size_t> read(mutable_bytes into) override {
    const std::size_t count = unread.copy(reinterpret_cast<char*>(into.data()), into.size());
    unread.erase(0, count);
    co_return count;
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
  std::string unread;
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
  for (node_id each = 2; each <= 300; ++each) save(each, each, std::to_string(each), std::to_string(each));
  take_snapshot([this] { save(2, "later"); });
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

TEST_F(live_machine, a_late_change_of_an_earlier_session_does_nothing_also_after_a_snapshot) {
  save(8, 2, "newest", "a");
  take_snapshot();
  machine restored{contents, recent, 1};
  restore(restored, written);
  for (machine* const each : {&files, &restored}) {
    EXPECT_TRUE(apply(*each, 7, to_command(saving(2, "late", "b"))).empty());
    EXPECT_FALSE(apply(*each, 7, to_command(saving(3, "of another node", "c"))).empty());
    EXPECT_FALSE(each->all().find("late"));
  }
}

TEST_F(live_machine, snapshots_are_those_of_the_last_release_until_the_new_records_begin) {
  (void)apply(files, 7, to_command(old_proposal(saving(2, "a", "a"), files.all(), 0).record()));
  take_snapshot();
  const std::string old = std::exchange(written, "");
  EXPECT_EQ(old.at(0), 2);
  restore(files, old);
  save(7, "b");
  take_snapshot();
  EXPECT_EQ(written.at(0), 3);
  EXPECT_THROW(restore(files, old), std::system_error) << "its node has skipped the new records";
  EXPECT_TRUE(files.all().find("b"));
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
