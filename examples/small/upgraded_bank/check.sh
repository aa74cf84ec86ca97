#!/bin/sh
# The upgrade passes, and the careless one is found out as a divergence.
# Usage: check.sh UPGRADED_BANK
set -eu
"$1"
"$1" careless | grep 'divergence'
