// sort_compactly: a sort for lists that are short or sorted once, such as members or the files of a directory.
#pragma once

#include "lockstep/base/language.hpp"

#include <cstddef>
#include <functional>
#include <utility>
#include <vector>

namespace lockstep::detail {

/// Shell's sort, which is not stable. Each use of std::sort() would cost a header-only program ten times the code.
template <class T, class Less = std::less<>>
void sort_compactly(std::vector<T>& values, Less less = {}) {
  std::size_t gap = 1;
  while (gap < values.size() / 3) gap = 3 * gap + 1;
  for (; gap != 0; gap /= 3) {
    for (std::size_t next = gap; next < values.size(); ++next) {
      T moving = std::move(values[next]);
      std::size_t at = next;
      for (; at >= gap && less(moving, values[at - gap]); at -= gap) values[at] = std::move(values[at - gap]);
      values[at] = std::move(moving);
    }
  }
}

}  // namespace lockstep::detail
