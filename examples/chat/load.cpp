#include "chat/load.hpp"

#include "kit/converse.hpp"
#include "kit/exit_codes.hpp"
#include "lockstep/env/alarm.hpp"

#include <spdlog/spdlog.h>

#include <algorithm>
#include <charconv>
#include <cmath>

#include <fmt/format.h>

namespace lockstep::chat {

using examples::exit_code;
using examples::exit_error;

namespace {
constexpr std::string_view text_begin = "Load test message ";
}

percentiles summarize(std::vector<duration>& of) {
  std::sort(of.begin(), of.end());
  const auto at = [&](double share) {
    const auto rank = static_cast<std::size_t>(std::ceil(share * static_cast<double>(of.size())));
    return of[std::max<std::size_t>(rank, 1) - 1];
  };
  percentiles found;
  found.p50 = at(0.5);
  found.p90 = at(0.9);
  found.p99 = at(0.99);
  found.p999 = at(0.999);
  found.most = of.back();
  return found;
}

std::string load_text(std::uint64_t which, std::size_t bytes) {
  std::string text = std::string(text_begin) + std::to_string(which);
  if (text.size() < bytes) text.resize(bytes, '.');
  return text;
}

std::optional<std::uint64_t> parse_load_text(std::string_view text) {
  if (!text.starts_with(text_begin)) return std::nullopt;
  text.remove_prefix(text_begin.size());
  std::uint64_t which = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), which);
  const bool is_filled = text.find_first_not_of('.', static_cast<std::size_t>(end - text.data())) == text.npos;
  return error == std::errc{} && is_filled ? std::optional(which) : std::nullopt;
}

// --- sending

/// One client. It keeps no more messages in flight than the nodes remember.
class load::talker final : public client_events {
 public:
  talker(load& of, client_options options) : load_(of), me_(of.env_, std::move(options), *this) {}

  awaitable<void> run() { return me_.run(); }
  void say(std::uint64_t which, const std::string& text) {
    said_.push_back(which);
    (void)me_.say(text);
  }

 private:
  static constexpr std::size_t most_under_way = sequencer::session_options{}.most_in_flight;

  void on_outcome(std::uint64_t which, const outcome& of) override {
    load_.answered(said_[which - 1], of);
    if (load_.options_.rate == 0) say_more();
  }
  void connection(const link_report& now) override {
    if (now.state != link_state::up) return;
    load_.connected_.notify_all();
    if (load_.options_.rate == 0) say_more();
  }
  void say_more() {
    while (me_.pending() < most_under_way && load_.messages_.size() != load_.total_) {
      load_.say(*this, load_.env_.now());
    }
  }

  load& load_;
  std::vector<std::uint64_t> said_;  // by the client's numbers, from 1 on
  client me_;
};

load::load(real::env& env, load_options options)
    : env_(env),
      options_(std::move(options)),
      total_(options_.count),
      connected_(env.get_executor()),
      running_(env.get_executor()) {
  messages_.reserve(total_);
  for (std::size_t i = 0; i != options_.clients; ++i) {
    client_options each;
    each.nodes = options_.nodes;
    std::rotate(each.nodes.begin(), each.nodes.begin() + static_cast<std::ptrdiff_t>(i % each.nodes.size()),
                each.nodes.end());
    each.id = options_.id;
    each.listens = false;
    each.patience = options_.patience;
    talkers_.emplace_back(*this, std::move(each));
  }
}

load::~load() = default;

awaitable<void> load::run() {
  examples::progress_options shown;
  shown.label = "sending";
  shown.total = total_;
  shown.log = [](const std::string& line) { spdlog::info("{}", line); };
  bar_.emplace(std::move(shown));
  for (talker& each : talkers_) running_.spawn(each.run());
  running_.spawn(pace());
  running_.spawn(lose_patience());
  co_await running_.join_passing_cancellation();
  bar_.reset();
  if (failure_) std::rethrow_exception(failure_);
}

void load::stop() {
  total_ = messages_.size();
  end_when_done();
}

awaitable<void> load::pace() {
  (void)co_await connected_.wait();
  if (options_.rate == 0) co_return;
  const time_point begin = env_.now();
  real::timer next(env_);
  auto by = talkers_.begin();
  while (messages_.size() < total_) {
    const auto after = std::chrono::duration<double>(static_cast<double>(messages_.size()) / options_.rate);
    const time_point at = begin + std::chrono::duration_cast<duration>(after);
    next.expires_at(at);
    (void)co_await next.wait();
    if (messages_.size() == total_) co_return;  // it was stopped meanwhile
    say(*by, at);
    if (++by == talkers_.end()) by = talkers_.begin();
  }
}

awaitable<void> load::lose_patience() {
  quiet_since_ = env_.now();
  real::timer limit(env_);
  for (;;) {
    const bool waits = messages_.empty() || answered_ != messages_.size();
    if (!waits) quiet_since_ = env_.now();
    const time_point until = quiet_since_ + options_.patience;
    if (until <= env_.now()) throw no_answer();
    limit.expires_at(until);
    (void)co_await limit.wait();
  }
}

