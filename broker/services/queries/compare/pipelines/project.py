"""A project as data: its sources and definitions, the shape of their rows, and which combinations have one right result.

All relations have the columns `k`, `g` and `v`, so any definition can read any other one. Some also have `w`. A stream has its time in
`ms`, and a windowed table has the start of its window in `ws`.
"""

from collections.abc import Iterable
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Literal

Kind = Literal["stored", "insert", "view", "materialized", "refreshed"]
Form = Literal[
    "filter",
    "partition by",
    "union",
    "aggregate",
    "ordered aggregate",
    "script aggregator",
    "window",
    "top",
    "lookup",
    "as of",
    "current rows",
    "stream join",
    "key join",
    "foreign key join",
]
Format = Literal["JSON", "AVRO", "JSON_SR", "mirror"]
# How a table changes. Statements and mirrors give their records the present time, so only `records` has a history that a join can use.
Changes = Literal["records", "statements", "new keys"]
Reader = Literal["live query", "copy", "queue", "Iceberg table"]
Settings = tuple[tuple[str, object], ...]

LOOKUPS: tuple[Form, ...] = ("lookup", "as of")
WITH_TWO_INPUTS: tuple[Form, ...] = (*LOOKUPS, "union", "current rows", "stream join", "key join", "foreign key join")


class Invalid(Exception):
    """The broker does not support the project, or timing would decide its results."""


@dataclass(frozen=True)
class Source:
    name: str
    is_table: bool = False
    format: Format = "JSON"
    is_declared: bool = True
    changes: Changes = "records"
    has_key: bool = False
    has_w: bool = False
    # The name and the type of `v` in the schema or in the database. Only a mirror has NUMERIC.
    v_name: str = "v"
    v_type: str = "INT"
    partitions: int = 1
    settings: Settings = ()

    def has_schema(self) -> bool:
        return self.format in ("AVRO", "JSON_SR")

    def takes_statements(self) -> bool:
        """Whether SQL writes its rows, in the broker or in the database."""
        return self.is_table and (self.format == "mirror" or self.changes == "statements")


@dataclass(frozen=True)
class Definition:
    """Each form uses only some of the clauses. Expressions call the first input `a`."""

    name: str
    source: str
    other: str
    kind: Kind = "stored"
    form: Form = "filter"
    where: str = "TRUE"
    label: str = "a.g"
    value: str = "a.v"
    calls_script: bool = False
    has_w: bool = False
    groups: tuple[str, ...] = ("k",)
    aggregate: str = "SUM(a.v)"
    takes_latest: bool = True
    window: str = "TUMBLING (SIZE 30 SECONDS"
    is_final: bool = False
    # A final window always states one.
    states_grace: bool = True
    join: str = "JOIN"
    limit: int = 1
    format: Format = "JSON"
    settings: Settings = ()
    readers: tuple[Reader, ...] = ()
    # Otherwise a command turns the Iceberg table on.
    has_iceberg_in_files: bool = False

    def inputs(self) -> list[str]:
        return [self.source, self.other] if self.form in WITH_TWO_INPUTS else [self.source]

    def is_stored(self) -> bool:
        """Whether it is a persistent query, which keeps what it has read."""
        return self.kind in ("stored", "insert")

    def has_grace(self) -> bool:
        return self.states_grace or self.is_final

    def is_materialized(self) -> bool:
        return self.kind in ("materialized", "refreshed")


Node = Source | Definition


@dataclass(frozen=True)
class Shape:
    is_table: bool
    has_w: bool
    # Empty for a stream, and for a table whose key no later query can select.
    key: tuple[str, ...] = ()
    is_windowed: bool = False
    # A table whose rows never change, so that each record of a stream finds the same row at any time.
    is_fixed: bool = False
    # A stream in which the records of each `k` come from one partition of one source at a time.
    keeps_order: bool = False
    # A stream that has the echo of each write, which closes windows and outer joins.
    has_echo: bool = False

    def columns(self) -> list[str]:
        return ["k", "g", "v", *["w"] * self.has_w, *["ms"] * (not self.is_table), *["ws"] * self.is_windowed]


