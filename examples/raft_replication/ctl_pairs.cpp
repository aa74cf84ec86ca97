// raft_ctl keys, export, import: many pairs at once.
#include "kit/kv/kv_codec.hpp"
#include "kit/output.hpp"
#include "kit/result_file.hpp"
#include "kit/text_input.hpp"
#include "raft_replication/ctl.hpp"
#include "raft_replication/protocol.hpp"
#include "raft_replication/tables.hpp"

#include <lockstep/async/task_group.hpp>
#include <lockstep/base/fields.hpp>

#include <fmt/format.h>
#include <unistd.h>

#include <fstream>
#include <iostream>
#include <memory>
#include <set>

namespace lockstep::raft_replication {

using namespace std::chrono_literals;
using examples::exit_code;
using examples::exit_error;
using json = nlohmann::ordered_json;

namespace {

enum class listing { keys, pairs };

using pair_handler = std::function<void(const raft::kv::stored_pair&)>;

/// Passes each pair to `use`. @return whether the piece has the end marker.
bool take_pairs(bytes_view piece, const pair_handler& use) {
  field_reader from(piece);
  while (from.left() != 0) {
    const std::optional<raft::kv::stored_pair> pair = raft::kv::take_pair(from);
    if (!pair) throw exit_error(exit_code::failure, "malformed answer");
    if (pair->key.empty()) return true;
    use(*pair);
  }
  return false;
}

/// @return an empty text if the node sent all pairs, or the reason why it sent none.
awaitable<std::string> list_from(rpc_client& nodes, time_point deadline, const ctl_command& command, listing wanted,
                                 const pair_handler& use) {
  const std::shared_ptr<rpc_peer> node = co_await nodes.connection(deadline);
  if (!node) throw exit_error(exit_code::unreachable, nodes.why_down());
  byte_buffer arguments;
  field_writer(arguments).number(
      static_cast<std::uint8_t>((command.asked.stale ? 1 : 0) | (wanted == listing::keys ? 2 : 0)));
  field_writer(arguments).number(static_cast<std::uint32_t>(command.timeout / 1ms)).text(command.asked.key);
  rpc_stream pieces = co_await node->open_stream(list_method, arguments.view());
  bool begun = false;
  bool whole = false;
  while (const std::optional<bytes_view> piece = co_await pieces.next()) {
    // The first item is the applied index; the pairs follow.
    whole = std::exchange(begun, true) && take_pairs(*piece, use);
  }
  if (whole) co_return std::string();
  const std::string why = nodes.where().to_string() + ": " + pieces.status().message();
  if (pieces.status().code() == errc::unknown_method) {
    throw exit_error(exit_code::failure, why + "; this node is older than this command");
  }
  if (begun) throw exit_error(exit_code::failure, why + "; the output is incomplete");
  co_return why;
}

awaitable<void> list(real::env& env, const ctl_command& command, listing wanted, const pair_handler& use) {
  rpc_client nodes(env, connection_to(command, command.endpoints));
  co_await reach(env, nodes, command, !command.asked.stale);
  std::string all;
  for (std::size_t untried = command.endpoints.size(); untried != 0; --untried) {
    const std::string why = co_await list_from(nodes, env.now() + command.timeout, command, wanted, use);
    if (why.empty()) co_return;
    all += (all.empty() ? "" : "; ") + why;
    nodes.go_on();
  }
  throw exit_error(exit_code::unreachable, all);
}

// --- import

std::string bytes_of(const json& value) {
  if (value.is_string()) return value.get<std::string>();
  const std::string hex = value.at("hex").get<std::string>();
  std::string bytes;
  for (std::size_t i = 0; i < hex.size(); i += 2) {
    std::size_t read = 0;
    const std::string digits = hex.substr(i, 2);
    bytes += static_cast<char>(std::stoi(digits, &read, 16));
    if (read != 2) throw std::invalid_argument(hex);
  }
  return bytes;
}

/// Reads the lines of export_pairs() in batches. No batch has a key twice.
class pair_reader {
 public:
  explicit pair_reader(const std::string& path) : name_(path == "-" ? "standard input" : path) {
    if (path == "-") return;
    file_.open(path, std::ios::binary);
    if (!file_) throw examples::usage_error("--file: cannot read " + path);
    from_ = &file_;
  }

  /// @throws exit_error{usage}: a line is malformed or missing. The calls before have returned all earlier lines.
  std::vector<request> next() {
    std::vector<request> batch;
    std::set<std::string> keys;
    std::size_t bytes = 0;
    while (batch.size() < most_pairs && bytes < most_bytes && (held_ || read())) {
      if (!keys.insert(held_->key).second) break;
      bytes += held_->key.size() + held_->value.size();
      batch.push_back(*std::exchange(held_, std::nullopt));
    }
    if (batch.empty() && !fault_.empty()) throw examples::usage_error(fault_);
    return batch;
  }

 private:
  static constexpr std::size_t most_pairs = 200;  // a node serves 256 requests per connection at once
  static constexpr std::size_t most_bytes = std::size_t{4} << 20;

