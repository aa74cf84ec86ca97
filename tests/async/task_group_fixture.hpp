// The fixtures and helpers that the task_group*.cpp tests share.
#pragma once

#include "lockstep/async/task_group.hpp"

#include "support/frame_mark.hpp"
#include "support/run.hpp"

#include <gtest/gtest.h>
#include LOCKSTEP_ASIO(asio/io_context.hpp)
#include LOCKSTEP_ASIO(asio/steady_timer.hpp)

#include <memory>
#include <optional>
#include <stdexcept>
#include <string>
#include <vector>

namespace lockstep::task_group_tests {

using test::frame_mark;
using test::poll;
using test::run;
using test::start;
using test::started;
using test::wait_in_marked_frame;

inline awaitable<void> end_at_once(int& ended) {
  ++ended;
  co_return;
}

inline awaitable<void> end_when_told(wait_list& told, int& ended) {
  (void)co_await told.wait_uncancellable();
  ++ended;
}

inline awaitable<void> end_when_told_or_cancelled(wait_list& told, int& ended) {
  const error_code ec = co_await told.wait();
  ++ended;
  if (ec) throw system_error(ec);
}

inline awaitable<void> throw_when_told(wait_list& told, std::string what) {
  (void)co_await told.wait();
  throw std::runtime_error(what);
}

inline awaitable<void> throw_at_once(std::string what) {
  throw std::runtime_error(what);
  co_return;
}

inline awaitable<void> join(task_group& group) { co_await group.join(); }

inline awaitable<void> count_copies(std::shared_ptr<int> argument, int& ended) {
  ++ended;
  (void)argument;
  co_return;
}

inline std::string message_of(started<void>& ended) {
  try {
    ended.result();
  } catch (const std::exception& thrown) {
    return thrown.what();
  }
  return "";
}

struct group_test : testing::Test {
  asio::io_context io;
  wait_list told{io.get_executor()};
  task_group group{io.get_executor()};
  int ended = 0;
};

struct a_task_group : group_test {};

}  // namespace lockstep::task_group_tests
