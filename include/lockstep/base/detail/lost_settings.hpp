// Warns of a container with settings that base/values.hpp does not encode. -Werror leaves it a warning, because the
// program is right if the field always keeps the settings of its default value.
#pragma once

#include "lockstep/base/language.hpp"

#define LOCKSTEP_DETAIL_TEXT \
  "a container's capacity, comparator or own field is not encoded: specialize lockstep::value_as"

namespace lockstep::detail {

#pragma GCC diagnostic push
#ifdef __clang__
#pragma GCC diagnostic ignored "-Wgcc-compat"
#pragma GCC diagnostic warning "-Wuser-defined-warnings"
template <class T>
void loses_settings() __attribute__((diagnose_if(true, LOCKSTEP_DETAIL_TEXT, "warning"))) {}
#else
// service/detail/near_misses.hpp explains these two lines.
#pragma GCC system_header
# 21 __FILE__
#pragma GCC diagnostic warning "-Wdeprecated-declarations"
template <class T>
[[deprecated(LOCKSTEP_DETAIL_TEXT)]] void loses_settings() {}
#endif

template <class T>
void warn_of_lost_settings() {
  loses_settings<T>();
}
#pragma GCC diagnostic pop

}  // namespace lockstep::detail

#undef LOCKSTEP_DETAIL_TEXT