  bool read() {
    while (const std::optional<std::string> line = next_line()) {
      if (line->find_first_not_of(" \t\r") == std::string::npos) continue;
      try {
        take(json::parse(*line));
        return true;
      } catch (const std::exception&) {
        fault_ = fmt::format(
            R"({}, line {}: expected {{"key": "city", "value": "Nairobi"}}, as `raft_ctl export` writes it; the lines before it were imported)",
            name_, number_);
      }
    }
    if (fault_.empty() && pairs_ == 0) fault_ = name_ + " has no keys";
    if (fault_.empty() && before_export_) report_gap("its last line is missing");
    return false;
  }

  /// @return nothing at the end, and after a fault.
  std::optional<std::string> next_line() try {
    while (fault_.empty() && lines_.empty() && !from_->eof()) {
      std::string piece(std::size_t{64} << 10, '\0');
      from_->read(piece.data(), static_cast<std::streamsize>(piece.size()));
      piece.resize(static_cast<std::size_t>(from_->gcount()));
      if (from_->bad()) fault_ = "cannot read " + name_;
      lines_.add(piece);
      if (from_->eof()) lines_.finish();
    }
    if (!fault_.empty()) return std::nullopt;
    std::optional<std::string> line = lines_.take();
    if (line) ++number_;
    return line;
  } catch (const std::invalid_argument& error) {
    fault_ = fmt::format("{}, line {}: {}; the lines before it were imported", name_, number_ + 1, error.what());
    return std::nullopt;
  }

  void take(const json& line) {
    request pair;
    pair.what = verb::put;
    pair.key = bytes_of(line.at("key"));
    pair.value = bytes_of(line.at("value"));
    const auto count = line.value("count", std::size_t{0});
    const bool is_first = line.value("first", false);
    held_ = std::move(pair);
    if (is_first && std::exchange(before_export_, pairs_)) report_gap("another export begins before its last line");
    ++pairs_;
    if (count == 0 || !before_export_) return;
    const std::size_t found = pairs_ - *std::exchange(before_export_, std::nullopt);
    if (found < count) report_gap(fmt::format("it has {} of {} keys", found, count));
  }

  void report_gap(const std::string& why) {
    fault_ = fmt::format("{}: the export is incomplete: {}; lines 1 to {} were imported", name_, why, number_);
  }

  const std::string name_;
  std::ifstream file_;
  std::istream* from_ = &std::cin;
  examples::line_splitter lines_;
  std::size_t number_ = 0;
  std::size_t pairs_ = 0;
  std::optional<std::size_t> before_export_;  // the pairs before an export whose last line has not come yet
  std::optional<request> held_;
  std::string fault_;
};

awaitable<void> put(rpc_client& nodes, const request& pair, duration limit) {
  // A put is idempotent, so it may always be retried.
  const reply answer = co_await ask(nodes, pair, limit, rpc_repeat::always);
  if (answer.ok()) co_return;
  if (answer.code == reply_code::refused) {
    throw exit_error(exit_code::negative, "key " + as_word(pair.key) + ": " + answer.words);
  }
  throw exit_error(exit_code::outcome_unknown, nodes.where().to_string() + ": " + answer.words);
}

}  // namespace

awaitable<void> list_keys(real::env& env, const ctl_command& command, exit_code&) {
  const bool raw = command.raw || ::isatty(STDOUT_FILENO) == 0;
  const pair_handler print = [&](const raft::kv::stored_pair& pair) {
    examples::write_out((command.json ? json_text(examples::json_bytes(pair.key)) : examples::shown(pair.key, raw)) +
                        "\n");
  };
  co_await list(env, command, listing::keys, print);
}

awaitable<void> export_pairs(real::env& env, const ctl_command& command, exit_code&) {
  examples::result_file to(command.file.empty() ? "-" : command.file);
  json line;  // written when it is known whether it is the last
  std::size_t count = 0;
  const pair_handler write = [&](const raft::kv::stored_pair& pair) {
    if (count == 1) line["first"] = true;
    if (count++ != 0) to.write(line.dump() + "\n");
    line = json::object();
    line["key"] = examples::json_bytes(pair.key);
    line["value"] = examples::json_bytes(pair.value);
  };
  co_await list(env, command, listing::pairs, write);
  if (count > 1) line["count"] = count;
  if (count != 0) to.write(line.dump() + "\n");
  to.finish();
}

awaitable<void> import_pairs(real::env& env, const ctl_command& command, exit_code&) {
  pair_reader from(command.file.empty() ? "-" : command.file);
  rpc_client nodes(env, connection_to(command, command.endpoints));
  std::size_t count = 0;
  for (std::vector<request> batch = from.next(); !batch.empty(); batch = from.next()) {
    if (count == 0) co_await reach(env, nodes, command, /*needs_ready=*/true);
    count += batch.size();
    task_group putting(env.get_executor());
    for (const request& pair : batch) putting.spawn(put(nodes, pair, command.timeout));
    try {
      co_await putting.join();
    } catch (const exit_error& error) {
      if (error.code() != exit_code::unreachable && error.code() != exit_code::outcome_unknown) throw;
      throw exit_error(exit_code::outcome_unknown,
                       std::string(error.what()) + "; the last pairs may be missing: run the import again");
    }
  }
  examples::write_out(fmt::format("OK {} keys\n", count));
}

}  // namespace lockstep::raft_replication
