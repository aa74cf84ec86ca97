// Power losses and stalls of a real file system. A copy of a loop device's image has only what has reached the disk,
// and the device stalls while the file system of its image is frozen.
#include "lockstep/env/sleep.hpp"
#include "lockstep/log/cursor.hpp"
#include "lockstep/log/journal.hpp"

#include "process.hpp"
#include "run.hpp"
#include "temporary_directory.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#ifdef __linux__
#include <sched.h>
#include <sys/ioctl.h>
#include <sys/mount.h>

#include <cstdio>
#include <cstdlib>
#include <fstream>
#include <iterator>
#include <thread>

namespace lockstep::test {
namespace {

class loop_device : public testing::Test {
 protected:
  /// Runs `body` on a thread with a mount namespace of its own, which ends with that thread and its mounts.
  template <class Body>
  void on_mounted_disk(Body body) {
    bool is_mounted = false;
    std::thread([&] {
      is_mounted =
          ::unshare(CLONE_NEWNS) == 0 && ::mount("none", "/", nullptr, MS_REC | MS_PRIVATE, nullptr) == 0 &&
          sh("command -v fsfreeze && mkfs.ext4 -b 4096 image 200M && mkdir disk after && mount -o loop image disk");
      if (!is_mounted) return;
      asio::io_context io;
      real::env env(io.get_executor());
      EXPECT_NO_THROW(body(io, env));
    }).join();
    if (!is_mounted) GTEST_SKIP() << "cannot mount a loop device: this test needs root and mkfs.ext4";
  }

  static void write_twenty(asio::io_context& io, append_log& log) {
    for (int k = 1; k <= 20; ++k)
      run(io, log.durable(log.append(1, as_bytes("value" + std::to_string(k) + ".")).index));
  }
  /// Mounts what a power loss would leave now as after/.
  void lose_power() { ASSERT_TRUE(sh("cp image copy && mount -o loop copy after")); }
  /// Waits until the device, and not only the page cache, has the watermark of `log`.
  bool has_stored_watermark(asio::io_context& io, const append_log& log) {
    const auto mark = lockstep::detail::encoded_watermark(log.last());
    std::string block(4096, '\0');
    const auto is_stored = [&] {
      for (std::ifstream image(directory.file("image")); image.read(block.data(), 4096);) {
        if (block.starts_with(as_text(mark))) return true;
      }
      return false;
    };
    return run_until(io, is_stored, std::chrono::seconds(15));  // the kernel writes it back after 30 s
  }
  void damage(const std::string& log, const std::string& text) {
    std::fstream file(directory.file(log + "/" + log_files::segment_name(1)));
    const std::size_t at = std::string(std::istreambuf_iterator<char>(file), {}).find(text);
    ASSERT_NE(at, std::string::npos);
    file.seekp(static_cast<std::streamoff>(at)).put('X');
  }
  bool sh(const std::string& command) {
    return std::system(("cd " + directory.path() + " && { " + command + "; } >/dev/null 2>&1").c_str()) == 0;
  }

  temporary_directory directory;
};

TEST_F(loop_device, damage_before_later_records_is_corruption_even_right_after_the_writes) {
  on_mounted_disk([this](asio::io_context& io, real::env& env) {
    const auto log = run(io, append_log::open_or_throw(env, directory.file("disk/log")));
    write_twenty(io, *log);
    lose_power();
    run(io, log->close());
    damage("after/log", "value2.");
    const auto opened = run(io, append_log::open(env, directory.file("after/log")));
    EXPECT_EQ(opened.report.verdict, log_verdict::corrupt);
    EXPECT_EQ(opened.report.first_bad, 2U);
  });
}

TEST_F(loop_device, damage_to_the_last_record_of_a_journal_is_corruption_soon_after_the_write) {
  on_mounted_disk([this](asio::io_context& io, real::env& env) {
    const auto shared = run(io, journal::open(env, directory.file("disk/host")));
    log_options options;
    options.journal = shared.get();
    const auto log = run(io, append_log::open_or_throw(env, directory.file("disk/host/log"), options));
    write_twenty(io, *log);
    EXPECT_TRUE(has_stored_watermark(io, shared->log()));
    lose_power();
    run(io, log->close());
    run(io, shared->close());
    damage("after/host/journal", "value20.");
    EXPECT_THAT([&] { run(io, journal::open(env, directory.file("after/host"))); },
                testing::ThrowsMessage<system_error>(testing::HasSubstr("the watermark says that 20 was durable")));
  });
}

/// Freezes a file system. Another process thaws it, also if this one crashes, or blocks for 15 s. A thread could not:
/// the blocked call may hold the lock of the address space, and then even `ps` hangs.
class frozen {
 public:
  explicit frozen(const std::string& mounted_at) : root_(::open(mounted_at.c_str(), O_RDONLY | O_CLOEXEC)) {
    const std::string thaw = "timeout --foreground 15 cat; waited=$?; fsfreeze --unfreeze " + mounted_at;
    thawing_ = ::popen((thaw + " && exit $waited").c_str(), "we");
    EXPECT_TRUE(thawing_ && ::ioctl(root_.get(), _IOWR('X', 119, int), 0) == 0);  // FIFREEZE
  }
  frozen(const frozen&) = delete;
  ~frozen() { EXPECT_TRUE(thawing_ && ::pclose(thawing_) == 0) << "the test's thread was blocked"; }