exit_error load::no_answer() const {
  if (messages_.empty()) return {exit_code::unreachable, "no node can be reached"};
  const std::string text = fmt::format("{} of {} messages have no answer: they may be in the order or not",
                                       messages_.size() - answered_, messages_.size());
  return {exit_code::outcome_unknown, text};
}

void load::say(talker& by, time_point at) {
  if (messages_.empty()) began_ = at;
  if (answered_ == messages_.size()) quiet_since_ = env_.now();
  timing next;
  next.sent = at;
  messages_.push_back(next);
  by.say(messages_.size() - 1, load_text(messages_.size() - 1, options_.bytes));
}

void load::answered(std::uint64_t which, const outcome& of) {
  if (of.is != outcome::fate::ordered) {
    const bool is_refused = of.is == outcome::fate::refused;
    const exit_error told(exit_code::failure, fmt::format("message {} was refused: {}", which, of.why));
    if (!failure_) failure_ = std::make_exception_ptr(is_refused ? told : no_answer());
    return running_.cancel();
  }
  ended_ = quiet_since_ = env_.now();
  messages_[which].took = ended_ - messages_[which].sent;
  messages_[which].number = of.number;
  bar_->update(++answered_, ended_);
  end_when_done();
}

void load::end_when_done() {
  if (answered_ == total_ && messages_.size() == total_) running_.cancel();
}

// --- checking

namespace {

struct reader {
  const load& of;
  index_t first = 0;
  index_t last = 0;
  delivery& found;

  std::vector<bool> seen{};

  void wrong(std::string what) const {
    if (found.trouble.empty()) found.trouble = std::move(what);
  }

  void take(const ordered_message& each, std::uint64_t id) {
    found.last = each.at;
    const std::optional<std::uint64_t> which = parse_load_text(each.text);
    if (each.client != id || !which || *which >= seen.size()) return;  // from another client
    const index_t number = of.messages()[*which].number;
    if (seen[*which]) {
      constexpr const char* text =
          "message {} is there twice, also as seq={}; or by another load, without a --client-id";
      return wrong(fmt::format(text, *which, each.at.index));
    }
    seen[*which] = true;
    if (number != 0 && number != each.at.index) {
      return wrong(fmt::format("message {} is seq={} and not seq={}", *which, each.at.index, number));
    }
    ++found.there;
  }
};

awaitable<void> read_delivery(real::env& env, rpc_peer& peer, reader& into, std::uint64_t id, duration limit) {
  listen_request from;
  from.from = into.first;
  byte_buffer request;
  encode(request, from);
  rpc_stream items = co_await peer.open_stream(listen_method, request.view());
  // Ends the reading when no message has come for `limit`.
  time_point due = env.now() + limit;
  bool is_silent = false;
  lockstep::detail::alarm<real::env> silence(env, [&](time_point now) {
    is_silent = now >= due;
    if (is_silent) peer.abort();
    return is_silent ? time_point::max() : due;
  });
  silence.at(due);
  while (into.found.last.index < into.last) {
    const std::optional<bytes_view> item = co_await items.next();
    if (!item) break;
    const std::optional<std::vector<event>> events = decode_events(*item);
    if (!events) throw exit_error(exit_code::failure, into.found.node.to_string() + ": malformed answer");
    for (const event& each : *events) {
      const auto* const more = std::get_if<ordered_message>(&each);
      if (more && into.found.last.index < into.last) into.take(*more, id);
      if (more) due = env.now() + limit;
    }
  }
  if (into.found.last.index < into.last) {
    into.wrong(fmt::format("delivered up to seq={} of {}: {}", into.found.last.index, into.last,
                           is_silent ? make_error_code(errc::timed_out).message() : items.status().message()));
  } else if (into.found.there != into.seen.size()) {
    into.wrong(fmt::format("{} messages are missing", into.seen.size() - into.found.there));
  }
}

}  // namespace

awaitable<delivery> check_delivery(real::env& env, address node, const load& of, duration limit) {
  delivery found;
  found.node = node;
  reader into{of, UINT64_MAX, 0, found};
  for (const load::timing& each : of.messages()) {
    if (each.number == 0) continue;
    into.first = std::min(into.first, each.number);
    into.last = std::max(into.last, each.number);
  }
  into.seen.resize(of.messages().size());
  const std::uint64_t id = of.id();
  const examples::conversation talk = [&](rpc_peer& peer) { return read_delivery(env, peer, into, id, limit); };
  const examples::contact with{node, cluster_name, question_purpose, std::chrono::seconds(2)};
  try {
    co_await examples::converse(env, with, talk);
  } catch (const exit_error& error) {
    into.wrong(error.what());
  }
  co_return found;
}

}  // namespace lockstep::chat
