"""The files of a release in conan-io/conan-center-index. They derive from conan/."""

# PyYAML comes without types.
# mypy: disable-error-code=import

import re
from pathlib import Path
from typing import Any

import yaml

from release import CHECKOUT, BadInput, Release, version_order

TEST_PACKAGE = ("test_package/CMakeLists.txt", "test_package/conanfile.py", "test_package/test_package.cpp")


def files(release: Release, index: Path, overwrite: bool) -> dict[Path, str]:
    """Returns the recipe, its test package and its lists of versions. Other versions are kept."""
    folder = index / "recipes/lockstep"
    config, conandata = folder / "config.yml", folder / "all/conandata.yml"
    recipe = (CHECKOUT / "conan/release_recipe.py").read_text().replace("@HOMEPAGE@", release.homepage)
    source = {"url": release.url, "sha256": release.sha256}
    return {
        config: with_version(config, "versions", release.version, {"folder": "all"}, overwrite),
        conandata: with_version(conandata, "sources", release.version, source, overwrite),
        folder / "all/conanfile.py": recipe,
        **{folder / "all" / name: (CHECKOUT / "conan" / name).read_text() for name in TEST_PACKAGE},
    }


def with_version(path: Path, section: str, version: str, entry: dict[str, str], overwrite: bool) -> str:
    try:
        content = yaml.safe_load(path.read_bytes()) if path.exists() else {section: {}}
    except yaml.YAMLError as error:
        raise BadInput(f"{path} is not valid YAML: {error}") from error
    if not isinstance(content, dict) or not isinstance(content.get(section), dict):
        raise BadInput(f"{path} has no mapping '{section}'")
    if content[section].get(version, entry) != entry and not overwrite:
        raise BadInput(f"{path} has another entry for {version}; if it is not published, use --overwrite")

    versions = content[section] | {version: entry}
    content[section] = dict(sorted(versions.items(), key=lambda item: version_order(str(item[0])), reverse=True))
    return str(yaml.dump(content, Dumper=IndexDumper, sort_keys=False, width=1000))


class IndexDumper(yaml.SafeDumper):
    """Writes in the index's style: versions, URLs and hashes in double quotes."""


def represent_text(dumper: yaml.SafeDumper, text: str) -> Any:
    is_word = re.fullmatch(r"[a-z_]+|sha256", text)
    return dumper.represent_scalar("tag:yaml.org,2002:str", text, style=None if is_word else '"')


IndexDumper.add_representer(str, represent_text)
