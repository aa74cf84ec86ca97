"""A release of lockstep, as read from its archive."""

import gzip
import hashlib
import http.client
import io
import re
import tarfile
import urllib.request
import zlib
from dataclasses import dataclass
from pathlib import Path

CHECKOUT = Path(__file__).resolve().parents[2]

# What the recipes use, and what earlier versions of lockstep lack.
REQUIRED_FILES = (
    "CMakeLists.txt",
    "LICENSE",
    "include/lockstep.hpp",
    "cmake/lockstepConan.cmake",
    "tests/mutants/install.cmake",
)


class BadInput(Exception):
    """The message tells the user what to correct."""


@dataclass(frozen=True)
class Release:
    owner: str
    version: str
    sha256: str
    sha512: str

    @property
    def homepage(self) -> str:
        return f"https://github.com/{self.owner}/lockstep"

    @property
    def url(self) -> str:
        return archive_url(self.owner, self.version)


def archive_url(owner: str, version: str) -> str:
    return f"https://github.com/{owner}/lockstep/archive/refs/tags/v{version}.tar.gz"


def version_order(version: str) -> list[int]:
    return [int(number) for number in re.findall(r"[0-9]+", version)]


def load(owner: str, version: str | None, archive: str | None) -> Release:
    """Reads `archive` (a file or a URL), or else GitHub's archive of `version`. If both are given they must agree."""
    if len(owner) > 39 or not re.fullmatch(r"[A-Za-z0-9]+(-[A-Za-z0-9]+)*", owner):
        raise BadInput(f"--owner '{owner}' is not a GitHub name: up to 39 letters, digits and single inner hyphens")
    if version is not None and not re.fullmatch(r"[0-9]+\.[0-9]+\.[0-9]+", version):
        raise BadInput(f"--version '{version}' is not MAJOR.MINOR.PATCH, such as 1.2.3")
    if archive is None:
        if version is None:
            raise BadInput("give --version to download a release from GitHub, or --archive")
        archive = archive_url(owner, version)

    content = read(archive)
    stated = stated_version(archive, content)
    if version not in (None, stated):
        raise BadInput(f"{archive} contains version {stated}, not {version}")
    return Release(owner, stated, hashlib.sha256(content).hexdigest(), hashlib.sha512(content).hexdigest())


def read(archive: str) -> bytes:
    if not archive.startswith(("https://", "http://")):
        try:
            return Path(archive).read_bytes()
        except OSError as error:
            raise BadInput(f"cannot read {archive}: {error.strerror}") from error
    try:
        with urllib.request.urlopen(archive, timeout=60) as response:
            return bytes(response.read())
    except (OSError, ValueError, http.client.HTTPException) as error:
        raise BadInput(f"cannot download {archive}: {error}. Is the repository public, and the tag pushed?") from error


def stated_version(archive: str, content: bytes) -> str:
    """Checks that the recipes can use the archive, and returns the version in its CMakeLists.txt."""
    try:
        with tarfile.open(fileobj=io.BytesIO(gzip.decompress(content)), mode="r:") as tar:
            folders = {name.split("/")[0] for name in tar.getnames()}
            if len(folders) != 1 or folders == {"."}:
                raise BadInput(f"{archive} must have all files in one folder, as GitHub's archives do")
            folder = folders.pop()
            files = {member.name for member in tar if member.isfile()}
            for required in REQUIRED_FILES:
                if f"{folder}/{required}" not in files:
                    raise BadInput(f"{archive} is not a release of lockstep for these recipes: it lacks {required}")
            rules = tar.extractfile(f"{folder}/CMakeLists.txt")
            stated = re.search(rb"^ *VERSION ([0-9]+\.[0-9]+\.[0-9]+)$", rules.read() if rules else b"", re.MULTILINE)
    except (tarfile.TarError, EOFError, OSError, zlib.error) as error:
        raise BadInput(f"{archive} is not a complete .tar.gz file: {error}") from error
    if stated is None:
        raise BadInput(f"the CMakeLists.txt in {archive} states no version")
    return stated[1].decode()
