// crash_note: names the record at which a state machine has crashed the process. Every member crashes there, at each
// start, and an operator needs the index for member_options::rejected_records.
#pragma once

#include "lockstep/base/detail/process_wide.hpp"
#include "lockstep/base/detail/replicated.hpp"
#include "lockstep/base/ids.hpp"

#include <unistd.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <csignal>
#include <string_view>

namespace lockstep::replicated::detail {

/// Exists while this thread applies the record.
class crash_note {
 public:
  explicit crash_note(index_t record) noexcept { applying = record; }
  crash_note(const crash_note&) = delete;
  ~crash_note() { applying = 0; }

  /// The log's index of the record that this thread applies now; 0: none.
  [[nodiscard]] static index_t record() noexcept { return applying; }

  /// Handles those signals of a crash that the program does not handle. The process still ends by the signal.
  static void print_on_crash() noexcept {
    for (const int number : {SIGSEGV, SIGBUS, SIGFPE, SIGILL, SIGABRT, SIGTRAP}) {
      struct sigaction action = {};
      if (::sigaction(number, nullptr, &action) != 0 || action.sa_handler != SIG_DFL) continue;
      action.sa_handler = &print_and_raise;
      (void)::sigaction(number, &action, nullptr);
    }
  }

 private:
  static void print_and_raise(int number) noexcept {
    if (const index_t record = applying; record != 0) {
      constexpr std::string_view text = "lockstep: the program has crashed while applying record ";
      std::array<char, text.size() + 21> line{};
      char* const end = std::to_chars(std::copy(text.begin(), text.end(), line.data()), &line.back(), record).ptr;
      *end = '\n';
      [[maybe_unused]] const auto written =
          ::write(STDERR_FILENO, line.data(), static_cast<std::size_t>(end + 1 - line.data()));
    }
    (void)::signal(number, SIG_DFL);
    (void)::raise(number);
  }

  LOCKSTEP_PROCESS_WIDE static inline thread_local volatile index_t applying = 0;
};

}  // namespace lockstep::replicated::detail
