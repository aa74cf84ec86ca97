// Checks the guarantees of channels, links and servers for frames over failing connections.
#include "frames_model.hpp"

namespace lockstep::scenarios {
namespace frames_scenario {

/// One frame in its sender's memory.
struct drawn_frame {
  std::vector<std::byte> payload;
  std::vector<bytes_view> parts;
  std::uint8_t flags = 0;

  drawn_frame(sim::random_stream& random, const session& in, bool first) {
    std::size_t size = drawn_size(random, in.know.max_frame_bytes);
    if (first) size = std::max<std::size_t>(size, 8);
    payload.resize(size);
    std::uint64_t bits = random();
    for (std::byte& each : payload) {
      each = static_cast<std::byte>(bits);
      bits = bits * 0x2545f4914f6cdd1du + 1;
    }
    if (size >= 8) store_le<std::uint64_t>(payload.data(), in.out->id);
    if (random.chance(0.2) && size >= 8 + own_check_bytes) {
      flags = frame_flag::self_checked;
      add_own_check(payload);
    }
    bytes_view left(payload);
    while (random.chance(0.3)) {
      parts.push_back(left.first(random.below(left.size() + 1)));
      left = left.subspan(parts.back().size());
    }
    parts.push_back(left);
  }
};

// Sends a frame that may be withdrawn. The result of the send must match the frame's fate.
awaitable<void> send_doubtful(session& of, drawn_frame& frame, std::optional<time_point> deadline) {
  const std::uint64_t number = ++of.out->last_doubtful;
  const auto kind = static_cast<std::uint8_t>(sent_as::doubtful);
  const std::shared_ptr<one_way> out = of.out;
  out->doubtful.push_back({number, hash_of(kind, number, frame.payload), out->sent, false});
  if (!deadline) {
    co_await of.over.send(kind, number, frame.parts, frame.flags);
    co_return;
  }
  const bool queued = co_await of.over.send_until(*deadline, kind, number, frame.parts, frame.flags);
  if (queued) co_return;
  for (one_way::doubtful_frame& each : out->doubtful) {
    if (each.number == number) each.withdrawn = true;
  }
  of.know.wrong.must(of.on.now() >= *deadline, "send_until gave up before its deadline");
}

awaitable<void> send_too_large(session& of) {
  const std::vector<std::byte> payload(of.over.options().max_frame_bytes + 1);
  error_code code;
  try {
    co_await of.over.send(1, 1, payload);
  } catch (const system_error& error) {
    code = error.code();
  }
  of.know.wrong.must(code == errc::frame_too_large || of.know.wrong.may_end_by(code),
                     "a frame beyond the limit was taken, or refused with: " + code.message());
  if (code != errc::frame_too_large) throw system_error(code);
}

void sending_certain(session& of, const drawn_frame& frame) {
  const std::uint64_t number = ++of.out->sent;
  of.out->bytes_under_way += frame_header_bytes + frame.payload.size();
  of.know.wrong.must(
      of.out->certain.sent(number, hash_of(static_cast<std::uint8_t>(sent_as::certain), number, frame.payload)));
}

awaitable<void> send_certain(session& of, drawn_frame& frame) {
  sending_certain(of, frame);
  co_await of.over.send(static_cast<std::uint8_t>(sent_as::certain), of.out->sent, frame.parts, frame.flags);
}

void try_send_certain(session& of, const drawn_frame& frame) {
  const auto kind = static_cast<std::uint8_t>(sent_as::certain);
  // Recording it afterwards is safe: even an immediate write arrives in a later event.
  if (of.over.try_send(kind, of.out->sent + 1, frame.parts, frame.flags)) sending_certain(of, frame);
}

awaitable<void> send_frames(session& of, std::uint64_t seed) {
  sim::random_stream random(seed);
  const std::uint64_t longest_pause_us = std::uint64_t{1000} << random.below(9);
  while (!of.stopping) {
    drawn_frame frame(random, of, of.out->sent == 0);
    const std::uint64_t way = of.out->sent == 0 ? 0 : random.below(100);
    if (way < 15 && of.out->sent != 0) {
      try_send_certain(of, frame);
    } else if (way < 70) {
      co_await send_certain(of, frame);
    } else if (way < 80) {
      const time_point deadline = of.on.now() + std::chrono::microseconds(random.below(20'000));
      co_await send_doubtful(of, frame, deadline);
    } else if (way < 88) {
      co_await cancel_after(of.on, send_doubtful(of, frame, std::nullopt),
                            std::chrono::microseconds(random.below(5000)));
    } else if (way < 90) {
      co_await send_too_large(of);
    } else if (way < 95) {
      co_await of.over.flush();
    }
    of.check_queue();
    if (random.chance(0.5)) co_await sleep_for(of.on, std::chrono::microseconds(random.below(longest_pause_us)));
    if (random.chance(0.01)) co_await sleep_for(of.on, std::chrono::milliseconds(random.below(3000)));
  }
  --of.senders;  // a sender that throws cancels the others
  of.changed.notify_all();
}

// A view is valid until the next receive, whatever arrives meanwhile.
awaitable<void> keep_for_a_while(session& of, frame_view frame, duration how_long) {
  const std::uint64_t before = xxh3_64(frame.payload);
  co_await sleep_for(of.on, how_long);
  of.know.wrong.must(xxh3_64(frame.payload) == before, "a frame changed while its receiver used it");
}

awaitable<void> receive_some(session& of, sim::random_stream& random) {
  const bool keeps = random.chance(0.05);
  const auto how_long = std::chrono::microseconds(random.below(10'000));
  switch (random.below(3)) {
    case 0: {
      const frame_view frame = co_await of.over.receive();
      of.got(frame);
      if (keeps) co_await keep_for_a_while(of, frame, how_long);
      break;
    }
    case 1: {
      const std::span<const frame_view> batch = co_await of.over.receive_batch();
      for (const frame_view& each : batch) of.got(each);
      if (keeps) co_await keep_for_a_while(of, batch.front(), how_long);
      break;
    }
    default: {
      std::uint64_t left = 1 + random.below(20);
      auto use = [&of, &left](const frame_view& frame) {
        of.got(frame);
        return --left != 0 && !of.damaged;
      };
      co_await of.over.deliver(use);
    }
  }
  frame_view frame;
  while (random.chance(0.2) && of.over.try_receive(frame)) of.got(frame);
  if (of.damaged) throw system_error(errc::bad_checksum);
}

// Checks the error that ended the stream against the frames that the peer sent.
void check_received(const session& of, const error_code& code) {
  if (!of.in) return;
  findings& wrong = of.know.wrong;
  const bool closing = of.on.on().in().elapsed() < of.in->closing_until;
  if (code == asio::error::eof && (of.in->flushed || closing)) wrong.must(of.in->certain.all_delivered());
  if (code == errc::truncated && of.in->flushed) {
    // An altered length may be waited for, up to the limit.
    wrong.must(wrong.bytes_altered(), "a connection ended inside a frame although all was flushed");
    const std::size_t most = frame_header_bytes + of.know.max_frame_bytes;
    wrong.must(of.in->bytes_under_way <= most, "a frame of at most " + std::to_string(most) +
                                                   " bytes was waited for through " +
                                                   std::to_string(of.in->bytes_under_way));
  }
}

awaitable<void> receive_frames(session& of, std::uint64_t seed) {
  sim::random_stream random(seed);
  const bool slow = random.chance(0.3);
  error_code code;
  try {
    for (;;) {
      co_await receive_some(of, random);
      if (slow && random.chance(0.1)) co_await sleep_for(of.on, std::chrono::milliseconds(random.below(300)));
    }
  } catch (const system_error& error) {
    code = error.code();
    check_received(of, code);
    if (code != asio::error::eof && (code != errc::closed || !of.stopping)) throw;
  }
  of.stop();
}

awaitable<void> after_the_end(session& of) {
  of.know.wrong.must(!of.over.is_open(), "a channel is open after its close()");
  of.know.wrong.must(!of.over.try_send(1, 1, bytes_view()), "a closed channel took a frame");
  error_code sent, received;
  try {
    co_await of.over.send(1, 1, bytes_view());
  } catch (const system_error& error) {
    sent = error.code();
  }
  try {
    (void)co_await of.over.receive();
  } catch (const system_error& error) {
    received = error.code();
  }
  // A closed channel keeps reporting its first error.
  of.know.wrong.must(of.know.wrong.may_end_by(sent), "send() on a closed channel failed with: " + sent.message());
  of.know.wrong.must(of.know.wrong.may_end_by(received),
                     "receive() on a closed channel failed with: " + received.message());
}

awaitable<void> wake_after(session& of, duration lasts) {
  co_await sleep_for(of.on, lasts);
  of.stop();
}

// close() must send the queued frames even without a flush().
awaitable<void> close_politely(session& of, bool flushes) {
  struct closing_mark {
    one_way& of;
    closing_mark(one_way& marked, duration until) : of(marked) { of.closing_until = until; }
    closing_mark(const closing_mark&) = delete;
    ~closing_mark() { of.closing_until = duration(0); }
  };
  if (flushes) {
    co_await of.over.flush();
    // All senders have ended, so at most a keepalive can be queued.
    of.know.wrong.must(of.over.queued_bytes() <= frame_header_bytes,
                       "flush() leaves " + std::to_string(of.over.queued_bytes()) + " bytes in the queue");
    of.out->flushed = true;
  }
  // The node's clock may be fast.
  const duration patience = of.over.options().close_timeout / 10 * 9;
  const closing_mark mark(*of.out, of.on.on().in().elapsed() + patience);
  co_await of.over.close();
}

enum class ending : std::uint8_t { abort, close, flush_and_close };

awaitable<void> finish(session& of, ending how, std::uint64_t seed) {
  while (!of.stopping || of.senders != 0) {
    if (const error_code ec = co_await of.changed.wait()) throw system_error(ec);
  }
  sim::random_stream random(seed);
  for (std::uint64_t i = of.out->sent == 0 ? 0 : random.below(6); i != 0; --i) {
    const drawn_frame last_words(random, of, false);
    try_send_certain(of, last_words);
  }
  if (how == ending::abort) {
    of.over.abort();
  } else {
    co_await close_politely(of, how == ending::flush_and_close);
  }
  co_await after_the_end(of);
}

void check_end(const session& of, const error_code& code, duration since) {
  of.know.wrong.must(of.know.wrong.may_end_by(code) || is_cancelled(code),
                     "a connection ended by: " + code.message() + " (" + code.category().name() + ")");
  if (code == errc::idle_timeout) {
    of.know.wrong.must(of.know.wrong.disturbed(std::max(duration(0), since - 4s), 4s),
                       "a peer was found silent although nothing held up its keepalives");
  }
}

/// Both directions of one connection, from its handshake to its end.
awaitable<void> exchange(sim::env& on, channel_type& over, frames_book& know, node_id client, side at) {
  const bool at_server = at == side::server;
  sim::random_stream random(on.random());
  session of(on, over, know, client, at_server);
  const duration lasts = std::chrono::milliseconds(random.below(at_server ? 20'000 : 8'000));
  know.wrong.must(over.peer().cluster == over.options().cluster, "a peer of another cluster was accepted");
  task_group tasks(on.get_executor());
  of.senders = random.between(1, 4);
  for (std::size_t i = of.senders; i != 0; --i) tasks.spawn(send_frames(of, random()));
  tasks.spawn(receive_frames(of, random()));
  const std::uint64_t end = random.below(10);
  const ending how = end < 2 ? ending::abort : end < 6 ? ending::close : ending::flush_and_close;
  tasks.spawn(finish(of, how, random()));
  task_group timer(on.get_executor());
  timer.spawn(wake_after(of, lasts));
  const bool throws = co_await this_coro::throw_if_cancelled();
  co_await this_coro::throw_if_cancelled(false);
  std::exception_ptr failure;
  try {
    co_await tasks.join_passing_cancellation();
  } catch (const system_error& error) {
    failure = std::current_exception();
    check_end(of, error.code(), on.on().in().elapsed());
  }
  timer.cancel();
  co_await timer.join();
  co_await this_coro::throw_if_cancelled(throws);
  if (failure) std::rethrow_exception(failure);
}

awaitable<void> serve_frames(sim::env& on, frames_book& know, channel_options options) {
  error_code ec;
  sim::env::acceptor acceptor = on.listen(address("0.0.0.0", port), ec);
  if (ec) throw std::logic_error("cannot listen: " + ec.message());
  server_options serving;
  serving.channel = std::move(options);
  server_type server(on, std::move(acceptor), serving);
  server.on("frames", [&](channel_type& over) { return exchange(on, over, know, over.peer().node, side::server); });
  task_group tasks(on.get_executor());
  tasks.spawn(server.run());
  sim::random_stream random(on.random());
  if (random.chance(0.3)) {
    co_await sleep_for(on, std::chrono::milliseconds(random.below(10'000)));
    co_await server.close();
    know.wrong.must(server.connections() == 0, "a closed server has connections");
  }
  co_await tasks.join();
}

awaitable<void> ask_whether_up(sim::env& on, link_type& link, frames_book& know) {
  for (;;) {
    const time_point deadline = on.now() + 700ms;
    const error_code ec = co_await link.wait_until_up(deadline);
    if (is_cancelled(ec)) co_return;
    if (ec == errc::closed && link.report().state == link_state::closed) co_return;
    const bool up = link.report().state == link_state::up;
    if (!ec) {
      know.wrong.must(up, "a link that is down was reported as up");
    } else {
      know.wrong.must(ec == errc::timed_out && on.now() >= deadline && !link.is_up(),
                      "waiting for a link ended wrong: " + ec.message());
    }
    co_await sleep_for(on, 500ms);
  }
}

awaitable<void> keep_link(sim::env& on, frames_book& know, link_options options) {
  link_watch watch(on, know.wrong, options, {{"server", 1}});
  options.on_change = std::ref(watch);
  const node_id self = options.channel.node;
  bool closing = false;
  link_type link(on, address("server", port), std::move(options),
                 [&on, &know, self](channel_type& over) { return exchange(on, over, know, self, side::client); });
  task_group tasks(on.get_executor());
  tasks.spawn(run_link(link, know.wrong, closing));
  tasks.spawn(ask_whether_up(on, link, know));
  sim::random_stream random(on.random());
  if (random.chance(0.3)) {
    co_await sleep_for(on, std::chrono::milliseconds(random.below(10'000)));
    closing = true;
    co_await link.close();
    know.wrong.must(link.report().state == link_state::closed, "a closed link is not closed");
    tasks.cancel();
  }
  co_await tasks.join();
}

awaitable<void> reconnect_by_hand(sim::env& on, frames_book& know, channel_options options) {
  for (;;) {
    try {
      sim::env::stream stream = co_await on.connect(address("server", port), 1s);
      channel_type over(on, std::move(stream), options);
      (void)co_await over.handshake();
      co_await exchange(on, over, know, options.node, side::client);
    } catch (const system_error& error) {
      know.wrong.must(know.wrong.may_end_by(error.code()), std::string("a connection ended by: ") + error.what());
    }
    co_await sleep_for(on, 200ms);
  }
}

/// A node of another cluster, with a wrong address.
awaitable<void> come_from_another_cluster(sim::env& on, frames_book& know, channel_options options) {
  options.cluster = "another";
  options.purpose = "frames";
  for (;;) {
    try {
      sim::env::stream stream = co_await on.connect(address("server", port), 1s);
      channel_type over(on, std::move(stream), options);
      (void)co_await over.handshake();
      know.wrong.must(false, "a server of another cluster was accepted");
    } catch (const system_error& error) {
      const std::string words = error.what();
      if (error.code() == errc::wrong_cluster) {
        ++know.strangers_refused;
        know.wrong.must(words.find("'another'") != words.npos && words.find("'scenario'") != words.npos,
                        "a refusal does not name the clusters: " + words);
      } else {
        know.wrong.must(know.wrong.may_end_by(error.code()), "a stranger was refused by: " + words);
      }
    }
    co_await sleep_for(on, 500ms);
  }
}

awaitable<void> read_to_the_end(sim::env::stream& from, bool& ended) {
  std::array<std::byte, 64> room;
  error_code ec;
  while (!ec) {
    (void)co_await from.async_read_some(asio::mutable_buffer(room.data(), room.size()),
                                        asio::redirect_error(use_awaitable, ec));
  }
  ended = !is_cancelled(ec);
}

/// Connects, sends half a hello, and waits.
awaitable<void> connect_and_be_mute(sim::env& on, frames_book& know) {
  const sim::world& in = on.on().in();
  for (;;) {
    const duration begin = in.elapsed();
    try {
      sim::env::stream stream = co_await on.connect(address("server", port), 1s);
      const bytes_view half = as_bytes("lockst");
      error_code ignored;
      (void)stream.write_now({&half, 1}, ignored);
      bool ended = false;
      co_await cancel_after(on, read_to_the_end(stream, ended), 5s);
      know.wrong.must(ended || know.wrong.disturbed(begin, 5s), "a handshake took longer than its timeout");
      if (ended) ++know.mutes_dropped;
    } catch (const system_error& error) {
      know.wrong.must(know.wrong.may_end_by(error.code()), std::string("a connect failed by: ") + error.what());
    }
    co_await sleep_for(on, 100ms);
  }
}

void add_clients(sim::simulation& of, frames_book& know, sim::random_stream& random) {
  const std::uint64_t clients = random.between(1, 4);
  for (node_id node = 2; node < 2 + clients; ++node) {
    link_options connecting = drawn_link_options(random, know.max_frame_bytes, node, "frames");
    know.largest_read_buffer = std::max(know.largest_read_buffer, connecting.channel.read_buffer_bytes);
    connecting.stable_after = std::chrono::milliseconds(random.between(100, 4000));
    know.clients[node];
    const std::string name = "client" + std::to_string(node - 1);
    if (random.chance(0.6)) {
      of.add(name, [&know, connecting](sim::env& on) { return keep_link(on, know, connecting); });
    } else {
      of.add(name,
             [&know, options = connecting.channel](sim::env& on) { return reconnect_by_hand(on, know, options); });
    }
  }
}

void run_frames(sim::simulation& of) {
  sim::random_stream random = of.random("frames");
  frames_book know(of);
  know.max_frame_bytes = std::size_t{64} << random.below(12);
  no_program_may_fail(of, know.wrong);
  const channel_options serving = drawn_channel_options(random, know.max_frame_bytes, 1);
  know.largest_read_buffer = std::max(know.largest_read_buffer, serving.read_buffer_bytes);
  of.add("server", [&know, serving](sim::env& on) { return serve_frames(on, know, serving); });
  add_clients(of, know, random);
  const bool stranger = random.chance(0.2), mute = random.chance(0.2);
  if (stranger) {
    of.add("stranger", [&know, options = drawn_channel_options(random, know.max_frame_bytes, 99)](sim::env& on) {
      return come_from_another_cluster(on, know, options);
    });
  }
  if (mute) of.add("mute", [&know](sim::env& on) { return connect_and_be_mute(on, know); });
  of.chaos(network_faults(10s));
  of.require(know.wrong.first());
  of.calm();
  const std::map<node_id, client_progress> before = know.clients;
  const std::uint64_t refused = know.strangers_refused, dropped = know.mutes_dropped;
  const auto all_went_on = [&] {
    for (const auto& [client, progress] : know.clients) {
      const client_progress& then = before.at(client);
      if (progress.to_client < then.to_client + 5 || progress.to_server < then.to_server + 5) return false;
    }
    return (!stranger || know.strangers_refused != refused) && (!mute || know.mutes_dropped != dropped);
  };
  const bool live = of.in().run_until([&] { return know.wrong.first() || all_went_on(); }, 20s);
  of.require(know.wrong.first());
  of.require(live, "no frames for 20 s after the faults");
  const std::size_t most = 2 * of.in().nodes().size();
  of.require(of.in().run_until([&] { return of.in().net().open_connections() <= most; }, 10s),
             "connections pile up: " + std::to_string(of.in().net().open_connections()));
}

}  // namespace frames_scenario

sim::scenario framed_messages() {
  return {"frames", "clients and a server send frames over links and channels that break, and come back",
          &frames_scenario::run_frames};
}

}  // namespace lockstep::scenarios
