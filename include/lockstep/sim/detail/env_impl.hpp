// The bodies of sim::env. See sim/env.hpp.
#pragma once

#include "lockstep/sim/detail/decl.hpp"
#include "lockstep/sim/env.hpp"

namespace lockstep::sim {

LOCKSTEP_SIM_DECL env::env(process& owner, node& host, random_stream random)
    : process_(owner),
      on_(host),
      disk_(host.storage.state_),
      executor_(owner.get_executor()),
      random_(random),
      started_at_(owner.in().elapsed()),
      drift_ppm_(host.clock.drift_ppm) {
  process_.descriptor_limit = host.descriptor_limit;
}

LOCKSTEP_SIM_DECL bool env::descriptors_left(std::size_t count) const {
  return on_.in().net().descriptors_left(process_, count);
}

LOCKSTEP_SIM_DECL wall_time env::wall_now() const noexcept {
  return wall_time(wall_begin) + elapsed() + on_.clock.wall_offset;
}

LOCKSTEP_SIM_DECL void env::note(std::string text) const {
  timeline_entry entry;
  entry.node = on_.name;
  entry.kind = "note";
  entry.text = std::move(text);
  process_.in().note(std::move(entry));
}

LOCKSTEP_SIM_DECL time_point env::local_time(duration world_time) const noexcept {
  const duration uptime = world_time - started_at_;
  return time_point(monotonic_begin) + uptime + uptime / 1'000'000 * drift_ppm_ +
         uptime % 1'000'000 * drift_ppm_ / 1'000'000;
}

LOCKSTEP_SIM_DECL duration env::world_time(time_point local) const noexcept {
  if (local >= time_point(std::chrono::hours(24 * 365 * 100))) return duration::max();
  const duration uptime = local - time_point(monotonic_begin);
  const std::int64_t rate = 1'000'000 + drift_ppm_;
  duration found = started_at_ + uptime / rate * 1'000'000 + uptime % rate * 1'000'000 / rate;
  while (local_time(found) < local) ++found;
  return found;
}

// --- timers

LOCKSTEP_SIM_DECL void env::timer::expires_at(time_point deadline) {
  cancel();
  when_ = deadline;
}

LOCKSTEP_SIM_DECL void env::timer::cancel() {
  world::cancel(scheduled_);
  waiting_.notify_all(asio::error::operation_aborted);
}

LOCKSTEP_SIM_DECL awaitable<error_code> env::timer::wait() {
  if (!scheduled_) {
    scheduled_ =
        env_.process_.in().schedule(env_.world_time(when_).count(), &env_.process_, detail::event_kind::timer, [this] {
          scheduled_ = nullptr;
          waiting_.notify_all();
        });
  }
  return waiting_.wait();
}

// --- files

/// A sync in progress: it begins, ends, and then resumes its coroutine. If its process dies first, it destroys the
/// coroutine.
struct env::sync_job {
  std::shared_ptr<disk_state> disk;
  const machine& on;
  process& owner;
  disk_state::sync sync;
  error_code* result = nullptr;  // in the coroutine's frame, valid while waiting
  bool waiting = false;
  bool begun = false;
  bool blocks = false;  // the process is blocked until the sync ends
  lockstep::detail::held_handler handler;

  sync_job(std::shared_ptr<disk_state> of, const machine& at, process& asking)
      : disk(std::move(of)), on(at), owner(asking) {}
  sync_job(const sync_job&) = delete;
  ~sync_job() {
    if (begun && on.powered) (void)disk->end_sync(sync);  // the kernel ends what a dead process began
    if (waiting) handler.finish(false);
  }

