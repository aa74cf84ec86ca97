// sort_stably: std::stable_sort() of a vector, without a warning from any compiler.
#pragma once

#include "lockstep/base/language.hpp"

#include <algorithm>
#include <iterator>
#include <list>
#include <vector>

namespace lockstep::detail {

template <class T, class Less>
void sort_stably(std::vector<T>& values, Less less) {
#if defined(__clang__) && __clang_major__ >= 19 && defined(_GLIBCXX_RELEASE) && _GLIBCXX_RELEASE == 12
  // This library's std::stable_sort() calls a deprecated function. clang reports that, and no pragma here prevents it.
  std::list<T> sorted(std::make_move_iterator(values.begin()), std::make_move_iterator(values.end()));
  sorted.sort(less);
  std::move(sorted.begin(), sorted.end(), values.begin());
#else
  std::stable_sort(values.begin(), values.end(), less);
#endif
}

}  // namespace lockstep::detail
