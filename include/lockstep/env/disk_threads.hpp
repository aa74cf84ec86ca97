// disk_threads: the few threads that run blocking disk calls for real::env.
#pragma once

#include <atomic>
#include <condition_variable>
#include <cstddef>
#include <mutex>
#include <thread>
#include <vector>

namespace lockstep::real {

/// Runs jobs in FIFO order on a fixed number of threads, started by the first job.
/// A job is an intrusive node in its submitter's storage, so submitting allocates nothing.
/// While jobs follow each other closely and no other thread needs the processor, a thread polls for the next job for
/// up to 0.3 ms before it sleeps.
/// Thread safety: any thread may submit. The destructor runs the remaining jobs and joins the threads.
class disk_threads {
 public:
  /// A queued call. Its submitter keeps it alive until it has run.
  struct job {
    void (*run)(job*) = nullptr;  ///< called once on a disk thread; the job may be gone when it returns
    job* next = nullptr;
  };

  /// Starts no thread yet.
  explicit disk_threads(std::size_t count);
  disk_threads(const disk_threads&) = delete;
  disk_threads& operator=(const disk_threads&) = delete;
  ~disk_threads();
  /// Queues a job and returns without waiting for it.
  void submit(job* added);

 private:
  void work();
  [[nodiscard]] bool poll_for_job() const noexcept;

  const std::size_t count_;
  std::mutex mutex_;
  std::condition_variable wake_;
  job* head_ = nullptr;
  job* tail_ = nullptr;
  std::atomic<bool> has_jobs_ = false;  // head_ is not null; read without the mutex
  bool stopping_ = false;
  std::vector<std::thread> threads_;
};

}  // namespace lockstep::real

#ifndef LOCKSTEP_SEPARATE_COMPILATION
#include "lockstep/env/detail/disk_threads_impl.hpp"
#endif
