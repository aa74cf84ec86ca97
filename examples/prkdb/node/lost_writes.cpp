#include "prkdb/node/lost_writes.hpp"

#include "prkdb/core/snapshot.hpp"

#include <fmt/format.h>

namespace lockstep::prkdb {
namespace {

struct lost_files {
  lost_files(env& in, const std::string& path) : lines(in, path + ".jsonl.tmp"), unsent(in, path + ".unsent.tmp") {}

  awaitable<void> add(std::vector<item>& all, const state& of) {
    count += all.size();
    std::string text;
    for (item& each : all) {
      each.version = of.version_of(each.version);
      text += each.line() + "\n";
    }
    co_await lines.write(as_bytes(text));
    std::erase_if(all, [](const item& each) { return each.history.empty(); });
    const std::string block = to_bytes(all);
    co_await write_block(unsent, as_bytes(block));
  }

  basic_new_file<env> lines;
  basic_new_file<env> unsent;
  std::uint64_t count = 0;
};

awaitable<void> send_lost_file(node& of, const std::string& name) {
  const auto file = of.directory.map(name);
  if (!file) co_return;
  client leader(of.in, of.role->leader_address(), of.as_client());
  byte_buffer block;
  for (snapshot_reader from(file->bytes()); !from.rest().empty();) {
    co_await read_block(from, block);
    (void)co_await leader.call(method::merge, std::string(as_text(block.view())), duration::max());
  }
  of.directory.remove(name);
}

}  // namespace

awaitable<void> save_lost_writes(node& of, index_t shared) {
  change_log& log = of.role->log();
  const std::string name = "lost-" + write_token::of(of.data.at()).text();
  lost_files files(of.in, of.directory / name);

  // Writes that the log has dropped are found in the state, by their version.
  const index_t base = log.base().index;
  scan_request entries;
  entries.with_history = true;
  for (bool has_more = shared < base; has_more;) {
    page got = of.read_entries(entries);
    std::erase_if(got.items, [&](const item& each) { return each.version <= shared || each.version > base; });
    co_await files.add(got.items, of.data);
    entries.resume = got.resume;
    has_more = got.has_more;
  }
  const changes_request records{.collection = {}, .limit = 1000, .with_history = true};
  for (position after = log.position_at(std::max(shared, base)).value(); after.index < of.data.at().index;) {
    page got = of.read_changes(records, after);
    co_await files.add(got.items, of.data);
    after = got.token.at(of.config.partition);
  }

  co_await files.lines.flush();
  co_await files.unsent.flush();
  files.lines.rename(of.directory / name + ".jsonl");
  files.unsent.rename(of.directory / name + ".unsent");
  co_await of.directory.sync();
  of.counted.lost_writes += files.count;
  of.warn(fmt::format(
      "the last record in common with the leader is {}; {} later changes of this node are saved in {}.jsonl", shared,
      files.count, of.directory / name));
}

awaitable<void> keep_sending_lost_writes(node& of) {
  for (sync_record sending;;) {
    duration wait = std::chrono::seconds(1);
    try {
      const std::vector<std::string> names = of.directory.names();
      for (const std::string& name : names) {
        const bool is_unsent = name.starts_with("lost-") && name.ends_with(".unsent");
        if (is_unsent && (of.sync.connected || of.role->leads())) co_await send_lost_file(of, name);
      }
      sending.succeeded({});
    } catch (const std::runtime_error& why) {
      if (!of.is_running) throw;
      wait = of.failed(sending, error_type::sync_failed,
                       std::string("cannot hand lost writes to the leader: ") + why.what());
    }
    co_await sleep_for(of.in, wait);
  }
}

}  // namespace lockstep::prkdb
