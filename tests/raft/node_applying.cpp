// How applying records interleaves with reads, and with taking and installing snapshots.
#include "raft/node_group.hpp"

namespace lockstep::raft::test {
namespace {

// --- a scripted leader

/// The log of a leader of term 1: the founding configuration, then the commands "2", "3" and so on. Each command is its
/// own index.
struct made_records {
  std::vector<position> at;  // by index
  std::vector<std::string> commands;
  std::vector<std::vector<std::byte>> bytes;

  explicit made_records(const position& first) : at{position(), first}, commands(2), bytes(2) {}

  void add(std::size_t size = 0) {
    std::string command = std::to_string(at.size());
    command.resize(std::max(command.size(), size), '.');
    const std::array<std::byte, sizeof(std::uint64_t)> time{};
    const std::array<bytes_view, 2> payload{bytes_view(time), as_bytes(command)};
    std::vector<std::byte> encoded(log_format::record_bytes(time.size() + command.size()));
    at.push_back(log_codec::encode_record(encoded.data(), at.back(), 1, data_record, payload));
    bytes.push_back(std::move(encoded));
    commands.push_back(std::move(command));
  }
  /// Returns the commands that a state machine has applied at `index`.
  [[nodiscard]] std::vector<std::string> applied_at(index_t index) const {
    return {commands.begin() + 2, commands.begin() + static_cast<std::ptrdiff_t>(index) + 1};
  }
  [[nodiscard]] message append(index_t first, index_t last, index_t commit) const {
    const auto together = std::make_shared<std::vector<std::byte>>();
    for (index_t index = first; index <= last; ++index) {
      together->insert(together->end(), bytes[index].begin(), bytes[index].end());
    }
    message made = from_leader(message_type::append);
    made.at = at[first - 1];
    made.commit = commit;
    made.records = record_batch(*together, first, last, together);
    return made;
  }
};

/// Acts as the leader of node 2. Sends the messages that the test queues, and periodic heartbeats.
struct spoken_leader {
  node_id id;
  term_t term;
  index_t commit = 0;        // sent in heartbeats and in responses to reads
  index_t acknowledged = 0;  // by node 2
  sim::env* env = nullptr;
  using speech = std::function<awaitable<void>(channel_type&)>;
  std::deque<speech> unsent;

  spoken_leader(node_id which, term_t of) : id(which), term(of) {}

  void tell(message what) {
    what.from = id;
    what.term = term;
    const speech said = [what](channel_type& to) { return send(to, what); };
    unsent.push_back(said);
  }
  static awaitable<void> send(channel_type& to, message what) {
    const encoded_words words = encode_message(what);
    const std::array<bytes_view, 2> parts{words.view(), what.records.bytes()};
    co_await to.send(static_cast<std::uint8_t>(what.type), 0, parts, frame_flags_of(what.type));
  }

  awaitable<void> live(sim::env& on) {
    env = &on;
    sim::env::timer timer(on);
    for (;;) {
      try {
        std::optional<channel_type> over;
        co_await connect_to(on, id, 2, over);
        task_group both(on.get_executor());
        both.spawn(speak(on, *over));
        both.spawn(hear(*over));
        co_await both.join_passing_cancellation();
      } catch (const system_error&) {
        // Node 2 does not run yet, or has crashed.
      }
      timer.expires_after(20ms);
      (void)co_await timer.wait();
    }
  }

