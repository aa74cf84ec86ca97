// The step of tests that visit every byte or disk operation. Sanitizer builds are ten times slower and skip some; the
// other builds visit all of them.
#pragma once

namespace lockstep::test {

#if defined(__SANITIZE_ADDRESS__)
inline constexpr unsigned stride = 7;
#elif defined(__has_feature)
#if __has_feature(address_sanitizer)
inline constexpr unsigned stride = 7;
#else
inline constexpr unsigned stride = 1;
#endif
#else
inline constexpr unsigned stride = 1;
#endif

}  // namespace lockstep::test
