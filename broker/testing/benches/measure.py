#!/usr/bin/env python3
"""Measures all figures of the manual with one program, and writes them into its pages. Nothing else may use the machine meanwhile.

In broker/docs/internals/measurements.md, each block of commands is followed by a table with some of the rows that they print. Only
the rows that a page has are renewed: those of these tables, and of broker/docs/operate/performance.md. To add a row, copy it from the
output in target/measurements. A table without rows gets all rows of its commands that Performance does not have.

Performance rewords the rows for users: see `reword`. To add a row there, copy it from the output and apply the same wording.

The README states some rows of Performance as sentences. To change their wording, edit `describe_results`.
"""

import argparse
import hashlib
import os
import platform
import re
import shutil
import subprocess
import sys
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
FURTHER_ROWS = ROOT / "broker/docs/internals/measurements.md"
MAIN_ROWS = ROOT / "broker/docs/operate/performance.md"
README = ROOT / "README.md"
RESULTS = ROOT / "target/measurements"
COMMANDS_AND_TABLE = re.compile(r"(?P<head>^```sh\n(?P<commands>[^`]*)```\n\n\|.*\n\|-.*\n)(?P<rows>(?:\|.*\n)*)", re.MULTILINE)
# A benchmark names the first column "what", and a page names it "Workload".
TABLE = re.compile(r"^(?P<head>\| (?:what|Workload) \| Levada \|.*\n\|-.*\n)(?P<rows>(?:\|.*\n)+)", re.MULTILINE)
README_RESULTS = re.compile(r"(?<=<!-- measure.py:begin -->\n).*(?=<!-- measure.py:end -->)", re.DOTALL)
SETTING = re.compile(r"^\*\*The machine\*\*.*(?:\n.+)*", re.MULTILINE)
LONG_NUMBER = re.compile(r"(?<![\w.,])\d{4,}(?:\.\d+)?\b")
FIGURES = re.compile(r" ?\d.*")
NUMBER = re.compile(r"\d+(?:[,.]\d+)*")

# Phrases in the benchmarks' output, and the wording that Performance uses instead. They are replaced in this order, in every cell.
# If you change a wording, also change the rows of Performance and `describe_results`, because rows are found by their labels.
WORDINGS = {
    # Kafka's protocol
    "writes of": "writes in batches of",
    "until all is on the disk, `page-cache`": "without fsync, plus a final flush to disk",
    "`kafka-producer-perf-test`, defaults": "`kafka-producer-perf-test` with its default options",
    "records from the disk": "records from disk",
    "records a fetch": "records per fetch",
    "records a receive": "records per request",
    "p50 of the latency": "write latency (p50)",
    "p99 of the latency": "write latency (p99)",
    # Failover
    "from kill -9 of a leader to the next acknowledgement": "the node leads a partition",
    "from kill -9 of a leader that is also the controller to the next acknowledgement": "the node leads a partition and is the controller",
    "partitions: from kill -9 of a node to all elections and the next acknowledgement": "partitions, until each has a leader again",
    "from kill -9 of the node of a count with": "the node runs a processor with",
    "keys to the next row, with a standby": "keys and standby copies",
    # HTTP and WebSockets
    "produce to push": "write-to-subscriber latency",
    ", 1 subscribers": ", 1 subscriber",
    "one 1 KiB JSON record a request": "one JSON record of 1 KiB per request",
    "B a request": "B per request",
    "placed by a module": "partitioned by a module",
    "connections": "concurrent connections",
    # Live queries and fan-out
    "hits, orders in a table": "page views, with orders in a table",
    "from a write to the page": "latency from a write to the dashboard",
    "one topic to 4,000 event streams": "4,000 subscribers that each receive every record",
    "viewers of their own records": "subscribers that each receive only their own records",
    "CPU time for each": "CPU time per",
    "p50 from a produce to its delivery": "latency (p50) from a write to its delivery",
    # SQL
    "SQL: COUNT and SUM of": "`COUNT` and `SUM` grouped into",
    "SQL: join": "join",
    "/s of CPU time": " per CPU second",
    # Durability and baselines
    ", `fsync`": ", with fsync",
    ", fsync": ", with fsync",
    ", `page-cache`": ", without fsync",
    ", page-cache": ", without fsync",
    "Kafka that syncs": "Kafka with fsync",
    "plain writes with fdatasync": "file writes with fdatasync",
    "polling PostgreSQL each second": "PostgreSQL polled every second",
}

