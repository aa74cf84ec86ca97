// Useful work against offered load, in the simulator. Prints a table, from which overload_plot.py draws docs/load.svg.
// With the argument `corner` it measures the slowest and longest link instead.
#include "load_run.hpp"

#include <iostream>

int main(int argc, char** argv) {
  using namespace lockstep;
  using namespace lockstep::load_test;
  const bool is_corner = argc == 2 && argv[1] == std::string_view("corner");
  const duration each_takes = (is_corner ? 8 : 1) * 65536us;
  constexpr std::size_t bytes = 64 << 10;
  const std::int64_t possible = is_corner ? 112 : 900;
  std::vector<std::pair<const char*, plan>> limits = {
      {"links of 8 Mbit/s", {.mbit = 8, .round_trip = 20ms, .bytes = bytes}},
      {"links of 8 Mbit/s and 300 ms", {.mbit = 8, .round_trip = 300ms, .bytes = bytes}},
      {"disks of 1 MB/s", {.disk_mbit = 8, .bytes = bytes}},
      {"apply() of 66 ms", {.cost = each_takes}}};
  if (is_corner) limits.assign(1, {"links of 1 Mbit/s and 300 ms", {.mbit = 1, .round_trip = 300ms, .bytes = bytes}});
  std::cout << "limit,offered,useful,unknown\n";
  for (auto [name, given] : limits) {
    for (const std::int64_t percent : {25, 50, 75, 100, 130, 200, 400, 1000}) {
      given.calls = possible * percent / 100;
      given.pause = each_takes * 100 / percent;
      given.limit = 5s;
      given.clients = 3;
      const tally seen = load_test::run(given).finish().load;
      const duration span = std::max(seen.last_end, possible * each_takes);
      std::cout << name << ',' << percent << ',' << 100.0 * (seen.ok * each_takes) / span << ','
                << 100.0 * static_cast<double>(seen.unknown) / static_cast<double>(given.calls) << '\n';
    }
  }
}
