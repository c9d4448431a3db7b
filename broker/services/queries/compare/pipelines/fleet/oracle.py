"""The right rows of a fleet's queries, and the bounds of their stream time. It uses no SQL, and nothing that the broker has computed."""

import time
from collections import defaultdict
from collections.abc import Collection, Iterator
from dataclasses import dataclass
from itertools import pairwise

from broker import Row
from pipelines.fleet.definitions import JOIN_SPAN_MS
from pipelines.fleet.plan import Aggregation, Function, Join, Window

# The start and the end of a window.
Bounds = tuple[int, int]


@dataclass(frozen=True)
class Ping:
    """The value of a record of `pings` or `orders`. `k` is the device, and the ids follow the order of the writes."""

    id: int
    k: int
    g: str | None
    v: int | None
    ms: int


@dataclass(frozen=True)
class Arrival:
    ping: Ping
    partition: int
    offset: int
    # The clock, and the broker's downtime so far, just before the write.
    sent_ms: int
    downtime_ms: int


@dataclass(frozen=True)
class Version:
    """A record of `drivers`. One without a driver is a tombstone."""

    k: int
    driver: int | None
    ms: int


class Oracle:
    def __init__(self) -> None:
        self.arrivals: list[Arrival] = []
        self.orders: list[Ping] = []
        self.versions: list[Version] = []
        self.downtime_ms = 0

    def aggregation_rows(self, query: Aggregation, late: Collection[tuple[int, Bounds]]) -> list[Row]:
        """Rows of the group, the window's start and end, and the result. `late` has the ids of pings, each with a window that lacks it."""
        groups: defaultdict[object, list[Ping]] = defaultdict(list)
        if query.language == "SQL" and query.group is None and query.window is None:
            groups[None] = []
        for arrival in self._kept(query):
            groups[getattr(arrival.ping, query.group) if query.group else None].append(arrival.ping)
        rows: list[Row] = []
        for group, pings in groups.items():
            if query.window is None:
                rows.append((group, None, None, aggregate(query.function, pings)))
                continue
            for bounds in set(windows(query.window, sorted(ping.ms for ping in pings))):
                if members := [ping for ping in pings if contains(query.window, bounds, ping.ms) and (ping.id, bounds) not in late]:
                    rows.append((group, *bounds, aggregate(query.function, members)))
        return rows

    def join_rows(self, join: Join) -> list[Row]:
        pings = [arrival.ping for arrival in self.arrivals]
        if join.form == "stream join":
            pairs = ((ping, order) for ping in pings for order in self.orders if ping.k == order.k)
            return [(ping.id, order.id) for ping, order in pairs if abs(ping.ms - order.ms) <= JOIN_SPAN_MS]
        sees_history = join.form in ("stored lookup", "one-time AS OF")
        rows: list[Row] = []
        for ping in pings:
            drivers = [version.driver for version in self.versions if version.k == ping.k and (version.ms <= ping.ms or not sees_history)]
            if drivers[-1] is not None or join.is_left:
                rows.append((ping.id, drivers[-1]))
        return rows

    def stream_time_min(self, query: Aggregation) -> int:
        """The time that the tasks of a query must reach if they share their stream time."""
        return max((min(arrival.ping.ms, arrival.sent_ms) for arrival in self._kept(query)), default=0)

    def stream_time_max(self, window: Window, before: Arrival | None = None) -> int:
        """The time that no task can have passed by now, or when it read `before`. Partitions are read in any order."""
        now = now_ms()
        times = [0]
        for arrival in self.arrivals:
            if before is None or arrival.partition != before.partition or arrival.offset < before.offset:
                uptime_ms = now - arrival.sent_ms - (self.downtime_ms - arrival.downtime_ms)
                times.append(arrival.ping.ms + (uptime_ms if window.has_idle_timeout else 0))
        return min(max(times), now)

    def _kept(self, query: Aggregation) -> list[Arrival]:
        return [arrival for arrival in self.arrivals if query.excluded is None or arrival.ping.v != query.excluded]


def now_ms() -> int:
    return time.time_ns() // 1_000_000


def windows(window: Window, times: list[int]) -> Iterator[Bounds]:
    """The windows of a group whose records have these sorted times. Some may be empty, or come twice."""
    size = window.size_ms
    match window.kind:
        case "tumbling" | "hopping":
            advance = size // 2 if window.kind == "hopping" else size
            for ms in times:
                yield from ((start, start + size) for start in range(ms - ms % advance, ms - size, -advance))
        case "sliding":
            for ms in times:
                yield from [(ms - size, ms), (ms + 1, ms + 1 + size)]
        case "session":
            start = times[0]
            for ms, next_ms in pairwise(times):
                if next_ms - ms > size:
                    yield start, ms
                    start = next_ms
            yield start, times[-1]


def contains(window: Window, bounds: Bounds, ms: int) -> bool:
    start, end = bounds
    return start <= ms <= end if window.kind in ("sliding", "session") else start <= ms < end


def aggregate(function: Function, pings: list[Ping]) -> float | None:
    values = [ping.v for ping in pings if ping.v is not None]
    match function:
        case "count":
            return len(pings)
        case "script":
            return sum(value**2 for value in values)
        case "sum":
            return sum(values) if values else None
        case "avg":
            return sum(values) / len(values) if values else None
        case "min":
            return min(values, default=None)
        case "max":
            return max(values, default=None)