@dataclass(frozen=True)
class Project:
    # Each after its inputs.
    nodes: tuple[Node, ...]
    # The scripts multiply by these, so another factor is another version.
    function_factor: int = 2
    aggregator_factor: int = 1

    @cached_property
    def by_name(self) -> dict[str, Node]:
        return {node.name: node for node in self.nodes}

    @cached_property
    def sources(self) -> dict[str, Source]:
        return {node.name: node for node in self.nodes if isinstance(node, Source)}

    @cached_property
    def definitions(self) -> dict[str, Definition]:
        return {node.name: node for node in self.nodes if isinstance(node, Definition)}

    @cached_property
    def shapes(self) -> dict[str, Shape]:
        """Raises `Invalid`."""
        shapes: dict[str, Shape] = {}
        for node in self.nodes:
            shapes[node.name] = source_shape(node) if isinstance(node, Source) else self._definition_shape(node, shapes)
        return shapes

    def is_valid(self) -> bool:
        try:
            return bool(self.shapes)
        except Invalid:
            return False

    def with_node(self, node: Node) -> Project:
        return replace(self, nodes=tuple(node if own.name == node.name else own for own in self.nodes))

    def without(self, name: str) -> Project:
        removed = self.downstream([name])
        return replace(self, nodes=tuple(node for node in self.nodes if node.name not in removed))

    def downstream(self, names: Iterable[str]) -> list[str]:
        """These nodes and all that depend on them, in the order of the project."""
        found = set(names)
        for definition in self.definitions.values():
            if found.intersection(definition.inputs()):
                found.add(definition.name)
        return [name for name in self.by_name if name in found]

    def upstream(self, name: str) -> list[str]:
        """The node and all that it depends on, in the order of the project."""
        return [own for own in self.by_name if name in self.downstream([own])]

    def has_topic(self, name: str) -> bool:
        return name in self.sources or (name in self.definitions and self.definitions[name].kind != "view")

    def kind_of(self, definition: Definition) -> str:
        """For reports."""
        return {
            "stored": "CREATE TABLE AS" if self.shapes[definition.name].is_table else "CREATE STREAM AS",
            "insert": "INSERT … SELECT",
            "view": "plain view",
            "materialized": "materialized view",
            "refreshed": "materialized view with REFRESH",
        }[definition.kind]

    def _definition_shape(self, definition: Definition, shapes: dict[str, Shape]) -> Shape:
        require(all(name in shapes for name in definition.inputs()))
        other = self.sources.get(definition.other)
        has_history = other is not None and other.is_table and other.format == "JSON" and other.changes == "records"
        shape = query_shape(definition, shapes[definition.source], shapes[definition.inputs()[-1]], has_history)
        require(definition.kind != "insert" or not shape.is_table)
        if not definition.is_materialized():
            return shape
        # A materialized view takes the key of a join from no table.
        key = () if definition.form in WITH_TWO_INPUTS else shape.key
        # With REFRESH, a row may be stored after the record that needs it.
        return Shape(True, shape.has_w, key, shape.is_windowed, shape.is_fixed and definition.kind != "refreshed")


def source_shape(source: Source) -> Shape:
    is_mirror = source.format == "mirror"
    require(source.is_table or not is_mirror)
    require(source.is_declared or not source.is_table)
    require(source.v_type != "NUMERIC" or is_mirror)
    require(source.v_name == "v" or is_mirror or (source.has_schema() and source.is_declared and not source.is_table))
    if not source.is_table:
        return Shape(False, source.has_w, keeps_order=True, has_echo=True)
    require(source.changes != ("records" if is_mirror else "statements" if source.has_schema() else None))
    return Shape(True, source.has_w, ("k",), is_fixed=source.changes == "new keys" and not source.has_schema())


def query_shape(definition: Definition, first: Shape, second: Shape, second_has_history: bool) -> Shape:
    """A form with one input has it as `first` and as `second`."""
    has_w = definition.has_w or first.has_w or second.has_w
    is_outer = definition.join != "JOIN"
    keeps_right_rows = definition.join in ("RIGHT JOIN", "FULL JOIN")
    match definition.form:
        case "filter":
            require(bool(first.key) or not first.is_table)
            return replace(first, has_w=has_w)
        case "partition by":
            require(not first.is_table and definition.is_stored())
            return replace(first, has_w=has_w)
        case "union":
            require(not first.is_table and not second.is_table and definition.source != definition.other)
            return Shape(False, has_w, has_echo=first.has_echo and second.has_echo)
        case "aggregate" | "script aggregator":
            return Shape(True, definition.has_w, definition.groups)
        case "ordered aggregate":
            require(first.keeps_order)
            return Shape(True, definition.has_w, ("k",))
        case "window":
            require(not first.is_table and (not definition.is_final or (first.has_echo and definition.is_stored())))
            return Shape(True, definition.has_w, is_windowed=True)
        case "top":
            return Shape(True, False)
        case "lookup" | "as of":
            require(not first.is_table and (second.is_fixed or second_has_history) and not keeps_right_rows)
            return replace(first, has_w=has_w)
        case "current rows":
            require(not first.is_table and second.key == ("k",) and not keeps_right_rows)
            return Shape(True, has_w)
        case "stream join":
            require(not first.is_table and not second.is_table and (not is_outer or (first.has_echo and second.has_echo)))
            return Shape(False, has_w)
        case "key join":
            require(first.key == second.key == ("k",))
            return Shape(True, has_w, () if keeps_right_rows else ("k",))
        case "foreign key join":
            require(bool(first.key) and second.key == ("k",) and not keeps_right_rows)
            return Shape(True, has_w, first.key)


def require(condition: bool) -> None:
    if not condition:
        raise Invalid
