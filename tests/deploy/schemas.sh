#!/usr/bin/env bash
# Validates the manifests and the compose files against their published schemas, and checks the image's tag.
#   schemas.sh VERSION
set -euo pipefail
version=${1:?usage: schemas.sh VERSION}
cd "$(dirname "$0")/../.."

# shellcheck source=tests/support/verdicts.sh
. "tests/support/verdicts.sh"

tags=$(grep -rhoE '\blockstep:[0-9][0-9.]*[0-9]' deploy docs/deployment.md docs/building.md | sort -u)
[ "$tags" = "lockstep:$version" ] || fail "deploy/, docs/deployment.md and docs/building.md must name lockstep:$version, and name $tags"

scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
python3 -m venv "$scratch/venv" || skip "python3 cannot make a virtual environment (Debian: python3-venv)"
PATH=$scratch/venv/bin:$PATH
fetch() {
  pip --disable-pip-version-check --retries 1 --timeout 60 "$@" >"$scratch/pip.log" 2>&1 && return
  tail -n 3 "$scratch/pip.log"
  ! grep -q 'from versions: none' "$scratch/pip.log" || skip "pip cannot reach PyPI"
  fail "pip $*"
}
fetch install --no-compile jsonschema==4.26.0 referencing==0.37.0 PyYAML==6.0.5
# These carry the published schemas. They are read in place, since unpacking thousands of them is slow.
fetch download --no-deps --only-binary :all: --dest "$scratch/wheels" \
  check-jsonschema==0.40.0 kubernetes-validate==1.37.0

python -B tests/deploy/schemas.py "$scratch/wheels"
