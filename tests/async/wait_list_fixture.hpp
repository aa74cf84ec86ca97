// The fixtures and helpers that the wait_list*.cpp tests share.
#pragma once

#include "lockstep/async/wait_list.hpp"

#include "support/frame_mark.hpp"
#include "support/run.hpp"

#include <gtest/gtest.h>
#include LOCKSTEP_ASIO(asio/io_context.hpp)

#include <memory>
#include <optional>
#include <stdexcept>
#include <string>
#include <vector>

namespace lockstep::wait_list_tests {

using test::frame_mark;
using test::poll;
using test::start;
using test::started;
using test::wait_in_marked_frame;
using numbers = std::vector<int>;

inline awaitable<error_code> wait(wait_list& list) { co_return co_await list.wait(); }

inline awaitable<void> wait_and_note(wait_list& list, int id, numbers& woken) {
  (void)co_await list.wait();
  woken.push_back(id);
}

inline awaitable<void> wait_repeatedly(wait_list& list, int times, int id, numbers& woken) {
  for (int i = 0; i < times; ++i) {
    (void)co_await list.wait();
    woken.push_back(id);
  }
}

struct wait_list_test : testing::Test {
  asio::io_context io;
  wait_list list{io.get_executor()};
  numbers woken;

  void start_waiters(int count) {
    for (int id = 1; id <= count; ++id) start(io, wait_and_note(list, id, woken));
    poll(io);
  }
};

struct waiting : wait_list_test {};

}  // namespace lockstep::wait_list_tests
