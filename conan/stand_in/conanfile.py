"""For tests without a network: a library of the system, with the components and CMake names of ConanCenter's recipe.

Each package defines STAND_IN_<name>. That proves to a consumer that it got the package, although the same headers are
on its default path.
"""

from conan import ConanFile


class StandInConan(ConanFile):
    package_type = "header-library"
    options = {"asio": ["boost", "standalone"]}  # restinio's
    default_options = {"asio": "standalone"}

    def package_id(self) -> None:
        self.info.clear()

    def package_info(self) -> None:
        parts = [self.cpp_info]
        if self.name == "xxhash":
            parts = [self.cpp_info.components["libxxhash"]]
        elif self.name == "boost":
            parts = [self.cpp_info.components["headers"]]
        elif self.name == "openssl":
            parts = [self.cpp_info.components["ssl"], self.cpp_info.components["crypto"]]
            parts[0].system_libs = ["ssl"]
            parts[1].system_libs = ["crypto"]
            self.cpp_info.set_property("cmake_file_name", "OpenSSL")
            parts[0].set_property("cmake_target_name", "OpenSSL::SSL")
            parts[1].set_property("cmake_target_name", "OpenSSL::Crypto")
        elif self.name == "cli11":
            self.cpp_info.set_property("cmake_file_name", "CLI11")
            self.cpp_info.set_property("cmake_target_name", "CLI11::CLI11")
        elif self.name == "restinio":
            self.cpp_info.system_libs = ["fmt", "http_parser"]
        for part in parts:
            part.defines = [f"STAND_IN_{self.name}"]
            part.includedirs = []
            part.libdirs = []
