"""The SELECT of a definition, for both engines: `«one¦other»` has the text of Levada, and then that of DuckDB.

In DuckDB, the rows of a stream also have `n`, the model's tick at which they were written, and `is_late`.
"""

import re
from dataclasses import dataclass

from continuous import GRACE, rows_with_windows

from pipelines.project import Definition, Project, Source

# Each write has a period of its own. Its records are in the first 40 seconds, and their echo is half a period later.
PERIOD_MS = 360_000
PART_MS = 40_000
# The aggregator fails on this value.
POISON = -9999


@dataclass(frozen=True)
class Inputs:
    """What only DuckDB needs: the rows that a query sees, and the rules that depend on when the broker has read them."""

    first: str = ""
    second: str = ""
    # The condition under which the row `b` of a table is the one for the record `a`.
    is_valid_version: str = "TRUE"
    # The condition under which the record `a` counts in its window.
    is_in_time: str = "TRUE"
    aggregator_factor: str = "1"


def select(project: Project, definition: Definition, inputs: Inputs) -> str:
    text = Select(project, definition, inputs).text()
    for alias, name in zip("ab", definition.inputs()):
        if source := project.sources.get(name):
            for column, expression in typed_columns(source, alias).items():
                text = re.sub(rf"\b{alias}\.{column}\b", f"«{expression}¦{alias}.{column}»", text)
    return text


def typed_columns(source: Source, alias: str) -> dict[str, str]:
    """The columns that Levada cannot read by their usual names."""
    if source.format == "mirror":
        column = f"{alias}.{source.v_name}"
        return {"v": f"CAST(FLOOR({column}) AS BIGINT)" if source.v_type == "NUMERIC" else column}
    if source.is_declared or source.has_schema():
        return {}
    types = {"k": "INT", "g": "STRING", "v": source.v_type, "w": "INT", "ms": "BIGINT"}
    return {column: f"CAST({alias}.{column} AS {type})" for column, type in types.items()}


def is_no_echo(time: str) -> str:
    """The last echo still waits for stream time, so a query whose rows wait drops those of each echo."""
    return f"({time} + 60000) % {PERIOD_MS} < {PERIOD_MS // 2}"