Row = list[str]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("levada", type=Path, nargs="?", help="the program; default: builds it with the profile dist")
    parser.add_argument("--resume", action="store_true", help="skips the commands that have already ended with this program")
    options = parser.parse_args()
    if not options.levada:
        build = ["cargo", "build", "--locked", "--profile", "dist", "--package", "levada-cli", "--target-dir", "target"]
        subprocess.run(build, cwd=ROOT, check=True)
    program = (options.levada or ROOT / "target/dist/levada").resolve()
    folder = RESULTS / digest(program.read_bytes())
    if not options.resume:
        shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True, exist_ok=True)
    page = FURTHER_ROWS.read_text()
    blocks = [match["commands"] for match in COMMANDS_AND_TABLE.finditer(page)]
    if len(blocks) != page.count("```sh"):
        sys.exit(f"{FURTHER_ROWS}: a block of commands has no table after it")
    results = {command: measure(program, command, folder) for block in blocks for command in block.splitlines()}
    if failed := [command for command, rows in results.items() if not rows]:
        sys.exit("\n".join(["these commands have failed: fix them, and run again with --resume", *failed]))
    tables = {block: [row for command in block.splitlines() for row in results[command]] for block in blocks}
    rows = [row for table in tables.values() for row in table]

    main_page, main_rows = renew_main_rows([reword(row) for row in rows])
    readme = renew_readme(main_rows)
    FURTHER_ROWS.write_text(renew_further_rows(page, tables, main_rows))
    MAIN_ROWS.write_text(SETTING.sub(describe_setting(program), main_page))
    README.write_text(readme)


def measure(program: Path, command: str, folder: Path) -> list[Row]:
    """Runs the command, unless the folder has its output. A failure gives no rows, so that the later commands still run."""
    result = folder / digest(command.encode())
    print(f"{time.strftime('%X')} {command} >{result}", file=sys.stderr, flush=True)
    try:
        output = result.read_text() if result.exists() else run_bench(program, command)
    except subprocess.CalledProcessError as error:
        # The benches in Python print the logs of their servers to standard output.
        print(f"{error.output}failed with the exit code {error.returncode}", file=sys.stderr, flush=True)
        return []
    result.write_text(output)
    rows = read_table(LONG_NUMBER.sub(lambda number: f"{float(f'{float(number[0]):.3g}'):,.0f}", output))
    if rows is None:
        print(f"{result}: expected one table and nothing else: correct this file, or delete it", file=sys.stderr, flush=True)
    return rows or []


def run_bench(program: Path, command: str) -> str:
    # The bytes of the last bench must not slow the disk.
    os.sync()
    # Only the command sets the options of the benches.
    environment = {name: value for name, value in os.environ.items() if not name.startswith("LEVADA_BENCH_")}
    return subprocess.check_output(["bash", "-c", command], cwd=ROOT, env={**environment, "LEVADA_PROGRAM": str(program)}, text=True)


def read_table(output: str) -> list[Row] | None:
    """None if the output of a bench is not one table."""
    table = TABLE.fullmatch(output)
    return to_rows(table["rows"]) if table else None


def reword(row: Row) -> Row:
    """Returns a row of a benchmark in the words of Performance."""
    for phrase, wording in WORDINGS.items():
        row = [cell.replace(phrase, wording) for cell in row]
    workload, *results = row
    return [workload[0].upper() + workload[1:], *results]


def renew_main_rows(measured: list[Row]) -> tuple[str, list[Row]]:
    """Returns the text of Performance with the new figures, and the measured rows that it has."""
    used = []

    def renew_table(table: re.Match[str]) -> str:
        renewed = [find_row(MAIN_ROWS, old, measured) for old in to_rows(table["rows"])]
        used.extend(renewed)
        return table["head"] + to_text(renewed)

    return TABLE.sub(renew_table, MAIN_ROWS.read_text()), used


