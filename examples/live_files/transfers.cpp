#include "live_files/transfers.hpp"

#include "live_files/reading.hpp"

#include <algorithm>

namespace lockstep::live_files {

// --- receiving

std::shared_ptr<transfers::job> transfers::job_for(const wanted_content& wanted) {
  std::shared_ptr<job>& one = jobs_[wanted.hash];
  if (one) return one;
  one = std::make_shared<job>(job{download(of_, wanted, counters_), std::nullopt});
  queue_.push(
      wanted.size, [this, one] { return run(one); }, of_.on.delays().files_at_once());
  return one;
}

awaitable<void> transfers::run(std::shared_ptr<job> one) {
  const wanted_content& wanted = one->work.wanted();
  std::vector<node_id> peers = of_.on.peers();
  std::stable_partition(peers.begin(), peers.end(), [&](node_id each) { return each == wanted.source; });
  const std::vector<file_ptr> local = local_sources(wanted.hash);
  one->trouble = co_await one->work.run(local, peers);
  jobs_.erase(wanted.hash);
  ended_.ring();
  one->work.close();
  on_end(wanted.hash, *one->trouble);
}

awaitable<hold_answer> transfers::hold(wanted_content wanted, time_point deadline) {
  hold_answer answer;
  if (!of_.files.all().has_content(wanted.hash)) pin(wanted.hash);
  while (being_placed_.contains(wanted.hash) && of_.on.now() < deadline) co_await ended_.wait(deadline);
  answer.is_held = of_.contents.has_fresh(wanted.hash) || of_.open_known(wanted.hash);
  if (answer.is_held || being_placed_.contains(wanted.hash)) co_return answer;
  const std::shared_ptr<job> one = job_for(wanted);
  while (!one->trouble && of_.on.now() < deadline) co_await ended_.wait(deadline);
  answer.is_held = one->trouble && one->trouble->empty();
  answer.trouble = one->trouble.value_or("");
  if (!answer.trouble.empty()) unpin(wanted.hash);
  co_return answer;
}

void transfers::end_placing() {
  being_placed_.clear();
  ended_.ring();
}

void transfers::pin(const content_hash& hash) { pins_[hash] = of_.on.now() + std::chrono::hours(1); }

bool transfers::is_pinned(const content_hash& hash) const {
  const auto found = pins_.find(hash);
  return found != pins_.end() && found->second > of_.on.now();
}

std::vector<const download*> transfers::running() const {
  std::vector<const download*> all;
  for (const auto& [hash, each] : jobs_) {
    if (each->work.done() != 0 && each->work.wanted().size > largest_inside) all.push_back(&each->work);
  }
  return all;
}

// --- sending

awaitable<std::string> transfers::spread(wanted_content wanted, file_ptr file, block_sums sums) {
  std::erase_if(offers_, [](const auto& each) { return each.second.expired(); });
  std::shared_ptr<offer> offered = offer_of(wanted.hash);
  if (!offered) offered = std::make_shared<offer>();
  offered->file = file;
  offered->sums = std::move(sums);
  offers_[wanted.hash] = offered;
  wanted.source = of_.options.id;

  const std::shared_ptr<poll> holding = ask_all(hold_method, wanted, offered);

  // A copy keeps this version when users overwrite the file. Without room for one, the other nodes keep it.
  const bool needs_copy = wanted.size <= of_.options.history_bytes / 8;
  hold_answer own;
  if (needs_copy) own = co_await hold(wanted, time_point::max());
  if (own.is_held) of_.contents.retain_synced(wanted.hash);
  if (own.trouble == download::unavailable) co_return "it changed while it was read";
  if (!own.is_held && of_.options.syncs) co_await file->sync();

  std::string trouble = co_await wait_for_majority(*holding);
  if (trouble.empty() && needs_copy && !own.is_held) {
    const std::shared_ptr<poll> keeping = ask_all(keep_method, wanted, offered);
    trouble = co_await wait_for_majority(*keeping);
  }
  if (!trouble.empty()) unpin(wanted.hash);
  co_return trouble;
}

std::shared_ptr<transfers::poll> transfers::ask_all(method what, const wanted_content& wanted,
                                                    const std::shared_ptr<offer>& offered) {
  const std::vector<node_id> peers = of_.on.peers();
  auto asked = std::make_shared<poll>(poll{what, {peers.begin(), peers.end()}, {of_.options.id}, ""});
  for (const node_id each : peers) of_.tasks.spawn(ask_to_hold(each, wanted, offered, asked));
  return asked;
}

/// The voters may change meanwhile. If the new ones were not asked, the outbox tries again.
awaitable<std::string> transfers::wait_for_majority(const poll& asked) {
  const auto is_safe = [&] { return voters_among(asked.holders) > of_.on.voters().size() / 2; };
  while (!is_safe() && voters_among(asked.open) != 0) co_await ended_.wait(time_point::max());
  if (is_safe()) co_return std::string();
  co_return "no majority can store it" + asked.troubles;
}

std::size_t transfers::voters_among(const std::set<node_id>& nodes) const {
  return static_cast<std::size_t>(
      std::ranges::count_if(of_.on.voters(), [&nodes](node_id each) { return nodes.contains(each); }));
}

/// @param kept  stays on offer for as long as the peer pulls it.
awaitable<void> transfers::ask_to_hold(node_id peer, wanted_content wanted,
                                       [[maybe_unused]] std::shared_ptr<offer> kept, std::shared_ptr<poll> into) {
  const byte_buffer request = value_bytes(wanted);
  hold_answer answer;
  while (!answer.is_held && answer.trouble.empty()) {
    byte_buffer result;
    const std::error_code failed = co_await of_.on.call(peer, into->what, request.view(), result);
    if (failed) {
      answer.is_held = failed == errc::unknown_method;  // an older version, which fetches after the commit
      answer.trouble = "not reachable";
    } else {
      answer = decoded<hold_answer>(result.view());
    }
  }
  into->open.erase(peer);
  if (answer.is_held) into->holders.insert(peer);
  if (!answer.is_held) into->troubles += "; node " + std::to_string(peer) + ": " + answer.trouble;
  ended_.ring();
}

std::shared_ptr<transfers::offer> transfers::offer_of(const content_hash& hash) const {
  const auto found = offers_.find(hash);
  return found == offers_.end() ? nullptr : found->second.lock();
}

std::vector<file_ptr> transfers::local_sources(const content_hash& hash) const {
  const file_ptr stored = of_.contents.open(hash);
  if (stored && of_.contents.has_fresh(hash)) return {stored};
  const std::shared_ptr<offer> offered = offer_of(hash);
  std::vector<file_ptr> all{of_.open_known(hash), offered ? offered->file : nullptr, stored};
  if (!stored && !offered && !of_.files.all().has_content(hash)) {
    const auto is_stored = [this](const content_hash& each) { return of_.contents.room_of(each) != 0; };
    for (const content_hash& each : of_.files.past().longer_versions(hash, is_stored))
      all.push_back(of_.contents.open(each));
  }
  std::erase(all, nullptr);
  return all;
}

file_ptr transfers::open(const content_hash& hash) const {
  const std::vector<file_ptr> all = local_sources(hash);
  if (all.empty()) throw std::system_error(std::make_error_code(std::errc::no_such_file_or_directory));
  return all.front();
}

void transfers::read_block(const content_request& asked, byte_buffer& into) const {
  const file_ptr file = open({asked.hash_low, asked.hash_high});
  into.clear();
  into.resize(file->read(asked.offset, mutable_bytes(into.extend(block_bytes), block_bytes)));
}

awaitable<block_sums> transfers::read_sums(content_request asked) {
  const std::shared_ptr<offer> offered = offer_of({asked.hash_low, asked.hash_high});
  block_sums sums;
  for (byte_buffer block; sums.size() < sums_at_once; asked.offset += block_bytes) {
    if (offered && asked.offset / block_bytes < offered->sums.size()) {
      sums.push_back(offered->sums[asked.offset / block_bytes]);
      continue;
    }
    read_block(asked, block);
    if (block.empty()) break;
    sums.push_back(sum_of_block(block.view()));
    co_await let_others_run();
  }
  co_return sums;
}

}  // namespace lockstep::live_files
