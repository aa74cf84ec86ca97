#!/usr/bin/env bash
# A state's optional function with a wrong signature gives a warning with the right one, from system headers too, and
# compiles despite -Werror. The start warns too. A wrong required function gives the right advice.
#   near_misses.sh COMPILER
set -euo pipefail
# shellcheck source=tests/headers/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/common.sh"
use_compiler "$1" -std=c++20 -fsyntax-only -DLOCKSTEP_SEPARATE_COMPILATION -isystem "$include"

cat >"$scratch/states.cpp" <<'END'
#include "lockstep/service/detail/near_misses.hpp"
using namespace lockstep;
struct wrong {
  int digest = 0;
  void session_ended(raft::session_id);
  template <class Time> void on_deadline(Time, int);
  std::string stored();
  void commit(const std::string&);
  void apply(const int&);
  int read(const int&);
  awaitable<int> apply(const std::string&, const raft::context&);
};
struct right final {
  int stored = 0;
  void upgraded(unsigned, const raft::context&);
};
struct suspending {
  awaitable<void> session_ended(raft::session_id, const raft::context&);
  awaitable<void> on_deadline(const raft::context&);
  awaitable<void> upgraded(unsigned, const raft::context&);
  static suspending migrate(right);
};
auto some = raft::detail::near_misses<STATE>();
auto none = raft::detail::near_misses<right>();
#ifdef REQUIRED
using without_context = raft::detail::applied_answer<wrong, int>;
using coroutine = raft::detail::applied_answer<wrong, std::string>;
using without_const = raft::detail::read_answer<wrong, int>;
#endif
END

expect() { grep -q "$1" <<<"$output" || fail "no \"$1\" in: $output"; }

# One state for each unit: g++ 16 warns of a name only for the first state that misses it.
expect_warnings() { # STATE NAME...
  output=$("${compile[@]}" "-DSTATE=$1" "$scratch/states.cpp" 2>&1) || fail "a near miss does not compile: $output"
  shift
  for name in "$@"; do expect "warning: .*$name() is never called: it needs"; done
  [ "$(grep -c 'warning: ' <<<"$output")" = $# ] || fail "other warnings: $output"
}
expect_warnings wrong session_ended on_deadline stored commit
expect_warnings suspending session_ended on_deadline upgraded migrate

output=$("${compile[@]}" -DSTATE=wrong -DREQUIRED "$scratch/states.cpp" 2>&1) && fail "a wrong apply() compiles"
expect 'error: .*needs a public .Answer apply('
expect 'error: .*needs a public .Answer read('
expect 'error: .*apply() cannot be a coroutine'

cat >"$scratch/unserved.cpp" <<'END'
#include "lockstep/service/detail/machine.hpp"
using namespace lockstep;
struct served { int n; };
struct forgotten { int n; };
struct announced { int n; };
struct state {
  void apply(const served&, const raft::context&);
  void apply(const forgotten&);
  void apply(const announced&, const raft::context&, raft::publisher<int>&);
};
auto size = sizeof(raft::detail::typed_machine<state, served, raft::numbered<5, forgotten>, announced>);
END
output=$("${compile[@]}" "$scratch/unserved.cpp" 2>&1) && fail "a request without a function compiles"
expect 'error: .*has no apply(.* for this request'
expect 'require_served.*\(<state, \|Request = \)forgotten'
expect 'error: .*the state needs .using change = Change;'
expect 'require_served.*\(<state, \|Request = \)announced'

cat >"$scratch/start.cpp" <<'END'
#include "lockstep/service/detail/machine.hpp"
#include <cstdio>
using namespace lockstep;
struct state {
  int count = 0;
  void apply(const int&, const raft::context&) {}
  void session_ended(raft::session_id) {}
};
int main() {
  raft::detail::typed_machine<state, int>().start([](const std::string& text) { std::puts(text.c_str()); });
}
END
use_compiler "$1" -std=c++20
output=$("${compile[@]}" "$scratch/start.cpp" -o "$scratch/start" 2>&1) || fail "a near miss does not link: $output"
output=$("$scratch/start")
expect "session_ended() is never called: it needs"
echo "$1 shows the right signatures"
