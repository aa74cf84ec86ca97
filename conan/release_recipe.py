import os
from typing import Any

from conan import ConanFile
from conan.errors import ConanInvalidConfiguration
from conan.tools.build import check_min_cppstd
from conan.tools.files import copy, get
from conan.tools.layout import basic_layout

required_conan_version = ">=2.0.9"


class LockstepConan(ConanFile):
    name = "lockstep"
    description = "Header-only C++20 coroutine toolkit for programs that must agree over a network"
    license = "BSL-1.0"
    url = "https://github.com/conan-io/conan-center-index"
    homepage = "@HOMEPAGE@"
    topics = ("networking", "replication", "consensus", "log", "coroutines", "asio", "header-only")
    package_type = "header-library"
    settings: Any = ("os", "arch", "compiler", "build_type")
    options: Any = {"with_tls": [True, False], "with_boost_asio": [True, False], "with_program": [True, False]}
    default_options = {"with_tls": False, "with_boost_asio": False, "with_program": False}
    no_copy_source = True

    _asio = "asio/1.38.2"
    _boost = "boost/1.88.0"
    _xxhash = "xxhash/0.8.3"
    _cli11 = "cli11/2.6.2"
    _restinio = "restinio/0.7.9"

    def layout(self) -> None:
        basic_layout(self, src_folder="src")

    def requirements(self) -> None:
        self.requires(self._boost if self.options.with_boost_asio else self._asio, transitive_headers=True)
        self.requires(self._xxhash, transitive_headers=True)
        if self.options.with_tls or self.options.with_program:
            self.requires("openssl/[>=1.1 <4]", transitive_headers=True, transitive_libs=True)
        if self.options.with_program:
            self.requires(self._cli11, transitive_headers=True, transitive_libs=True)
            asio = "boost" if self.options.with_boost_asio else "standalone"
            # RESTinio brings fmt and llhttp.
            self.requires(self._restinio, transitive_headers=True, transitive_libs=True, options={"asio": asio})

    def build_requirements(self) -> None:
        self.tool_requires("cmake/[>=4.4]")

    def package_id(self) -> None:
        self.info.clear()

    def validate(self) -> None:
        check_min_cppstd(self, 20)
        if self.settings.os not in ("Linux", "Macos"):
            raise ConanInvalidConfiguration(f"{self.ref} supports only Linux and macOS")

    def source(self) -> None:
        get(self, **self.conan_data["sources"][self.version], strip_root=True)

    def package(self) -> None:
        source, package = self.source_folder, self.package_folder
        include = os.path.join(package, "include")
        copy(self, "LICENSE", source, os.path.join(package, "licenses"))
        copy(self, "*.hpp", os.path.join(source, "include"), include)
        modules = os.path.join(package, "lib", "cmake")
        for module in ("lockstepCompiled.cmake", "lockstepConan.cmake", "lockstepProgram.cmake"):
            copy(self, module, os.path.join(source, "cmake"), modules)
        copy(self, "components/*", source, modules)
        # Adds the headers that LOCKSTEP_MUTANTS selects, as `cmake --install` does.
        script = os.path.join(source, "tests", "mutants", "install.cmake")
        self.run(f'cmake "-DOUTPUT={self.build_folder}/mutants" "-DINSTALLED={include}" -P "{script}"')

    def package_info(self) -> None:
        self.cpp_info.set_property("cmake_file_name", "lockstep")
        self.cpp_info.set_property("cmake_config_version_compat", "SameMajorVersion")
        # Defines lockstep::compiled and lockstep::program, which are built in the consumer's project.
        self.cpp_info.set_property("cmake_build_modules", [os.path.join("lib", "cmake", "lockstepConan.cmake")])
        chosen = [name for name in ("tls", "program") if self.options.get_safe(f"with_{name}")]
        self.cpp_info.set_property("cmake_components", ["compiled", *chosen])

        core = self._component("lockstep", "lockstep", ["asio::asio", "boost::headers", "xxhash::xxhash"])
        if self.options.with_boost_asio:
            core.defines = ["LOCKSTEP_USE_BOOST_ASIO"]
        core.system_libs = ["pthread"]
        if self.options.with_tls:
            self._component("tls", "lockstep-tls", ["lockstep", "openssl::ssl", "openssl::crypto"])
        if self.options.with_program:
            needed = ["cli11::cli11", "restinio::restinio", "openssl::ssl", "openssl::crypto"]
            self._component("program_dependencies", "lockstep-program-dependencies", needed)

    def _component(self, name: str, pkg_config_name: str, requires: Any) -> Any:
        component = self.cpp_info.components[name]
        component.set_property("cmake_target_name", f"lockstep::{name}")
        component.set_property("pkg_config_name", pkg_config_name)
        # Only dependencies may be named, and a package in the profile's [platform_requires] is none.
        component.requires = [each for each in requires if "::" not in each or each.split("::")[0] in self.dependencies]
        component.bindirs = []
        component.libdirs = []
        return component
