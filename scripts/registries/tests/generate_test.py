#!/usr/bin/env python3
"""Runs generate.py as a user does. vcpkg/check.sh and conan/check.sh give its output to the real tools."""

# PyYAML comes without types.
# mypy: disable-error-code=import

import functools
import hashlib
import http.server
import io
import json
import os
import subprocess
import sys
import tarfile
import tempfile
import threading
import unittest
from pathlib import Path
from typing import Any

try:
    import yaml
except ModuleNotFoundError:
    print("skipped: PyYAML is not installed (Debian: python3-yaml)")
    sys.exit(77)

GENERATE = Path(__file__).resolve().parent.parent / "generate.py"
OTHER_FILES = ["LICENSE", "include/lockstep.hpp", "cmake/lockstepConan.cmake", "tests/mutants/install.cmake"]
URL = "https://github.com/Some-Owner/lockstep/archive/refs/tags/v1.2.3.tar.gz"
PORT = "vcpkg/ports/some-owner-lockstep"
VERSIONS = "vcpkg/versions/s-/some-owner-lockstep.json"
BASELINE = "vcpkg/versions/baseline.json"
CONFIG = "conan/recipes/lockstep/config.yml"
CONANDATA = "conan/recipes/lockstep/all/conandata.yml"


class GenerateTest(unittest.TestCase):
    def setUp(self) -> None:
        scratch = tempfile.TemporaryDirectory()
        self.addCleanup(scratch.cleanup)
        self.scratch = Path(scratch.name)
        self.output = self.scratch / "output"

    def archive(self, version: str = "1.2.3", folder: str = "lockstep/", without: str = "") -> Path:
        path = self.scratch / "release.tar.gz"
        files = {"CMakeLists.txt": f"project(\n  lockstep\n  VERSION {version}\n)\n"} | dict.fromkeys(OTHER_FILES, "")
        files.pop(without, None)
        with tarfile.open(path, "w:gz") as tar:
            for name, text in files.items():
                member = tarfile.TarInfo(folder + name)
                member.size = len(text)
                tar.addfile(member, io.BytesIO(text.encode()))
        return path

    def serve(self) -> str:
        handler = functools.partial(http.server.SimpleHTTPRequestHandler, directory=str(self.scratch))
        server = http.server.HTTPServer(("127.0.0.1", 0), handler)
        threading.Thread(target=server.serve_forever).start()
        self.addCleanup(server.server_close)
        self.addCleanup(server.shutdown)
        return f"http://127.0.0.1:{server.server_port}"

    def run_script(self, *arguments: object) -> subprocess.CompletedProcess[str]:
        folders = ["--vcpkg", self.output / "vcpkg", "--conan", self.output / "conan"]
        command = [sys.executable, "-B", GENERATE, "--owner", "Some-Owner", *folders, *arguments]
        environment = os.environ | {"no_proxy": "127.0.0.1"}
        return subprocess.run([str(word) for word in command], capture_output=True, text=True, env=environment)

    def generate(self, *arguments: object) -> None:
        result = self.run_script(*arguments)
        self.assertEqual(result.returncode, 0, result.stderr)

    def expect_refusal(self, reason: str, *arguments: object) -> None:
        before = self.written()
        result = self.run_script(*arguments)
        self.assertEqual(result.returncode, 1)
        self.assertIn(reason, result.stderr)
        self.assertNotIn("Traceback", result.stderr)
        self.assertEqual(self.written(), before)

    def written(self) -> dict[str, str]:
        files = [path for path in self.output.rglob("*") if path.is_file()]
        return {str(path.relative_to(self.output)): path.read_text() for path in files}

    def parsed(self, name: str) -> Any:
        text = self.written()[name]
        return json.loads(text) if name.endswith(".json") else yaml.safe_load(text)

    def put(self, name: str, text: str) -> None:
        (self.output / name).parent.mkdir(parents=True, exist_ok=True)
        (self.output / name).write_text(text)

    def test_owner_version_and_hashes_are_filled_in(self) -> None:
        archive = self.archive()
        self.generate("--archive", archive)

        portfile = self.written()[f"{PORT}/portfile.cmake"]
        self.assertIn("REPO Some-Owner/lockstep\n", portfile)
        self.assertIn(f"SHA512 {hashlib.sha512(archive.read_bytes()).hexdigest()}\n", portfile)
        self.assertNotRegex(portfile, "(?m)^ *#|EDITABLE")
        manifest = self.parsed(f"{PORT}/vcpkg.json")
        self.assertEqual((manifest["name"], manifest["version"]), ("some-owner-lockstep", "1.2.3"))
        self.assertEqual(manifest["homepage"], "https://github.com/Some-Owner/lockstep")

        sha256 = hashlib.sha256(archive.read_bytes()).hexdigest()
        self.assertEqual(self.written()[CONANDATA], f'sources:\n  "1.2.3":\n    url: "{URL}"\n    sha256: "{sha256}"\n')
        self.assertEqual(self.written()[CONFIG], 'versions:\n  "1.2.3":\n    folder: all\n')

    def test_the_recipe_follows_the_rules_of_conan_center(self) -> None:
        self.generate("--archive", self.archive())
        recipe = self.written()["conan/recipes/lockstep/all/conanfile.py"]
        self.assertIn('homepage = "https://github.com/Some-Owner/lockstep"', recipe)
        self.assertNotRegex(recipe, r"(asio|xxhash)/\[|ASIO_|set_version")
        test_package = self.written()["conan/recipes/lockstep/all/test_package/test_package.cpp"]
        self.assertLessEqual(len(test_package.splitlines()), 15)

    def test_a_download_gives_the_same_files_as_a_local_archive(self) -> None:
        self.generate("--archive", self.archive())
        local = self.written()
        self.output = self.scratch / "downloaded"
        self.generate("--archive", f"{self.serve()}/release.tar.gz", "--version", "1.2.3")
        self.assertEqual(self.written(), local)

    def test_a_new_release_keeps_earlier_versions_and_other_ports(self) -> None:
        self.put(BASELINE, json.dumps({"default": {"asio": {"baseline": "1"}, "zlib": {"baseline": "2"}}}))
        self.generate("--archive", self.archive("1.9.0"))
        self.generate("--archive", self.archive("1.10.0"))
        self.assertEqual([entry["version"] for entry in self.parsed(VERSIONS)["versions"]], ["1.10.0", "1.9.0"])
        self.assertEqual(list(self.parsed(CONFIG)["versions"]), ["1.10.0", "1.9.0"])
        self.assertEqual(list(self.parsed(CONANDATA)["sources"]), ["1.10.0", "1.9.0"])
        baselines = [(name, entry["baseline"]) for name, entry in self.parsed(BASELINE)["default"].items()]
        self.assertEqual(baselines, [("asio", "1"), ("some-owner-lockstep", "1.10.0"), ("zlib", "2")])
        self.expect_refusal("1.10.0, which is newer than 1.9.1", "--archive", self.archive("1.9.1"))

    def test_a_version_changes_only_with_overwrite(self) -> None:
        archive = self.archive()
        self.generate("--archive", archive)
        self.generate("--archive", archive)
        changed = self.archive(folder="changed/")
        self.expect_refusal("has another port for 1.2.3", "--archive", changed)
        (self.output / VERSIONS).unlink()
        self.expect_refusal("has another entry for 1.2.3", "--archive", changed)
        self.generate("--archive", changed, "--overwrite")
        self.generate("--archive", self.archive(), "--overwrite")
        self.assertEqual(len(self.parsed(VERSIONS)["versions"]), 1)

    def test_bad_arguments_are_refused(self) -> None:
        archive = self.archive()
        for owner in ("", "a/b", "a--b", "a" * 40):
            self.expect_refusal("is not a GitHub name", "--archive", archive, "--owner", owner)
        self.expect_refusal("is not MAJOR.MINOR.PATCH", "--archive", archive, "--version", "v1.2.3")
        self.expect_refusal("contains version 1.2.3, not 1.2.4", "--archive", archive, "--version", "1.2.4")
        self.expect_refusal("give --version")
        self.expect_refusal("is not a folder", "--archive", archive, "--conan", archive)

    def test_bad_archives_are_refused(self) -> None:
        self.expect_refusal("No such file", "--archive", self.scratch / "missing.tar.gz")
        self.expect_refusal("404", "--archive", f"{self.serve()}/missing.tar.gz")
        self.expect_refusal("all files in one folder", "--archive", self.archive(folder=""))
        self.expect_refusal("it lacks LICENSE", "--archive", self.archive(without="LICENSE"))
        self.expect_refusal("states no version", "--archive", self.archive(version="none"))
        archive = self.archive()
        whole = archive.read_bytes()
        for damaged in (b"", b"<html>", whole[: len(whole) // 2], whole[:-4]):
            archive.write_bytes(damaged)
            self.expect_refusal("is not a complete .tar.gz file", "--archive", archive)

    def test_a_damaged_registry_is_left_alone(self) -> None:
        for name, text, reason in (
            (BASELINE, "{", "is not valid JSON"),
            (BASELINE, "[]", "is not a JSON object"),
            (VERSIONS, '{"versions": 1}', "is not a list"),
            (VERSIONS, '{"versions": [{}]}', "an entry without a version"),
            (f"{PORT}/usage", "", "would change the port's hash"),
            (CONFIG, "[", "is not valid YAML"),
            (CONANDATA, "sources:", "has no mapping 'sources'"),
        ):
            self.put(name, text)
            self.expect_refusal(reason, "--archive", self.archive())
            (self.output / name).unlink()


if __name__ == "__main__":
    unittest.main()
