#!/usr/bin/env bash
# Validates the manifests and the compose files against their published schemas, and checks the image's tag.
#   schemas.sh VERSION
set -euo pipefail
version=${1:?usage: schemas.sh VERSION}
cd "$(dirname "$0")/../.."

fail() {
  echo "FAILED: $1"
  exit 1
}
skip() {
  echo "skipped: $1"
  exit 77
}

tags=$(grep -rhoE '\blockstep:[0-9][0-9.]*[0-9]' deploy docs/deployment.md | sort -u)
[ "$tags" = "lockstep:$version" ] || fail "deploy/ and docs/deployment.md must name lockstep:$version, and name $tags"

scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
python3 -m venv "$scratch/venv" || skip "python3 cannot make a virtual environment (Debian: python3-venv)"
PATH=$scratch/venv/bin:$PATH
if ! pip --disable-pip-version-check install --no-compile --retries 1 --timeout 60 -r tests/deploy/requirements.txt \
  >"$scratch/pip.log" 2>&1; then
  tail -n 3 "$scratch/pip.log"
  ! grep -q 'from versions: none' "$scratch/pip.log" || skip "pip cannot reach PyPI"
  fail "pip cannot install tests/deploy/requirements.txt"
fi

python -B tests/deploy/schemas.py
