// The package brings its dependencies, and LOCKSTEP_MUTANTS selects the headers with deliberate bugs.
#include <lockstep/mutant.hpp>

#if defined(WANTS_BOOST) != defined(LOCKSTEP_USE_BOOST_ASIO)
#error "the package has chosen the other Asio"
#endif
#if defined(STAND_IN_asio) == defined(WANTS_BOOST) || defined(STAND_IN_boost) != defined(WANTS_BOOST) || \
    !defined(STAND_IN_xxhash)
#error "lockstep::lockstep does not link the package manager's Asio and xxHash"
#endif

#include "../../../../tests/package/consumer/mutants.cpp"
