// The package brings its dependencies, and LOCKSTEP_MUTANTS selects the headers with deliberate bugs.
#include <lockstep/mutant.hpp>

#if !defined(STAND_IN_asio) || !defined(STAND_IN_xxhash)
#error "lockstep::lockstep does not link the package manager's Asio and xxHash"
#endif

#include "../../../../tests/package/consumer/mutants.cpp"
