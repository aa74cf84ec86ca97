// A user's program that defines LOCKSTEP_MUTANTS gets the deliberate bugs.
#include <lockstep/core/mutant.hpp>
#include <lockstep/log/codec.hpp>

int main() {
  const auto chain_has_history = [] {
    return lockstep::log_codec::chain(1, 8, 2, 256, 7) != lockstep::log_codec::chain(2, 8, 2, 256, 7);
  };
  if (!chain_has_history()) return 1;
  lockstep::activate_mutant(lockstep::mutant::chain_forgets_history);
  return chain_has_history() ? 1 : 0;
}
