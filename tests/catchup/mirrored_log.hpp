// A fixture with a log on machine 1, and its mirror on machine 2.
#pragma once

#include "lockstep/catchup/mirror.hpp"
#include "lockstep/catchup/source.hpp"
#include "lockstep/rpc/serve.hpp"

#include "sim_trio.hpp"

namespace lockstep::test {

struct log_and_mirror {
  using log_type = basic_append_log<sim::env>;

  std::weak_ptr<log_type> original, copy;
  catchup::mirror_options options;
  source_options serving;
  log_options of_original, of_copy;
};

struct mirrored_log : sim_trio<log_and_mirror> {
  explicit mirrored_log(std::uint64_t segment_bytes) {
    of_original.segment_bytes = of_original.reserve_bytes = segment_bytes;
    of_original.prewrite_bytes = 0;
    of_copy = of_original;
    options.on_event = note_events();
  }
  virtual void append_at_start(sim::env& env, log_type& log) = 0;

  awaitable<void> write(sim::env& env) {
    auto opened = co_await log_type::open(env, "/log", of_original);
    const std::shared_ptr<log_type> log = std::move(opened.log);
    append_at_start(env, *log);
    original = log;
    basic_source<sim::env> source(env, *log, serving);
    co_await lockstep::serve(env, members.at(1), served_as("log", source));
  }
  awaitable<void> follow(sim::env& env) {
    auto opened = co_await log_type::open(env, "/log", of_copy);
    const std::shared_ptr<log_type> log = std::move(opened.log);
    copy = log;
    co_await catchup::mirror(env, *log, members.at(1), options);
  }
};

}  // namespace lockstep::test
