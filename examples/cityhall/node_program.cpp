#include "cityhall/node_program.hpp"

#include "cityhall/protocol.hpp"
#include "common/logging.hpp"

#include <fmt/format.h>

#include <system_error>
#include <utility>

namespace lockstep::cityhall {

using examples::exit_code;
using examples::exit_error;

namespace {

store_options to_store_options(const node_options& from) {
  store_options options;
  options.log.sync = from.sync;
  options.log.segment_bytes = from.segment_bytes;
  options.snapshot_every = from.snapshot_every;
  options.retain_bytes = from.retain_bytes;
  options.on_damage = examples::warn_of_damage;
  return options;
}

std::string counted(std::uint64_t count, const char* one, const char* many) {
  return fmt::format("{} {}", count, count == 1 ? one : many);
}

void tell_recovery(spdlog::logger& log, const node_store& store) {
  const recovery_report& report = store.recovery();
  if (store.passed_over_snapshot()) {
    log.warn("{} is damaged and was not used: the log still has every record; the next snapshot replaces it",
             snapshot_path(store.directory()));
  }
  if (report.truncated_from) {
    log.warn("cut off a torn tail from record {} on, which was never acknowledged: {}", *report.truncated_from,
             report.reason);
  }
  const kv_state& state = store.state();
  log.info("opened {} at epoch {} index {}: {}, {}, {}", store.directory(), state.at().epoch, state.at().index,
           counted(state.counts().batches, "segment", "segments"), counted(state.counts().entries, "entry", "entries"),
           counted(state.pairs().size(), "key", "keys"));
}

void tell_snapshot_failure(spdlog::logger& log, const node_store& store) {
  const std::string path = snapshot_path(store.directory());
  if (const std::error_code& failure = store.snapshot_failure()) {
    log.warn("cannot write {}: {}; the log keeps everything meanwhile, and grows", path, failure.message());
  } else {
    log.info("{} could be written again", path);
  }
}

}  // namespace

exit_code run_node(const node_options& options, const std::function<awaitable<void>(real::env&, stop_signal&)>& node) {
  if (options.data_dir.empty()) throw examples::usage_error("--data-dir is required");
  try {
    examples::run_to_end(node);
  } catch (const store_locked& locked) {
    throw examples::data_dir_locked(locked.directory(), locked.pid());
  } catch (const store_corrupt& corrupt) {
    throw exit_error(exit_code::corruption, corrupt.what());
  } catch (const std::system_error& error) {
    if (error.code() == errc::diverged) throw exit_error(exit_code::negative, error.what());
    if (error.code() != errc::log_failed) throw;
    throw exit_error(exit_code::failure, "the log in " + options.data_dir +
                                             " failed and accepts no more writes: " + error.what() +
                                             "; start it again when its disk and directory are repaired");
  }
  return exit_code::ok;
}

awaitable<std::unique_ptr<node_store>> open_store(real::env& env, const node_options& options,
                                                  const mend_options<real::env>& mending,
                                                  std::shared_ptr<spdlog::logger> log) {
  store_options with = to_store_options(options);
  with.start_over = !mending.asks_followers;
  with.mend = [&](const open_attempt& attempt) { return open_or_mend(env, mending, attempt); };
  std::unique_ptr<node_store> store = co_await node_store::open(env, options.data_dir, with);
  tell_recovery(*log, *store);
  store->on_snapshot_failure = [log, &of = *store] { tell_snapshot_failure(*log, of); };
  co_return store;
}

real::acceptor listen(real::env& env, const std::string& host, std::uint16_t port) {
  const address where(host, port);
  std::error_code ec;
  real::acceptor acceptor = env.listen(where, ec);
  if (ec) throw examples::cannot_listen(where.to_string(), ec);
  return acceptor;
}

std::unique_ptr<examples::http_server> monitor(real::env& env, const node_options& options, const node_store& store,
                                               std::function<std::string()> health) {
  if (!options.http) return nullptr;
  examples::monitored made;
  made.not_ready = [health = std::move(health)] {
    const std::string now = health();
    return now == healthy || now == "caught up" ? std::string() : now;
  };
  made.metrics = [&store] {
    return examples::metric_text("cityhall_applied_index", "The last record applied.", store.state().at().index) +
           examples::metric_text("cityhall_keys", "The keys in the store.", store.state().pairs().size());
  };
  made.repairs = [&store] { return store.repairs(); };
  made.directory = [&store] { return store.directory(); };
  return std::make_unique<examples::http_server>(env, std::move(made), address(options.host, *options.http));
}

}  // namespace lockstep::cityhall
