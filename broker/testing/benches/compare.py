#!/usr/bin/env python3
"""Runs benches with two programs alternately, and prints each figure of the newer program as a ratio to the older program's figure.

Both programs run on one machine within minutes, so a slower machine cannot look like a slower program. Nothing else may use the
machine meanwhile.
"""

import argparse
import re
import statistics
import sys
from collections import defaultdict
from pathlib import Path
from typing import NamedTuple

from measure import Row, read_table, run_bench

BENCH = "LEVADA_BENCH_TURNS=1 cargo bench -p levada-benches --"
KAFKA_BENCH = 'broker/protocols/kafka/clients/bench.py "$LEVADA_PROGRAM" --alone --turns 1 --parts'
# Each command runs one round. Both programs must have all features that it uses.
LOADS = {
    "writes-and-reads": f"{KAFKA_BENCH} one-node",
    "older-records": f"{KAFKA_BENCH} older",
    "json": f"{BENCH} http json-one",
    "joins": f"LEVADA_BENCH_RECORDS=300000 {BENCH} streams sql-joins join-memory",
    "viewers": f"{BENCH} viewers streams routed shared",
    "iceberg": f"{BENCH} store table memory",
}
# Such a row measures neither program.
OTHER_SERVER = "in the place of Levada"
# The digits of a name, such as p99, are no number.
NUMBER = re.compile(r"(?<![\w.])\d+(?:\.\d+)?")
SPREAD = re.compile(r" \([^)]*\)")
SERIES = re.compile(r"\d+(?:, \d+){2,}")
RATE = re.compile(r"/s\b|a CPU second")


class Figure(NamedTuple):
    load: str
    # The text of the figure, with {} for its number, such as "p99 {} ms".
    form: str


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("older", type=Path, help="the baseline, usually the last release")
    parser.add_argument("newer", type=Path, help="it must have the same profile as the baseline")
    parser.add_argument("--loads", nargs="+", choices=LOADS, default=list(LOADS), help="default: all")
    parser.add_argument("--turns", type=int, default=5, help="how often each program runs each load; default: 5")
    options = parser.parse_args()
    for program in (options.older, options.newer):
        if not program.is_file():
            parser.error(f"there is no program at {program}")
    if options.turns < 2:
        parser.error(f"invalid value {options.turns} for --turns: a spread needs 2 or more")
    print("| what | newer | older | ratio | lowest to highest round | in all rounds |\n|---|---|---|---|---|---|")
    for load in options.loads:
        older, newer = run_rounds(LOADS[load], [options.older.resolve(), options.newer.resolve()], options.turns)
        for figure in older | newer:
            print(describe(figure, newer[figure], older[figure]), flush=True)


def run_rounds(command: str, programs: list[Path], rounds: int) -> list[dict[Figure, list[float]]]:
    """For each program, the rounds of each figure. The order of the programs changes, because a run can slow the next one."""
    results: list[dict[Figure, list[float]]] = [defaultdict(list) for _ in programs]
    order = list(zip(programs, results, strict=True))
    for _ in range(rounds):
        for program, result in order:
            print(f"{program}: {command}", file=sys.stderr, flush=True)
            rows = read_table(run_bench(program, command))
            if rows is None:
                sys.exit(f"{command}: expected one table and nothing else")
            for figure, value in read_figures(rows).items():
                result[figure].append(value)
        order.reverse()
    return results


def read_figures(rows: list[Row]) -> dict[Figure, float]:
    """The figures in the column of Levada. Of a series, such as "561, 930, 763 MiB", only the highest number counts."""
    figures = {}
    for load, cell, *_ in rows:
        if load.startswith(OTHER_SERVER):
            continue
        text = SERIES.sub(lambda series: f"at most {max(map(int, series[0].split(', ')))}", SPREAD.sub("", cell))
        for part in re.split("[,;] ", text):
            if number := NUMBER.search(part):
                figures[Figure(load, NUMBER.sub("{}", part, count=1))] = float(number[0])
    return figures


def describe(figure: Figure, newer: list[float], older: list[float]) -> str:
    cells = [figure.load, *(figure.form.format(f"{statistics.median(rounds):.10g}") if rounds else "none" for rounds in (newer, older))]
    if len(newer) != len(older) or 0 in older:
        cells += ["none", "", ""]
    else:
        ratios = [new / old for new, old in zip(newer, older, strict=True)]
        cells += [f"{statistics.median(ratios):.2f}", f"{min(ratios):.2f} to {max(ratios):.2f}", judge(figure, ratios)]
    return f"| {' | '.join(cells)} |"


def judge(figure: Figure, ratios: list[float]) -> str:
    """Empty if the rounds disagree. Then the difference is within the spread."""
    if min(ratios) <= 1 <= max(ratios):
        return ""
    is_higher = min(ratios) > 1
    is_rate = RATE.search(figure.form) is not None
    return "better" if is_higher == is_rate else "**worse**"


if __name__ == "__main__":
    main()
