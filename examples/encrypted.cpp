// Linked into a program, this gives run(argc, argv, ...) the flags --tls-cert, --tls-key and --tls-ca.
#include <lockstep/tls.hpp>
