// Power losses of a real file system: a copy of a loop device's image has only what has reached the disk.
#include "lockstep/log/journal.hpp"

#include "run.hpp"
#include "temporary_directory.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#ifdef __linux__
#include <sched.h>
#include <sys/mount.h>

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
      is_mounted = ::unshare(CLONE_NEWNS) == 0 && ::mount("none", "/", nullptr, MS_REC | MS_PRIVATE, nullptr) == 0 &&
                   sh("mkfs.ext4 -b 4096 image 200M && mkdir disk after && mount -o loop image disk");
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

}  // namespace
}  // namespace lockstep::test
#endif
