"""An mdBook preprocessor that keeps the pages of one book, and mends the links that work in a checkout, but not in that book.

`build.py` builds both books, and names each in `$KEEPSTONE_BOOK`. Without that variable, mdBook builds the manual alone.
A link to a file that is not built leads to `$KEEPSTONE_SOURCE_URL/PATH`. Without that variable, it becomes its text and its path.
"""

import json
import os
import posixpath
import re
import sys
from collections.abc import Iterator
from typing import Any

MANUAL, CONTRIBUTORS = "manual", "contributors"
# Where each book lies in the output.
FOLDERS = {MANUAL: ".", CONTRIBUTORS: "contributors"}
# In `docs/SUMMARY.md`, the book for contributors begins with this part.
FIRST_OF_CONTRIBUTORS = {"PartTitle": "Contributing"}
CODE_OR_LINK = re.compile(r"```.*?```|`[^`]*`|\[(?P<text>(?:`[^`]*`|[^\[\]`])+)\]\((?P<target>[^):\s]+)\)", re.DOTALL)


def rewritten(page: str, content: str, elsewhere: dict[str, str | None], source_url: str) -> str:
    """`page` is relative to `docs/`. `elsewhere` has the other book's pages, each with its path from this book if it is built."""

    def replace(found: re.Match[str]) -> str:
        text, target = found["text"], found["target"]
        if target is None:
            return found[0]
        path = posixpath.normpath(posixpath.join("docs", posixpath.dirname(page), target))
        file, mark, anchor = path.partition("#")
        if built := elsewhere.get(file):
            return f"[{text}]({'../' * page.count('/')}{built}{mark}{anchor})"
        if path.startswith("docs/") and file not in elsewhere:
            # mdBook renames these pages, but not the links to them.
            return f"[{text}]({target.replace('README.md', 'index.md')})"
        if source_url:
            return f"[{text}]({source_url.rstrip('/')}/{path})"
        return f"`{file}`" if file.endswith(text.strip("`")) else f"{text} (`{file}`)"

    return CODE_OR_LINK.sub(replace, content)


def chapters(items: list[Any]) -> Iterator[Any]:
    for chapter in (item["Chapter"] for item in items if "Chapter" in item):
        yield chapter
        yield from chapters(chapter["sub_items"])


def one_book(items: list[Any], chosen: str | None, source_url: str) -> list[Any]:
    border = items.index(FIRST_OF_CONTRIBUTORS)
    books = {MANUAL: items[:border], CONTRIBUTORS: items[border + 1 :]}
    this = chosen or MANUAL
    kept = books.pop(this)
    [(other, dropped)] = books.items()
    way = posixpath.relpath(FOLDERS[other], FOLDERS[this])
    elsewhere = {f"docs/{chapter['source_path']}": f"{way}/{chapter['path']}" if chosen else None for chapter in chapters(dropped)}
    for chapter in chapters(kept):
        chapter["content"] = rewritten(chapter["path"], chapter["content"], elsewhere, source_url)
    return kept


def main() -> None:
    if sys.argv[1:2] != ["supports"]:
        _, book = json.load(sys.stdin)
        book["items"] = one_book(book["items"], os.environ.get("KEEPSTONE_BOOK"), os.environ.get("KEEPSTONE_SOURCE_URL", ""))
        json.dump(book, sys.stdout)


if __name__ == "__main__":
    main()
