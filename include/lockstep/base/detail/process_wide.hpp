// LOCKSTEP_PROCESS_WIDE marks a variable, or an inline function with a static variable, that must exist once in a
// process. With -fvisibility=hidden, each shared library would have its own.
//
// g++ shares such a variable even between unrelated plugins, so its symbol names the Asio and the version.
#pragma once

#include "lockstep/base/asio_flavor.hpp"
#include "lockstep/version.hpp"

#define LOCKSTEP_PROCESS_WIDE LOCKSTEP_DETAIL_SHARED(LOCKSTEP_VERSION_MAJOR, LOCKSTEP_VERSION_MINOR)
#define LOCKSTEP_DETAIL_SHARED(major, minor) LOCKSTEP_DETAIL_TAGGED(major, minor)
#define LOCKSTEP_DETAIL_TAGGED(major, minor) \
  __attribute__((visibility("default"), abi_tag(LOCKSTEP_DETAIL_FLAVOR_TAG #major "_" #minor)))
