"""Sphinx's configuration for make_site.py, and the step that adds Doxygen's pages to the site and its search.

Sphinx would need a minute to lay those pages out. So it lays out one empty frame, which is filled once for each.
"""

import html
import re
from pathlib import Path
from typing import Any

from docutils import nodes
from sphinx.search import js_index
from sphinx.util.docutils import new_document

project = html_title = "lockstep"
extensions = ["myst_parser", "sphinx_rtd_theme"]
myst_heading_anchors = 6
smartquotes = False  # it would turn the two hyphens of a flag into a dash
highlight_language = "none"
suppress_warnings = ["misc.highlighting_failure"]  # an excerpt need not be valid C++
html_theme = "sphinx_rtd_theme"
html_theme_options = {"navigation_depth": 2, "prev_next_buttons_location": None}
html_static_path = ["site.css"]
html_css_files = ["site.css"]
html_copy_source = html_show_copyright = html_use_index = False

REFERENCE_PAGE = re.compile(r"index|annotated|files|dir_\w+|\w+_8hpp|(class|struct|concept|namespace)(lockstep|std)\w*")


def title_and_body(page: Path) -> tuple[str, str]:
    head, _, body = page.read_text(encoding="utf-8").partition('<div class="contents">')
    title = html.unescape(re.findall(r"<title>lockstep: (.*)</title>", head)[0])
    title = re.sub(r"< .*? >(?=::| [A-Z])| \w+( Template)? Reference$", "", title)
    body = body.partition("</div><!-- contents -->")[0]
    # Without Doxygen's scripts, all lists are unfolded and nothing has a tooltip.
    return title, re.sub(r'<img [^>]*>| onclick="[^"]*"| style="display:none;"|<div class="ttc".*', "", body)


def add_reference(app: Any, error: Exception | None) -> None:
    if error:
        return
    folder = Path(app.outdir, "reference")
    frame = (folder / "index.html").read_text(encoding="utf-8").replace('href="#"', 'href="index.html"')
    for page in sorted(Path(app.srcdir).parent.glob("html/*.html")):
        if not REFERENCE_PAGE.fullmatch(page.stem):
            continue
        title, body = title_and_body(page)
        filled = frame.replace("TITLE", html.escape(title)).replace("<p>BODY</p>", f'<div class="doxygen">{body}</div>')
        (folder / page.name).write_text(filled, encoding="utf-8")
        words = set(re.findall(r"\w+", html.unescape(re.sub(r"<[^>]*>", " ", body))))
        document = new_document(page.name)
        document += [nodes.section("", nodes.title(text=title), ids=[""]), nodes.paragraph(text=" ".join(words))]
        app.builder.indexer.feed(f"reference/{page.stem}", page.name, title, document)
    with Path(app.outdir, "searchindex.js").open("w", encoding="utf-8") as index:
        app.builder.indexer.dump(index, js_index)


def setup(app: Any) -> None:
    app.connect("build-finished", add_reference)
