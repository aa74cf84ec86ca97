// The operator's machine. Like a shell, it runs commands side by side, and outlives them.
#pragma once

#include "lockstep/sim/detail/life/machine.hpp"

namespace lockstep::sim::detail::life {

class console {
 public:
  /// A command's error; empty: it has succeeded. It has no value while the command runs.
  using outcome = std::shared_ptr<std::optional<std::string>>;

  explicit console(simulation& run) : host(run.add("operator", [this](env& on) { return serve(on); })) {}
  console(const console&) = delete;

  node& host;

  outcome begin(node::program work) {
    const auto result = std::make_shared<std::optional<std::string>>();
    if (!host.in().run_until([this] { return !shell_.expired(); }, 1min)) fail("the operator's machine is down");
    shell_.lock()->begun.push_back(result);
    asio::post(shell_.lock()->on.get_executor(), [this, result, work = std::move(work)] {
      shell_.lock()->commands.spawn(perform(shell_.lock()->on, work, result));
    });
    return result;
  }
  /// @return the command's error.
  std::string finish(const outcome& result) {
    const auto is_over = [&, lives = host.lives()] { return result->has_value() || host.lives() != lives; };
    if (!host.in().run_until(is_over, 3min)) fail("a command of the operator hangs");
    return result->value_or("the operator's machine has crashed");
  }
  /// Whether no command runs.
  [[nodiscard]] bool is_idle() const {
    const auto open = shell_.lock();
    const auto is_over = [](const outcome& it) { return it->has_value(); };
    return !open || std::all_of(open->begun.begin(), open->begun.end(), is_over);
  }

 private:
  struct shell {
    explicit shell(env& its) : on(its), commands(its.get_executor()) {}
    env& on;
    task_group commands;
    std::vector<outcome> begun;
  };

  awaitable<void> serve(env& on) {
    const auto open = std::make_shared<shell>(on);
    shell_ = open;
    open->commands.spawn(sleep_for(on, 10'000h));
    co_await open->commands.join();
  }

  static awaitable<void> perform(env& on, node::program work, outcome result) {
    try {
      co_await work(on);
      result->emplace();
    } catch (const system_error& error) {
      *result = error.what();
    }
  }

  std::weak_ptr<shell> shell_;
};

}  // namespace lockstep::sim::detail::life
