"""The rows that a bench prints, as a Markdown table for broker/docs/internals/measurements.md. The benches in Rust print the same."""

import statistics
from collections.abc import Sequence


def print_head() -> None:
    print("| what | Levada | against | ratio | lowest to highest round |\n|---|---|---|---|---|")


def print_ratio(what: str, ours: Sequence[float], baseline: str, theirs: Sequence[float], form: str) -> None:
    """Divides each round by the same round of the baseline. `form` shows a figure, such as `{:.0f}/s`."""
    ratios = [our / their for our, their in zip(ours, theirs, strict=True)]
    our_text, their_text = (form.format(statistics.median(rounds)) for rounds in (ours, theirs))
    spread = f"{min(ratios):.2f} to {max(ratios):.2f}" if len(ratios) > 1 else "single run"
    print(f"| {what} | {our_text} | {baseline} {their_text} | {statistics.median(ratios):.2f} | {spread} |", flush=True)


def print_figure(what: str, rounds: Sequence[float], form: str) -> None:
    """Prints a figure without a baseline."""
    spread = f" ({min(rounds):.0f} to {max(rounds):.0f})" if len(rounds) > 1 else ""
    print(f"| {what} | {form.format(statistics.median(rounds))}{spread} | | | |", flush=True)
