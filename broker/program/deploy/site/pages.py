"""Writes the sources of the site for mdBook: the manual, each file of the repository that the manual leads to, and the menu.

    pages.py FOLDER

The menu has the sections of the manual's index, and in each section the pages that it links to. The site leaves out the
internals, so a link to one of their pages becomes the page's path.

| in the repository | in FOLDER |
|---|---|
| broker/docs/PATH | PATH |
| a section of the index | contents/SECTION.md |
| another page, a picture or a large file | repository/PATH |
| a source file, or a folder | source/PATH.md, which shows the text or lists the entries |
"""

import os
import re
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[4]
MANUAL = ROOT / "broker/docs"
INDEX = MANUAL / "README.md"
INTERNALS = MANUAL / "internals"
PICTURES = {".png", ".svg", ".webp"}
# A browser needs seconds to colour a larger text.
SOURCE_BYTES_MAX = 200_000
# Code comes first, so that nothing in it counts as a link.
CODE_OR_LINK = re.compile(
    r"(?P<ticks>`+).+?(?P=ticks)|(?P<before>\]\(| (?:href|src|srcset)=\")(?![a-z]+:)(?P<path>[^\s)\"#]+)",
    re.DOTALL,
)
SECTION = re.compile(r"^(?P<level>###?) (?P<title>.*)\n(?P<text>(?s:.*?))(?=^## |^### |\Z)", re.MULTILINE)
PAGE_LINK = re.compile(r"\[(?P<title>[^\]]+)\]\((?P<path>[^):#]+\.md)\)")
LOCAL_LINK = re.compile(r"\[(?P<title>[^\]]+)\]\((?P<path>[^):#]+)(?:#[^)]*)?\)")


class Book:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        listed = subprocess.check_output(["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"], cwd=ROOT, text=True)
        self.files = {ROOT / name for name in listed.split("\0") if (ROOT / name).is_file()}
        self.added: set[Path] = set()
        self.pending: list[Path] = []

    def add(self, path: Path) -> None:
        if path not in self.added:
            self.added.add(path)
            self.pending.append(path)

    def write_pending(self) -> None:
        """Writes the added files, and all that they link to."""
        while self.pending:
            path = self.pending.pop()
            if path.is_dir():
                self.write_page(place_of(path), self.folder_page(path), path)
            elif path.suffix == ".md":
                self.write_page(place_of(path), path.read_text(), path.parent)
            elif is_source(path):
                self.write(place_of(path), source_page(path).encode())
            else:
                self.write(place_of(path), path.read_bytes())

    def write_page(self, place: Path, text: str, base: Path) -> None:
        """The links of `text` are relative to the folder `base` of the repository."""
        text = LOCAL_LINK.sub(lambda link: unlink_internals(link, base), text)
        self.write(place, CODE_OR_LINK.sub(lambda match: self.move_link(match, place, base), text).encode())

    def move_link(self, match: re.Match[str], place: Path, base: Path) -> str:
        if match["ticks"]:
            return match[0]
        target = (base / match["path"]).resolve()
        if target not in self.files and not (target.is_dir() and target.is_relative_to(ROOT)):
            sys.exit(f"site: {place} links to {match['path']}, which is not in the repository")
        self.add(target)
        return match["before"] + os.path.relpath(place_of(target), place.parent)

    def folder_page(self, folder: Path) -> str:
        names = {file.relative_to(folder).parts[0] for file in self.files if file.is_relative_to(folder)}
        entries = "".join(f"- [`{name}`]({name})\n" for name in sorted(names))
        return f"# `{folder.relative_to(ROOT)}`\n\n{entries}"

    def write(self, place: Path, content: bytes) -> None:
        (self.folder / place).parent.mkdir(parents=True, exist_ok=True)
        (self.folder / place).write_bytes(content)


def main() -> None:
    book = Book(Path(sys.argv[1]))
    book.add(INDEX)
    menu = [menu_line(0, "The manual", place_of(INDEX))]
    in_menu = {INDEX}
    for section in SECTION.finditer(INDEX.read_text()):
        depth = len(section["level"]) - 2
        place = Path("contents", section["title"].lower().replace(" ", "-") + ".md")
        book.write_page(place, f"# {section['title']}\n{section['text']}", MANUAL)
        menu.append(menu_line(depth, section["title"], place))
        for link in PAGE_LINK.finditer(section["text"]):
            page = (MANUAL / link["path"]).resolve()
            if page not in in_menu:
                in_menu.add(page)
                menu.append(menu_line(depth + 1, link["title"], place_of(page)))
    for page in sorted(set(MANUAL.rglob("*.md")) - set(INTERNALS.rglob("*.md")) - in_menu):
        sys.exit(f"site: the index lacks {page.relative_to(ROOT)}: add a link to {INDEX.relative_to(ROOT)}")
    book.write_pending()

    # mdBook renders only the pages of its menu.
    others = {str(path.relative_to(ROOT)): path for path in sorted(book.added - in_menu) if place_of(path).suffix == ".md"}
    place = Path("contents/repository.md")
    entries = "".join(f"- [`{name}`]({name})\n" for name in others)
    book.write_page(place, f"# Files of the repository\n\nThe manual links to these files, so the site has copies.\n\n{entries}", ROOT)
    menu.append(menu_line(0, "Files of the repository", place))
    menu.extend(menu_line(1, f"`{name}`", place_of(path)) for name, path in others.items())
    book.write(Path("SUMMARY.md"), "".join(menu).encode())


def unlink_internals(link: re.Match[str], base: Path) -> str:
    target = (base / link["path"]).resolve()
    if not target.is_relative_to(INTERNALS):
        return link[0]
    return f"{link['title']} (`{target.relative_to(ROOT)}` in the repository)"


def place_of(path: Path) -> Path:
    """Where a file or a folder of the repository is in the book."""
    if path == INDEX:
        return Path("index.md")
    if path.is_dir() or is_source(path):
        return Path("source", f"{path.relative_to(ROOT)}.md")
    if path.is_relative_to(MANUAL):
        return path.relative_to(MANUAL)
    return "repository" / path.relative_to(ROOT)


def is_source(file: Path) -> bool:
    return file.suffix not in {".md", *PICTURES} and file.stat().st_size <= SOURCE_BYTES_MAX and b"\0" not in file.read_bytes()


def source_page(file: Path) -> str:
    text = file.read_text()
    fence = "```" + max(re.findall("`+", text), key=len, default="")
    # mdBook knows `rs` as a language, but hides no lines of it as it does for `rust`.
    language = file.suffix.removeprefix(".") or "text"
    return f"# `{file.relative_to(ROOT)}`\n\n{fence}{language}\n{text.rstrip()}\n{fence}\n"


def menu_line(depth: int, title: str, place: Path) -> str:
    return f"{'  ' * depth}- [{' '.join(title.split())}]({place})\n"


if __name__ == "__main__":
    main()
