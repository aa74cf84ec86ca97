// client_sender: runs a submitter over the connection to a ready member. Its coroutines share it with the client.
#pragma once

#include "lockstep/sequencer/detail/client_link.hpp"
#include "lockstep/sequencer/detail/node_intake.hpp"
#include "lockstep/sequencer/submitter.hpp"

namespace lockstep::sequencer::detail {

template <environment Env>
class client_sender final : order_route {
 public:
  client_sender(Env& env, const client_options& options)
      : env_(env), link_(env, options), admission_(env), submitter_(env), tasks_(env.get_executor()) {}

  static awaitable<outcome> say(std::shared_ptr<client_sender> self, std::string payload, duration limit);
  void stop() {
    link_.mute();
    tasks_.cancel();
    submitter_.close();
    admission_.set_bypassed(true);
  }

 private:
  // A say() that waits. Its message stays under way if it leaves.
  struct call {
    explicit call(Env& env) : done(env) {}
    std::optional<fate> result;
    admission_window::ticket admitted;
    std::uint64_t connection = 0;  // at its admission
    timed_waits<Env> done;
  };

  static awaitable<void> run(std::shared_ptr<client_sender> self);
  awaitable<void> use_member();
  awaitable<void> watch_readiness();
  void conclude(call& ended, const fate& result);
  static void require_answer(const rpc_status& ended) {
    if (!ended.ok()) throw std::runtime_error(ended.message());
  }
  [[nodiscard]] outcome not_ordered() const {
    return {connection_ != 0 ? submit_status::overloaded : submit_status::not_leader, 0};
  }

  awaitable<outcome> submit(submission message, duration /*limit*/) override;
  awaitable<std::uint64_t> log_time_ns() override {
    const rpc_result<std::uint64_t> time = co_await member_->call(client_calls::log_time, rpc_nothing(), duration(0));
    require_answer(time);
    co_return time.value();
  }
  [[nodiscard]] bool reports_loss() const override { return true; }

  Env& env_;
  client_link<Env> link_;
  std::shared_ptr<basic_rpc_peer<Env>> member_;
  std::uint64_t connections_ = 0;
  std::uint64_t connection_ = 0;  // the number of the current one; 0: no member is ready
  admission_queue<Env> admission_;
  basic_submitter<Env> submitter_;
  task_group tasks_;
};

// --- calls

template <environment Env>
awaitable<outcome> client_sender<Env>::say(std::shared_ptr<client_sender> self, std::string payload, duration limit) {
  if (self->tasks_.idle()) self->tasks_.spawn(run(self));
  const time_point deadline = saturating_add(self->env_.now(), limit);
  typename admission_queue<Env>::pass pass(self->admission_, {1, payload.size()}, deadline);
  if (!pass.try_enter(self->env_.now())) co_await intake<Env>::wait_for_turn(pass, 0);
  if (!pass.is_admitted()) co_return self->not_ordered();

  const auto mine = std::make_shared<call>(self->env_);
  mine->admitted = pass.release();
  mine->connection = self->connection_;
  const std::uint64_t number = self->submitter_.say(
      as_bytes(payload), [sender = self.get(), mine](const fate& result) { sender->conclude(*mine, result); });
  if (!mine->result) (void)co_await mine->done.wait(deadline);
  if (!mine->result && self->submitter_.withdraw(number)) self->conclude(*mine, {fate::what::not_ordered});

  if (!mine->result || mine->result->is == fate::what::unknown) co_return outcome();
  if (mine->result->is == fate::what::refused) throw system_error(errc::record_too_large, mine->result->why);
  if (mine->result->is == fate::what::not_ordered) co_return self->not_ordered();
  co_return outcome{submit_status::ordered, mine->result->index};
}

template <environment Env>
void client_sender<Env>::conclude(call& ended, const fate& result) {
  if (result.is == fate::what::ordered && ended.connection == connection_) {
    admission_.finish(ended.admitted);
  } else {
    admission_.leave(ended.admitted);
  }
  ended.result = result;
  ended.done.notify_all();
}

// --- the connection

template <environment Env>
awaitable<void> client_sender<Env>::run(std::shared_ptr<client_sender> self) {
  while (!self->tasks_.cancelled()) {
    self->member_ = co_await self->link_.connect();
    try {
      co_await self->use_member();
    } catch (const std::runtime_error& error) {
      if (!self->tasks_.cancelled()) self->link_.leave(error.what());
    }
    self->connection_ = 0;
  }
}

// A member that is not ready gets no message, which could then no longer be withdrawn.
template <environment Env>
awaitable<void> client_sender<Env>::use_member() {
  (void)co_await log_time_ns();
  connection_ = ++connections_;
  link_.on_success();
  task_group tasks(env_.get_executor());
  tasks.spawn(watch_readiness());
  tasks.spawn(submitter_.run(*this));
  co_await tasks.join_passing_cancellation();
}

template <environment Env>
awaitable<void> client_sender<Env>::watch_readiness() {
  auto stream = co_await member_->open_stream(client_calls::watch_readiness, rpc_nothing());
  (void)co_await stream.next();
  throw std::runtime_error(stream.status().message());
}

template <environment Env>
awaitable<outcome> client_sender<Env>::submit(submission message, duration /*limit*/) {
  const client_calls::sent_message sent{message.sender, message.n, message.since_ns,
                                        std::string(as_text(message.payload))};
  const rpc_result<outcome> answer = co_await member_->call(client_calls::submit, sent, duration(0));
  if (answer.code() == errc::overloaded) co_return outcome{submit_status::overloaded, 0};
  if (answer.code() == errc::frame_too_large || answer.remote_code() == client_calls::too_large) {
    throw message_refused(answer.message());
  }
  require_answer(answer);
  co_return answer.value();
}

}  // namespace lockstep::sequencer::detail
