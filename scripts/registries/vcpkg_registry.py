"""The files of a release in a vcpkg registry, such as microsoft/vcpkg. They derive from vcpkg/ports/lockstep."""

import hashlib
import json
from pathlib import Path
from typing import Any

from release import CHECKOUT, BadInput, Release, version_order

CHECKOUT_PORT = CHECKOUT / "vcpkg/ports/lockstep"


def files(release: Release, registry: Path, overwrite: bool) -> dict[Path, str]:
    """Returns the port, its list of versions and the baseline. The registry's other entries are kept."""
    name = f"{release.owner.lower()}-lockstep"
    port = {"portfile.cmake": portfile(release), "vcpkg.json": manifest(release, name)}
    folder = registry / "ports" / name
    for other in folder.glob("*"):
        if other.name not in port:
            raise BadInput(f"{other} is not generated and would change the port's hash: remove it")

    versions = registry / "versions" / f"{name[0]}-" / f"{name}.json"
    baseline = registry / "versions/baseline.json"
    return {
        **{folder / file: text for file, text in port.items()},
        versions: with_version(versions, release, git_tree(port), overwrite),
        baseline: with_baseline(baseline, release, name),
    }


def portfile(release: Release) -> str:
    checkout = (CHECKOUT_PORT / "portfile.cmake").read_text()
    shared = checkout[checkout.index("set(VCPKG_BUILD_TYPE") :].splitlines(keepends=True)
    download = f"""\
vcpkg_from_github(
    OUT_SOURCE_PATH SOURCE_PATH
    REPO {release.owner}/lockstep
    REF "v${{VERSION}}"
    SHA512 {release.sha512}
    HEAD_REF main
)

"""
    return download + "".join(line for line in shared if not line.startswith("#"))


def manifest(release: Release, name: str) -> str:
    checkout = json.loads((CHECKOUT_PORT / "vcpkg.json").read_text())
    # `vcpkg format-manifest` puts these fields first, in this order.
    first = dict(name=name, version=release.version, description=checkout["description"], homepage=release.homepage)
    return as_json(first | {field: value for field, value in checkout.items() if field not in first})


def git_tree(folder: dict[str, str]) -> str:
    """The id that git gives to a folder of plain files. vcpkg identifies a version of a port by it."""

    def object_id(kind: bytes, content: bytes) -> bytes:
        return hashlib.sha1(b"%s %d\0%s" % (kind, len(content), content)).digest()

    entries = [b"100644 %s\0%s" % (name.encode(), object_id(b"blob", folder[name].encode())) for name in sorted(folder)]
    return object_id(b"tree", b"".join(entries)).hex()


def with_version(path: Path, release: Release, tree: str, overwrite: bool) -> str:
    new = {"git-tree": tree, "version": release.version, "port-version": 0}
    kept = []
    for entry in read_field(path, "versions", list):
        if not isinstance(entry, dict) or not isinstance(entry.get("version"), str):
            raise BadInput(f"{path} has an entry without a version")
        if version_order(entry["version"]) > version_order(release.version):
            raise BadInput(f"{path} already has version {entry['version']}, which is newer than {release.version}")
        if entry["version"] != release.version:
            kept.append(entry)
        elif entry != new and not overwrite:
            raise BadInput(f"{path} has another port for {release.version}; if it is not published, use --overwrite")
    return as_json({"versions": [new, *kept]})


def with_baseline(path: Path, release: Release, name: str) -> str:
    ports = read_field(path, "default", dict) | {name: {"baseline": release.version, "port-version": 0}}
    return as_json(read_object(path) | {"default": dict(sorted(ports.items()))})


def read_object(path: Path) -> dict[str, Any]:
    try:
        content = json.loads(path.read_bytes()) if path.exists() else {}
    except ValueError as error:
        raise BadInput(f"{path} is not valid JSON: {error}") from error
    if not isinstance(content, dict):
        raise BadInput(f"{path} is not a JSON object")
    return content


def read_field(path: Path, field: str, kind: type) -> Any:
    value = read_object(path).get(field, kind())
    if not isinstance(value, kind):
        raise BadInput(f"'{field}' in {path} is not a {kind.__name__}")
    return value


def as_json(value: Any) -> str:
    return json.dumps(value, indent=2) + "\n"
