#!/bin/sh
# Runs a compiler through ccache, so that all checkouts on a machine share its results.
#
#   cached_compiler.sh CCACHE CHECKOUT COMPILER ARGUMENT...
set -eu
ccache=$1
export CCACHE_BASEDIR="$2" CCACHE_NOHASHDIR=1
shift 2
export CCACHE_DEPEND=1 # a miss does not run the preprocessor twice
export CCACHE_SLOPPINESS=pch_defines,time_macros,include_file_mtime,include_file_ctime
export GLIBC_TUNABLES=glibc.malloc.hugetlb=1:glibc.malloc.top_pad=67108864 # huge pages halve a compiler's system time

flag=
output=
dependencies=
for argument in "$@"; do
  case $flag in -o) output=$argument ;; -MF) dependencies=$argument ;; esac
  flag=$argument
done

# A precompiled header holds the checkout's path, so it is not cached. The files that use it are: ccache identifies it
# by NAME.sum, which is a hash of its sources.
case $output in
  *.gch | *.pch)
    rm -f "$output.sum"
    "$@"
    [ -z "$dependencies" ] ||
      sed '1s/^[^:]*://; s/\\$//; s/["'\'']/\\&/g' "$dependencies" | xargs cat | sha256sum >"$output.sum"
    exit
    ;;
esac

# ccache makes no path relative that follows -Xclang.
for argument in "$@"; do
  shift
  case $argument in "$PWD"/*/cmake_pch.hxx) argument=${argument#"$PWD"/} ;; esac
  set -- "$@" "$argument"
done
CCACHE_PCH_EXTSUM=1 exec "$ccache" "$@"
