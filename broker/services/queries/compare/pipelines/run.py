"""Runs the steps of a scenario, tells the oracle what the user has chosen, and checks all readers after each step."""

from dataclasses import replace

import duckdb
from servers import until

from pipelines import deployment, files
from pipelines.causes import Cause
from pipelines.deployment import Outcome
from pipelines.judge import Judge
from pipelines.oracle import Oracle, Reading
from pipelines.project import Project
from pipelines.queries import PERIOD_MS
from pipelines.readers import Queue
from pipelines.site import Failure, Site, failed_processors
from pipelines.steps import Age, Edit, Kill, Pause, Rebuild, Redrive, Remove, Revert, Scenario, Statement, Step, Write
from pipelines.tally import Tally
from pipelines.writers import Writers


class Run:
    def __init__(self, site: Site, scenario: Scenario, database: duckdb.DuckDBPyConnection, patience_s: float) -> None:
        self.site = site
        self.scenario = scenario
        self.tally = Tally()
        self.oracle = Oracle(database)
        self.writers = Writers(site, self.oracle)
        self.judge = Judge(site, self.oracle, self.tally, patience_s)
        self.earlier_project = scenario.project
        self.paused: str | None = None
        self.finished_steps = 0

    def run(self) -> None:
        project = self.scenario.project
        # A revert gives a schema that the default level refuses.
        self.site.request("PUT", "config", {"compatibility": "NONE"})
        if self.site.database:
            self.site.postgres("CREATE PUBLICATION levada")
        for source in project.sources.values():
            self.tally.covered[f"source: {source.format if source.is_declared else 'undeclared'} {files.keyword(project, source)}"] += 1
            if source.format == "mirror":
                self.writers.create_in_database(source)
        self.tally.covered[f"through {self.scenario.route}"] += 1
        self.change(project)
        self.earlier_project = project
        self.judge.check_all()
        for step in self.scenario.steps:
            self.take(step)
            self.judge.check_all()
            self.finished_steps += 1

    def take(self, step: Step) -> None:
        project = self.oracle.project
        self.site.note(f"\n# {type(step).__name__ if isinstance(step, Write | Pause) else step}")
        self.tally.covered[f"step: {type(step).__name__}"] += 1
        match step:
            case Write():
                self.write(step)
            case Statement(table) if table in project.sources:
                self.writers.run_statement(step)
            case Edit():
                self.change(step.applied_to(project), step.rebuilds)
            case Remove(name):
                self.change(project.without(name))
            case Revert():
                self.change(self.earlier_project)
            case Rebuild(name) if name in project.definitions:
                outcome = Outcome(outdated=set(self.judge.outdated))
                deployment.rebuild(self.site, project, outcome.outdated | {name}, outcome)
                self.follow(project, outcome)
            case Age(name) if project.has_topic(name):
                self.age(step)
            case Redrive() if self.release_stream_time():
                self.writers.redrive()
            case Kill():
                self.site.kill_broker()
            case Pause(name) if name in project.definitions and project.has_topic(name):
                self.pause(step)

    def write(self, step: Write) -> None:
        self.writers.write_tables(step)
        self.writers.write_streams(step, 0)
        if step.kills_broker:
            self.site.kill_broker()
        self.writers.write_streams(step, PERIOD_MS // 2)
        if any(item.flaw in ("late", "refused") for item in step.items) and self.release_stream_time():
            self.writers.write_late_records(step)

    def release_stream_time(self) -> bool:
        """Waits until no task holds its stream time back, so that an old record is late. A query that has stopped would never do so."""
        views = [own for own in self.oracle.project.definitions.values() if own.is_materialized()]
        if self.paused or self.judge.outdated or any(map(self.judge.needs_lost_history, views)):
            return False
        self.judge.check_all()
        until(lambda: not any(line["row"]["lag"] for line in self.site.broker.sql_lines("SHOW QUERIES") if line["type"] == "row"))
        return True

    def age(self, step: Age) -> None:
        """Short settings stand for the passing of time."""
        project = self.oracle.project
        path = f"topics/{step.name}"
        is_table = project.shapes[step.name].is_table
        if self.paused and self.paused not in project.downstream([step.name])[1:]:
            return
        if self.paused and step.name in project.definitions:
            # During a pause, the consumers have not read the last write yet.
            self.judge.check_all()
        short = {"delete.retention.ms": 0 if step.expires_tombstones else 86_400_000} if is_table else {"retention.ms": 1}
        config = self.site.broker.http(path)["config"]
        self.site.request("PATCH", f"v1/{path}", {"config": short})
        if is_table:
            self.site.note(f"POST /v1/{path}/compact, twice")
            # The first compaction of a tombstone starts its time.
            for _ in range(2):
                self.site.broker.http(f"{path}/compact", {})
            self.judge.compacted.setdefault(step.name, self.oracle.tick)
        else:
            until(lambda: all(own["log_start_offset"] == own["high_watermark"] for own in self.site.broker.http(path)["partitions"]))
        self.site.request("PATCH", f"v1/{path}", {"config": {name: config.get(name) for name in short}})
        self.oracle.age(step.name, step.expires_tombstones)
        if self.paused and not is_table:
            self.judge.events[self.paused].add(Cause.RETENTION)

    def pause(self, step: Pause) -> None:
        queries = files.query_ids(self.oracle.project.definitions[step.name])
        for query in queries:
            self.site.sql(f"PAUSE {query}")
        self.paused = step.name
        self.judge.events[step.name].add(Cause.PAUSE)
        for inner in step.meanwhile:
            self.take(inner)
            self.judge.settle(list(self.oracle.project.definitions))
        self.judge.check_all()
        self.site.note("\n# The pause ends")
        for query in queries:
            self.site.sql(f"RESUME {query}")
        self.paused = None
        self.judge.events[step.name].remove(Cause.PAUSE)
        if any(isinstance(inner, Age) and inner.name in self.judge.compacted for inner in step.meanwhile):
            self.rebuild_overtaken(step.name)

    def rebuild_overtaken(self, name: str) -> None:
        """A query stops if the user's compaction has removed records that it needs. The user then follows the advice in its error."""
        project = self.oracle.project
        for own in project.downstream([name]):
            if project.definitions[own].is_stored():
                self.judge.settle([own])
                failures = failed_processors(self.site.broker)
                if any(line.startswith(own) and "compaction" in line and "REBUILD" in line for line in failures):
                    self.tally.covered["a query that compaction has overtaken"] += 1
                    self.take(Rebuild(own))

    def change(self, new: Project, rebuilds: bool = True) -> None:
        old = self.oracle.project
        if new == old or not new.is_valid():
            return
        migrated = [name for name, source in old.sources.items() if source.format == "mirror" and source != new.sources[name]]
        for name in migrated:
            self.tally.covered["migration"] += 1
            self.writers.migrate(old.sources[name], new.sources[name])
            self.judge.events[name].add(Cause.MIGRATION)
            self.judge.check_all()
            self.judge.events[name].clear()
        if self.scenario.route == "apply":
            outcome = deployment.apply(self.site, old, new)
        else:
            outcome = deployment.run_statements(self.site, old, new, self.judge.outdated, rebuilds)
        if outcome.refusal is None:
            self.earlier_project = old
            self.follow(new, outcome)
        elif migrated or not old.nodes:
            raise Failure("apply refuses files that fit their sources", "", [outcome.refusal])
        else:
            self.site.note(f"  refused: {outcome.refusal}")
            self.tally.false_alarms["apply refuses a valid change"] += 1

    def follow(self, new: Project, outcome: Outcome) -> None:
        """Judges the consents, and then gives the oracle and the readers what the user has confirmed."""
        oracle = self.oracle
        old = oracle.project
        self.judge_consents(new, outcome)
        tick = oracle.next_tick()
        if self.scenario.route == "apply" or not oracle.factors:
            oracle.factors = {0: new.aggregator_factor}
        oracle.factors[tick] = new.aggregator_factor
        oracle.project = new
        for name, definition in new.definitions.items():
            before = None if name in outcome.dropped else oracle.readings.get(name)
            if not definition.is_stored():
                oracle.readings.pop(name, None)
            elif before is None or name in outcome.computed:
                oracle.readings[name] = Reading(tick, history_since=tick, loaded=tick)
            elif definition.inputs() != old.definitions[name].inputs():
                # The query never read the records that its new source had already lost.
                oracle.readings[name] = replace(before, since=tick)
        for name in outcome.dropped:
            self.judge.forget(name)
            if name not in new.by_name:
                oracle.readings.pop(name, None)
        for name in (outcome.computed | outcome.dropped) - set(new.sources):
            self.judge.events[name].clear()
        self.judge.outdated = outcome.outdated
        for name, source in new.sources.items():
            if source.has_schema() and source.v_name != "v":
                self.judge.events[name].add(Cause.RENAMED_FIELD)
        self.follow_readers(old, outcome, tick)

    def judge_consents(self, new: Project, outcome: Outcome) -> None:
        project = self.oracle.project
        rebuilt = outcome.computed - outcome.dropped
        losers = self.oracle.losers(rebuilt, new)
        if unconfirmed := losers - set(project.downstream(outcome.accepted_losses)):
            raise Failure("a rebuild loses rows without a consent", min(unconfirmed), [])
        if outcome.accepted_losses & rebuilt:
            self.tally.covered["consent to a loss"] += 1
            if not losers:
                self.tally.false_alarms["a consent to a loss, although the same rows come back"] += 1
        aggregators = [name for name, definition in new.definitions.items() if definition.form == "script aggregator"]
        if outcome.has_accepted_errors and not rebuilt.intersection(new.downstream([*self.writers.with_bad_records, *aggregators])):
            self.tally.false_alarms["a consent to errors, although no record is bad"] += 1

    def follow_readers(self, old: Project, outcome: Outcome, tick: int) -> None:
        for (name, kind), reader in self.judge.readers.items():
            if name in outcome.accepted_repeats and name in outcome.computed and not reader.is_table:
                reader.begin_again()
            if kind == "Iceberg table" and name in outcome.accepted_losses:
                reader.since = tick
        if self.scenario.route == "apply":
            self.judge_queues(old, outcome)

    def judge_queues(self, old: Project, outcome: Outcome) -> None:
        """A worker repeats its job if it gets a row again only because the row has another column."""
        queues = [(reader, reader.repeats) for reader in self.judge.readers.values() if isinstance(reader, Queue)]
        for queue, repeats in queues:
            if queue.name not in outcome.accepted_repeats and old.shapes[queue.name].has_w != self.oracle.project.shapes[queue.name].has_w:
                self.judge.check_all()
                if queue.repeats > repeats:
                    raise Failure("its queue gets the old rows again without a consent", queue.name, [])