def renew_readme(main_rows: list[Row]) -> str:
    """Returns the text of the README with the new results, or exits."""
    text, count = README_RESULTS.subn(describe_results(main_rows), README.read_text())
    if count != 1:
        sys.exit(f"{README}: expected the results between the comments measure.py:begin and measure.py:end")
    return text


def describe_results(main_rows: list[Row]) -> str:
    synced, kafka_synced = find_figures(main_rows, "Writes in batches of 1,000 records, with fsync", "Kafka with fsync")
    cached, kafka_cached = find_figures(main_rows, "Writes in batches of 1,000 records, without fsync", "Kafka")
    latency, kafka_latency = find_figures(main_rows, "Write latency (p50) at 500 records/s, with fsync", "Kafka with fsync")
    failover, _ = find_figures(main_rows, "The node leads a partition", "")
    return f"""\
- **Throughput:** one node writes {synced} records/s with fsync, against {kafka_synced} for Kafka with the same guarantee.
- **Latency:** at 500 records/s, the median write takes {latency} with fsync, against {kafka_latency} for Kafka with fsync.
- **Failover:** in a three-node cluster, writes resume {failover} after a partition's leader is killed.
- **Where Kafka is faster:** By default it skips fsync, and writes {kafka_cached} records/s. That beats both Levada's default
  ({synced}) and Levada without fsync ({cached}).
"""


def find_figures(main_rows: list[Row], load: str, baseline: str) -> tuple[str, str]:
    """Returns Levada's figure and the baseline's, without "/s" and without a remark in brackets, or exits."""
    for row in main_rows:
        if name_of(row) == (load, baseline):
            ours = row[1].partition(" (")[0]
            theirs = row[2].removeprefix(baseline).strip()
            return ours.removesuffix("/s"), theirs.removesuffix("/s")
    sys.exit(f"{MAIN_ROWS}: the README needs the row {(load, baseline)}: add it, and run again with --resume")


def renew_further_rows(text: str, tables: dict[str, list[Row]], main_rows: list[Row]) -> str:
    """Returns the text of Measurements with the new figures. `tables` has the measured rows of each block of commands."""

    def renew_table(table: re.Match[str]) -> str:
        measured = tables[table["commands"]]
        if table["rows"]:
            renewed = [find_row(FURTHER_ROWS, old, measured) for old in to_rows(table["rows"])]
        else:
            renewed = [row for row in measured if reword(row) not in main_rows]
        return table["head"] + to_text(renewed)

    return COMMANDS_AND_TABLE.sub(renew_table, text)


def find_row(page: Path, old: Row, measured: list[Row]) -> Row:
    """Returns the measured row that renews a row of the page, or exits."""
    found = [row for row in measured if name_of(row) == name_of(old)]
    if not found:
        # The name of some loads has a measured number, such as the size of a module.
        found = [row for row in measured if name_without_numbers(row) == name_without_numbers(old)]
    if len(found) != 1:
        sys.exit(f"{page}: {len(found)} rows of the results are {name_of(old)}: copy one from there, and run again with --resume")
    return found[0]


def name_without_numbers(row: Row) -> tuple[str, str]:
    load, baseline = name_of(row)
    return NUMBER.sub("", load), baseline


def name_of(row: Row) -> tuple[str, str]:
    """The load and the baseline, without the baseline's figures."""
    return row[0], FIGURES.sub("", row[2])


def describe_setting(program: Path) -> str:
    processor = Path("/proc/cpuinfo").read_text().split("model name\t: ")[1].splitlines()[0]
    memory_gib = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / (1 << 30)
    file_system = subprocess.check_output(["findmnt", "--noheadings", "--output", "FSTYPE", "--target", RESULTS], text=True).strip()
    version = subprocess.check_output([program, "--version"], text=True).strip()
    return (
        f"**The machine** has {os.cpu_count()} cores ({processor}), {memory_gib:.0f} GiB of memory, {file_system} and "
        f"Linux {platform.release().split('-')[0]}.\nThe binary is `{version}`."
    )


def to_rows(text: str) -> list[Row]:
    return [[cell.strip() for cell in line.split("|")[1:-1]] for line in text.splitlines()]


def to_text(rows: list[Row]) -> str:
    return "".join(f"| {' | '.join(row)} |\n".replace("  ", " ") for row in rows)


def digest(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()[:16]


if __name__ == "__main__":
    main()
