"""Draws the project and the steps of a seed.

Each seed uses only a few of the forms and events, so that those few meet each other in many ways. That is known as swarm testing.
"""

from collections.abc import Callable
from dataclasses import fields, replace
from functools import partial
from typing import get_args

from continuous import SLIDING, WINDOWS
from data import CITIES
from expressions import Column, Dice, Expressions

from pipelines import files
from pipelines.project import LOOKUPS, Changes, Definition, Form, Format, Kind, Node, Project, Reader, Settings, Source
from pipelines.queries import PART_MS
from pipelines.steps import Age, Edit, Flaw, Item, Kill, Pause, Rebuild, Redrive, Remove, Revert, Route, Scenario, Statement, Step, Write

EVENTS = 6
ATTEMPTS = 60
FIRST_KEYS = 3
SETTINGS: Settings = (("compression.type", "lz4"), ("max.message.bytes", 20_000_000), ("segment.ms", 3_600_000), ("retention.ms", -1))
KINDS: list[Kind] = ["stored", "stored", "stored", "stored", "stored", "insert", "view", "materialized", "materialized", "refreshed"]
FORMS: list[Form] = [*get_args(Form), "ordered aggregate", "ordered aggregate", "window", "window", "lookup", "lookup", "as of"]
LOOKED_UP_CHANGES: list[Changes] = ["records", "new keys", "new keys"]
OTHER_CHANGES: list[Changes] = ["records", "statements"]
OTHER_EVENTS = ["edit of a source", "new columns", "partitions", "removal", "pause", "statement", "redrive", "kill", "rebuild"]
# The fields of a definition that change more than its values. A mutation takes these more often.
DEEP_FIELDS = ["source", "source", "source", "other", "groups", "groups", "groups", "has_w", "has_w", "label", "value"]


