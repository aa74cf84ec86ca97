// The function bodies of lockstep/env/name_lookups.hpp. See base/detail/linkage.hpp.
#pragma once

#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/env/name_lookups.hpp"

namespace lockstep::real {

LOCKSTEP_DECL name_lookups::name_lookups(asio::any_io_executor executor) : state_(std::make_shared<state>()) {
  state_->executor = std::move(executor);
}

LOCKSTEP_DECL name_lookups::~name_lookups() {
  // A thread may outlive the io_context, and must not be the last owner of a timer.
  for (const auto& each : state_->under_way) each->waiting_.clear();
  state_->under_way.clear();
  const std::lock_guard lock(state_->mutex);
  state_->executor = nullptr;
  state_->pending.clear();
}

LOCKSTEP_DECL std::shared_ptr<const name_lookups::lookup> name_lookups::begin(
    const std::string& host, std::uint16_t port, std::shared_ptr<asio::steady_timer> waiter) {
  const auto same = [&](const auto& each) { return each->host == host && each->port == port; };
  auto at = std::find_if(state_->under_way.begin(), state_->under_way.end(), same);
  if (at == state_->under_way.end()) {
    at = state_->under_way.insert(at, std::make_shared<lookup>(host, port));
    if (const auto known = state_->answers.find({host, port}); known != state_->answers.end()) {
      (*at)->earlier = known->second;
    }
    start(*at);
  }
  (*at)->waiting_.push_back(std::move(waiter));
  return *at;
}

LOCKSTEP_DECL void name_lookups::start(const std::shared_ptr<lookup>& added) {
  const std::lock_guard lock(state_->mutex);
  state_->pending.push_back(added);
  if (state_->threads == most_threads) return;
  try {
    std::thread(work, state_).detach();
    ++state_->threads;
  } catch (const std::system_error& error) {  // of std::thread
    if (state_->threads != 0) return;         // an existing thread will take it
    state_->pending.pop_back();
    post_result(state_, added, {error.code(), {}});
  }
}

LOCKSTEP_DECL void name_lookups::work(std::shared_ptr<state> of) {
  // Signals are for the program's own threads.
  sigset_t all;
  sigfillset(&all);  // may be a macro
  ::pthread_sigmask(SIG_BLOCK, &all, nullptr);
  std::unique_lock lock(of->mutex);
  while (!of->pending.empty()) {
    const std::shared_ptr<lookup> taken = std::move(of->pending.front());
    of->pending.pop_front();
    lock.unlock();
    result answer = look_up(taken->host, taken->port);
    lock.lock();
    if (of->executor) post_result(of, taken, std::move(answer));
  }
  --of->threads;
}

LOCKSTEP_DECL name_lookups::result name_lookups::look_up(const std::string& host, std::uint16_t port) noexcept {
  result answer;
  try {
    asio::io_context unused;  // the resolver needs one, although this call is synchronous
    asio::ip::tcp::resolver resolver(unused);
    for (const auto& each : resolver.resolve(host, std::to_string(port), answer.error)) {
      answer.found.push_back(each.endpoint());
    }
  } catch (const std::bad_alloc&) {
    answer.error = generic_error(std::errc::not_enough_memory);
  } catch (const system_error& error) {
    answer.error = error.code();
  }
  return answer;
}

LOCKSTEP_DECL void name_lookups::post_result(const std::shared_ptr<state>& of, const std::shared_ptr<lookup>& ended,
                                             result answer) {
  asio::post(of->executor, [of, ended, answer = std::move(answer)]() mutable {
    ended->error = answer.error;
    ended->found = std::move(answer.found);
    ended->done = true;
    remember(*of, *ended);
    std::erase(of->under_way, ended);
    for (const auto& each : std::exchange(ended->waiting_, {})) each->cancel();
  });
}

LOCKSTEP_DECL void name_lookups::remember(state& in, const lookup& ended) {
  if (ended.error == asio::error::host_not_found_try_again) return;  // says nothing about the name
  in.answers.erase({ended.host, ended.port});
  if (ended.error) return;
  if (in.answers.size() == most_answers) in.answers.erase(in.answers.begin());
  in.answers[{ended.host, ended.port}] = ended.found;
}

}  // namespace lockstep::real
