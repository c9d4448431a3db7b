"""Runs the events of a fleet, and checks all results after each event."""

import time
import urllib.error
from dataclasses import asdict, replace
from itertools import batched, count
from random import Random

from broker import Json, Refused
from pipelines.deployment import wait_for_rebuild
from pipelines.fleet import definitions
from pipelines.fleet.judge import Judge
from pipelines.fleet.oracle import Arrival, Oracle, Ping, Version, now_ms
from pipelines.fleet.plan import HOUR_MS, MINUTE_MS, Aggregation, Event, Fleet, Join, Query
from pipelines.site import Failure, Site
from pipelines.tally import Tally

DEVICES = range(1, 7)
# Its driver never changes, because a stored join needs each version before the records that it is valid for.
FAST_DEVICE = DEVICES[0]
ZONES = ["north", "north", "south", "east", None]
VALUES = [None, None, 7, *range(1, 10)]
# Longer than the short windows with their grace period and idle timeout.
OUTAGE_MS = 7000
SILENCE_MS = 3000


class FleetRun:
    def __init__(self, site: Site, fleet: Fleet, patience_s: float) -> None:
        self.site = site
        self.fleet = fleet
        self.tally = Tally()
        self.oracle = Oracle()
        self.judge = Judge(site.broker, self.oracle, self.tally, patience_s)
        self.random = Random(fleet.seed)
        self.ids = count(1)
        self.created: list[Query] = []
        self.finished_steps = 0

    def run(self) -> None:
        fleet = self.fleet
        self.create_sources()
        self.create([query for query in fleet.queries if query.name not in fleet.latecomers])
        for number, event in fleet.events:
            if number >= 2:
                self.create([query for query in fleet.queries if query not in self.created])
            self.site.note(f"\n# {event}, at {now_ms()}")
            self.tally.covered[f"fleet: {event}"] += 1
            self.random = Random(f"{fleet.seed} {number}")
            self.take(event)
            self.check_all()
            self.finished_steps += 1

    def check_all(self, idle_ms: int = 0) -> None:
        for query in self.created:
            self.judge.check(query, idle_ms)

    def create_sources(self) -> None:
        site = self.site
        for statement in definitions.sources(self.fleet):
            site.sql(statement)
        if self.fleet.time_source == "field and arrival":
            for topic in ("pings", "orders"):
                site.request("PATCH", f"v1/topics/{topic}", {"config": {"message.timestamp.type": "LogAppendTime"}})
        if any(isinstance(query, Aggregation) and query.function == "script" for query in self.fleet.queries):
            (site.folder / "squares.js").write_text(definitions.SCRIPT)
            site.succeed("module", "push", "squares", "squares.js", "--activate")
            site.request("PATCH", "v1/modules/squares", {"record_ms": 5000, "start_ms": 10000})
            site.sql(definitions.SCRIPT_FUNCTION)
        now = now_ms()
        self.write_versions([Version(k, next(self.ids), now - self.fleet.history_ms - 2 * HOUR_MS) for k in DEVICES])
        self.change_drivers(sorted(self.random.sample(range(now - self.fleet.history_ms, now), 8)))

    def create(self, queries: list[Query]) -> None:
        for query in queries:
            if isinstance(query, Aggregation) and (topic := definitions.late_topic(query)):
                self.site.request("POST", "v1/topics", {"name": topic})
            if isinstance(query, Join):
                self.site.sql(definitions.join_statement(query))
            elif query.language == "SQL":
                self.site.sql(definitions.aggregation_statement(query))
            else:
                self.site.request("POST", "v1/topics", {"name": query.name})
                self.site.request("PUT", f"v1/processors/{query.name}", definitions.aggregation_definition(self.fleet, query))
            self.created.append(query)
            self.judge.check(query)

    def take(self, event: Event) -> None:
        random = self.random
        now = now_ms()
        match event:
            case "disorder":
                self.send(self.pings(now - random.choice([1500, 90_000]), now, 10))
            case "sorted file" | "reversed file" | "shuffled file":
                self.send_file(event)
            case "fast clock":
                self.send([self.ping(now + random.choice([10, 50]) * MINUTE_MS, FAST_DEVICE)])
                self.check_all()
                self.send(self.pings(now_ms() - 500, now_ms(), 8))
            case "slow clock":
                slow = self.ping(now - random.choice([10, 50]) * MINUTE_MS, DEVICES[-1])
                self.send([*self.pings(now - 500, now, 4), slow, replace(slow, ms=slow.ms + 700)])
            case "quiet keys":
                # Only one device sends after the others, and so only one partition gets records.
                self.send([self.ping(now - 3500, k) for k in DEVICES])
                self.send([self.ping(now, DEVICES[1])])
            case "outage":
                self.outage()
            case "silence":
                self.send(self.pings(now - 500, now, 4))
                self.check_all(SILENCE_MS)
            case "pause":
                self.pause()
            case "reference rows":
                self.change_reference_rows()
            case "rebuild":
                self.rebuild()
            case "no grace period":
                self.demand_refusals()

    def send_file(self, order: Event) -> None:
        """Its records come in bursts, so that a window has several. The queries read each part before the next one arrives."""
        now = now_ms()
        starts = [self.random.randrange(now - self.fleet.history_ms, now - 10 * MINUTE_MS) for _ in range(5)]
        pings = [ping for start in starts for ping in self.pings(start, start + self.random.choice([4000, 150_000]), 6)]
        pings.sort(key=lambda ping: ping.ms, reverse=order == "reversed file")
        if order == "shuffled file":
            self.random.shuffle(pings)
        first, second = batched(pings, len(pings) // 2)
        self.send(list(first))
        self.check_all()
        self.send(list(second))

    def outage(self) -> None:
        """The devices keep their records while the broker is down, and send them a moment after it is back."""
        windows = [query.window for query in self.created if isinstance(query, Aggregation) and query.window]
        has_timeout = any(window.has_idle_timeout and window.grace_ms is not None for window in windows)
        downtime_ms = OUTAGE_MS if has_timeout else 0
        self.send(self.pings(now_ms() - 500, now_ms(), 4))
        if has_timeout:
            self.check_all()
        begun = now_ms()
        self.site.kill_broker(downtime_ms / 1000)
        self.oracle.downtime_ms += downtime_ms
        if has_timeout:
            time.sleep(definitions.IDLE_MS / 1000)
        self.send(sorted(self.pings(begun, now_ms(), 12), key=lambda ping: ping.ms))

    def pause(self) -> None:
        stored = [query for query in self.created if isinstance(query, Aggregation) or query.form in ("stored lookup", "stream join")]
        for query in stored:
            self.site.request("POST", f"v1/processors/{query.name}/pause", {})
        self.change_reference_rows()
        self.send(self.pings(now_ms() - self.fleet.history_ms, now_ms(), 8))
        if self.random.random() < 0.3:
            self.site.kill_broker()
        for query in stored:
            self.site.request("POST", f"v1/processors/{query.name}/resume", {})

    def change_reference_rows(self) -> None:
        """Records from before and after the change follow it."""
        changed_ms = max(now_ms(), self.oracle.versions[-1].ms) + 1
        self.change_drivers([changed_ms, changed_ms + 1, changed_ms + 2])
        times = [changed_ms - 10 * MINUTE_MS, changed_ms - 1, changed_ms + 2]
        self.send([self.ping(ms, version.k) for version in self.oracle.versions[-3:] for ms in times])

    def rebuild(self) -> None:
        """After a rebuild, the topic for late records no longer says which ones a result lacks. So a stated grace period is left out."""
        for query in self.created:
            if isinstance(query, Aggregation) and query.language == "SQL" and definitions.late_topic(query) is None:
                self.site.sql(f"REBUILD {query.name}")
                if error := wait_for_rebuild(self.site, query.name):
                    raise Failure("REBUILD fails, although no record is bad or gone", query.name, [error])

    def demand_refusals(self) -> None:
        for statement in definitions.STATEMENTS_WITHOUT_GRACE:
            try:
                self.site.sql(statement)
            except Refused as error:
                if "GRACE PERIOD" in str(error):
                    continue
                raise
            raise Failure("a result that waits needs no grace period", "", [statement])
        self.site.request("POST", "v1/topics", {"name": "refused"})
        try:
            self.site.request("PUT", "v1/processors/refused", definitions.DEFINITION_WITHOUT_GRACE)
        except urllib.error.HTTPError as error:
            if "grace_ms" in error.msg:
                return
            raise
        raise Failure("a result that waits needs no grace period", "", [str(definitions.DEFINITION_WITHOUT_GRACE)])

    def ping(self, ms: int, k: int) -> Ping:
        """It gets its id when it is sent."""
        return Ping(0, k, self.random.choice(ZONES), self.random.choice(VALUES), ms)

    def pings(self, from_ms: int, to_ms: int, number: int) -> list[Ping]:
        times = [from_ms + int(self.random.random() * (to_ms - from_ms)) for _ in range(number)]
        return [self.ping(ms, self.random.choice(DEVICES)) for ms in times]

    def send(self, pings: list[Ping]) -> None:
        """Some of the pings have an order at about their time."""
        pings = [replace(ping, id=next(self.ids)) for ping in pings]
        sent_ms = now_ms()
        for ping, place in zip(pings, self.produce("pings", pings), strict=True):
            self.oracle.arrivals.append(Arrival(ping, place["partition"], place["offset"], sent_ms, self.oracle.downtime_ms))
        if any(isinstance(query, Join) and query.form == "stream join" for query in self.fleet.queries):
            leads = [0, definitions.JOIN_SPAN_MS, definitions.JOIN_SPAN_MS + 1]
            orders = [replace(ping, id=next(self.ids), ms=ping.ms - self.random.choice(leads)) for ping in pings[::2]]
            self.produce("orders", orders)
            self.oracle.orders += orders

    def produce(self, topic: str, pings: list[Ping]) -> list[Json]:
        has_timestamp = self.fleet.time_source == "timestamp"
        records = [{"key": str(ping.k), "value": asdict(ping)} | ({"timestamp": ping.ms} if has_timestamp else {}) for ping in pings]
        places: list[Json] = self.site.request("POST", f"v1/topics/{topic}/records", {"records": records})["records"]
        assert not any(place.get("problem") for place in places), places
        return places

    def change_drivers(self, times: list[int]) -> None:
        devices = [k for k in DEVICES if k != FAST_DEVICE]
        drivers = [None if self.random.random() < 0.25 else next(self.ids) for _ in times]
        self.write_versions([Version(self.random.choice(devices), driver, ms) for driver, ms in zip(drivers, times)])

    def write_versions(self, versions: list[Version]) -> None:
        records = [
            {"key": str(version.k), "timestamp": version.ms, "value": None if version.driver is None else {"driver": version.driver}}
            for version in versions
        ]
        self.site.request("POST", "v1/topics/drivers/records", {"records": records})
        self.oracle.versions += versions
