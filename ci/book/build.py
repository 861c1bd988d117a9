"""Builds the manual and the book for contributors into `target/book/`, and checks the links within and between them."""

import os
import subprocess
import sys
from collections.abc import Iterator
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote, urlsplit

from links import CONTRIBUTORS, FOLDERS, MANUAL

ROOT = Path(__file__).resolve().parents[2]
OUTPUT = ROOT / "target/book"
# The manual comes first, because mdBook empties its folder, and the other book lies in it.
TITLES = {MANUAL: "Keepstone", CONTRIBUTORS: "Keepstone for contributors"}


class Page(HTMLParser):
    def __init__(self, path: Path) -> None:
        super().__init__()
        self.anchors: set[str] = set()
        self.links: list[str] = []
        self.feed(path.read_text(encoding="utf-8"))

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        for name, value in attrs:
            if value and name == "id":
                self.anchors.add(value)
            elif value and (tag, name) in (("a", "href"), ("img", "src")):
                self.links.append(value)


def broken_links() -> Iterator[str]:
    pages = {path: Page(path) for path in sorted(OUTPUT.resolve().rglob("*.html"))}
    for path, page in pages.items():
        for link in page.links:
            url = urlsplit(link)
            if url.scheme or url.netloc:
                continue
            target = (path.parent / unquote(url.path)).resolve() if url.path else path
            if not target.is_file() or (url.fragment and target in pages and unquote(url.fragment) not in pages[target].anchors):
                yield f"{path}: {link} leads nowhere"


def main() -> None:
    for book, title in TITLES.items():
        environment = os.environ | {"KEEPSTONE_BOOK": book, "MDBOOK_BOOK__TITLE": title}
        try:
            built = subprocess.run(["mdbook", "build", ROOT / "docs", "--dest-dir", OUTPUT / FOLDERS[book]], env=environment, check=False)
        except FileNotFoundError:
            sys.exit("mdbook is not on the PATH: install mdBook 0.5")
        if built.returncode != 0:
            sys.exit(f"mdbook could not build {title!r}")
    if broken := list(broken_links()):
        sys.exit("\n".join(broken))


if __name__ == "__main__":
    main()
