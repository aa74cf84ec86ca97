#!/usr/bin/env python3
"""Writes the vcpkg port and the ConanCenter recipe of a release, with its owner, version and hashes filled in.

Each DIR is a clone of the registry, or a new folder. Nothing is written if any input is wrong.
"""

import argparse
import sys
from pathlib import Path

import release
import vcpkg_registry


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--owner", required=True, help="the user or organization in github.com/OWNER/lockstep")
    parser.add_argument("--version", help="the release with the tag vVERSION (default: the version in --archive)")
    parser.add_argument("--archive", metavar="FILE_OR_URL", help="a copy of GitHub's .tar.gz (default: download it)")
    parser.add_argument("--vcpkg", metavar="DIR", type=Path, help="write into this clone of microsoft/vcpkg")
    parser.add_argument("--conan", metavar="DIR", type=Path, help="write into this clone of conan-center-index")
    parser.add_argument("--overwrite", action="store_true", help="replace a different entry for the same version")
    arguments = parser.parse_args()
    if arguments.vcpkg is None and arguments.conan is None:
        parser.error("give --vcpkg DIR, --conan DIR or both")
    return arguments


def conan_files(source: release.Release, index: Path, overwrite: bool) -> dict[Path, str]:
    try:
        import conan_center  # here, because --vcpkg works without PyYAML
    except ModuleNotFoundError as error:
        raise release.BadInput(f"--conan needs PyYAML (Debian: python3-yaml): {error}") from error
    return conan_center.files(source, index, overwrite)


def generate(arguments: argparse.Namespace) -> None:
    for folder in (arguments.vcpkg, arguments.conan):
        if folder is not None and folder.exists() and not folder.is_dir():
            raise release.BadInput(f"{folder} is not a folder")
    source = release.load(arguments.owner, arguments.version, arguments.archive)

    files: dict[Path, str] = {}
    if arguments.vcpkg is not None:
        files |= vcpkg_registry.files(source, arguments.vcpkg, arguments.overwrite)
    if arguments.conan is not None:
        files |= conan_files(source, arguments.conan, arguments.overwrite)
    for path, text in files.items():
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(text.encode())
        print(path)
    if arguments.archive not in (None, source.url):
        print(f"note: the hashes hold only if {source.url} has the same bytes as {arguments.archive}", file=sys.stderr)


if __name__ == "__main__":
    try:
        generate(parse_arguments())
    except (release.BadInput, OSError) as failure:
        sys.exit(f"generate.py: {failure}")