  void resume(error_code ec) {
    *result = ec;
    waiting = false;
    if (blocks) owner.blocked_until = nullptr;
    handler.finish(true);
    if (blocks) owner.in().release_held(owner);
  }
};

template <class Begin>
awaitable<error_code> env::run_sync(sync_on where, Begin begin) {
  if (process_.dead()) co_return crashed_error();
  error_code result;
  const node::sync_times times = on_.next_sync();
  auto job = std::make_shared<sync_job>(disk_, on_, process_);
  job->result = &result;
  job->blocks = where == sync_on::caller;
  // The frame lets go of the job before it suspends: the job owns the frame.
  auto initiate = [this, &job, &begin, times](auto&& handler) {
    job->handler.hold(std::forward<decltype(handler)>(handler));
    job->waiting = true;
    const bool blocks = job->blocks;
    const detail::event* const beginning = process_.in().schedule(
        times.begin.count(), &process_, detail::event_kind::disk,
        [end = times.end.count(), kept = std::exchange(job, nullptr), begins = std::move(begin)]() mutable {
          if (const error_code ec = begins(kept->sync)) return kept->resume(ec);
          kept->begun = true;
          process& owner = kept->owner;
          const bool blocked = kept->blocks;
          const detail::event* const ends =
              owner.in().schedule(end, &owner, detail::event_kind::disk, [ending = std::move(kept)] {
                ending->begun = false;
                ending->resume(ending->disk->end_sync(ending->sync));
              });
          if (blocked) owner.blocked_until = ends;
        });
    if (blocks) process_.blocked_until = beginning;
  };
  co_await asio::async_initiate<const asio::use_awaitable_t<>, void()>(initiate, use_awaitable);
  co_return result;
}

LOCKSTEP_SIM_DECL env::file env::open(const std::string& path, open_mode mode, error_code& ec) {
  file result;
  if (dead(ec)) return result;
  if (!descriptors_left(1)) {
    ec = generic_error(std::errc::too_many_files_open);
    return result;
  }
  result.file_ = disk_->open(path, mode, ec);
  if (result.file_) result.descriptor_ = process_.open_file;
  result.env_ = this;
  result.path_ = path;
  result.writable_ = mode != open_mode::read;
  return result;
}

LOCKSTEP_SIM_DECL void env::rename(const std::string& old_path, const std::string& new_path, error_code& ec) {
  if (!dead(ec)) disk_->rename(old_path, new_path, ec);
}

LOCKSTEP_SIM_DECL void env::remove(const std::string& path, error_code& ec) {
  if (!dead(ec)) disk_->remove(path, ec);
}

LOCKSTEP_SIM_DECL void env::create_directory(const std::string& path, error_code& ec) {
  if (!dead(ec)) disk_->create_directory(path, ec);
}

LOCKSTEP_SIM_DECL std::optional<std::uint64_t> env::free_space(const std::string&) const {
  return on_.storage.free_space();
}

LOCKSTEP_SIM_DECL std::optional<bool> env::certificate_has_expired() const { return on_.certificate_has_expired; }

LOCKSTEP_SIM_DECL std::vector<std::string> env::list(const std::string& path, error_code& ec) {
  if (dead(ec)) return {};
  return disk_->list(path, ec);
}

LOCKSTEP_SIM_DECL awaitable<error_code> env::sync_directory(std::string path, sync_on thread) {
  return run_sync(thread, [disk = disk_, named = std::move(path)](disk_state::sync& sync) {
    sync = disk->begin_sync_directory(named);
    return error_code();
  });
}

LOCKSTEP_SIM_DECL env::file_lock env::lock(const std::string& path, error_code& ec) {
  if (dead(ec)) return {};
  return file_lock(disk_, path, on_.next_pid(), ec);
}

LOCKSTEP_SIM_DECL std::size_t env::file::pread(std::uint64_t offset, mutable_bytes buffer, error_code& ec) const {
  if (env_->dead(ec)) return 0;
  return env_->disk_->pread(*file_->node, path_, offset, buffer, ec);
}

LOCKSTEP_SIM_DECL void env::file::pwrite(std::uint64_t offset, std::span<const bytes_view> buffers, error_code& ec) {
  if (!env_->dead(ec)) ec = env_->disk_->pwrite(*file_->node, path_, offset, buffers, writable_);
  if (!ec) env_->on_.note_written(buffers);
}

LOCKSTEP_SIM_DECL awaitable<error_code> env::file::datasync(sync_on thread) {
  return env_->run_sync(thread, [disk = env_->disk_, file = file_, path = path_](disk_state::sync& sync) {
    sync = disk->begin_datasync(file->node, path);
    return error_code();
  });
}

LOCKSTEP_SIM_DECL awaitable<error_code> env::file::pwrite_datasync(std::uint64_t offset,
                                                                   std::span<const bytes_view> buffers,
                                                                   sync_on thread) {
  env_->on_.note_written(buffers);
  return env_->run_sync(thread, [disk = env_->disk_, file = file_, path = path_, offset, buffers, writable = writable_,
                                 may_be_direct = may_be_direct_](disk_state::sync& sync) {
    return disk->begin_write_and_sync(file->node, path, offset, buffers, writable, may_be_direct, sync);
  });
}

LOCKSTEP_SIM_DECL void env::file::truncate(std::uint64_t length, error_code& ec) {
  if (!env_->dead(ec)) env_->disk_->truncate(*file_->node, path_, length, ec, writable_);
}

LOCKSTEP_SIM_DECL void env::file::allocate(std::uint64_t offset, std::uint64_t length, error_code& ec) {
  if (!env_->dead(ec)) env_->disk_->allocate(*file_->node, path_, offset, length, ec, writable_);
}

LOCKSTEP_SIM_DECL env::mapping env::file::map(std::uint64_t offset, std::uint64_t length, error_code& ec) const {
  if (env_->dead(ec)) return {};
  const bytes_view bytes = env_->disk_->map(*file_->node, path_, offset, length, ec);
  return ec ? env::mapping() : env::mapping(file_, bytes);
}

LOCKSTEP_SIM_DECL bool env::file::is_at(const std::string& path, bytes_view beginning) const {
  error_code ec;
  return env_->dead(ec) || env_->disk_->is_at(*file_, path, beginning);
}

// --- connections

/// A connection attempt, shared by its events. Some of them outlive the process and must check `over` first.
struct env::connecting : std::enable_shared_from_this<env::connecting> {
  network& net;
  process& owner;  // dangles when over
  machine& from;
  machine* to;
  address where;
  wait_list done;
  detail::event* expiry = nullptr;
  bool over = false;
  error_code failure;
  std::shared_ptr<detail::connection> made;

