// note_keeper: a running node's status.json, which `replica status` reads.
#pragma once

#include "cityhall/status.hpp"
#include "common/logging.hpp"

#include <lockstep/async/first_failure.hpp>
#include <lockstep/async/task_group.hpp>
#include <lockstep/env/timed_waits.hpp>

#include <unistd.h>

#include <functional>
#include <string>
#include <utility>

namespace lockstep::cityhall {

/// If the note cannot be written, the node logs one warning and continues.
class note_keeper {
 public:
  /// @param about  the fields that stay constant while the node runs.
  note_keeper(real::env& env, std::string directory, replica_note about)
      : env_(env), directory_(std::move(directory)), note_(std::move(about)), changes_(env) {
    note_.pid = ::getpid();
    note_.running = true;
  }

  /// Updates the other fields before each write.
  std::function<void(replica_note&)> look = [](replica_note&) {};

  /// Writes the note now.
  void write() {
    look(note_);
    write_out();
  }

  /// Writes the note once a second until `serving` ends, and within 100 ms of changed().
  /// @throws any exception of `serving`.
  awaitable<void> keep_during(awaitable<void> serving) {
    task_group keeping(env_.get_executor());
    keeping.spawn(keep());
    first_failure failure;
    co_await failure.of(std::move(serving));
    keeping.cancel();
    co_await failure.of(keeping.join());
    failure.rethrow();
  }
  void changed() {
    has_changed_ = true;
    changes_.notify_all();
  }

  /// Writes the final note. @param how  the failure that ended the node, if any.
  void write_end(const first_failure& how) {
    note_.running = false;
    try {
      how.rethrow();
      note_.health = "stopped";
    } catch (const std::exception& error) {
      note_.health = std::string("failed: ") + error.what();
    }
    write_out();
  }

 private:
  awaitable<void> keep() {
    real::timer pause(env_);
    for (;;) {
      write();
      pause.expires_after(std::chrono::milliseconds(100));
      std::error_code ec = co_await pause.wait();
      if (!ec && !has_changed_) ec = co_await changes_.wait(env_.now() + std::chrono::milliseconds(900));
      if (is_cancelled(ec)) throw std::system_error(ec);
      has_changed_ = false;
    }
  }

  void write_out() {
    try {
      write_note(directory_, note_);
      has_failed_ = false;
    } catch (const std::system_error& error) {
      if (!std::exchange(has_failed_, true)) examples::component_logger(note_.role)->warn("{}", error.what());
    }
  }

  real::env& env_;
  const std::string directory_;
  replica_note note_;
  timed_waits<real::env> changes_;
  bool has_changed_ = false;
  bool has_failed_ = false;
};

}  // namespace lockstep::cityhall
