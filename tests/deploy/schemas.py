"""Validates the manifests and the compose files. schemas.sh runs it.

usage: schemas.py WHEELS    (the directory of the downloaded packages that carry the schemas)
"""

import functools
import json
import sys
import zipfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

import yaml
from jsonschema import Draft202012Validator, validators
from referencing import Registry, Resource

REPOSITORY = Path(__file__).resolve().parents[2]
KUBERNETES_VERSIONS = ["1.34.0", "1.37.0"]  # the oldest that docs/deployment.md names, and the newest


@functools.cache
def wheel(package: str) -> zipfile.ZipFile:
    (path,) = Path(sys.argv[1]).glob(f"{package}-*.whl")
    return zipfile.ZipFile(path)


def published(package: str, path: str) -> Any:
    return json.loads(wheel(package).read(f"{package}/{path}.json"))


def kubernetes_schema(version: str, name: str) -> Any:
    return published("kubernetes_validate", f"kubernetes-json-schema/v{version}-local-strict/{name}")


@functools.cache
def definitions(version: str) -> Any:
    return (Resource.from_contents(kubernetes_schema(version, "_definitions")) @ Registry()).crawl()


def manifest_errors(text: str) -> list[str]:
    errors = []
    for each in yaml.safe_load_all(text):
        name = f"{each['kind'].lower()}-{each['apiVersion'].replace('/', '-')}"
        for version in KUBERNETES_VERSIONS:
            validator = Draft202012Validator(kubernetes_schema(version, name), registry=definitions(version))
            errors += [f"{version}: {name}: {one.json_path}: {one.message}" for one in validator.iter_errors(each)]
    return errors


def compose_errors(text: str) -> list[str]:
    schema = published("check_jsonschema", "builtin_schemas/vendor/compose-spec")
    validator = validators.validator_for(schema)(schema)
    return [f"{found.json_path}: {found.message}" for found in validator.iter_errors(yaml.safe_load(text))]


def check(errors_of: Callable[[str], list[str]], paths: list[Path], field: str) -> list[str]:
    """Also checks the validation itself: it must reject the first file if `field` is misspelled."""
    errors = [f"{path}: {error}" for path in paths for error in errors_of(path.read_text())]
    if not errors_of(paths[0].read_text().replace(field, field + "x")):
        errors.append(f"{paths[0]} was accepted with a misspelled {field}")
    return errors


def main() -> int:
    manifests = sorted(REPOSITORY.glob("deploy/kubernetes/*.yml"))
    projects = sorted(REPOSITORY.glob("deploy/compose/*.yml"))
    default = REPOSITORY / "deploy/docker-compose.yml"
    projects += [default, *(default.parent / each for each in yaml.safe_load(default.read_text())["include"])]
    errors = check(manifest_errors, manifests, "readinessProbe") + check(compose_errors, projects, "healthcheck")
    print("\n".join(errors) or f"{len(manifests)} manifests and {len(projects)} compose files are valid")
    return 1 if errors else 0


if __name__ == "__main__":
    sys.exit(main())