 private:
  awaitable<void> speak(sim::env& on, channel_type& to) {
    sim::env::timer timer(on);
    for (time_point due = on.now();;) {
      if (on.now() >= due) {
        due = on.now() + 100ms;
        message beat = from_leader(message_type::heartbeat);
        beat.from = id;
        beat.term = term;
        beat.commit = std::min(commit, acknowledged);
        beat.round = 1;
        co_await send(to, beat);
      }
      while (!unsent.empty()) {
        const speech next = std::move(unsent.front());
        unsent.pop_front();
        co_await next(to);
      }
      timer.expires_after(1ms);
      (void)co_await timer.wait();
    }
  }
  awaitable<void> hear(channel_type& from) {
    for (;;) {
      const frame_view frame = co_await from.receive();
      const auto heard = decode_message(frame);
      if (!heard) continue;
      if (heard->type == message_type::append_response && !heard->rejected) acknowledged = heard->index;
      if (heard->type != message_type::read_request) continue;
      message answer = from_leader(message_type::read_response);
      answer.from = id;
      answer.term = term;
      answer.index = commit;
      answer.round = heard->round;
      co_await send(from, answer);
    }
  }
};

// --- pages

TEST(raft_node_applying, what_is_applied_in_pages_is_neither_skipped_nor_applied_twice) {
  for (std::uint64_t seed = 1; seed <= 5; ++seed) {
    SCOPED_TRACE("seed " + std::to_string(seed));
    node_options options;
    options.log.segment_bytes = 256 << 10;
    options.log.chunk_bytes = 32 << 10;
    group of(seed, options, 2);
    spoken_leader leader(1, 1);
    leader.commit = 1;
    of.world.nodes()[0]->start([&](sim::env& on) { return leader.live(on); });
    ASSERT_TRUE(of.world.run_until([&] { return of.nodes[1] != nullptr; }, 10s));
    sim::random_stream random = of.world.random("pages");
    made_records records(of.nodes[1]->log().last());
    constexpr index_t last = 300;
    constexpr std::size_t page = 64 << 10;
    while (records.at.size() <= last) records.add(records.at.size() == 150 ? page + 1000 : random.below(9000));
    const auto has_applied = [&](index_t index) {
      EXPECT_TRUE(of.world.run_until([&] { return of.nodes[1] && of.nodes[1]->applied() >= index; }, 10s)) << index;
      EXPECT_EQ(of.nodes[1]->applied(), index);
      return of.machines[1]->applied == records.applied_at(index);
    };
    // The node applies first while the log grows, and then from records that it already has.
    for (index_t index = 2; index <= last;) {
      const index_t end = std::min<index_t>(index + random.below(20), last);
      leader.commit += random.below(std::max(end / 2, leader.commit) - leader.commit + 1);
      leader.tell(records.append(index, end, leader.commit));
      ASSERT_TRUE(of.world.run_until([&] { return leader.acknowledged == end; }, 10s));
      ASSERT_TRUE(has_applied(leader.commit));
      index = end + 1;
    }
    ASSERT_GT(of.nodes[1]->log().segment_count(), 4u);
    while (leader.commit < last) {
      leader.commit = std::min(last, leader.commit + 1 + random.below(40));
      ASSERT_TRUE(has_applied(leader.commit));
    }
    // After a restart it applies the files from the beginning, and again stops in the middle of a page.
    of.world.nodes()[1]->crash();
    of.world.nodes()[1]->storage.replace("/data/committed", {});  // otherwise it knows that all is committed
    leader.commit = 2 + random.below(last - 2);
    of.world.nodes()[1]->start();
    ASSERT_TRUE(has_applied(leader.commit));
    leader.commit = last;
    ASSERT_TRUE(has_applied(last));
  }
}

// --- a slow state machine

/// Blocks a state machine until the test opens it.
struct latch {
  bool shut = false;
  std::optional<wait_list> waiting;

  void bind_to(sim::env& on) { waiting.emplace(on.get_executor()); }
  awaitable<void> pass() {
    while (shut) (void)co_await waiting->wait();
  }
  void open() {
    shut = false;
    waiting->notify_all();
  }
};

struct held_adder : adder {
  latch& writing;
  latch& reading;
  bool snapshotting = false;
  bool restoring = false;
  bool disturbed = false;  // the node called it when it must not
  std::size_t restored = 0;

  held_adder(latch& of_snapshots, latch& of_restores) : writing(of_snapshots), reading(of_restores) {}

  struct busy {
    explicit busy(bool& which) : now(which) { now = true; }
    busy(const busy&) = delete;
    ~busy() { now = false; }
    bool& now;
  };
  void apply(const entry& next, byte_buffer& result) {
    disturbed = disturbed || restoring;
    adder::apply(next, result);
  }
  awaitable<void> snapshot(snapshot_sink& to) {
    disturbed = disturbed || restoring || snapshotting;
    const busy now(snapshotting);
    const adder then = *this;
    co_await writing.pass();
    for (const std::string& each : then.applied) {
      const std::string line = each + "\n";
      co_await to.write(as_bytes(line));
    }
  }
  awaitable<void> restore(snapshot_source& from) {
    disturbed = disturbed || restoring || snapshotting;
    const busy now(restoring);
    co_await reading.pass();
    co_await adder::restore(from);
    ++restored;
  }
};
static_assert(state_machine<held_adder>);

using held_node = basic_node<sim::env, held_adder>;

/// Node 2 of three. The test acts as the other two.
struct held_group {
  latch writing, reading;
  std::shared_ptr<held_adder> machine;
  held_node* node = nullptr;
  sim::env* env = nullptr;
  spoken_leader first{1, 1};
  spoken_leader next{3, 2};
  std::optional<made_records> records;
  sim::world world;  // last: its destructor uses the other members

  explicit held_group(std::uint64_t seed) : world(seed) {
    world.add_node("n1").start([this](sim::env& on) { return first.live(on); });
    world.add_node("n2").start([this](sim::env& on) { return live(on); });
    world.add_node("n3");
    EXPECT_TRUE(world.run_until([&] { return node != nullptr; }, 10s));
    records.emplace(node->log().last());
    while (records->at.size() <= 70) records->add();
  }

