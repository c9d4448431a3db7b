"""Generates a project and its life from each odd seed, and compares all readers with DuckDB after each step. An even seed gives a fleet,
which sends records out of order and with wrong clocks to windows and joins.

A failing seed is shrunk, and its project and steps are printed as files.
"""

import argparse
import sys
import tempfile
import time
from dataclasses import replace
from pathlib import Path

from servers import Installation, server_folder

from pipelines import files
from pipelines.fleet.plan import Fleet, draw_fleet
from pipelines.fleet.run import FleetRun
from pipelines.generator import Generator
from pipelines.run import Run
from pipelines.runner import Runner
from pipelines.shrink import shrink, shrink_fleet
from pipelines.site import Failure
from pipelines.steps import Scenario
from pipelines.tally import Tally

# While a scenario shrinks, a reader gets only this long to become right.
SHRINKING_PATIENCE_S = 4
PARTS = ["fleet", "project"]


def print_smallest(runner: Runner, run: Run, failure: Failure, attempts: int) -> None:
    smallest = (run, failure)

    def fails(scenario: Scenario) -> bool:
        nonlocal smallest
        other_run, other = runner.run(scenario, SHRINKING_PATIENCE_S)
        if other is None or other.rule != failure.rule:
            return False
        smallest = (other_run, other)
        return True

    shrink(replace(run.scenario, steps=run.scenario.steps[: run.finished_steps + 1]), failure.name, fails, attempts)
    run, failure = smallest
    steps = "\n".join([*run.site.transcript, f"\n# FAILED: {failure}\n"])
    for name, text in (files.folder(run.scenario.project) | {"steps.txt": steps}).items():
        print(f"==> {name} <==\n{text}", flush=True)


def print_smallest_fleet(runner: Runner, run: FleetRun, failure: Failure, attempts: int) -> None:
    smallest = (run, failure)

    def fails(fleet: Fleet) -> bool:
        nonlocal smallest
        other_run, other = runner.run_fleet(fleet, SHRINKING_PATIENCE_S)
        if other is None or other.rule != failure.rule:
            return False
        smallest = (other_run, other)
        return True

    shrink_fleet(replace(run.fleet, events=run.fleet.events[: run.finished_steps + 1]), failure.name, fails, attempts)
    run, failure = smallest
    print("==> steps.txt <==", *run.site.transcript, f"\n# FAILED: {failure}\n", sep="\n", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m pipelines", description=__doc__)
    parser.add_argument("levada", type=Path, help="the built program")
    parser.add_argument("seeds", type=int, nargs="+", metavar="SEED")
    parser.add_argument("--postgres", type=Path, help="the folder with PostgreSQL's programs; without it, no source is a mirror")
    parser.add_argument("--patience", type=float, default=60, help="how many seconds a reader may take to become right")
    parser.add_argument("--shrink", type=int, default=40, help="how many smaller scenarios to try after a failure")
    parser.add_argument("--parts", choices=PARTS, nargs="+", help="what to generate from each seed, whether it is odd or even")
    parser.add_argument("--defer-rebuilds", action="store_true", help="also check results between CREATE OR REPLACE and REBUILD")
    options = parser.parse_args()
    tally = Tally()
    failed: set[int] = set()
    with tempfile.TemporaryDirectory() as folder, server_folder() as postgres_folder:
        installation = Installation(options.postgres, postgres_folder, "127.0.0.1", 1000) if options.postgres else None
        runner = Runner(options.levada.resolve(), Path(folder), installation)
        cases = [(seed, part) for seed in options.seeds for part in options.parts or [PARTS[seed % 2]]]
        for seed, part in cases:
            begun = time.monotonic()
            run: Run | FleetRun
            if part == "fleet":
                run, failure = runner.run_fleet(draw_fleet(seed), options.patience)
            else:
                run, failure = runner.run(Generator(seed, installation is not None, options.defer_rebuilds).scenario(), options.patience)
            tally.add(run.tally)
            alarms = "".join(f"; false alarm: {alarm}" for alarm in run.tally.false_alarms)
            verdict = f"FAILED: {failure}" if failure else "passed"
            print(f"seed {seed}, {part}, {run.finished_steps} steps in {time.monotonic() - begun:.0f} s{alarms}: {verdict}", flush=True)
            if failure is None:
                continue
            failed.add(seed)
            if isinstance(run, FleetRun):
                print_smallest_fleet(runner, run, failure, options.shrink)
            else:
                print_smallest(runner, run, failure, options.shrink)
    has_few_excuses = tally.report()
    print(f"pipelines: {len(options.seeds) - len(failed)} seeds passed, {len(failed)} failed {sorted(failed)}")
    sys.exit(bool(failed) or not has_few_excuses)


if __name__ == "__main__":
    main()