 private:
  real::detail::descriptor root_;
  std::FILE* thawing_ = nullptr;
};

/// A log with four busy writers on inner/, whose image is on disk/. The parameter: it writes directly.
class each_way_of_writing : public loop_device, public testing::WithParamInterface<bool> {
 protected:
  template <class Body>
  void with_busy_log(Body body) {
    if (GetParam() && lockstep::detail::os::is_portable) GTEST_SKIP() << "only Linux writes directly";
    on_mounted_disk([&](asio::io_context& io, real::env& env) {
      const std::string block_bytes = GetParam() ? "4096" : "1024";
      ASSERT_TRUE(sh("mkfs.ext4 -b " + block_bytes + " disk/image 120M && mkdir inner"));
      ASSERT_TRUE(sh("mount -o loop,noatime disk/image inner"));
      const auto log = run(io, append_log::open_or_throw(env, directory.file("inner/log")));
      EXPECT_EQ(log->writes_directly(), GetParam());
      std::vector<started<void>> writers;
      while (writers.size() < 4) writers.push_back(start(io, keep_writing(*log)));
      write_some(io, *log);
      body(io, env, *log);
      write_some(io, *log);
      run(io, log->close());
      EXPECT_TRUE(run_until(io, [&] { return std::ranges::all_of(writers, &started<void>::done); }));
    });
  }

  static awaitable<void> keep_writing(append_log& log) {
    for (;;) co_await log.durable(log.append(1, as_bytes("r" + std::to_string(log.last().index + 1))).index);
  }
  static void write_some(asio::io_context& io, const append_log& log) {
    const index_t until = log.acked().index + 50;
    ASSERT_TRUE(run_until(io, [&] { return log.acked().index >= until; }));
  }
  /// Timers keep expiring for longer than the log's own, while it acknowledges at most its last write.
  static void expect_only_the_log_to_wait(asio::io_context& io, real::env& env, const append_log& log) {
    const index_t staged = log.last().index;
    for (int beats = 0; beats < 15; ++beats) run(io, sleep_for(env, std::chrono::milliseconds(100)));
    EXPECT_LE(log.acked().index, staged);
  }
};
INSTANTIATE_TEST_SUITE_P(loop_device, each_way_of_writing, testing::Bool(),
                         [](const auto& way) { return way.param ? "direct" : "buffered"; });

TEST_P(each_way_of_writing, a_frozen_file_system_stops_no_timer) {
  with_busy_log([this](asio::io_context& io, real::env& env, append_log& log) {
    const frozen file_system(directory.file("inner"));
    expect_only_the_log_to_wait(io, env, log);
  });
}

TEST_P(each_way_of_writing, a_stalled_device_stops_no_timer_and_no_append) {
  with_busy_log([this](asio::io_context& io, real::env& env, append_log& log) {
    const frozen device(directory.file("disk"));
    expect_only_the_log_to_wait(io, env, log);
    log.append(1, as_bytes(std::string(1 << 20, 'x')));  // within the reserved space
  });
}

TEST_P(each_way_of_writing, a_lagging_cursor_on_a_stalled_device_stops_no_timer) {
  with_busy_log([this](asio::io_context& io, real::env& env, append_log& log) {
    const std::string large(500'000, 'x');
    index_t old = 0;
    for (int i = 0; i < 30; ++i) {
      const index_t added = log.append(1, as_bytes(large)).index;
      run(io, log.durable(added));
      if (i == 10) old = added;
    }
    cursor lagging(log, old);
    std::optional<started<record_batch>> reading;
    {
      const frozen device(directory.file("disk"));
      expect_only_the_log_to_wait(io, env, log);  // now a write is stuck, and the device's reads wait behind it
      reading.emplace(start(io, lagging.next(1)));
      cursor impatient(log, old);
      auto cancelled = start(io, impatient.next(1));
      expect_only_the_log_to_wait(io, env, log);
      cancelled.cancel();
      EXPECT_TRUE(run_until(io, [&] { return cancelled.done(); }));
    }
    ASSERT_TRUE(run_until(io, [&] { return reading->done(); }));
    EXPECT_EQ(lagging.next_index(), old + 1);
  });
}

TEST_P(each_way_of_writing, a_power_loss_during_a_write_keeps_every_acknowledged_record) {
  with_busy_log([this](asio::io_context& io, real::env& env, append_log& log) {
    for (int round = 0; round < 3; ++round) {
      write_some(io, log);
      index_t acked = 0;
      {
        const frozen device(directory.file("disk"));
        acked = log.acked().index;
        ASSERT_TRUE(sh("cp disk/image copy && mount -o loop copy after"));
      }
      const auto found = run(io, append_log::open_or_throw(env, directory.file("after/log")));
      EXPECT_GE(found->last().index, acked);
      EXPECT_TRUE(contents(*found) == numbered(1, found->last().index));
      run(io, found->close());
      ASSERT_TRUE(sh("umount --lazy after && rm copy"));
    }
  });
}

}  // namespace
}  // namespace lockstep::test
#endif