  awaitable<void> live(sim::env& on) {
    writing.bind_to(on);
    reading.bind_to(on);
    machine = std::make_shared<held_adder>(writing, reading);
    node_options options;
    options.core.id = 2;
    options.cluster = "test";
    options.directory = "/data";
    options.members = {{1, "n1:7000"}, {2, "n2:7000"}, {3, "n3:7000"}};
    options.snapshot_after_bytes = 0;
    const auto opened = co_await held_node::open(on, options, *machine);
    struct shown {
      held_node*& place;
      ~shown() { place = nullptr; }
    } const seen{node};
    node = opened.get();
    env = &on;
    task_group running(on.get_executor());
    running.spawn(serve_members(on, *opened));
    running.spawn(opened->run());
    co_await running.join();
  }

  [[nodiscard]] bool has_applied(index_t index) {
    const bool done = world.run_until([&] { return node && node->applied() >= index; }, 10s);
    return done && node->applied() == index && machine->applied == records->applied_at(index);
  }
  /// Appends up to `last` and commits that.
  void append(spoken_leader& by, index_t from, index_t last) {
    by.commit = last;
    by.tell(records->append(from, last, last));
  }
  /// Starts a snapshot, which blocks until writing.open().
  [[nodiscard]] bool hold_snapshot(std::optional<error_code>& ended) {
    writing.shut = true;
    const auto done = [&ended](std::exception_ptr, error_code result) { ended = result; };
    asio::co_spawn(env->get_executor(), node->snapshot(60s), done);
    return world.run_until([&] { return machine->snapshotting; }, 10s);
  }
  void read(std::optional<error_code>& ended, std::function<void()> then) {
    const auto done = [&ended, then](std::exception_ptr, error_code result) {
      ended = result;
      then();
    };
    asio::co_spawn(env->get_executor(), node->read_barrier(60s), done);
  }
  /// The first leader sends a snapshot that covers the records up to `index`, and does not wait for answers.
  void send_snapshot(index_t index) {
    const spoken_leader::speech whole = [this, index](channel_type& to) { return make_and_send_snapshot(to, index); };
    first.unsent.push_back(whole);
  }
  [[nodiscard]] bool has_received_snapshot(index_t index) {
    const std::string path = "/data/snapshots/" + log_files::numbered(index, ".snap");
    return world.run_until([&] { return world.nodes()[1]->storage.exists(path, sim::view::durable); }, 10s);
  }
  void restart() {
    world.nodes()[1]->lose_power({});
    ASSERT_EQ(node, nullptr);
    world.nodes()[1]->start();
  }

