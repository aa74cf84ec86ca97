"""The manual and the programs' guides explain every warning and error that is logged, and none that no longer is."""

import os
import re
import unittest
from collections import defaultdict
from functools import cache
from pathlib import Path

import log_calls
import page
from origins import LEVEL_USES, ORIGINS, SECTIONS, Origin

TREE = Path(os.environ.get("LOCKSTEP_SOURCE", page.SOURCE))  # another checkout may be checked against this page
SOURCES = dict(log_calls.sources(TREE))
CALLS = [call for file, code in SOURCES.items() for call in log_calls.calls(file, code)]
QUOTED = page.log_lines()


def has_words(text: str) -> bool:
    return re.search("[a-z]", text.removeprefix("split brain: ")) is not None


def origins_of(call: log_calls.Call) -> list[Origin] | None:
    return next((found for site, found in ORIGINS.items() if call.is_at(*site)), None)


@cache
def texts_from(origin: Origin) -> list[str]:
    files = [path for path in TREE.glob(origin.files) if re.search(origin.anchor, path.read_text())]
    return [
        origin.frame.format(log_calls.text_of(log_calls.expression_at(code, found.start())))
        for code in map(log_calls.code_of, files)
        for found in re.finditer(origin.anchor, code)
    ]


def section_of(call: log_calls.Call) -> str:
    folder = call.file.partition("/")[0]
    return SECTIONS.get(folder, folder)


def all_texts() -> dict[str, set[str]]:
    texts = defaultdict(set)
    for call in CALLS:
        texts[section_of(call)].add(call.text)
        for origin in origins_of(call) or []:
            texts[origin.section or section_of(call)].update(texts_from(origin))
    return {section: set(filter(has_words, found)) for section, found in texts.items()}


def quotations(section: str, text: str) -> list[str]:
    return [span for span in QUOTED.get(section, []) if page.quotes(span, text)]


class LogLines(unittest.TestCase):
    maxDiff = None

    def test_each_text_is_on_the_page(self) -> None:
        texts = [(section, text) for section, found in all_texts().items() for text in found]
        missing = [(part, text.replace(log_calls.HOLE, "…")) for part, text in texts if not quotations(part, text)]
        self.assertEqual(missing, [], "explain these lines in the program's guide, or in docs/operations.md")

    def test_each_quotation_is_still_logged(self) -> None:
        texts = all_texts()
        used = {(section, span) for section in texts for text in texts[section] for span in quotations(section, text)}
        stale = [(section, span) for section, spans in QUOTED.items() for span in spans if (section, span) not in used]
        self.assertEqual(stale, [], "no program logs these lines")

    def test_no_text_hides_behind_the_quotation_of_another(self) -> None:
        explained = defaultdict(set)
        for call in CALLS:
            if has_words(call.text) and (spans := quotations(section_of(call), call.text)):
                explained[section_of(call), max(spans, key=len)].add(call.text)
        self.assertEqual({span: texts for span, texts in explained.items() if len(texts) > 1}, {})

    def test_each_computed_text_has_an_origin(self) -> None:
        unknown = [call for call in CALLS if not has_words(call.text) and origins_of(call) is None]
        self.assertEqual(unknown, [], "say in origins.py where these texts come from")

    def test_each_origin_still_exists(self) -> None:
        for site, origins in ORIGINS.items():
            self.assertTrue(any(call.is_at(*site) for call in CALLS), site)
            self.assertEqual([origin for origin in origins if not texts_from(origin)], [])

    def test_no_level_is_passed_on_in_an_unknown_way(self) -> None:
        uses = [(file, line) for file, code in SOURCES.items() for line in log_calls.level_uses(code)]
        self.assertEqual([(file, line) for file, line in uses if not line.startswith(LEVEL_USES)], [])


if __name__ == "__main__":
    unittest.main()
