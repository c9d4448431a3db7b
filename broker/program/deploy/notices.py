#!/usr/bin/env python3
"""Prints the licence notices of the libraries in the program: the crates, the code that they bundle, and the packages of npm.

    broker/program/deploy/notices.py >NOTICES

The texts are the libraries' own files, because their licences require the copyright lines and NOTICE files as they are. A text that
several libraries have is printed once. The script needs cargo and npm. `.ci/crates` decides which licences are allowed.
"""

import json
import re
import shutil
import subprocess
import sys
import tempfile
import zipfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
NOTICE_NAME = re.compile(r"(licen[cs]e|copying|copyright|notice)([-_][\w.-]+|\.(txt|md|bsd|mit))?", re.IGNORECASE)
RULE = "=" * 79


@dataclass
class Library:
    title: str
    licence: str
    # The authors or the address. Some libraries are published without a notice, and then have only this credit.
    origin: str
    notices: list[str]


def main() -> None:
    libraries = [*crates(), *npm_packages("web"), *npm_packages("plugins/interpreter"), *interpreter_crates()]
    lines = ["Levada contains these libraries. Their notices follow the list.", ""]
    titles_of: dict[str, list[str]] = {}
    for library in libraries:
        lines.append(f"{library.title}: {library.licence}; {library.origin}")
        for notice in library.notices:
            titles_of.setdefault(notice, []).append(library.title)
    for notice, titles in titles_of.items():
        lines += ["", RULE, *titles, RULE, "", notice]
    sys.stdout.buffer.write("\n".join([*lines, ""]).encode())


def crates() -> Iterator[Library]:
    # The binary also contains the example modules.
    examples = [f"--package={manifest.parent.name}" for manifest in ROOT.glob("plugins/examples/*/Cargo.toml")]
    tree = output_of("cargo", "tree", "--locked", "--package=levada-cli", *examples, "--edges=normal,no-proc-macro", "--prefix=none")
    used = {" ".join(line.split()[:2]) for line in tree.splitlines()}
    for package in json.loads(output_of("cargo", "metadata", "--locked", "--format-version=1"))["packages"]:
        title = f"{package['name']} v{package['version']}"
        # A build script copies the files of Swagger UI into the binary.
        if (title in used or package["name"] == "utoipa-swagger-ui-vendored") and package["source"]:
            origin = ", ".join(filter(None, [*package["authors"], package["repository"]]))
            yield Library(title, package["license"], origin, notices_in(Path(package["manifest_path"]).parent))


def interpreter_crates() -> Iterator[Library]:
    """componentize-qjs has QuickJS and its bindings compiled, and without their notices."""
    with tempfile.TemporaryDirectory() as folder:
        manifest = Path(folder, "Cargo.toml")
        manifest.write_text('package = { name = "notices", edition = "2024" }\nlib.path = "lib.rs"\ndependencies.rquickjs = "=0.14.0"')
        for package in json.loads(output_of("cargo", "metadata", f"--manifest-path={manifest}", "--format-version=1"))["packages"]:
            if package["name"] in ["rquickjs", "rquickjs-sys"]:
                notices = notices_in(Path(package["manifest_path"]).parent)
                yield Library(f"{package['name']} v{package['version']}", package["license"], package["repository"], notices)


def npm_packages(project: str) -> Iterator[Library]:
    with tempfile.TemporaryDirectory() as folder:
        for name in ["package.json", "package-lock.json"]:
            shutil.copy(ROOT / project / name, folder)
        output_of("npm", "ci", "--prefix", folder, "--omit=dev", "--ignore-scripts", "--no-audit", "--no-fund")
        for package in json.loads(output_of("npm", "query", "--prefix", folder, ":root *")):
            title = f"{package['name']} v{package['version']}"
            repository = package.get("repository", "from npm")
            origin = repository["url"] if isinstance(repository, dict) else repository
            yield Library(title, package["license"], origin, notices_in(Path(folder, package["location"])))


def notices_in(folder: Path) -> list[str]:
    """Searches all subfolders, because crates bundle libraries in C. One crate has Swagger UI as an archive."""
    contents: list[bytes] = []
    for file in filter(Path.is_file, folder.rglob("*")):
        if NOTICE_NAME.fullmatch(file.name):
            contents.append(file.read_bytes())
        elif file.match("utoipa-swagger-ui-vendored-*/res/*.zip"):
            with zipfile.ZipFile(file) as archive:
                contents += [archive.read(name) for name in archive.namelist() if NOTICE_NAME.fullmatch(name.rpartition("/")[2])]
    return sorted({content.decode(errors="replace").replace("\r\n", "\n").strip("\n") for content in contents})


def output_of(*command: str) -> str:
    return subprocess.run(command, cwd=ROOT, check=True, stdout=subprocess.PIPE, encoding="utf-8").stdout


if __name__ == "__main__":
    main()
