// The source and the followers of the `catchup` scenario.
#pragma once

#include "catchup_model.hpp"

namespace lockstep::scenarios::catchup_scenario {

// The snapshot's size and content are derived from its chain.
inline std::vector<std::byte> snapshot_at(const position& upto) {
  sim::random_stream random(upto.chain);
  std::vector<std::byte> bytes(random.below(20'000));
  for (std::byte& each : bytes) each = static_cast<std::byte>(random());
  return bytes;
}

class leading final : public snapshot_provider {
 public:
  leading(sim::env& on, model& in, log_type& log)
      : on_(on), in_(in), log_(log), source_(on, log, in.options, this), random_(on.random()) {}

  awaitable<void> run() {
    begin_incarnation();
    if (incarnation_->epoch != log_.last().epoch) append(0);
    co_await log_.durable(log_.last().index);
    error_code ec;
    sim::env::acceptor accepts = on_.listen(address("0.0.0.0", 7000), ec);
    if (ec) throw system_error(ec, "listen");
    server_options options;
    options.channel = in_.channel;
    options.channel.node = model::first_source_id + in_.incarnations.size() - 1;
    options.channel.idle_timeout = 3s;
    basic_server<sim::env> server(on_, std::move(accepts), options);
    server.on(purpose, [this](basic_channel<sim::env>& up) { return serve(up); });
    const shown source_shown(in_.source, source_);
    const shown log_shown(in_.log_of_source, log_);
    task_group tasks(on_.get_executor());
    tasks.spawn(server.run());
    tasks.spawn(write());
    if (in_.compacts_every.count() != 0) tasks.spawn(compact());
    co_await join_and_close(tasks, log_);
  }

  std::optional<snapshot_image> latest() override {
    snapshot_image image;
    image.upto = *log_.position_at(std::max(snapshot_, log_.base().index));
    if (image.upto.index == 0) return std::nullopt;
    const auto bytes = std::make_shared<std::vector<std::byte>>(snapshot_at(image.upto));
    image.bytes = *bytes;
    image.owner = bytes;
    return image;
  }

 private:
  // A new incarnation uses a higher epoch or keeps the previous one, even if records were lost.
  void begin_incarnation() {
    incarnation next;
    for (std::uint64_t chain = log_.last().chain; chain != 0; chain = in_.records.at(chain).previous) {
      next.records.push_back(in_.records.at(chain).at);
    }
    std::reverse(next.records.begin(), next.records.end());
    next.epoch = std::max(log_.last().epoch + random_.below(2), in_.least_epoch);
    in_.incarnations.push_back(std::move(next));
    incarnation_ = &in_.incarnations.back();
  }

  void append(std::size_t size) {
    std::vector<std::byte> payload(size);
    for (std::byte& each : payload) each = static_cast<std::byte>(random_());
    const std::uint64_t previous = log_.last().chain;
    const position at = log_.append(incarnation_->epoch, payload);
    in_.records.emplace(at.chain, model::appended{at, xxh3_64(payload), previous});
    incarnation_->records.push_back(at);
    in_.most = std::max(in_.most, at.index);
  }

  awaitable<void> write() {
    for (;;) {
      while (in_.quiet && !in_.one_more) {
        if (log_.failure()) throw system_error(log_.failure(), log_.directory());
        co_await sleep_for(on_, 5ms);
      }
      in_.one_more = false;
      const std::uint64_t many = random_.chance(0.05) ? 50 : 5;
      const std::uint64_t burst = in_.quiet ? 1 : 1 + random_.below(many);
      try {
        for (std::uint64_t i = 0; i < burst; ++i) append(random_.below(in_.longest));
      } catch (const system_error& error) {
        if (error.code() != errc::overloaded && error.code() != std::errc::no_space_on_device) throw;
        in_.one_more = in_.quiet;
      }
      if (random_.chance(0.5)) co_await log_.durable(log_.last().index);
      if (random_.chance(in_.slow)) co_await sleep_for(on_, std::chrono::microseconds(random_.below(200'000)));
      co_await sleep_for(on_, std::chrono::microseconds(random_.below(20'000)));
    }
  }

  awaitable<void> compact() {
    for (;;) {
      co_await sleep_for(on_, in_.compacts_every);
      snapshot_ = log_.acked().index;
      (void)co_await log_.compact_prefix(snapshot_ + 1);
    }
  }

  awaitable<void> serve(basic_channel<sim::env>& up) {
    try {
      co_await source_.serve(up);
    } catch (const system_error& error) {
      const error_code ec = error.code();
      in_.must(ec != errc::malformed && ec != errc::corrupt && ec != errc::diverged && ec != errc::frame_too_large &&
                   ec != errc::snapshot_required,
               "the source could not serve a follower: " + std::string(error.what()));
      throw;
    }
  }

  sim::env& on_;
  model& in_;
  log_type& log_;
  basic_source<sim::env> source_;
  sim::random_stream random_;
  incarnation* incarnation_ = nullptr;
  index_t snapshot_ = 0;
};

inline awaitable<void> lead(sim::env& on, model& in) {
  auto opened = co_await log_type::open(on, "/log", in.log);
  const std::unique_ptr<log_type> log = usable(std::move(opened));
  in.see_copy(*log, log->first_index());
  leading program(on, in, *log);
  co_await program.run();
}

// --- a follower

// Runs a follower and checks its events and actions.
class following final : public follower_events {
 public:
  following(sim::env& on, model& in, replica& is, log_type& log)
      : on_(on),
        in_(in),
        is_(is),
        log_(log),
        follower_(on, log, *this, is.options),
        link_(on, address("source", 7000), connect_options(),
              [this](basic_channel<sim::env>& up) { return follow(up); }),
        tasks_(on.get_executor()) {}

  awaitable<void> run() {
    const shown env_shown(is_.env, on_);
    const shown log_shown(is_.keeps, log_);
    const shown follower_shown(is_.follows, follower_);
    tasks_.spawn(link_.run());
    if (is_.compacts_every.count() != 0) tasks_.spawn(compact());
    co_await join_and_close(tasks_, log_);
  }

  void subscribed(const position& have, index_t) override {
    see_source("subscribed after " + text(have));
    must(source_->holds(have), "follows a source that does not hold its " + text(have));
    next_ = have.index + 1;
  }

  void received(index_t first, index_t last, std::size_t) override {
    must(first == next_ && last == log_.last().index, "reported different records than it received");
    next_ = last + 1;
    in_.see_copy(log_, first, source_);
    for (index_t i = first; !is_.given_up.empty() && i <= last; ++i) is_.given_up.erase(log_.position_at(i)->chain);
  }

  void caught_up(const position& at) override {
    must(source_->holds(at), "caught up at " + text(at) + ", which the source does not hold");
    const auto durable = is_.oracle.last_durable();
    const index_t named = follower_.state().source_last;
    must(durable && durable->index >= named, "caught up before record " + text(named) + " was durable");
  }

  repair nothing_common(index_t, index_t, index_t) override {
    return is_.keeps_all ? repair::stop : repair::save_and_truncate;
  }

  awaitable<void> diverged(position common, index_t first_lost, index_t last_lost, std::string saved_to) override {
    see_source("diverged");
    const bool refuses = is_.keeps_all && common == position{};
    must(!refuses || saved_to.empty(), "discards its whole log for an unrelated source");
    must(last_lost == log_.last().index && !source_->holds(log_.last()), "discards records that the source holds");
    const bool repairs = is_.options.on_divergence == repair::save_and_truncate && !refuses;
    if (repairs && first_lost <= last_lost) see_saved(first_lost, saved_to);
    position lost;  // the first; not asked of the log, which may have compacted it by now
    for (std::uint64_t at = log_.last().chain; at != common.chain && at != 0; at = in_.records.at(at).previous) {
      lost = in_.records.at(at).at;
      if (repairs) is_.given_up.insert(at);
    }
    must(common.index == 0 || (source_->holds(common) && first_lost == common.index + 1 && lost.index == first_lost &&
                               !source_->holds(lost)),
         "reported a wrong divergence point, after " + text(common));
    co_return;
  }

  awaitable<void> snapshot_begin(position upto, std::uint64_t size) override {
    see_source("takes a snapshot");
    must(source_->holds(upto), "takes a snapshot of " + text(upto) + ", which the source does not hold");
    upto_ = upto;
    arriving_.clear();
    announced_ = size;
    co_return;
  }
  awaitable<void> snapshot_chunk(bytes_view bytes) override {
    arriving_.insert(arriving_.end(), bytes.begin(), bytes.end());
    co_return;
  }
  awaitable<void> snapshot_end() override {
    must(arriving_.size() == announced_ && arriving_ == snapshot_at(upto_),
         "received a different snapshot than was sent");
    see_base();
    const std::string temporary = std::string(snapshot_path) + ".tmp";
    error_code ec;
    sim::env::file to = on_.open(temporary, open_mode::truncate, ec);
    const bytes_view bytes(arriving_);
    if (!ec) to.pwrite(0, {&bytes, 1}, ec);
    if (!ec) ec = co_await to.datasync(sync_on::disk_thread);
    if (!ec) on_.rename(temporary, snapshot_path, ec);
    if (!ec) ec = co_await on_.sync_directory("/", sync_on::disk_thread);
    if (ec) throw system_error(ec, snapshot_path);
    is_.snapshots.insert(upto_.chain);
  }

  // Checks that a durable snapshot covered the records before the log's base.
  void see_base() const {
    must(log_.base().index <= is_.compacted_to || is_.snapshots.contains(log_.base().chain),
         "begins after " + text(log_.base()) + " without a durable snapshot");
  }

 private:
  void must(bool holds, const std::string& what) const { in_.must(holds, is_.on.name + " " + what); }

  void see_source(const std::string& what) const {
    must(source_->epoch >= log_.last().epoch,
         what + ", by a source of epoch " + text(source_->epoch) + ", while it holds " + text(log_.last()));
  }

  // Checks that the file durably holds exactly the records that will be truncated.
  void see_saved(index_t first, const std::string& path) const {
    const auto bytes = is_.on.storage.bytes(path, sim::view::durable);
    const bytes_view file = bytes ? bytes_view(*bytes) : bytes_view();
    const auto header = segment_header::decode(file.first(std::min(file.size(), log_format::segment_header_used)));
    const bool begins = header && header->base.index + 1 == first;
    const segment_scan found = begins ? scan_segment(file, *header) : segment_scan();
    const bool same = begins && found.last == log_.last() && found.good_bytes == file.size();
    must(same, "cuts records from " + text(first) + " off that '" + path + "' does not hold durably");
  }

  link_options connect_options() const {
    link_options options;
    options.channel = in_.channel;
    options.channel.node = is_.id;
    options.channel.purpose = purpose;
    options.channel.idle_timeout = 3s;
    options.channel.keepalive = 1s;
    if (is_.stranger) options.channel.cluster = "other";
    options.backoff_base = 5ms;
    options.backoff_max = 500ms;
    return options;
  }

  awaitable<void> follow(basic_channel<sim::env>& up) {
    must(!is_.stranger, "of another cluster was let in");
    source_ = &in_.incarnations.at(up.peer().node - model::first_source_id);
    const position had = log_.last();
    const std::uint64_t rewinds = log_.rewinds();
    try {
      co_await follower_.run(up);
    } catch (const system_error& error) {
      const error_code ec = error.code();
      must(ec != errc::malformed && ec != errc::corrupt && ec != errc::snapshot_required,
           "could not follow: " + std::string(error.what()));
      const bool older = source_->epoch < had.epoch;
      must(!older || (log_.last() == had && log_.rewinds() == rewinds),
           "was changed by an older incarnation of the source");
      must(older || ec != errc::stale_epoch, "rejected a current source as stale");
      if (ec == errc::diverged) {
        must((is_.options.on_divergence == repair::stop || is_.keeps_all) && log_.rewinds() == rewinds,
             "was truncated although it should have stopped");
        is_.options.on_divergence = repair::save_and_truncate;  // the operator allows it and restarts the node
        is_.keeps_all = false;
      }
      if (ec == errc::diverged || log_.failure()) tasks_.cancel();
      throw;
    }
  }

  awaitable<void> compact() {
    for (;;) {
      co_await sleep_for(on_, is_.compacts_every);
      const index_t kept = log_.acked().index - (log_.acked().index - log_.base().index) / 2;
      is_.compacted_to = std::max(is_.compacted_to, kept);
      (void)co_await log_.compact_prefix(kept + 1);
    }
  }

  sim::env& on_;
  model& in_;
  replica& is_;
  log_type& log_;
  basic_follower<sim::env> follower_;
  basic_link<sim::env> link_;
  task_group tasks_;
  const incarnation* source_ = nullptr;  // the one that it is connected to
  index_t next_ = 0;
  position upto_;
  std::vector<std::byte> arriving_;
  std::uint64_t announced_ = 0;
};

inline awaitable<void> follow(sim::env& on, model& in, replica& is) {
  auto opened = co_await log_type::open(on, "/log", is.log);
  const std::unique_ptr<log_type> log = usable(std::move(opened));
  in.see_copy(*log, log->first_index());
  following program(on, in, is, *log);
  program.see_base();
  co_await program.run();
}

}  // namespace lockstep::scenarios::catchup_scenario
