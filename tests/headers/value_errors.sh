#!/usr/bin/env bash
# A type that lockstep/base/values.hpp cannot encode causes one compile error, which names the type and the way out.
#
#   value_errors.sh COMPILER
#
# Exits 77 where the compiler is not installed.
set -euo pipefail
# shellcheck source=tests/headers/common.sh
source "$(dirname "$0")/common.sh"

[ $# = 1 ] || fail "usage: $0 COMPILER"
use_compiler "$1" -std=c++20 -w -fsyntax-only -x c++
if is_clang "$1"; then compile+=(-ferror-limit=0); fi

# Each case is a struct `sent`, the type that the error must name, and its advice. One unit holds all, to save time.
cases=$(
  cat <<'END'
struct sent { int a; std::unordered_map<int, int> b; };|unordered_map<int, int|use a map or a set
struct sent { std::vector<std::unordered_map<char, int>> a; };|unordered_map<char, int|use a map or a set
class money { int cents_; }; struct sent { int a; money b; };|money|specialize lockstep::value_as
class token { public: explicit token(int); }; struct sent { std::vector<token> a; };|token|specialize lockstep::value_as
struct sent { std::filesystem::path a; };|path|specialize lockstep::value_as
union both { int a; char b; }; struct sent { both a; };|both|specialize lockstep::value_as
struct sent { std::string_view a; };|basic_string_view|a pointer or view
struct sent { std::unique_ptr<int> a; };|unique_ptr|a pointer or view
struct sent { const char* a; };|const char|a pointer or view
struct sent { long double a; };|long double|at most 64 bits
struct base { int a, b; }; struct sent : base { int c; };|sent|has a base class
struct base {}; struct sent : base { int a; };|sent|has a base class
struct sent { char id[16]; int a; };|sent|is a C array: use std::array
struct sent { int a; char id[2]; };|sent|is a C array: use std::array
struct sent { int a; char id[4096]; };|sent|is a C array: use std::array
struct sent { int a, b, c, d, e, f, g, h, i, j, k, l, m, n, o, p, q; };|sent|more than 16 fields
struct id { explicit id(int); }; struct sent { int a; id b; };|sent|has no default value
struct sent { const short a = 0; };|const short|remove the const
struct var { var(); template <class T> var(const T&); }; struct sent { int a; var b; };|var|specialize lockstep::value_as
struct first { first(); template <class T> first(const T&); }; struct sent { first a; int b; };|first|specialize lockstep::value_as
struct sent { int& a; };|sent|has no default value
struct sent : std::vector<int> { int cursor; };|sent|make the container a field
class sent : public std::string { int language_; };|sent|make the container a field
struct sent { using value_type = sent; int size() const; void clear(); sent* begin() const; sent(); };|sent|a document
END
)

unit() { # USE
  local number=0 code
  printf '#include <%s>\n' lockstep/base/values.hpp filesystem memory unordered_map vector
  while IFS='|' read -r code _; do
    number=$((number + 1))
    echo "namespace case_$number { $code void use(lockstep::byte_buffer& bytes, const sent& value) { $1 } }"
  done <<<"$cases"
}

write='lockstep::write_value(bytes, value);'
read='lockstep::read_value<sent>(bytes.view());'
for use in "$write $read" "$read"; do
  errors=$(unit "$use" | errors_in_lines)
  [ "$(wc -l <<<"$errors")" = "$(wc -l <<<"$cases")" ] || fail "$use: not one error for each case: $errors"
  while IFS='|' read -r code type advice; do
    # g++ does not report them in the order of the source.
    matches=$(grep -F -- "$advice" <<<"$errors" | grep "is_supported<.*$type") ||
      fail "$code: no error names $type and says: $advice"
    errors=$(grep -vxF -- "${matches%%$'\n'*}" <<<"$errors" || true)
  done <<<"$cases"
done

state='class bank { int cents_; }; auto shape = lockstep::raft::detail::shape_of<bank>();'
errors=$({ echo "#include <lockstep/service/detail/shape_of.hpp>
$state" | "${compile[@]}" - 2>&1 || true; } | grep 'error: ')
[[ $errors != *$'\n'* && $errors == *'snapshot() and restore()'* ]] || fail "a state with private members: $errors"

# The compiler words this error itself.
bits='struct sent { unsigned a : 3; }; auto bytes = lockstep::value_bytes(sent());'
errors=$("${compile[@]}" -include lockstep/base/values.hpp - <<<"$bits" 2>&1 || true)
[[ $(grep -m 1 'error: ' <<<"$errors") == *bit-field* ]] || fail "a bit-field: $errors"
echo "$1 explains $(wc -l <<<"$cases") types that cannot be encoded"
