// What lockstep looks like from inside one program, shared library or plugin. Each has its own copy of probe.cpp.
#pragma once

#include <lockstep/env/real.hpp>

#include <exception>
#include <map>
#include <string>

struct probe {
  struct exception {
    void (*raise)();
    bool (*catches)(void (*raise)());
  };

  std::map<std::string, lockstep::error_code> codes;
  std::map<std::string, const void*> addresses;
  std::map<std::string, const std::type_info*> types;
  std::map<std::string, exception> exceptions;
  std::uint64_t (*unique_number)();
  std::size_t (*cached_bytes)();
  const void* (*wait_registry)(lockstep::real::env&);
  /// Appends a record to the log "shared.log". @return its index.
  lockstep::awaitable<std::uint64_t> (*append)(lockstep::real::env&);
  /// The same with an io_context and an environment of its own. @return an exit code.
  int (*append_alone)();
};

[[gnu::visibility("hidden")]] const probe* own_probe();
