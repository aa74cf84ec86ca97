// Shared parts of the commands of lockstep-log: finding a log, and showing positions, records and verdicts.
#pragma once

#include <string>
#include <string_view>

#include <asio/io_context.hpp>
#include <lockstep/env/real.hpp>
#include <lockstep/log/verify.hpp>
#include <nlohmann/json.hpp>

#include "commands.hpp"
#include "kit/output.hpp"

namespace lockstep::examples {

/// The environment of a program that only reads files.
struct file_reader {
  asio::io_context io;
  real::env env{io.get_executor()};
};

/// The log that the command line names: a directory, or a single segment file, such as the diverged records that a
/// follower saves. A single file is linked into a temporary directory.
class log_location {
 public:
  /// @throws exit_error: usage if `path` is neither, with a hint to a subdirectory that holds a log; failure if it
  ///   cannot be read.
  explicit log_location(const std::string& path);
  log_location(const log_location&) = delete;
  log_location& operator=(const log_location&) = delete;
  ~log_location();

  /// The directory to read.
  [[nodiscard]] const std::string& path() const noexcept { return path_; }

 private:
  void link_alone(index_t first);

  std::string path_;
  std::string made_;
};

/// "epoch 3, index 17, chain 9f86d081884c7d65"
std::string text_of(const position& at);
/// {"epoch": 3, "index": 17, "chain": "9f86d081884c7d65"}; the chain as text, because JSON's numbers are too short.
nlohmann::ordered_json json_of(const position& at);

/// "data", "epoch", or the number.
std::string text_of(record_kind kind);

/// "index epoch kind length chain payload", without a newline. `preview_bytes` 0: all of it.
std::string text_of(const record& shown, payload_style style, std::uint64_t preview_bytes);
/// The payload is a string, {"hex": …} when it is not UTF-8 or the style is hex, absent when the style is none.
nlohmann::ordered_json json_of(const record& shown, payload_style style);

/// Which rule made a log corrupt, as in log/recovery.hpp: "C1".
std::string_view name_of(corruption rule);
std::string_view words_of(corruption rule);

/// Adds the verdict on a log and its reasons to a report that already has other rows.
void add_verdict(report& to, const verified_log& log);

/// "D is corrupt: record 7: checksum mismatch", with its exit code. Throw it.
exit_error corrupt_log(const std::string& directory, const recovery_report& found);

}  // namespace lockstep::examples
