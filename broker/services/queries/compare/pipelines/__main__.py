"""Generates a pipeline and its life from each seed, and compares all readers with DuckDB after each step.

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
from pipelines.generator import Generator
from pipelines.run import Run
from pipelines.runner import Runner
from pipelines.shrink import shrink
from pipelines.site import Failure
from pipelines.steps import Scenario
from pipelines.tally import Tally

# While a scenario shrinks, a reader gets only this long to become right.
SHRINKING_PATIENCE_S = 4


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


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m pipelines", description=__doc__)
    parser.add_argument("levada", type=Path, help="the built program")
    parser.add_argument("seeds", type=int, nargs="+", metavar="SEED")
    parser.add_argument("--postgres", type=Path, help="the folder with PostgreSQL's programs; without it, no source is a mirror")
    parser.add_argument("--patience", type=float, default=60, help="how many seconds a reader may take to become right")
    parser.add_argument("--shrink", type=int, default=40, help="how many smaller scenarios to try after a failure")
    options = parser.parse_args()
    tally = Tally()
    failed = []
    with tempfile.TemporaryDirectory() as folder, server_folder() as postgres_folder:
        installation = Installation(options.postgres, postgres_folder, "127.0.0.1", 1000) if options.postgres else None
        runner = Runner(options.levada.resolve(), Path(folder), installation)
        for seed in options.seeds:
            begun = time.monotonic()
            run, failure = runner.run(Generator(seed, installation is not None).scenario(), options.patience)
            tally.add(run.tally)
            alarms = "".join(f"; false alarm: {alarm}" for alarm in run.tally.false_alarms)
            verdict = f"FAILED: {failure}" if failure else "passed"
            print(f"seed {seed}, {run.finished_steps} steps in {time.monotonic() - begun:.0f} s{alarms}: {verdict}", flush=True)
            if failure:
                failed.append(seed)
                print_smallest(runner, run, failure, options.shrink)
    has_few_excuses = tally.report()
    print(f"pipelines: {len(options.seeds) - len(failed)} seeds passed, {len(failed)} failed {failed}")
    sys.exit(bool(failed) or not has_few_excuses)


if __name__ == "__main__":
    main()
