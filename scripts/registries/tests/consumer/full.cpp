// Uses lockstep::compiled and lockstep::tls together.
#include <lockstep/run.hpp>
#include <lockstep/tls.hpp>

namespace {
lockstep::awaitable<void> refuse_missing_certificate(lockstep::real::env&) {
  try {
    const lockstep::tls::certificates missing("missing.pem", "missing.key", "missing.pem");
  } catch (const std::system_error&) {
    co_return;
  }
  throw std::logic_error("a missing certificate was accepted");
}
}  // namespace

int main() { return lockstep::run(refuse_missing_certificate); }
