// catch_up_bar: shows the progress of a long catch-up.
#pragma once

#include "common/progress.hpp"

#include <spdlog/spdlog.h>

#include <memory>
#include <optional>
#include <string>
#include <utility>

namespace lockstep::cityhall {

/// Draws a bar on a terminal and logs periodically elsewhere, if the total exceeds `short_below`.
class catch_up_bar {
 public:
  catch_up_bar(std::string label, examples::progress_unit unit, std::uint64_t short_below,
               std::shared_ptr<spdlog::logger> log)
      : short_below_(short_below) {
    options_.label = std::move(label);
    options_.unit = unit;
    options_.log = [to = std::move(log)](const std::string& line) { to->info("{}", line); };
  }

  void update(std::uint64_t done, std::uint64_t total) {
    if (!bar_ && done < total && total > short_below_) bar_.emplace(options_);
    if (!bar_) return;
    bar_->update(done, total);
    if (done >= total) bar_.reset();
  }

 private:
  const std::uint64_t short_below_;
  examples::progress_options options_;
  std::optional<examples::progress> bar_;
};

}  // namespace lockstep::cityhall
