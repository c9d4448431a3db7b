"""Checks a built site: each link leads to a file and an anchor of the site, and no page loads anything from elsewhere.

    check_links.py FOLDER
"""

import sys
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote, urlsplit


class Page(HTMLParser):
    def __init__(self, file: Path) -> None:
        super().__init__()
        self.anchors: set[str] = set()
        # Each with the name of its element.
        self.links: list[tuple[str, str]] = []
        self.feed(file.read_text())

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        for name, value in attrs:
            if value and name == "id":
                self.anchors.add(value)
            elif value and name in ("href", "src", "srcset"):
                self.links.append((tag, value))


def main() -> None:
    site = Path(sys.argv[1]).resolve()
    pages = {file: Page(file) for file in sorted(site.rglob("*.html"))}
    faults = [
        f"site: {file.relative_to(site)}: {link} {fault}"
        for file, page in pages.items()
        for element, link in dict.fromkeys(page.links)
        if (fault := check_link(site, pages, file, element, link))
    ]
    if faults:
        sys.exit("\n".join(faults))


def check_link(site: Path, pages: dict[Path, Page], file: Path, element: str, link: str) -> str | None:
    """What is wrong with a link of `file`."""
    url = urlsplit(link)
    if url.scheme or url.netloc:
        return None if element == "a" else "needs the network"
    target = (file.parent / unquote(url.path)).resolve() if url.path else file
    if not target.is_relative_to(site) or not target.is_file():
        return "is no file of the site"
    if url.fragment and target in pages and unquote(url.fragment) not in pages[target].anchors:
        return "names no heading"
    return None


if __name__ == "__main__":
    main()
