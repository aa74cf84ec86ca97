// lockstep_bench_syncs: the ways in which an event loop can make a small write durable without blocking. A bare
// program: it uses nothing of lockstep. Each loop submits one write to a file of zeros, and sleeps in epoll_wait()
// until it is durable. Prints JSON: for one loop and for three, the syncs a second of each way. Usage:
// lockstep_bench_syncs SECONDS, in a folder on the disk to measure.

#include <fcntl.h>
#include <liburing.h>
#include <semaphore.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/uio.h>
#include <unistd.h>

#include <array>
#include <atomic>
#include <chrono>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <string>
#include <thread>
#include <vector>

namespace {

constexpr std::size_t record_bytes = 296;
constexpr std::size_t page_bytes = 4096;
constexpr std::size_t file_bytes = std::size_t{4} << 20;

enum class by { thread, ring };
enum class sync_by { fdatasync, dsync, direct_dsync };

struct way {
  const char* name;
  by runs;
  sync_by syncs;
};
constexpr way ways[] = {
    {"thread, fdatasync", by::thread, sync_by::fdatasync},   {"thread, RWF_DSYNC", by::thread, sync_by::dsync},
    {"thread, O_DIRECT", by::thread, sync_by::direct_dsync}, {"io_uring, fdatasync", by::ring, sync_by::fdatasync},
    {"io_uring, RWF_DSYNC", by::ring, sync_by::dsync},       {"io_uring, O_DIRECT", by::ring, sync_by::direct_dsync},
};

int checked(long result, const char* call) {
  if (result >= 0) return static_cast<int>(result);
  std::fprintf(stderr, "%s: %s\n", call, std::strerror(result == -1 ? errno : static_cast<int>(-result)));
  std::_Exit(1);
}

class loop {
 public:
  explicit loop(const way& how) : how_(how) {
    file_ = checked(::open(".", O_TMPFILE | O_RDWR | O_CLOEXEC, 0600), "open");
    for (std::size_t at = 0; at < file_bytes; at += page_bytes) {
      checked(::write(file_, pages_.data(), page_bytes), "write");
    }
    checked(::fsync(file_), "fsync");
    if (is_direct()) checked(::posix_fadvise(file_, 0, 0, POSIX_FADV_DONTNEED), "posix_fadvise");
    if (is_direct()) checked(::fcntl(file_, F_SETFL, O_DIRECT), "O_DIRECT");
    pages_.fill('x');
    checked(::sem_init(&submitted_, 0, 0), "sem_init");
    if (how.runs == by::ring) checked(::io_uring_queue_init(4, &ring_, 0), "io_uring_queue_init");
    if (how.runs == by::thread) disk_thread_ = std::thread([this] { serve(); });
    epoll_event wanted{EPOLLIN | EPOLLET, {}};
    checked(::epoll_ctl(poller_, EPOLL_CTL_ADD, how.runs == by::ring ? ring_.ring_fd : done_, &wanted), "epoll_ctl");
  }
  loop(const loop&) = delete;
  ~loop() {
    if (how_.runs == by::ring) ::io_uring_queue_exit(&ring_);
    ends_ = true;
    ::sem_post(&submitted_);
    if (disk_thread_.joinable()) disk_thread_.join();
    for (const int each : {file_, poller_, done_}) ::close(each);
  }

  void append() {
    const std::size_t begin = end_ + 2 * page_bytes > file_bytes ? 0 : end_;
    end_ = begin + record_bytes;
    offset_ = is_direct() ? begin / page_bytes * page_bytes : begin;  // a direct write covers whole pages
    bytes_.iov_len = (is_direct() ? (end_ + page_bytes - 1) / page_bytes * page_bytes : end_) - offset_;
    if (how_.runs == by::ring) return append_by_ring();
    ::sem_post(&submitted_);
    while (!is_done_.exchange(false)) sleep();
  }

 private:
  [[nodiscard]] bool is_direct() const { return how_.syncs == sync_by::direct_dsync; }
  [[nodiscard]] int write_flags() const { return how_.syncs == sync_by::fdatasync ? 0 : RWF_DSYNC; }
  void sleep() const {
    epoll_event ready{};
    (void)::epoll_wait(poller_, &ready, 1, -1);
  }

  void serve() {
    for (::sem_wait(&submitted_); !ends_; ::sem_wait(&submitted_)) {
      checked(::pwritev2(file_, &bytes_, 1, static_cast<off_t>(offset_), write_flags()), "pwritev2");
      if (write_flags() == 0) checked(::fdatasync(file_), "fdatasync");
      is_done_ = true;
      checked(::eventfd_write(done_, 1), "eventfd_write");
    }
  }

  // A write to the page cache does not block, so the loop makes it. In the ring it would need a thread of its own.
  void append_by_ring() {
    io_uring_sqe* const request = ::io_uring_get_sqe(&ring_);
    if (write_flags() == 0) {
      checked(::pwritev(file_, &bytes_, 1, static_cast<off_t>(offset_)), "pwritev");
      ::io_uring_prep_fsync(request, file_, IORING_FSYNC_DATASYNC);
    } else {
      ::io_uring_prep_writev2(request, file_, &bytes_, 1, offset_, write_flags());
    }
    checked(::io_uring_submit(&ring_), "io_uring_submit");
    io_uring_cqe* done = nullptr;
    while (::io_uring_peek_cqe(&ring_, &done) != 0) sleep();
    checked(done->res, "io_uring");
    ::io_uring_cqe_seen(&ring_, done);
  }

  alignas(page_bytes) std::array<char, 2 * page_bytes> pages_{};
  const way& how_;
  int file_ = -1;
  const int poller_ = checked(::epoll_create1(EPOLL_CLOEXEC), "epoll_create1");
  const int done_ = checked(::eventfd(0, EFD_CLOEXEC), "eventfd");
  std::size_t end_ = 0;
  std::size_t offset_ = 0;
  iovec bytes_{pages_.data(), 0};
  io_uring ring_{};
  sem_t submitted_{};
  std::atomic<bool> is_done_ = false;
  std::atomic<bool> ends_ = false;
  std::thread disk_thread_;
};

/// Returns the syncs a second of one of `count` loops.
double measure(const way& how, int count, std::chrono::duration<double> lasts) {
  std::atomic<long> syncs = 0;
  {
    std::vector<std::jthread> loops;
    for (int i = 0; i < count; ++i) {
      loops.emplace_back([&] {
        loop one(how);
        for (const auto end = std::chrono::steady_clock::now() + lasts; std::chrono::steady_clock::now() < end; ++syncs)
          one.append();
      });
    }
  }
  return static_cast<double>(syncs) / count / lasts.count();
}

}  // namespace

int main(int argc, char** argv) {
  const std::chrono::duration<double> lasts(argc == 2 ? std::strtod(argv[1], nullptr) : 0);
  if (!(lasts.count() > 0)) {
    std::fputs("usage: lockstep_bench_syncs SECONDS\n", stderr);
    return 2;
  }
  const char* separator = "{\n";
  for (const int count : {1, 3}) {
    for (const way& each : ways) {
      const double rate = measure(each, count, lasts);
      std::printf("%s  \"%d/%s\": %.0f", separator, count, each.name, rate);
      separator = ",\n";
    }
  }
  std::puts("\n}");
}
