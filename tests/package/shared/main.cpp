// Compares this program's lockstep with that of other libraries.
//
//   main shared|isolated ENTRY [PLUGIN]
#include <dlfcn.h>
#include <lockstep/run.hpp>

#include <iostream>

#include "probe.hpp"

using namespace lockstep;

namespace {

int faults = 0;

void expect(bool holds, const std::string& what) {
  if (holds) return;
  std::cerr << "differs between libraries: " << what << '\n';
  ++faults;
}

awaitable<void> compare(real::env& env, const probe& own, const probe& other) {
  for (const auto& [name, code] : own.codes) expect(code == other.codes.at(name), name);
  for (const auto& [name, address] : own.addresses) expect(address == other.addresses.at(name), name);
  for (const auto& [name, type] : own.types) expect(*type == *other.types.at(name), name);
  for (const auto& [name, exception] : own.exceptions) expect(exception.catches(other.exceptions.at(name).raise), name);
  expect(own.unique_number() != other.unique_number(), "the counter of unique numbers");
  expect(own.wait_registry(env) == other.wait_registry(env), "the registry of waits");
  detail::block_cache::free(detail::block_cache::allocate(1), 1);
  expect(own.cached_bytes() == other.cached_bytes(), "the cache of blocks");
  const std::uint64_t first = co_await own.append(env);
  const std::uint64_t second = co_await other.append(env);
  expect(second == first + 1, "the log");
}

}  // namespace

[[gnu::visibility("default")]] int main(int /*argc*/, char** argv) {
  void* const library = ::dlopen(argv[3], RTLD_NOW | RTLD_LOCAL | RTLD_NODELETE);
  void* const entry = library ? ::dlsym(library, argv[2]) : nullptr;
  if (!entry) {
    std::cerr << ::dlerror() << '\n';
    return 1;
  }
  const probe& other = *reinterpret_cast<const probe* (*)()>(entry)();
  ::dlclose(library);
  const error_code code = other.codes.at("timed_out");
  expect(code == errc::timed_out && std::error_code(code) == errc::timed_out && code != errc::closed, "an errc");
  expect(os_error(code.value()) != errc::timed_out, "an errno with the value of an errc");
  if (std::string_view(argv[1]) == "isolated") return other.append_alone() + faults;
  const int status = run([&](real::env& env) { return compare(env, *own_probe(), other); });
  return status + faults;
}
