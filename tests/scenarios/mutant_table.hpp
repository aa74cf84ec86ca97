// Measures which mutants (mutant.hpp) the scenarios kill, with how many seeds, and with which faults.
#pragma once

#include "report.hpp"

#include "lockstep/mutant.hpp"

#include <optional>
#include <string>
#include <vector>

namespace lockstep::scenarios {

#ifdef LOCKSTEP_MUTANTS
inline constexpr bool has_mutants = true;
#else
inline constexpr bool has_mutants = false;  // main() refuses to run one
inline void activate_mutant(mutant) noexcept {}
inline std::uint64_t times_mutated() noexcept { return 0; }
#endif

/// A scenario's seed that fails with a mutant.
struct kill {
  std::string scenario;
  std::uint64_t first_seed = 0;
  std::uint64_t seed = 0;
  std::vector<std::uint32_t> only;  ///< the needed faults
  std::size_t planned = 0;
  std::vector<std::string> families;  ///< of these faults; empty: it fails without a fault
  std::string failure;

  [[nodiscard]] std::uint64_t seeds() const noexcept { return seed - first_seed + 1; }
};

/// A mutant's row of the table.
struct mutant_row {
  std::string name;
  std::string block;
  std::string bug;
  std::size_t tries = 0;      ///< ranges of seeds
  std::vector<kill> kills;    ///< one for each range that killed it
  std::uint64_t reached = 0;  ///< how often its hooks made a difference; 0: no run could have found it
  std::string died;           ///< how the process died, if it did; that counts as a kill

  [[nodiscard]] bool killed() const noexcept { return !kills.empty() || !died.empty(); }
  /// A range without a kill ranks highest. Empty if such a range is the median.
  [[nodiscard]] std::optional<std::uint64_t> median_seeds() const;
  /// The kill with the median number of seeds, or with the most.
  [[nodiscard]] const kill* typical() const;
  /// Whether it was only ever killed with this family's help.
  [[nodiscard]] bool needs(std::string_view family) const;
};

struct mutant_options {
  std::uint64_t seeds = 2000;  ///< of each scenario
  std::size_t jobs = 0;
  std::string only;  ///< one mutant, or those of one block; empty: all
  std::vector<sim::fault_family> without;
  bool shrinks_all = true;  ///< false: find the necessary faults only for the kill that the table shows
  std::size_t ranges = 3;   ///< the number of independent ranges of seeds
};

/// Runs each mutant in its own process, because some of them crash it.
std::vector<mutant_row> run_mutants(const mutant_options& options);

/// The effect of switching off one fault family.
struct ablation {
  std::string family;
  std::size_t helps = 0;               ///< the number of mutants that it helps to kill
  std::vector<std::string> survivors;  ///< without it
};

/// For each family, reruns the mutants that needed it with the family off. Uses five times the seeds of the original
/// kill, at least 100 and at most `options.seeds`. A kill that does not need the family is unaffected and is not rerun.
std::vector<ablation> ablate(const std::vector<mutant_row>& rows, const mutant_options& options);

std::string as_text(const std::vector<mutant_row>& rows);
std::string as_markdown(const std::vector<mutant_row>& rows);
nlohmann::ordered_json as_json(const std::vector<mutant_row>& rows, const mutant_options& options);

std::string as_text(const std::vector<ablation>& without);
std::string as_markdown(const std::vector<ablation>& without);
nlohmann::ordered_json as_json(const std::vector<ablation>& without);

}  // namespace lockstep::scenarios
