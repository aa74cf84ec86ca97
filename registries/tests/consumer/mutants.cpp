// The package brings its dependencies, and LOCKSTEP_MUTANTS selects the headers with deliberate bugs.
#include <lockstep/log/codec.hpp>
#include <lockstep/mutant.hpp>

#if !defined(STAND_IN_asio) || !defined(STAND_IN_xxhash)
#error "lockstep::lockstep does not link the package manager's Asio and xxHash"
#endif

int main() {
  const auto chain_has_history = [] {
    return lockstep::log_codec::chain(1, 8, 2, 256, 7) != lockstep::log_codec::chain(2, 8, 2, 256, 7);
  };
  if (!chain_has_history()) return 1;
  lockstep::activate_mutant(lockstep::mutant::chain_forgets_history);
  return chain_has_history() ? 1 : 0;
}
