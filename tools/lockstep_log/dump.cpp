#include <functional>

#include <fmt/format.h>
#include <spdlog/spdlog.h>
#include <lockstep/log/file_cursor.hpp>

#include "commands.hpp"
#include "kit/converse.hpp"
#include "service_records.hpp"
#include "show.hpp"

namespace lockstep::examples {
namespace {

/// Prints the records in the range and remembers where it stopped.
class record_printer {
 public:
  record_printer(const dump_arguments& arguments, const log_location& log)
      : arguments_(arguments), next_(arguments.from.value_or(1)), end_(arguments.to) {
    if (arguments.typed || !arguments.shape_file.empty()) service_.emplace(arguments, log.path());
  }

  /// Without --to, the range ends with the record that was the last one when printing began. Otherwise a fast writer
  /// would keep it going forever.
  void begin_with(index_t last) {
    if (!arguments_.to && printed_ == 0) end_ = last;
  }

  /// @return false when nothing more is wanted.
  bool operator()(const record& found) {
    const nlohmann::ordered_json typed = service_ ? service_->decode(found) : nullptr;
    if (arguments_.output == output_format::json) {
      nlohmann::ordered_json line = json_of(found, arguments_.payload);
      if (!typed.is_null()) line["service"] = typed;
      write_out((typed.is_null() ? line.dump() : json_text(line)) + "\n");
    } else if (!typed.is_null()) {
      write_out(text_of(found, payload_style::none, 0) + " " + json_text(typed) + "\n");
    } else {
      write_out(text_of(found, arguments_.payload, arguments_.preview_bytes) + "\n");
    }
    next_ = found.index + 1;
    ++printed_;
    unfinished_ = found.ends_group() ? 0 : unfinished_ + 1;
    return printed_ != arguments_.limit && found.index != end_;
  }

  /// The next index to print.
  [[nodiscard]] index_t next() const noexcept { return next_; }
  [[nodiscard]] std::uint64_t printed() const noexcept { return printed_; }
  [[nodiscard]] bool is_past_end() const noexcept { return end_ && next_ > *end_ && (arguments_.to || printed_ != 0); }

  /// Skips the records up to `upto`, which were compacted.
  void skip(index_t upto) {
    if (next_ > upto) return;
    if (printed_ != 0 || arguments_.from) spdlog::warn("records {} to {} are no longer kept", next_, upto);
    next_ = upto + 1;
  }

  void warn_of_unfinished_group() const {
    if (unfinished_ == 0) return;
    spdlog::warn("the records from index {} on are only a part of an atomic group", next_ - unfinished_);
  }

 private:
  const dump_arguments& arguments_;
  std::optional<service_records> service_;
  index_t next_;
  std::optional<index_t> end_;
  std::uint64_t printed_ = 0;
  std::uint64_t unfinished_ = 0;  // the records printed since a group last ended
};

void explain_end(const verified_log& log) {
  if (log.report.verdict != log_verdict::torn_tail) return;
  spdlog::warn("torn tail: opening the log cuts off from index {} ({})", *log.report.truncated_from, log.report.reason);
}

/// Prints new records until the range or the limit is exhausted.
awaitable<void> follow(real::env& env, const std::string& directory, record_printer& printer) {
  file_cursor reader(env, directory, printer.next());
  for (;;) {
    const record_batch batch = co_await reader.next(std::size_t{64} << 10);
    for (const record each : batch) {
      const bool goes_on = printer(each);
      if (!goes_on) co_return;
    }
    flush_out();
  }
}

/// Starts at the requested record, or at the first one that is kept.
exit_code run_follow(const dump_arguments& arguments, const std::string& directory, record_printer& printer) {
  if (directory != arguments.directory) throw usage_error("--follow: a file of saved records never grows");
  if (!arguments.from) {
    file_reader files;
    verify_options headers;
    headers.depth = verify_depth::tail;
    printer.skip(verify_log(files.env, directory, headers).base.index);
  }
  run_client([&](real::env& env) { return follow(env, directory, printer); });
  return exit_code::ok;
}

exit_error nothing_in_range(const log_reader& reader) {
  const index_t base = reader.base().index;
  const index_t last = reader.last().index;
  return {exit_code::negative, base == last ? "no such record: the log is empty"
                                            : fmt::format("no such record: the log holds {} to {}", base + 1, last)};
}

}  // namespace

exit_code run_dump(const dump_arguments& arguments) {
  if (arguments.from && arguments.to && *arguments.from > *arguments.to) {
    throw usage_error(fmt::format("--from {} is greater than --to {}", *arguments.from, *arguments.to));
  }
  const log_location location(arguments.directory);
  file_reader files;
  record_printer printer(arguments, location);
  if (arguments.follow) return run_follow(arguments, location.path(), printer);
  verify_options options;
  options.depth = verify_depth::tail;
  for (;;) {
    log_reader reader(files.env, location.path(), verify_log(files.env, location.path(), options));
    const recovery_report& known = reader.log().report;
    printer.skip(reader.base().index);
    if (known.verdict != log_verdict::corrupt) printer.begin_with(reader.last().index);
    if (printer.is_past_end()) {
      if (printer.printed() == 0) throw nothing_in_range(reader);
      return exit_code::ok;
    }
    try {
      const recovery_report read = reader.for_each(printer.next(), std::ref(printer));
      if (read.verdict == log_verdict::corrupt && known.verdict == log_verdict::corrupt) {
        printer.warn_of_unfinished_group();
        throw corrupt_log(arguments.directory, known);
      }
      if (read.verdict != log_verdict::corrupt) {
        const bool is_limited = arguments.to || printer.printed() == arguments.limit;
        const bool is_whole = !is_limited && printer.next() > reader.last().index;
        if (is_whole || read.last_good == reader.last()) explain_end(reader.log());
        if (printer.printed() == 0 && arguments.from) throw nothing_in_range(reader);
        return exit_code::ok;
      }
      // Damage in a sealed segment, or a writer that changed it meanwhile: a full verification can tell.
      options.depth = verify_depth::all;
    } catch (const std::system_error& error) {
      if (error.code() != std::errc::no_such_file_or_directory) throw;  // compacted meanwhile
    }
  }
}

}  // namespace lockstep::examples