  connecting(network& on, process& of, machine& client, machine* server, address asked)
      : net(on), owner(of), from(client), to(server), where(std::move(asked)), done(of.get_executor()) {}

  void end(error_code ec) {
    if (std::exchange(over, true)) return;
    failure = ec;
    done.notify_all();
  }

  void begin(duration timeout) {
    const duration now = net.in().elapsed();
    const duration end = timeout > duration::max() - now ? duration::max() : now + timeout;
    expiry = net.in().schedule(end.count(), &owner, detail::event_kind::timer, [self = shared_from_this()] {
      self->expiry = nullptr;
      self->end(errc::timed_out);
    });
    net.in().schedule(net.arrival(from, *to), nullptr, detail::event_kind::delivery,
                      [self = shared_from_this()] { self->arrive(); });
  }

  // The request reaches the server, or is lost and sent again.
  void arrive() {
    if (over) return;
    const bool lost = !to->hears() || net.blocked(from, *to);
    detail::listener* const server = lost ? nullptr : net.listening(*to, where);
    if (lost || (server && server->backlog.size() >= net.options.backlog)) return retry();
    std::shared_ptr<detail::connection> connection;
    if (server) {
      address server_at = where;
      if (!where.is_unix()) server_at.host = to->ip();
      connection =
          std::make_shared<detail::connection>(net, from, owner, *to, std::move(server_at), server->shared_from_this());
      net.opened(connection);
    }
    net.in().schedule(net.arrival(*to, from), &owner, detail::event_kind::delivery,
                      [self = shared_from_this(), connection = std::move(connection)]() mutable {
                        self->answered(std::move(connection));
                      });
  }

  void retry() {
    net.in().schedule((net.in().elapsed() + net.options.resend).count(), nullptr, detail::event_kind::delivery,
                      [self = shared_from_this()] { self->arrive(); });
  }

  // The server's answer reaches the client: a connection, or a refusal.
  void answered(std::shared_ptr<detail::connection> connection) {
    const bool lost = net.blocked(*to, from);
    if (over || lost) {
      if (connection) connection->close(0);
      if (lost) retry();
      return;
    }
    if (connection) connection->answered();
    made = std::move(connection);
    end(made ? error_code() : asio::error::connection_refused);
  }
};

LOCKSTEP_SIM_DECL awaitable<env::stream> env::connect(address destination, duration timeout) {
  struct attempt_in_frame {
    const std::shared_ptr<connecting> of;
    explicit attempt_in_frame(std::shared_ptr<connecting> begun) : of(std::move(begun)) {}
    attempt_in_frame(const attempt_in_frame&) = delete;
    ~attempt_in_frame() {
      of->over = true;
      if (!of->owner.dead()) world::cancel(of->expiry);
      if (of->made) of->made->close(0);
    }
  };
  machine* const to = destination.is_unix() ? &on_ : on_.in().net().resolve(on_, destination.host);
  if (!to) throw system_error(asio::error::host_not_found, "cannot connect to " + destination.to_string());
  if (!descriptors_left(1)) {
    throw system_error(asio::error::no_descriptors, "cannot connect to " + destination.to_string());
  }
  const attempt_in_frame attempt(std::make_shared<connecting>(on_.in().net(), process_, on_, to, destination));
  attempt.of->begin(timeout);
  error_code ec;
  while (!ec && !attempt.of->over) ec = co_await attempt.of->done.wait();
  if (!ec) ec = attempt.of->failure;
  if (ec) throw system_error(ec, "cannot connect to " + destination.to_string());
  co_return stream(std::exchange(attempt.of->made, nullptr), 0, executor_);
}

LOCKSTEP_SIM_DECL env::acceptor env::listen(const address& endpoint, error_code& ec) {
  if (dead(ec)) return {};
  return acceptor(on_.in().net(), process_, on_, endpoint, ec);
}

}  // namespace lockstep::sim
