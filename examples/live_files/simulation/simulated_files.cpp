// Replicas in the simulator: `simulated_files [SEEDS [FIRST_SEED]]`. A run is daily_work.hpp and then episodes.hpp, and
// checker.hpp judges it. A single failing seed is shrunk to the faults that matter.
//
// `simulated_files links` runs links.hpp instead.
#include "live_files/simulation/daily_work.hpp"
#include "live_files/simulation/episodes.hpp"
#include "live_files/simulation/links.hpp"

#include <lockstep/base/program_arguments.hpp>

#include <iostream>

namespace lockstep::live_files {
namespace {

void play(sim::simulation& run) {
  const auto nodes = std::make_shared<group>(run);
  const auto first = std::make_shared<daily_work>(run, *nodes);
  run.keep(nodes);
  run.keep(first);
  first->play();
  episodes(run, *nodes).play();
}

}  // namespace
}  // namespace lockstep::live_files

int main(int argc, char** argv) try {
  using namespace lockstep;
  if (argc == 2 && std::string_view(argv[1]) == "links") return live_files::crosses_all_links() ? 0 : 1;
  const program_arguments given(argv + 1, argv + argc);
  sim::explore_options options;
  options.seeds = given.empty() ? 200 : given.number(0);
  options.shrink = options.seeds == 1;
  if (given.size() > 1) options.first_seed = given.number(1);
  const auto found = sim::explore({"live_files", "", &live_files::play}, options);
  std::cout << found.seeds << " seeds, " << found.failures << " failed\n";
  if (!found.failure) return 0;
  sim::text_trace_options shown;
  shown.messages = false;
  shown.most_lines = 5000;
  std::cout << sim::explain(*found.failure, shown);
  return 1;
} catch (const std::invalid_argument& error) {
  std::cerr << "simulated_files [SEEDS [FIRST_SEED]]: " << error.what() << "\n";
  return 2;
}