class Generator:
    def __init__(self, seed: int, has_database: bool, defers_rebuilds: bool) -> None:
        self.dice = Dice(f"pipeline {seed}")
        self.has_database = has_database
        self.defers_rebuilds = defers_rebuilds
        self.expressions = Expressions(self.dice, [Column("a.k", "int"), Column("a.g", "text"), Column("a.v", "int")])
        self.forms: list[Form] = ["filter", "aggregate", *self.dice.some(FORMS, 2, 4)]
        self.has_functions = self.dice.chance(0.15)
        self.events = ["edit", "edit", "edit", "ageing", "script", *self.dice.some(OTHER_EVENTS, 3, 4)]
        self.project = Project(())
        self.last_key = FIRST_KEYS - 1
        self.late_records = 0

    def scenario(self) -> Scenario:
        dice = self.dice
        routes: list[Route] = ["apply", "apply", "apply", "SQL", "SQL"]
        route = dice.pick(routes)
        for number, is_table in enumerate([False, True, dice.chance(0.4)][: dice.pick([2, 3, 3])], 1):
            self.add(partial(self.source, f"s{number}", is_table))
        count = dice.random.randint(3, 6)
        while (missing := count - len(self.project.definitions)) > 0:
            self.add_definition(may_add_two=missing > 1)
        first = self.project
        steps: list[Step] = [self.write()]
        for _ in range(EVENTS):
            steps += self.event(route)
            if dice.chance(0.4):
                steps.append(self.write())
        if not isinstance(steps[-1], Write):
            steps.append(self.write())
        if not self.has_database:
            return without_mirrors(Scenario(first, route, tuple(steps)))
        return Scenario(first, route, tuple(steps))

    def add(self, draw: Callable[[], Node]) -> bool:
        for _ in range(ATTEMPTS):
            project = replace(self.project, nodes=(*self.project.nodes, draw()))
            if project.is_valid():
                self.project = project
                return True
        return False

    def add_definition(self, may_add_two: bool) -> None:
        """The form comes first, because otherwise the forms with few conditions would be the most common by far.

        A new filter often stands before an input, so that such forms also meet each kind of definition as their input.
        """
        before = self.project
        name, next_name = (f"d{len(before.definitions) + step}" for step in (1, 2))
        if not self.add(partial(self.definition, name, self.dice.pick(self.forms))):
            return
        added = self.project.definitions[name]
        if may_add_two and added.form != "filter" and self.dice.chance(0.6):
            field = "other" if len(added.inputs()) == 2 and self.dice.chance(0.8) else "source"
            between = replace(self.definition(name, "filter"), source=getattr(added, field))
            reader = replace(added, name=next_name, other=name) if field == "other" else replace(added, name=next_name, source=name)
            longer = replace(before, nodes=(*before.nodes, between, reader))
            self.project = longer if longer.is_valid() else self.project

    def source(self, name: str, is_table: bool) -> Source:
        dice = self.dice
        formats: list[Format] = ["JSON", "JSON", "JSON", "JSON", "AVRO", "JSON_SR", "mirror", "mirror"]
        format = dice.pick(formats)
        return Source(
            name,
            is_table,
            format,
            is_declared=dice.chance(0.7),
            changes=dice.pick(LOOKED_UP_CHANGES if set(LOOKUPS).intersection(self.forms) else OTHER_CHANGES),
            has_key=dice.chance(0.5),
            has_w=dice.chance(0.25),
            v_type=dice.pick(["INT", "INT", "BIGINT", "NUMERIC"]),
            partitions=dice.pick([1, 1, 2, 3]),
            settings=self.settings(),
        )

    def definition(self, name: str, form: Form | None = None) -> Definition:
        dice = self.dice
        names = list(self.project.by_name)
        earlier = names[: names.index(name)] if name in names else names
        # Later nodes are more likely, so that there are long chains.
        source, other = dice.random.choices(earlier, range(2, len(earlier) + 2), k=2)
        readers: list[Reader] = [reader for reader in get_args(Reader) if dice.chance(0.3)]
        return Definition(
            name,
            source,
            other,
            kind=dice.pick(KINDS),
            form=dice.pick([form] if form else self.forms),
            where=self.expression("TRUE", lambda: f"({self.expressions.condition()} OR a.v % 3 <> {dice.pick([0, 1, 2])})"),
            label=self.expression("a.g", lambda: self.expressions.value("text")),
            value=self.expression("a.v", lambda: f"(a.v + {self.expressions.value('int')})"),
            calls_script=self.has_functions and dice.chance(0.3),
            has_w=dice.chance(0.25),
            groups=dice.pick([("k",), ("k",), ("g",), ("k", "g")]),
            aggregate=self.expression("SUM(a.v)", lambda: self.expressions.aggregate("int")),
            takes_latest=dice.chance(0.8),
            window=dice.pick([*WINDOWS, SLIDING]),
            is_final=dice.chance(0.4),
            states_grace=dice.chance(0.5),
            join=dice.pick(["JOIN", "JOIN", "LEFT JOIN", "LEFT JOIN", "RIGHT JOIN", "FULL JOIN"]),
            limit=dice.pick([1, 2]),
            format="AVRO" if dice.chance(0.12) else "JSON",
            settings=self.settings(),
            readers=tuple(readers),
            has_iceberg_in_files=dice.chance(0.5),
        )

    def expression(self, plain: str, draw: Callable[[], str]) -> str:
        """It does not read the clock, for which each reader would get a warning."""
        text = draw() if self.dice.chance(0.5) else plain
        return plain if "CURRENT_" in text else text

    def settings(self) -> Settings:
        return tuple(self.dice.some(SETTINGS, 1, 2)) if self.dice.chance(0.4) else ()

    def event(self, route: Route) -> list[Step]:
        """Draws again if an event does not fit the project."""
        while True:
            if steps := self.steps_of(self.dice.pick(self.events), route):
                return steps

    def steps_of(self, event: str, route: Route) -> list[Step]:
        dice = self.dice
        project = self.project
        # A node with many dependents is more likely.
        likely = [node for node in project.nodes for _ in range(len(project.downstream([node.name])) ** 2)]
        definition = dice.pick([node for node in likely if isinstance(node, Definition)])
        source = dice.pick([node for node in likely if isinstance(node, Source)])
        match event:
            case "edit":
                names = [field.name for field in fields(definition) if field.name not in ("name", "readers")]
                steps = self.disturbance(definition, route) if dice.chance(0.4) else []
                attempts = (self.mutation(dice.pick(names + DEEP_FIELDS), partial(self.definition, definition.name), route) for _ in names)
                return steps + next(filter(None, attempts), [])
            case "edit of a source":
                names = ["has_key", "has_w", "v_type", "settings"]
                return self.mutation(dice.pick(names), partial(self.source, source.name, source.is_table), route)
            case "new columns" if source.format != "JSON":
                renamed = replace(source, v_name="amount" if source.v_name == "v" else "v")
                field = dice.pick(["has_w", "v_type", "v_name"])
                return self.mutation(field, lambda: renamed if field == "v_name" else self.source(source.name, source.is_table), route)
            case "partitions" if not source.is_table:
                return self.more_partitions(source, route)
            case "script":
                field = dice.pick(["function_factor", "aggregator_factor"])
                return self.edit(Edit("", field, getattr(project, field) + 1), route)
            case "removal" if project.without(definition.name).definitions:
                return [Remove(definition.name), self.write(), Revert()]
            case "rebuild" if definition.is_stored():
                return [Rebuild(definition.name)]
            case "ageing":
                return [self.ageing(list(project.by_name))]
            case "pause" if definition.kind != "view":
                earlier = project.upstream(definition.name)[:-1]
                ageing = [self.ageing(earlier) for _ in range(dice.pick([0, 1, 1]))]
                return [Pause(definition.name, (self.write(), *self.statement(), *ageing, *[Kill()] * dice.chance(0.2)))]
            case "statement":
                return self.statement()
            case "redrive" if source.has_schema() and not source.has_w:
                refusal = self.write(refused_by=source)
                return [refusal, self.write(), *self.edit(Edit(source.name, "has_w", True), route, may_revert=False), Redrive()]
            case "kill":
                return [Kill()]
        return []

    def disturbance(self, definition: Definition, route: Route) -> list[Step]:
        """A change is most dangerous after the inputs have aged or grown."""
        earlier = self.project.upstream(definition.name)
        source = self.project.sources[self.dice.pick([name for name in earlier if name in self.project.sources])]
        if source.is_table or self.dice.chance(0.6):
            return [self.ageing(earlier)]
        return [*self.more_partitions(source, route), self.write()]

    def more_partitions(self, source: Source, route: Route) -> list[Step]:
        """A revert would retire partitions, which loses their records."""
        return self.edit(Edit(source.name, "partitions", source.partitions + self.dice.pick([1, 2])), route, may_revert=False)

    def mutation(self, field: str, draw: Callable[[], Node], route: Route) -> list[Step]:
        """Takes the field from a new draw of the node."""
        for _ in range(ATTEMPTS // 6):
            node = draw()
            if steps := self.edit(Edit(node.name, field, getattr(node, field)), route):
                return steps
        return []

    def edit(self, edit: Edit, route: Route, may_revert: bool = True) -> list[Step]:
        old = self.project
        new = edit.applied_to(old)
        if not new.is_valid() or (files.folder(new) == files.folder(old) and not is_migration(old, edit)):
            return []
        if not can_change(old, new, route):
            return []
        if may_revert and can_change(new, old, route) and self.dice.chance(0.2):
            return [edit, *([self.write()] if self.dice.chance(0.5) else []), Revert()]
        self.project = new
        if route == "SQL" and edit.name in new.definitions and self.defers_rebuilds and self.dice.chance(0.35):
            return [replace(edit, rebuilds=False), *([self.write()] if self.dice.chance(0.5) else []), Rebuild(edit.name)]
        return [edit]

    def ageing(self, names: list[str]) -> Age:
        """A topic is more likely if somebody may still need its removed records."""
        project = self.project
        looked_up = [definition.other for definition in project.definitions.values() if definition.form in LOOKUPS]
        archived = [name for name, definition in project.definitions.items() if "Iceberg table" in definition.readers]
        read = [name for definition in project.definitions.values() for name in definition.inputs() if name in project.sources]
        likely = [*names, *(name for name in [*read, *read, *looked_up, *looked_up, *archived] if name in names)]
        return Age(self.dice.pick([name for name in likely if project.has_topic(name)]), self.dice.chance(0.7))

    def statement(self) -> list[Step]:
        tables = [source.name for source in self.project.sources.values() if source.is_table and source.changes == "statements"]
        where = self.dice.pick(["k = 1", "k IN (2, 3)", "k % 2 = 0", f"g = '{CITIES[0]}'", "k > 2"])
        return [Statement(self.dice.pick(tables), where, self.dice.pick([None, 3]))] if tables else []

    def write(self, refused_by: Source | None = None) -> Write:
        """Each write brings a new key, which all tables get before a stream has it."""
        dice = self.dice
        is_first = self.last_key < FIRST_KEYS
        self.last_key += 1
        keys = list(range(1, self.last_key + 1))
        items = []
        for source in self.project.sources.values():
            if source.is_table:
                items += [self.item(source, k) for k in (keys if is_first else keys[-1:])]
                if source.changes != "new keys" and not is_first:
                    items += [self.item(source, k, "tombstone" if dice.chance(0.35) else "none") for k in dice.some(keys[:-1], 2, 2)]
            else:
                part = [self.item(source, k) for k in [keys[-1], *dice.random.choices(keys[:FIRST_KEYS] + keys, k=4)]]
                items += sorted(part, key=lambda item: item.delay_ms)
                if source.format == "JSON" and dice.chance(0.06):
                    items.append(replace(items[-1], flaw="unreadable"))
            is_late = not source.is_table and dice.chance(0.06)
            if source == refused_by or (is_late and self.late_records < 2):
                self.late_records += 1
                items.append(replace(items[-1], flaw="refused" if source == refused_by else "late"))
        return Write(tuple(items), kills_broker=dice.chance(0.06))

    def item(self, source: Source, k: int, flaw: Flaw = "none") -> Item:
        dice = self.dice
        if flaw == "none" and source.format == "JSON" and not source.takes_statements() and dice.chance(0.02):
            flaw = "bad value"
        g = None if dice.chance(0.08) else dice.pick(CITIES[:3])
        v = None if dice.chance(0.08) else dice.random.randint(1, 30)
        return Item(source.name, k, g, v, dice.random.randint(1, 9), dice.random.randrange(0, PART_MS, 1000), flaw)


def is_migration(project: Project, edit: Edit) -> bool:
    source = project.sources.get(edit.name)
    is_column = edit.field in ("has_w", "v_name", "v_type")
    return source is not None and source.format == "mirror" and is_column and getattr(source, edit.field) != edit.value


def can_change(old: Project, new: Project, route: Route) -> bool:
    # Between a migration and the change of its queries, a view would show the fractions of a new NUMERIC column.
    if any(source.v_type == "NUMERIC" != old.sources[name].v_type for name, source in new.sources.items()):
        return False
    # `levada apply` does not turn one kind of topic into another.
    kinds = [(files.keyword(old, node), files.keyword(new, new.by_name[node.name])) for node in old.nodes]
    return route == "SQL" or all(before in ("VIEW", after) for before, after in kinds)


def without_mirrors(scenario: Scenario) -> Scenario:
    """Ordinary tables take the place of mirrored ones, so a seed has the same definitions and writes without PostgreSQL."""
    project = scenario.project
    for source in project.sources.values():
        if source.format == "mirror":
            project = project.with_node(replace(source, format="JSON", v_type=source.v_type.replace("NUMERIC", "INT")))
    return replace(scenario, project=project)
