"""What a user writes for the queries of a fleet: SQL statements, JSON definitions and a script."""

from broker import Json
from pipelines.fleet.plan import Aggregation, Fleet, Join, Window

IDLE_MS = 1000
JOIN_SPAN_MS = 5000
# SQL passes the argument, and a JSON definition passes the record's value.
SCRIPT = """import { aggregator as made } from './levada/levada.js';

export const { module, aggregator } = made({
  zero: () => 0,
  add: (sum, { value }) => sum + (typeof value === 'number' ? value : (value.v ?? 0)) ** 2,
  merge: (sum, later) => sum + later,
  value: (sum) => sum,
});
"""
SCRIPT_FUNCTION = "CREATE AGGREGATE FUNCTION squares(BIGINT) RETURNS BIGINT AS MODULE 'squares'"
# Their rows wait for stream time, and they state no grace period.
STATEMENTS_WITHOUT_GRACE = [
    "CREATE TABLE refused AS SELECT k, COUNT(*) AS n FROM pings WINDOW TUMBLING (SIZE 1 MINUTE) GROUP BY k EMIT FINAL",
    (
        "CREATE STREAM refused AS SELECT window_start, COUNT(*) AS n "
        "FROM TUMBLE(TABLE pings, DESCRIPTOR(ROWTIME), INTERVAL '1' MINUTE) GROUP BY window_start, window_end"
    ),
    "CREATE STREAM refused AS SELECT k, LAG(v) OVER (PARTITION BY k ORDER BY ROWTIME) AS earlier FROM pings",
    "CREATE STREAM refused AS SELECT p.k, o.v FROM pings p LEFT JOIN orders o WITHIN 1 MINUTE ON o.k = p.k",
]
DEFINITION_WITHOUT_GRACE: Json = {
    "sources": [{"topic": "pings"}],
    "window": {"tumbling": {"size_ms": 60_000}},
    "aggregate": {"count": {}},
    "emit": "final",
    "sink": {"topic": "refused"},
}


def sources(fleet: Fleet) -> list[str]:
    time = "" if fleet.time_source == "timestamp" else ", TIMESTAMP='ms'"
    columns = f"(id INT, k INT, g STRING, v BIGINT, ms BIGINT) WITH (PARTITIONS={fleet.partitions}{time})"
    return [f"CREATE STREAM pings {columns}", f"CREATE STREAM orders {columns}", "CREATE TABLE drivers (k INT PRIMARY KEY, driver INT)"]


def late_topic(query: Aggregation) -> str | None:
    return f"{query.name}_late" if query.window and query.window.grace_ms is not None else None


def aggregation_statement(query: Aggregation) -> str:
    window = query.window
    properties = [f"LATE_TOPIC='{topic}'"] if (topic := late_topic(query)) else []
    if window and window.has_idle_timeout:
        properties.append(f"IDLE='{IDLE_MS} MILLISECONDS'")
    call = {"count": "COUNT(*)", "script": "squares(COALESCE(v, 0))"}.get(query.function, f"{query.function.upper()}(v)")
    clauses = [
        f"CREATE TABLE {query.name}",
        f"WITH ({', '.join(properties)})" if properties else "",
        f"AS SELECT {f'{query.group}, ' if query.group else ''}{call} AS result FROM pings",
        window_clause(window) if window else "",
        "" if query.excluded is None else f"WHERE v IS DISTINCT FROM {query.excluded}",
        f"GROUP BY {query.group}" if query.group else "",
        "EMIT FINAL" if window and window.is_final else "",
    ]
    return " ".join(filter(None, clauses))


def window_clause(window: Window) -> str:
    parts = [f"{'' if window.kind == 'session' else 'SIZE '}{window.size_ms} MILLISECONDS"]
    if window.kind == "hopping":
        parts.append(f"ADVANCE BY {window.size_ms // 2} MILLISECONDS")
    if window.grace_ms is not None:
        parts.append(f"GRACE PERIOD {window.grace_ms} MILLISECONDS")
    return f"WINDOW {window.kind.upper()} ({', '.join(parts)})"


def aggregation_definition(fleet: Fleet, query: Aggregation) -> Json:
    aggregates: dict[str, Json] = {"count": {"count": {}}, "script": {"module": "squares", "config": {}}}
    definition: Json = {
        "sources": [{"topic": "pings"}],
        "group_by": {"json": f"/{query.group}" if query.group else []},
        "aggregate": aggregates.get(query.function, {query.function: {"json": "/v"}}),
        "sink": {"topic": query.name},
    }
    if fleet.time_source != "timestamp":
        definition["timestamp"] = {"json": "/ms", "unit": "ms"}
    if query.excluded is not None:
        definition["steps"] = [{"filter": {"json": "/v", "not_equals": query.excluded}}]
    if topic := late_topic(query):
        definition["late"] = {"topic": topic}
    if window := query.window:
        fields = {{"sliding": "difference_ms", "session": "gap_ms"}.get(window.kind, "size_ms"): window.size_ms}
        if window.kind == "hopping":
            fields["advance_ms"] = window.size_ms // 2
        if window.grace_ms is not None:
            fields["grace_ms"] = window.grace_ms
        definition |= {"window": {window.kind: fields}, "emit": "final" if window.is_final else "changes"}
        if window.has_idle_timeout:
            definition["idle_ms"] = IDLE_MS
    return definition


def join_select(join: Join) -> str:
    if join.form == "stream join":
        return f"SELECT p.id, o.id AS partner FROM pings p JOIN orders o WITHIN {JOIN_SPAN_MS} MILLISECONDS ON o.k = p.k"
    as_of = " FOR SYSTEM_TIME AS OF p.ROWTIME" if join.form == "one-time AS OF" else ""
    return f"SELECT p.id, d.driver AS partner FROM pings p {'LEFT JOIN' if join.is_left else 'JOIN'} drivers d{as_of} ON d.k = p.k"


def join_statement(join: Join) -> str:
    """A plain view stands for a one-time query."""
    keywords = {"stored lookup": "STREAM", "stream join": "STREAM", "materialized plain join": "MATERIALIZED VIEW"}
    return f"CREATE {keywords.get(join.form, 'VIEW')} {join.name} AS {join_select(join)}"
