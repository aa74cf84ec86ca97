// outbox: brings the edits that the scanner finds into the group's log.
#pragma once

#include "live_files/scanner.hpp"
#include "live_files/transfers.hpp"

namespace lockstep::live_files {

/// Thread safety: none.
class outbox {
 public:
  /// @param of, finds, contents  outlive it.
  outbox(workspace& of, scanner& finds, transfers& contents)
      : of_(of), scanner_(finds), transfers_(contents), large_(of.tasks) {}

  /// Runs until it is cancelled.
  awaitable<void> run();

 private:
  awaitable<void> send(std::vector<finding> all);
  [[nodiscard]] std::map<std::string, std::uint32_t> modes_above(const std::vector<finding>& all) const;
  void settle(const finding& found, const std::optional<verdict>& is);
  bool move_to_copy(const finding& found, const std::string& copy);
  awaitable<void> send_large(finding found);
  [[nodiscard]] bool is_ahead_of_folder(const std::string& path) const;
  awaitable<bool> prepare_large(finding& found);

  workspace& of_;
  scanner& scanner_;
  transfers& transfers_;
  work_queue large_;
};

}  // namespace lockstep::live_files
