#include "live_files/proposer.hpp"

#include "live_files/posix_folder.hpp"

#include "temporary_directory.hpp"

#include <gtest/gtest.h>
#include <asio/use_future.hpp>

namespace lockstep::live_files {
namespace {

using namespace std::chrono_literals;

/// A group of one, whose log time differs from the wall clock.
class live_proposer : public testing::Test {
 protected:
  /// @return the time that the history shows, relative to the start.
  duration save(const std::string& path) {
    change made{1, {}};
    made.edits.emplace_back().path = path;
    made.edits.back().is.emplace().kind = item_kind::folder;
    (void)finish(changes.commit(made));
    return duration(files.past().newest(path, 1).at(0).time_ns) - start;
  }
  template <class T>
  T finish(awaitable<T> call) {
    std::future<T> result = asio::co_spawn(io, std::move(call), asio::use_future);
    io.restart();
    io.run();
    return result.get();
  }

  awaitable<byte_buffer> commit(bytes_view command) {
    elapsed += std::exchange(without_majority, 0s);
    replicated::entry next;
    next.at.index = ++last;
    next.time_ns = static_cast<std::uint64_t>((start + elapsed + log_ahead).count());
    next.payload = command;
    byte_buffer answer;
    files.apply(next, answer);
    co_return answer;
  }

  static constexpr duration start = 490'000h;
  duration elapsed{0};
  duration log_ahead{0};
  duration without_majority{0};
  index_t last = 0;
  asio::io_context io;
  test::temporary_directory directory;
  asio::thread_pool syncing{1};
  const std::unique_ptr<folder> state = open_posix_folder(directory.file(""), syncing);
  store contents{*state};
  recent_contents recent{contents};
  machine files{contents, recent, 1};
  proposer changes{files,
                   {[this] { return time_point(elapsed); }, [this] { return wall_time(start + elapsed); },
                    [this](bytes_view command) { return commit(command); }}};
};

TEST_F(live_proposer, changes_are_dated_by_the_calendar_when_log_time_has_strayed) {
  log_ahead = 1h;
  EXPECT_EQ(save("a"), 0s);
  elapsed = 1min;
  log_ahead = -24h;
  EXPECT_EQ(save("b"), 1min);
  EXPECT_EQ(files.past().index_at(static_cast<std::uint64_t>((start + 30s).count())), files.all().find("a")->version);
}

TEST_F(live_proposer, a_change_that_waits_for_a_majority_is_dated_by_its_commit) {
  (void)save("a");
  without_majority = 1h;
  EXPECT_EQ(save("b"), 1h);
  EXPECT_EQ(save("c"), 1h);
}

TEST_F(live_proposer, private_folders_stay_so_below_one_that_has_lost_its_name) {
  finish(changes.begin_new_records(1));
  item link;
  link.kind = item_kind::link;
  change first{2, {{"a", 0, link, content_way::known, {}}}};
  (void)finish(changes.commit(first));
  change second{1, {{"a/b/c", 0, link, content_way::known, {}}}, {{"a", 0750}, {"a/b", 0700}}};
  const std::vector<verdict> verdicts = finish(changes.commit(second)).value();
  ASSERT_EQ(verdicts.size(), 1U);
  const std::string inner = parent_of(verdicts[0].path);
  ASSERT_EQ(original_of(inner), "a/b");
  EXPECT_EQ(files.all().find(inner)->mode, 0700U);
  EXPECT_EQ(files.all().find(parent_of(inner))->mode, 0750U);
}

}  // namespace
}  // namespace lockstep::live_files
