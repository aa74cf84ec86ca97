// Useful work against offered load, in the simulator. Prints a table, from which overload_plot.py draws docs/load.svg.
#include "load_run.hpp"

#include <iostream>

int main() {
  using namespace lockstep;
  using namespace lockstep::load_test;
  constexpr duration each_takes = 65536us;
  constexpr std::size_t bytes = 64 << 10;
  constexpr std::int64_t possible = 900;
  const std::pair<const char*, plan> limits[] = {
      {"links of 8 Mbit/s", {.mbit = 8, .round_trip = 20ms, .bytes = bytes}},
      {"links of 8 Mbit/s and 300 ms", {.mbit = 8, .round_trip = 300ms, .bytes = bytes}},
      {"disks of 1 MB/s", {.disk_mbit = 8, .bytes = bytes}},
      {"apply() of 66 ms", {.cost = each_takes}}};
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
