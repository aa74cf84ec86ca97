// A mapped segment loses its end. Touching those pages would raise SIGBUS, as a bad sector does.
#include "lockstep/log/append_log.hpp"

#include "process.hpp"

#include <gtest/gtest.h>
#include <stdlib.h>
#include <sys/mman.h>

#include <filesystem>

namespace lockstep::test::cut_files {
namespace {

// QEMU accepts every advice, and follows none.
bool can_probe_pages() {
  constexpr int populate_read = 22;
  return !lockstep::detail::os::is_portable && ::madvise(nullptr, 1, populate_read) != 0 && errno == ENOMEM;
}

TEST(append_log_cut_segment, is_read_up_to_the_cut_and_then_reported_as_corrupt) {
  if (!can_probe_pages()) GTEST_SKIP() << "needs Linux 5.14";
  for (const std::size_t max_bytes : {1U, 1U << 20}) {
    std::string directory = (std::filesystem::temp_directory_path() / "lockstep-cut-XXXXXX").string();
    ASSERT_NE(::mkdtemp(directory.data()), nullptr);
    asio::io_context io;
    real::env env(io.get_executor());
    log_options options;
    options.segment_bytes = 256 << 10;
    auto log = run(io, append_log::open(env, directory, options)).log;
    const std::string payload(10'000, 'x');
    for (int i = 0; i < 60; ++i) run(io, log->durable(log->append(1, as_bytes(payload)).index));
    run(io, log->close());
    log = run(io, append_log::open(env, directory, options)).log;

    append_log::read_place place;
    (void)log->read(place, 1);
    std::filesystem::resize_file(directory + "/" + log_files::segment_name(1), 64 << 10);
    const auto read_on = [&] {
      while (place.next <= 60) {
        for (const record each : log->read(place, max_bytes)) EXPECT_EQ(as_text(each.payload), payload);
      }
    };
    EXPECT_EQ(error_of(read_on), errc::corrupt);
    EXPECT_EQ(place.next, 7U);
    EXPECT_EQ(error_of([&] { (void)log->position_at(20); }), errc::corrupt);
    run(io, log->close());
    std::filesystem::remove_all(directory);
  }
}

}  // namespace
}  // namespace lockstep::test::cut_files