class Select:
    def __init__(self, project: Project, definition: Definition, inputs: Inputs) -> None:
        self.project = project
        self.definition = definition
        self.inputs = inputs
        self.first = project.shapes[definition.source]
        self.second = project.shapes[definition.inputs()[-1]]
        self.has_w = project.shapes[definition.name].has_w
        self.a = f"«{definition.source}¦({inputs.first})» a"
        self.b = f"«{definition.other}¦({inputs.second})» b"
        self.where = f" WHERE {definition.where}"

    def text(self) -> str:
        definition = self.definition
        match definition.form:
            case "filter":
                return self.rows()
            case "partition by":
                return f"{self.rows()}« PARTITION BY {1 if definition.groups == ('k',) else 2}¦»"
            case "union":
                return f"{self.rows()} UNION ALL {self.columns('b.k', 'b.g', 'b.v', self.w('b'))}{self.clock('b')} FROM {self.b}"
            case "aggregate":
                return self.groups(definition.groups, definition.aggregate)
            case "ordered aggregate":
                name, duckdb_name = ("LATEST_BY_OFFSET", "arg_max") if definition.takes_latest else ("EARLIEST_BY_OFFSET", "arg_min")
                return self.groups(("k",), f"«{name}({definition.value})¦{duckdb_name}({definition.value}, a.n)»")
            case "script aggregator":
                value = f"COALESCE({definition.value}, {POISON})"
                aggregate = f"«weighted({value})¦SUM({value} * {self.inputs.aggregator_factor})»"
                return self.groups(definition.groups, aggregate, f"{value} <> {POISON}")
            case "window":
                return self.groups(definition.groups, definition.aggregate, self.inputs.is_in_time)
            case "top":
                partition = ", ".join(f"a.{column}" for column in definition.groups)
                rank = f"ROW_NUMBER() OVER (PARTITION BY {partition} ORDER BY a.v DESC, a.k, a.g)"
                return f"{self.columns('a.k', 'a.g', 'a.v', '')} FROM {self.a}{self.where} QUALIFY {rank} <= {definition.limit}"
            case "lookup" | "as of":
                clause = "« FOR SYSTEM_TIME AS OF a.ROWTIME¦»" * (definition.form == "as of")
                return self.join("a.k", self.clock("a"), f"{clause} ON b.k = a.k«¦ AND {self.inputs.is_valid_version}»")
            case "current rows":
                return self.join("a.k", "", "« FOR CURRENT ROWS¦» ON b.k = a.k")
            case "stream join":
                time = "GREATEST(a.ms, b.ms)"
                on = f"« WITHIN 20 SECONDS {GRACE}¦» ON b.k = a.k«¦ AND ABS(a.ms - b.ms) <= 20000»"
                clock = f", {time} AS ms«¦, GREATEST(a.n, b.n) AS n, FALSE AS is_late»"
                return f"{self.join('COALESCE(a.k, b.k)', clock, on)} AND {is_no_echo(time)}"
            case "key join" if definition.join in ("RIGHT JOIN", "FULL JOIN"):
                return self.join("COALESCE(a.k, b.k)", ", a.k AS left_k, b.k AS right_k", " ON b.k = a.k")
            case "key join":
                return self.join("a.k", "", " ON b.k = a.k")
            case "foreign key join":
                return self.join("a.k", "", " ON b.k = ABS(a.v) % 4 + 1")

    def rows(self) -> str:
        label = "a.g" if "g" in self.first.key else self.definition.label
        clock = "" if self.first.is_table else self.clock("a")
        return f"{self.columns('a.k', label, self.definition.value, self.w('a'))}{clock} FROM {self.a}{self.where}"

    def join(self, key: str, more: str, on: str) -> str:
        label = "a.g" if "g" in self.first.key else "b.g"
        columns = self.columns(key, label, f"({self.definition.value} + COALESCE(b.v, 0))", self.w("b" if self.second.has_w else "a"))
        return f"{columns}{more} FROM {self.a} {self.definition.join} {self.b}{on}{self.where}"

    def groups(self, columns: tuple[str, ...], aggregate: str, is_counted: str = "TRUE") -> str:
        definition = self.definition
        keys = {"k": "a.k", "g": "a.g"}
        k, g = (keys[column] if column in columns else f"MAX(a.{column})" for column in keys)
        shown = self.columns(k, g, aggregate, "COUNT(*)")
        groups = [keys[column] for column in columns]
        where = f"{self.where}«¦ AND {is_counted}»"
        by = f" GROUP BY {', '.join(groups)}"
        if definition.form != "window":
            return f"{shown} FROM {self.a}{where}{by}"
        levada = f"{self.a} WINDOW {definition.window}{f', {GRACE}' * definition.has_grace()}){where}{by}"
        rows = rows_with_windows(definition.window, f"(SELECT *, epoch_ms(ms) AS ts FROM {self.a}) a{where}", "a", "ts", groups)
        final = f" HAVING {is_no_echo('WINDOWSTART')}« EMIT FINAL¦»" * definition.is_final
        return f"{shown}, WINDOWSTART AS ws FROM «{levada}¦({rows}) a{by}, WINDOWSTART, WINDOWEND»{final}"

    def columns(self, k: str, g: str, v: str, w: str) -> str:
        if self.definition.calls_script and self.definition.form != "top":
            v = f"«scaled({v})¦({v} * {self.project.function_factor})»"
        return f"SELECT {k} AS k, {g} AS g, {v} AS v" + f", {w} AS w" * self.has_w

    def w(self, alias: str) -> str:
        return f"{alias}.w" if (self.first if alias == "a" else self.second).has_w else f"{alias}.k + 10"

    def clock(self, alias: str) -> str:
        return f", {alias}.ms AS ms«¦, {alias}.n AS n, {alias}.is_late AS is_late»"
