"""Finds the calls that log a warning or an error in C++ sources, and the texts that they log."""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

HOLE = "\0"  # in a text: a part that is computed
STRING = r'"(?:[^"\\\n]|\\.)*"'
TOKEN = re.compile(rf"""R"\(.*?\)"|{STRING}|'(?:[^'\\\n]|\\.)'|//[^\n]*|/\*.*?\*/|.""", re.S)
# spdlog's functions, CityHall's callback, and the functions of PrkDB's node that call warn().
CALL = re.compile(
    r"(?<!void )(?<!node::)\b(warn|warning|critical|split_brain|SPDLOG_\w*(?:WARN|ERROR|CRITICAL))\("
    r"|(?:->|\.|spdlog::)(error|log)\("
)
LEVEL = re.compile(r"^.*\blevel(?:_enum)?::(?:warn|err|critical)\b.*$", re.M)


@dataclass(frozen=True)
class Call:
    file: str  # from its program's folder on
    arguments: str
    text: str

    def is_at(self, file: str, start: str) -> bool:
        return self.file == file and self.arguments.startswith(start)


def code_of(path: Path) -> str:
    return "".join(token for token in TOKEN.findall(path.read_text()) if not token.startswith(("//", "/*")))


def expression_at(code: str, start: int) -> str:
    """Returns the code from `start` to the end of its statement, or to the bracket that encloses it."""
    depth = 0
    for token in TOKEN.finditer(code, start):
        depth += (token[0] in ("(", "{")) - (token[0] in (")", "}"))
        if depth < 0 or (depth == 0 and token[0] == ";"):
            return " ".join(code[start : token.start()].split())
    raise ValueError(f"no end after {code[start:start + 40]}")


def text_of(expression: str) -> str:
    """Returns an expression's string literals, with a HOLE for all else and for each field of a format."""
    runs = re.findall(rf"(?:{STRING} ?)+", expression)
    literals = ("".join(each[1:-1] for each in re.findall(STRING, run)) for run in runs)
    return re.sub(r"\{[^{}]*\}", HOLE, HOLE.join(["", *literals, ""]))


def program_files(checkout: Path, pattern: str) -> Iterator[tuple[Path, Path]]:
    """Yields each file of the examples and tools: its name from its program's folder on, and its path."""
    for parent in (checkout / "examples", checkout / "tools"):
        for path in sorted(parent.rglob(pattern)):
            if not path.is_symlink():
                yield Path(str(path.relative_to(parent)).removeprefix("small/")), path


def sources(checkout: Path) -> Iterator[tuple[str, str]]:
    for name, path in program_files(checkout, "*.[ch]pp"):
        if "tests" not in name.parts:
            yield str(name), code_of(path)


def calls(file: str, code: str) -> Iterator[Call]:
    for found in CALL.finditer(code):
        arguments = expression_at(code, found.end())
        is_accessor = not arguments
        is_callback = found[2] == "log" and "," not in re.sub(r"\(.*\)", "", arguments)  # spdlog's has a level too
        if not is_accessor and not is_callback:
            prefix = "split brain: " if found[1] == "split_brain" else ""
            yield Call(file, arguments, prefix + text_of(arguments).removeprefix(HOLE if arguments[0] == '"' else ""))


def level_uses(code: str) -> list[str]:
    """Returns the lines that name the level warning or above, which may log in a way that calls() does not know."""
    return [line.strip() for line in LEVEL.findall(code)]
