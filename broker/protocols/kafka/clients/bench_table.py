"""The rows that a bench prints, as a Markdown table for broker/docs/internals/measurements.md. The benches in Rust print the same."""

import statistics
from collections.abc import Sequence


def print_head() -> None:
    print("| what | Levada | against | ratio | lowest to highest turn |\n|---|---|---|---|---|")


def print_ratio(what: str, ours: Sequence[float], baseline: str, theirs: Sequence[float], form: str) -> None:
    """Divides each turn by the same turn of the baseline. `form` shows a figure, such as `{:.0f}/s`."""
    ratios = [our / their for our, their in zip(ours, theirs, strict=True)]
    our_text, their_text = (form.format(statistics.median(turns)) for turns in (ours, theirs))
    spread = f"{min(ratios):.2f} to {max(ratios):.2f}" if len(ratios) > 1 else "one turn"
    print(f"| {what} | {our_text} | {baseline} {their_text} | {statistics.median(ratios):.2f} | {spread} |", flush=True)


def print_figure(what: str, turns: Sequence[float], form: str) -> None:
    """Prints a figure without a baseline."""
    spread = f" ({min(turns):.0f} to {max(turns):.0f})" if len(turns) > 1 else ""
    print(f"| {what} | {form.format(statistics.median(turns))}{spread} | | | |", flush=True)
