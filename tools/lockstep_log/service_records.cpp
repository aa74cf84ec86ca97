#include "service_records.hpp"

#include <fstream>

#include <lockstep/raft/snapshot_format.hpp>
#include <lockstep/sequencer/entry.hpp>
#include <lockstep/service/session_command.hpp>
// This program does not link the compiled Raft, which has these bodies.
#include <lockstep/service/detail/service_shape_impl.hpp>
#include <lockstep/service/detail/shape_impl.hpp>

#include "kit/json/json_values.hpp"

namespace lockstep::examples {
namespace {

namespace fs = std::filesystem;
namespace stored = replicated::detail;
using json = nlohmann::ordered_json;

constexpr std::size_t time_bytes = sizeof(std::uint64_t);

/// Empty if the file cannot be read. The types are near the start of a snapshot.
std::string start_of(const fs::path& file, std::size_t most = std::size_t{16} << 20) {
  std::ifstream from(file, std::ios::binary);
  std::string bytes(most, '\0');
  from.read(bytes.data(), static_cast<std::streamsize>(most));
  bytes.resize(static_cast<std::size_t>(from.gcount()));
  return bytes;
}

struct snapshot_start {
  index_t index = 0;
  std::string state;
};

/// docs/formats.md has both layouts. Checksums are not verified.
snapshot_start unwrap_snapshot(bytes_view file) {
  namespace layout = raft::snapshot_format;
  snapshot_start found;
  if (as_text(file).starts_with("LOCKSTA1")) {
    field_reader from(file.subspan(8));
    found.index = from.at().index;
    if (from.text().empty()) (void)from.text();
    found.state = as_text(from.rest());
    return found;
  }
  const std::size_t size = std::min(layout::header::size_of(file).value_or(0), file.size());
  const std::optional<layout::header> head = layout::header::decode(file.first(size));
  if (!head) return found;
  found.index = head->at.index;
  for (std::size_t at = size; at < file.size(); at += head->block_bytes + layout::check_bytes) {
    found.state += as_text(file).substr(at, head->block_bytes);
  }
  return found;
}

/// `log.2` belongs to `snapshots.2`.
std::vector<fs::path> snapshots_beside(const fs::path& log) {
  std::vector<fs::path> all{log.parent_path() / "snapshot"};
  std::error_code ec;
  const fs::path folder = log.parent_path() / ("snapshots" + log.extension().string());
  for (fs::directory_iterator it(folder, ec), end; !ec && it != end; it.increment(ec)) {
    if (it->path().extension() == ".snap") all.push_back(it->path());
  }
  return all;
}

}  // namespace

service_records::service_records(const dump_arguments& arguments, const std::string& log) {
  const fs::path given = fs::canonical(arguments.directory);
  const fs::path home = fs::is_directory(given) ? given : given.parent_path();
  is_sequenced_ = start_of(home.parent_path() / "hard_state", 64 << 10).find("LOCKQST1") != std::string::npos;
  if (!arguments.shape_file.empty()) {
    add_shape(0, start_of(arguments.shape_file));
    if (shapes_.empty()) throw usage_error("--shape: cannot read a service's types from " + arguments.shape_file);
    has_given_shape_ = true;
    return;
  }
  read_log(log);
  for (const fs::path& each : snapshots_beside(home)) read_snapshot(each);
  if (shapes_.empty()) {
    throw exit_error(exit_code::negative, "neither the log nor a snapshot has a service's types: give --shape FILE");
  }
}

// The dump itself reports damage.
void service_records::read_log(const std::string& directory) {
  file_reader files;
  verify_options options;
  options.depth = verify_depth::tail;
  log_reader reader(files.env, directory, verify_log(files.env, directory, options));
  try {
    (void)reader.for_each(reader.base().index + 1, [&](const record& each) {
      (void)open_record(each);
      return each.index != reader.last().index;
    });
  } catch (const std::system_error& error) {
    if (error.code() != std::errc::no_such_file_or_directory) throw;  // compacted meanwhile, so there is a snapshot
  }
}

void service_records::read_snapshot(const fs::path& file) {
  const snapshot_start found = unwrap_snapshot(as_bytes(start_of(file)));
  field_reader table(as_bytes(found.state));
  (void)table.number<std::uint64_t>();  // its length
  const auto version = table.number<std::uint8_t>();
  (void)table.number<std::uint64_t>();  // its time
  if (version >= 2) add_shape(found.index, table.text());
}

void service_records::add_shape(index_t since, std::string_view text) {
  std::optional<stored::service_shape> parsed = stored::service_shape::parse(text);
  if (parsed && !parsed->parts.empty() && !has_given_shape_) shapes_[since] = std::move(*parsed);
}

bytes_view service_records::open_record(const record& found) {
  if (!sequencer::is_message(found.kind)) return {};
  const auto after = [&](std::size_t head) {
    return as_text(found.payload).substr(std::min(head, found.payload.size()));
  };
  if (after(sequencer::entry_head_bytes).starts_with(stored::history_request)) is_sequenced_ = true;  // a copied log
  const std::size_t head = is_sequenced_ ? sequencer::entry_head_bytes : time_bytes;
  if (found.payload.size() < head) return {};
  if (after(head).starts_with(stored::upgrade_request))
    add_shape(found.index, after(head + stored::upgrade_request.size()));
  return found.payload.subspan(head - time_bytes);
}

json service_records::decode(const record& found) {
  const bytes_view timed = open_record(found);
  if (timed.empty()) return nullptr;
  json made{{"time_ns", load_le<std::uint64_t>(timed.data())}};
  add_request(found.index, timed.subspan(time_bytes), made);
  if (!made.contains("type")) return nullptr;
  return made;
}

void service_records::add_request(index_t index, bytes_view request, json& to) const {
  const std::string_view text = as_text(request);
  if (text.empty()) to["type"] = "empty";
  if (text == stored::tick_request) to["type"] = "tick";
  if (text.starts_with(stored::history_request)) to["type"] = "history";
  if (text.starts_with(stored::grace_request)) to["type"] = "grace";
  if (text.starts_with(stored::upgrade_request)) {
    to["type"] = "upgrade";
    to["shape"] = json_bytes(text.substr(stored::upgrade_request.size()));
  }
  const std::optional<replicated::session_request> decoded = replicated::decode_session_request(request);
  if (!decoded) return;
  constexpr std::array types{"open", "command", "keep_alive", "close"};
  static_assert(types.size() == std::variant_size_v<replicated::session_request>);
  to["type"] = types.at(decoded->index());
  const auto add_session = [&to](const auto& each) {
    if constexpr (requires { each.session; }) to["session"] = std::to_string(each.session);
  };
  std::visit(add_session, *decoded);
  if (const auto* const command = std::get_if<replicated::session_command>(&*decoded)) {
    to["sequence"] = std::to_string(command->sequence);  // JSON's numbers are too short
    add_command(index, command->payload, to);
  }
}

// Later types are tried too: a group takes requests before all its members have agreed on any.
void service_records::add_command(index_t index, bytes_view command, json& to) const {
  auto each = shapes_.upper_bound(index);
  if (each != shapes_.begin()) --each;
  for (; each != shapes_.end() && !command.empty(); ++each) {
    const auto* const part = each->second.find(stored::service_part::apply, static_cast<std::uint8_t>(command.front()));
    if (!part) continue;
    try {
      ctl::decoded_json decoded = ctl::json_of(command.subspan(1), part->value);
      to["request"] = part->value.name.empty() ? std::to_string(part->number) : part->value.name;
      to["value"] = std::move(decoded.value);
      if (!decoded.has_unknown_fields) return;
    } catch (const std::invalid_argument&) {  // NOLINT(bugprone-empty-catch): the bytes are printed instead
    }
  }
  to["undecoded"] = json_bytes(as_text(command));
}

}  // namespace lockstep::examples
