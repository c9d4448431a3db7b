"""The queries and the events of a fleet as data, and how a seed draws them. Times are relative, because a fleet runs in real time."""

from dataclasses import dataclass
from typing import Literal, get_args

from expressions import Dice

Language = Literal["SQL", "JSON"]
WindowKind = Literal["tumbling", "hopping", "sliding", "session"]
Function = Literal["count", "sum", "min", "max", "avg", "script"]
# Where a stream has its event time. With `field and arrival`, the broker gives each record its timestamp.
TimeSource = Literal["timestamp", "field", "field and arrival"]
JoinForm = Literal["stored lookup", "one-time AS OF", "one-time plain join", "materialized plain join", "stream join"]
Traffic = Literal["disorder", "sorted file", "reversed file", "shuffled file", "fast clock", "slow clock", "quiet keys"]
Event = Traffic | Literal["outage", "silence", "pause", "reference rows", "rebuild", "no grace period"]

MINUTE_MS = 60_000
HOUR_MS = 60 * MINUTE_MS
FILES: list[Event] = ["sorted file", "reversed file", "reversed file", "shuffled file"]


@dataclass(frozen=True)
class Window:
    kind: WindowKind
    # The gap of a session. A hopping window advances by half of its size.
    size_ms: int
    grace_ms: int | None = None
    is_final: bool = False
    has_idle_timeout: bool = False


@dataclass(frozen=True)
class Aggregation:
    name: str
    language: Language
    function: Function
    # A column, or none for one group of all records.
    group: Literal["k", "g"] | None
    window: Window | None
    # A filter drops the records with this `v`, and those without one.
    excluded: int | None


@dataclass(frozen=True)
class Join:
    name: str
    form: JoinForm
    is_left: bool


Query = Aggregation | Join


@dataclass(frozen=True)
class Fleet:
    seed: int
    time_source: TimeSource
    partitions: int
    # How far back the files reach.
    history_ms: int
    queries: tuple[Query, ...]
    # These queries are created after the first two events, so they begin with a backlog.
    latecomers: frozenset[str]
    # Each with a number that decides its records.
    events: tuple[tuple[int, Event], ...]


def draw_fleet(seed: int) -> Fleet:
    dice = Dice(f"fleet {seed}")
    functions: list[Function] = ["count", "sum", "sum", "min", "max", "avg"]
    if dice.chance(0.3):
        functions += ["script"] * 4
    aggregations = [draw_aggregation(dice, f"a{number}", functions) for number in range(6)]
    forms: list[JoinForm] = [*get_args(JoinForm), "stored lookup", "stored lookup", "stream join"]
    joins = [Join(f"j{number}", form, form != "stream join" and dice.chance(0.5)) for number, form in enumerate(dice.some(forms, 2, 2))]
    queries: list[Query] = [*aggregations, *joins]
    # The default grace period of these two is a day of event time.
    has_sliding_window = any(query.window and query.window.kind == "sliding" for query in aggregations)
    is_within_day = has_sliding_window or any(join.form == "stream join" for join in joins)
    kinds: list[Event] = [*get_args(Traffic), "outage", "outage", "silence", "pause", "reference rows", "reference rows", "rebuild"]
    events: list[Event] = [dice.pick(FILES), *dice.some(kinds, 6, 6), "disorder", "no grace period"]
    return Fleet(
        seed,
        dice.pick(list(get_args(TimeSource))),
        dice.pick([1, 1, 2, 4]),
        history_ms=dice.pick([HOUR_MS, 20 * HOUR_MS] if is_within_day else [HOUR_MS, 72 * HOUR_MS]),
        queries=tuple(queries),
        latecomers=frozenset(query.name for query in queries if dice.chance(0.35)),
        events=tuple(enumerate(events)),
    )


def draw_aggregation(dice: Dice, name: str, functions: list[Function]) -> Aggregation:
    languages: list[Language] = ["SQL", "JSON"]
    groups: list[Literal["k", "g"] | None] = ["k", "k", "g", "g", "g", None]
    window = draw_window(dice) if dice.chance(0.85) else None
    return Aggregation(name, dice.pick(languages), dice.pick(functions), dice.pick(groups), window, 7 if dice.chance(0.25) else None)


def draw_window(dice: Dice) -> Window:
    """Only windows with fixed bounds state a grace period, because a late record does not move their bounds."""
    if dice.chance(0.55):
        kind: WindowKind = dice.pick(list(get_args(WindowKind)))
        sizes = [2000, MINUTE_MS] if kind in ("sliding", "session") else [2000, MINUTE_MS, 24 * HOUR_MS]
        return Window(kind, dice.pick(sizes), has_idle_timeout=dice.chance(0.2))
    kinds: list[WindowKind] = ["tumbling", "tumbling", "hopping"]
    size_ms, grace_ms = dice.pick([(1000, 0), (1000, 2000), (1000, 2000), (MINUTE_MS, MINUTE_MS), (MINUTE_MS, 2 * HOUR_MS)])
    return Window(dice.pick(kinds), size_ms, grace_ms, is_final=dice.chance(0.6), has_idle_timeout=dice.chance(0.4))
