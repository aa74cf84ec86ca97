#!/usr/bin/env python3
"""Prints the table of docs/building.md: the processor time and memory that the examples take to compile.

The time is a multiple of that of a small program with Asio's coroutines alone. Takes about 8 minutes.
"""

import argparse
import os
import pathlib
import subprocess
import tempfile

SOURCES = pathlib.Path(__file__).resolve().parents[2]

ASIO_ALONE = """
#include <asio.hpp>
#include <iostream>

asio::awaitable<void> wait() {
  asio::steady_timer timer(co_await asio::this_coro::executor);
  timer.expires_after(std::chrono::milliseconds(1));
  co_await timer.async_wait(asio::use_awaitable);
  std::cout << "done\\n";
}

int main() {
  asio::io_context io;
  asio::co_spawn(io, wait(), asio::detached);
  io.run();
}
"""


PROGRAMS = {"quickstart": "a log", "thermometer": "an rpc service", "lock_service": "a Raft service"}
SEPARATE = ["-DLOCKSTEP_SEPARATE_COMPILATION", "-DLOCKSTEP_SEPARATE_SHIPPING", "-DLOCKSTEP_SEPARATE_SEQUENCER"]


def under(engine: str, scratch: pathlib.Path) -> pathlib.Path:
    """Returns the source of lock_service under that engine."""
    folder = scratch / engine
    folder.mkdir()
    for name in ("lock_service.cpp", "locks.hpp"):
        text = (SOURCES / "examples/small/lock_service" / name).read_text()
        text = text.replace("raft::service<", f"{engine}::service<").replace("raft/service.hpp", f"{engine}/service.hpp")
        (folder / name).write_text(text)
    return folder / "lock_service.cpp"


def compile_once(compiler: list[str], source: pathlib.Path, output: pathlib.Path) -> tuple[float, float]:
    """Returns seconds of processor time and megabytes of memory."""
    command = [*compiler, "-std=c++20", "-DASIO_STANDALONE", f"-I{SOURCES}/include", "-c", str(source), "-o", str(output)]
    process = subprocess.Popen(command)
    _, status, usage = os.wait4(process.pid, 0)
    if status != 0:
        raise SystemExit(f"failed: {' '.join(command)}")
    return usage.ru_utime + usage.ru_stime, usage.ru_maxrss / 1024


def print_table(compiler: list[str], scratch: pathlib.Path) -> None:
    output = scratch / "object"
    asio_alone = scratch / "asio_alone.cpp"
    asio_alone.write_text(ASIO_ALONE)
    unit = sorted(compile_once(compiler, asio_alone, output)[0] for _ in range(3))[1]

    def cell(source: pathlib.Path, flags: list[str]) -> str:
        seconds, megabytes = compile_once([*compiler, *flags], source, output)
        return f"{seconds / unit:.1f}, {megabytes:.0f} MB"

    header = scratch / "precompiled.hpp"
    header.write_text("#include <lockstep.hpp>\n")
    precompiled = [*SEPARATE, "-include", str(header)]
    once = cell(header, [*SEPARATE, "-x", "c++-header"])
    output.rename(f"{header}.gch")

    print(f"Asio alone: {unit:.1f} s\n")
    print("| program | header-only | with `lockstep::compiled` | and precompiled |\n|---|---|---|---|")
    for name, kind in PROGRAMS.items():
        (source,) = SOURCES.glob(f"examples/**/{name}/{name}.cpp")
        print(f"| `{name}`, {kind} | {cell(source, [])} | {cell(source, SEPARATE)} | {cell(source, precompiled)} |", flush=True)
    others = {f"the same under {name}": under(name.split()[-1], scratch) for name in ("shipping", "the sequencer")}
    others["`guests`, a `shipping::member`"] = SOURCES / "examples/small/blocks/guests.cpp"
    for name, source in others.items():
        print(f"| {name} | | {cell(source, SEPARATE)} | |", flush=True)
    blocks = scratch / "blocks.cpp"
    blocks.write_text("".join(f"#include <lockstep/compiled/{part}.hpp>\n" for part in ("blocks", "raft", "shipping")))
    print(f"| once: the library, the header | | {cell(blocks, SEPARATE)} | {once} |")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--compiler", default="g++")
    parser.add_argument("-O", dest="level", default="2", help="optimization level (2)")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as scratch:
        print_table([arguments.compiler, f"-O{arguments.level}"], pathlib.Path(scratch))


if __name__ == "__main__":
    main()
