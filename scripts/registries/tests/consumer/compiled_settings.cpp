#if !defined(LOCKSTEP_SEPARATE_COMPILATION) || !defined(LOCKSTEP_SEPARATE_SIMULATOR)
#error "the compiled libraries do not pass on their macros"
#endif
#if !__has_include(<lockstep/compiled/raft.hpp>) || !__has_include(<lockstep/sim/compiled/simulator.hpp>)
#error "the package lacks the sources of the compiled libraries"
#endif

int main() {}