 private:
  awaitable<void> make_and_send_snapshot(channel_type& to, index_t index) {
    const auto store = co_await basic_snapshot_store<sim::env>::open(*first.env, "/made");
    configuration config = node->core().members();
    {
      const auto writer = store->begin(records->at[index], config);
      for (const std::string& each : records->applied_at(index)) {
        const std::string line = each + "\n";
        co_await writer->write(as_bytes(line));
      }
      (void)co_await writer->finish();
    }
    const auto reader = store->read(index);
    snapshot_offer offer;
    offer.announced = from_leader(message_type::snapshot_offer);
    offer.announced.at = records->at[index];
    offer.config = config;
    offer.bytes = reader->info().id.bytes;
    offer.checksum = reader->info().id.checksum;
    byte_buffer bytes;
    encode_snapshot_offer(bytes, offer);
    co_await to.send(static_cast<std::uint8_t>(message_type::snapshot_offer), 0, bytes.view());
    for (std::uint64_t offset = 0; offset < offer.bytes;) {
      snapshot_chunk chunk;
      chunk.checksum = offer.checksum;
      chunk.offset = offset;
      const bytes_view part = reader->chunk(offset);
      const encoded_words words = chunk.encode();
      const std::array<bytes_view, 2> parts{words.view(), part};
      co_await to.send(static_cast<std::uint8_t>(snapshot_frame::chunk), 0, parts, snapshot_chunk::frame_flags);
      offset += part.size();
    }
  }
};

TEST(raft_node_installing, waits_for_a_snapshot_that_is_being_taken) {
  held_group of(31);
  of.append(of.first, 2, 30);
  ASSERT_TRUE(of.has_applied(30));
  std::optional<error_code> taken;
  ASSERT_TRUE(of.hold_snapshot(taken));
  of.append(of.first, 31, 40);
  ASSERT_TRUE(of.has_applied(40)) << "applying goes on meanwhile";
  of.send_snapshot(60);
  ASSERT_TRUE(of.has_received_snapshot(60));
  of.world.run_for(300ms);
  EXPECT_FALSE(of.machine->disturbed);
  EXPECT_EQ(of.machine->restored, 0u);
  EXPECT_FALSE(taken);
  EXPECT_TRUE(of.has_applied(40));
  of.writing.open();
  EXPECT_TRUE(of.has_applied(60));
  EXPECT_TRUE(of.world.run_until([&] { return taken.has_value(); }, 10s));
  EXPECT_EQ(*taken, error_code());
  EXPECT_EQ(of.machine->restored, 1u);
  EXPECT_TRUE(of.world.run_until([&] { return of.node->log().base().index == 60; }, 10s));
  of.append(of.first, 61, 70);
  EXPECT_TRUE(of.has_applied(70));
  EXPECT_FALSE(of.machine->disturbed);
  of.restart();
  EXPECT_TRUE(of.has_applied(70));
}

// Another leader sends the records while the snapshot waits. Installing it then would roll back records that are
// applied or acknowledged.
TEST(raft_node_installing, skips_the_snapshot_when_later_records_have_arrived_meanwhile) {
  for (const index_t committed : {index_t{50}, index_t{65}}) {
    SCOPED_TRACE(committed);
    held_group of(32);
    of.append(of.first, 2, 30);
    ASSERT_TRUE(of.has_applied(30));
    std::optional<error_code> taken;
    ASSERT_TRUE(of.hold_snapshot(taken));
    of.send_snapshot(60);
    ASSERT_TRUE(of.has_received_snapshot(60));
    of.world.nodes()[0]->crash();
    of.world.nodes()[2]->start([&](sim::env& on) { return of.next.live(on); });
    of.next.commit = committed;
    of.next.tell(of.records->append(31, 65, committed));
    ASSERT_TRUE(of.has_applied(committed));
    ASSERT_TRUE(of.world.run_until([&] { return of.next.acknowledged == 65; }, 10s));
    of.writing.open();
    ASSERT_TRUE(of.world.run_until([&] { return taken.has_value(); }, 10s));
    of.world.run_for(100ms);
    EXPECT_EQ(of.node->log().last().index, 65u);
    of.append(of.next, 66, 70);
    EXPECT_TRUE(of.has_applied(70));
    EXPECT_EQ(of.machine->restored, 0u);
    EXPECT_FALSE(of.machine->disturbed);
    of.restart();
    EXPECT_TRUE(of.has_applied(70));
  }
}

TEST(raft_node_installing, what_is_applied_while_a_snapshot_is_taken_is_not_in_it_and_is_applied_again) {
  held_group of(33);
  of.append(of.first, 2, 30);
  ASSERT_TRUE(of.has_applied(30));
  std::optional<error_code> taken;
  ASSERT_TRUE(of.hold_snapshot(taken));
  of.append(of.first, 31, 40);
  ASSERT_TRUE(of.has_applied(40));
  of.writing.open();
  ASSERT_TRUE(of.world.run_until([&] { return taken.has_value(); }, 10s));
  EXPECT_EQ(of.node->snapshot_index(), 30u);
  of.world.nodes()[0]->crash();  // so that no leader reports a commit index beyond the snapshot
  of.restart();
  EXPECT_TRUE(of.has_applied(30));
  of.world.nodes()[0]->start();
  EXPECT_TRUE(of.has_applied(40));
}

TEST(raft_node_installing, no_read_is_answered_while_a_state_is_restored) {
  held_group of(34);
  of.append(of.first, 2, 30);
  ASSERT_TRUE(of.has_applied(30));
  of.reading.shut = true;
  of.first.commit = 60;
  std::size_t seen_before = 0;
  std::size_t seen_meanwhile = 0;
  std::optional<error_code> before, meanwhile;
  of.read(before, [&] { seen_before = of.machine->restoring ? 0 : of.machine->applied.size(); });
  of.world.run_for(100ms);  // its index is known then
  EXPECT_FALSE(before);
  of.send_snapshot(60);
  ASSERT_TRUE(of.world.run_until([&] { return of.machine->restoring; }, 10s));
  of.read(meanwhile, [&] { seen_meanwhile = of.machine->restoring ? 0 : of.machine->applied.size(); });
  of.world.run_for(300ms);
  EXPECT_TRUE(of.machine->restoring);
  EXPECT_FALSE(before);
  EXPECT_FALSE(meanwhile);
  EXPECT_EQ(of.node->applied(), 30u);
  of.reading.open();
  ASSERT_TRUE(of.world.run_until([&] { return before && meanwhile; }, 10s));
  EXPECT_EQ(*before, error_code());
  EXPECT_EQ(*meanwhile, error_code());
  EXPECT_EQ(seen_before, of.records->applied_at(60).size());
  EXPECT_EQ(seen_meanwhile, of.records->applied_at(60).size());
  EXPECT_TRUE(of.has_applied(60));
  EXPECT_FALSE(of.machine->disturbed);
}

}  // namespace
}  // namespace lockstep::raft::test
