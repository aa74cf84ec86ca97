"""Packages the checkout that contains this file. Only what differs from ConanCenter's recipe is here."""

import os
import re
from typing import Any

from conan.errors import ConanException
from conan.tools.files import copy, load
from conan.tools.layout import basic_layout

import release_recipe

required_conan_version = release_recipe.required_conan_version


class LockstepCheckoutConan(release_recipe.LockstepConan):
    exports = "release_recipe.py"
    url: Any = None
    homepage: Any = None

    _asio = "asio/[>=1.22.1 <2]"
    _boost = "boost/[>=1.81 <2]"
    _xxhash = "xxhash/[>=0.8.0 <1]"
    _cli11 = "cli11/[>=2.1 <3]"
    _restinio = "restinio/[>=0.6.16 <0.8]"

    def set_version(self) -> None:
        rules = load(self, os.path.join(self.recipe_folder, os.pardir, "CMakeLists.txt"))
        stated = re.search(r"^ *VERSION ([0-9.]+)$", rules, re.MULTILINE)
        if stated is None:
            raise ConanException("no version in CMakeLists.txt")
        self.version = stated.group(1)

    def export_sources(self) -> None:
        root = os.path.join(self.recipe_folder, os.pardir)
        for pattern in ("LICENSE", "include/*.hpp", "cmake/lockstep*.cmake", "components/*", "tests/mutants/*"):
            copy(self, pattern, root, self.export_sources_folder)

    def layout(self) -> None:
        basic_layout(self)

    def source(self) -> None:
        """The sources were exported; there is nothing to download."""

    def package_info(self) -> None:
        super().package_info()
        if self.settings.compiler == "clang" and not self.options.with_boost_asio:
            # Asio 1.22 does not see that clang on libstdc++ has coroutines.
            self.cpp_info.components["lockstep"].defines = ["ASIO_HAS_CO_AWAIT=1", "ASIO_HAS_STD_COROUTINE=1"]
