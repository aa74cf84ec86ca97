"""For tests without a network: the system's asio, boost, xxhash or openssl, with the components of ConanCenter's recipe.

Each package defines STAND_IN_<name>. That proves to a consumer that it got the package, although the same headers are
on its default path.
"""

from conan import ConanFile


class StandInConan(ConanFile):
    package_type = "header-library"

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
        for part in parts:
            part.defines = [f"STAND_IN_{self.name}"]
            part.includedirs = []
            part.libdirs = []
