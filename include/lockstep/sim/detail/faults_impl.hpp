// The body of draw_fault_plan(). See sim/faults.hpp.
#pragma once

#include "lockstep/sim/detail/decl.hpp"
#include "lockstep/sim/detail/sort_stably.hpp"
#include "lockstep/sim/faults.hpp"

namespace lockstep::sim {

LOCKSTEP_SIM_DECL std::vector<fault_event> draw_fault_plan(const world& owner, std::size_t nodes,
                                                           const fault_plan_options& options) {
  std::vector<fault_event> plan;
  std::uint32_t number = 0;
  for (std::size_t i = 0; i < fault_families; ++i) {
    const auto family = static_cast<fault_family>(i);
    random_stream random = owner.random("faults/" + std::string(to_string(family)));
    const bool on = random.chance(0.6);
    // Most seeds see a fault of a family a few times, some very often.
    const double a_minute = 2.0 * std::pow(2.0, static_cast<double>(random.below(6))) * options.often;
    const double count = a_minute * std::chrono::duration<double>(options.lasts).count() / 60.0;
    const bool lasting = family == fault_family::partial_io;
    const std::size_t events = lasting ? 1 : static_cast<std::size_t>(count + random.unit());
    for (std::size_t each = 0; each < events; ++each) {
      fault_event event;
      event.number = number++;
      event.family = family;
      event.at = options.begin + (lasting ? duration(0)
                                          : duration(static_cast<std::int64_t>(
                                                random.below(static_cast<std::uint64_t>(options.lasts.count())))));
      // Durations are roughly log-uniform.
      const auto most = static_cast<std::uint64_t>(options.longest.count());
      event.lasts = duration(static_cast<std::int64_t>(random.below(most >> random.below(8)) + 1));
      event.target = static_cast<std::uint32_t>(random.below(nodes));
      event.detail = random();
      if (damages(family)) {
        if (options.damaged.empty()) continue;
        event.target = options.damaged[event.target % options.damaged.size()];
      }
      if (on && options.families.has(family) && !options.without.has(family)) plan.push_back(event);
    }
  }
  lockstep::detail::sort_stably(plan, [](const fault_event& a, const fault_event& b) { return a.at < b.at; });
  return plan;
}

}  // namespace lockstep::sim
