#!/usr/bin/env python3
"""Builds the manual and the API reference as one site with Sphinx. `./dev docs` runs it in the repository's root.

usage: make_site.py PARTS OUTPUT    (PARTS/html is Doxygen's output; Sphinx's input is written to PARTS/source)

The manual is README.md, docs/*.md and the pages that they link to. The headings and links of docs/README.md give the
menu. conf.py adds Doxygen's pages. A broken link fails.
"""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path
from xml.etree import ElementTree

README = Path("README.md")
INDEX = Path("docs/README.md")
CODE_OR_LINK = re.compile(r"^ *```.*?^ *```|`[^`]*`|(!?)\[([^][]*)\]\((?!\w+:)([^)#\s]*)(#[^)\s]*)?\)", re.M | re.S)


def write(file: Path, text: str) -> None:
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(text, encoding="utf-8")


def linked_file(page: Path, link: str) -> Path:
    file = Path(os.path.normpath(page.parent / link)) if link else page
    return file / README if (file / README).is_file() else file


def page_name(file: Path) -> str:
    """The name under which Sphinx knows a file or folder of the repository."""
    if file == README:
        return "index"
    return str(file.with_suffix("")) if file.suffix == ".md" else f"files/{file}"


def menu() -> str:
    text = ""
    listed = {README, INDEX}
    for section in re.split(r"^##+ ", INDEX.read_text(encoding="utf-8"), flags=re.M)[1:]:
        caption = section.partition("\n")[0]
        entries = [] if text else [f"All pages <{page_name(INDEX)}>"]
        for _, title, link, _ in CODE_OR_LINK.findall(section):
            page = linked_file(INDEX, link)
            if page.suffix == ".md" and page not in listed:
                listed.add(page)
                entries.append(f"{title.replace('`', '')} <{page_name(page)}>")
        if caption == "Reference":
            entries.append("API reference <reference/index>")
        text += "\n".join(["\n```{toctree}", ":hidden:", f":caption: {caption}", "", *entries, "```\n"])
    return text


class Site:
    def __init__(self, parts: Path) -> None:
        self.source = parts / "source"
        self.added: set[Path] = set()
        self.header_pages = {
            Path("include", location.attrib["file"]): f"reference/{file.stem}.html"
            for file in parts.glob("xml/*_8hpp.xml")
            for location in ElementTree.parse(file).iterfind("compounddef/location")
        }

    def add(self, file: Path) -> None:
        """Adds a page and all that it links to. Any other file, or a folder, is shown as a listing."""
        if file in self.added or not file.exists():  # Sphinx reports the link to a missing one
            return
        self.added.add(file)
        text = "\n".join(sorted(os.listdir(file))) if file.is_dir() else file.read_text(encoding="utf-8")
        fields = "orphan: true"
        if file.suffix == ".md":
            text = CODE_OR_LINK.sub(lambda match: self.follow(file, match), text) + (menu() if file == README else "")
        else:
            fields += "\nnosearch: true"
            text = f"# `{file}`\n\n``````\n{text}\n``````\n"
        write(self.source / f"{page_name(file)}.md", f"---\n{fields}\n---\n{text}")

    def follow(self, page: Path, match: re.Match[str]) -> str:
        """Adds a link's target, and returns the link as the site needs it."""
        picture, title, link, anchor = match.groups("")
        if not link and not anchor:
            return match[0]
        file = linked_file(page, link)
        if picture or file.suffix in (".png", ".svg"):
            if file.is_file():
                (self.source / file).parent.mkdir(parents=True, exist_ok=True)
                shutil.copy(file, self.source / file)
            return match[0]
        if file in self.header_pages:
            return f'<a href="{os.path.relpath(self.header_pages[file], page.parent)}">{title}</a>'
        self.add(file)
        target = os.path.relpath(page_name(file) + ".md", page.parent)
        return f"[{title}]({target}{anchor if file.suffix == '.md' else ''})"


def main() -> int:
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    site = Site(Path(sys.argv[1]))
    for page in [README, *Path("docs").glob("*.md")]:
        site.add(page)
    write(site.source / "reference/index.md", "---\nnosearch: true\n---\n# TITLE\n\nBODY\n")  # the frame for conf.py
    options = ["-q", "-W", "--keep-going", "-c", "docs", "-d", f"{sys.argv[1]}/doctrees"]
    return subprocess.call(["sphinx-build", *options, str(site.source), sys.argv[2]])


if __name__ == "__main__":
    sys.exit(main())
