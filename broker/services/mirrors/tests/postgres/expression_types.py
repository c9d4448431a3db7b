"""The column types of the generated expressions, their values, and the mirrored tables that hold them.

Times have at most milliseconds. The database orders strings with the collation "C", and knows the case of all letters.
"""

from dataclasses import dataclass

from servers import Postgres

ROWS = 12
# The tables, and the percentage of the queries that read each. A single value that Levada cannot hold or compute gives a
# warning, which would hide a difference in all other rows. Such values therefore have tables of their own.
TABLES = {"usual": 85, "limits": 10, "beyond": 5}
# The types that nearly every schema has are drawn so many times as often as the others.
COMMON = 4


@dataclass(frozen=True)
class ColumnType:
    """Each table has the columns `<name>_a` and `<name>_b` of the type. A ` | ` separates values."""

    name: str
    sql: str
    family: str
    weight: int
    usual: str
    # The largest and the smallest values that Levada's type holds.
    limits: str = ""
    # Values that only PostgreSQL's type holds.
    beyond: str = ""
    # Spellings that occur only in literals.
    spellings: str = ""
    # For an array, the name of the type of its elements.
    element: str = ""

    def values(self, table: str) -> list[str]:
        own = {"usual": "", "limits": self.limits, "beyond": self.beyond}[table]
        return f"{own} | {self.usual}".split(" | ") if own else self.usual.split(" | ")

    def lacks_cast(self) -> bool:
        """Whether Levada refuses the name of the type."""
        return self.family in ("other", "range") or self.sql in ("numeric(36, 18)", "price", "price[]", "citext")

    def literals(self, table: str) -> list[str]:
        return self.values(table) + (self.spellings.split(" | ") if self.spellings else [])


UUIDS = ["a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11", "00000000-0000-0000-0000-000000000000", "f81d4fae-7dec-11d0-a765-00a0c91e6bf6"]
TIMESTAMPS = (
    "2026-01-31 12:00:00 | 2024-02-29 23:59:59.999 | 2026-03-29 02:30:00 | 2025-10-26 02:30:00.5 | 2021-01-03 00:00:00"
    " | 1969-12-31 23:59:58.25 | 2026-01-31 00:00:00 | 1999-12-31 08:05:09.007"
)
TIMESTAMP_LIMITS = "0001-01-01 00:00:00 | 9999-12-31 23:59:59.999 | 1582-10-10 12:00:00 | 1970-01-01 00:00:00"
TIMESTAMP_BEYOND = "infinity | -infinity | 0044-03-15 12:00:00 BC | 10000-01-01 00:00:00"
TIMESTAMP_SPELLINGS = "2026-01-31 | 2026-01-31T12:00:00Z | 2026-01-31 13:00+01 | 2026-01-31 12:00 | 2026-01-31 12:00:00.0001"
DOCUMENTS = (
    '{"a": 1, "b": {"c": [1, 2.5, "x"]}, "flag": true} | {"a": "1", "b": null, "flag": false} | {"b": "Text", "a": 2.50}'
    ' | [1, "a", null, [2], {"a": 1}] | {} | "ab" | 7 | true | {"a": "{\\"a\\": 1}", "A": 3, "0": "zero"}'
)
DOCUMENT_LIMITS = '{"a": 12345678901234567890123, "b": 1e-30} | {"a": 1, "a": 2} | "2026-01-31" | "7" | [] | {"a": "\\u00e9\\n"}'
DOCUMENT_SPELLINGS = '1 | false | "1" | {"a":1} | [1] | 2.5 | {"flag": true} | null'

TYPES = [
    ColumnType("flag", "boolean", "boolean", COMMON, "true | false", spellings="t | f | yes | off | 1 | TRUE"),
    ColumnType("small", "smallint", "integer", 1, "0 | 1 | -1 | 2 | 7 | -15 | 300", "32767 | -32768"),
    ColumnType("whole", "integer", "integer", COMMON, "0 | 1 | -1 | 2 | 3 | -7 | 12 | 65 | 1454", "2147483647 | -2147483648"),
    ColumnType(
        "big",
        "bigint",
        "integer",
        COMMON,
        "0 | 1 | -2 | 3 | 7 | 100 | -1455 | 5000000000",
        "9223372036854775807 | -9223372036854775808 | 9007199254740993 | 1234567890123456789",
    ),
    ColumnType(
        "amount", "numeric(9, 2)", "decimal", COMMON, "0 | 1 | 2.5 | -2.5 | 0.1 | 3.5 | -0.75 | 19.99 | 1454.05", "9999999.99 | -0.01"
    ),
    ColumnType(
        "exact",
        "numeric",
        "decimal",
        1,
        "0 | 1.0 | 2.50 | -1.5 | 0.125 | 7 | 1000.001",
        "999999999999999999.9999999999 | 0.0000000001",
        "NaN | 1e30 | 0.00000000004 | 0.333333333333333333",
    ),
    ColumnType("wide", "numeric(36, 18)", "decimal", 1, "0 | 1 | 2.5 | -0.125 | 12", "999999999999999999", "0.00000000004"),
    ColumnType("cost", "price", "decimal", 1, "0 | 1.5 | -2.5 | 19.99", "999.99"),
    ColumnType("single", "real", "float", 1, "0 | 1 | 0.1 | -2.5 | 0.5 | 19.99", "3.4e38 | 1e-37 | 16777216", "NaN | Infinity"),
    ColumnType(
        "ratio",
        "double precision",
        "float",
        COMMON,
        "0 | 1 | 0.1 | -2.5 | 0.5 | 2.5 | -0.75 | 2.675 | 1454.05",
        "1.7e308 | 1e-300 | -0 | 9007199254740992 | 1e15 | 0.30000000000000004",
        "NaN | Infinity | -Infinity",
        spellings="1e3 | .5 | 2. | 1.5E-2",
    ),
    ColumnType(
        "note",
        "text",
        "text",
        COMMON,
        "ab | Ab |  |  ab  | banana split | a,b,,c | 50%_off | Zoë | it's | b",
        "a\\b | line\nbreak\t | ÉCOLE straße | 😀é | \u00a0x\u00a0 | NULL | o'neil mc-x 2nd",
    ),
    ColumnType("label", "varchar(12)", "text", COMMON, "ab | B | ab  | a | 10 | 9 | na"),
    # Casts from `text` need values that another type accepts.
    ColumnType(
        "spelled",
        "text",
        "text",
        1,
        f'12 |  -7  | 2.5 | t | 2026-01-31 | 2026-01-31 12:00:00+01 | 12:30 | {{"a": 1}} | {{1,2}} | 1 day | {UUIDS[0].upper()}',
        "1e3 | yes | sad | \\x00ff | 20260131 | [1]",
    ),
    ColumnType("code", "char(5)", "text", 1, "ab | Ab |  | abcde | b"),
    ColumnType("email", "citext", "text", 1, "ab | AB | b | Zoë | a"),
    ColumnType("blob", "bytea", "bytes", 1, "\\x | \\x6162 | \\x00ff5c | \\x61 | \\x80", spellings="ab | a\\000"),
    ColumnType("raw", "json", "json", 1, DOCUMENTS, DOCUMENT_LIMITS, "null", DOCUMENT_SPELLINGS),
    ColumnType("doc", "jsonb", "json", COMMON, DOCUMENTS, DOCUMENT_LIMITS, "null", DOCUMENT_SPELLINGS),
    ColumnType(
        "day",
        "date",
        "date",
        COMMON,
        "2026-01-31 | 2024-02-29 | 2021-01-03 | 1969-12-31 | 2025-12-29 | 2026-03-29 | 2000-01-01",
        "0001-01-01 | 9999-12-31 | 1582-10-10 | 1970-01-01",
        "infinity | 0044-03-15 BC | 10000-01-01",
        "20260131 | 2026-1-31 | 2026-01-31 12:00",
    ),
    ColumnType("clock", "time", "time", 1, "00:00:00 | 12:00:00 | 08:05:09.007 | 23:30:00.5", "23:59:59.999", "24:00:00", "12:00 | 8:05"),
    ColumnType("seen", "timestamp", "timestamp", COMMON, TIMESTAMPS, TIMESTAMP_LIMITS, TIMESTAMP_BEYOND, TIMESTAMP_SPELLINGS),
    ColumnType("at", "timestamptz", "timestamp", COMMON, TIMESTAMPS, TIMESTAMP_LIMITS, TIMESTAMP_BEYOND, TIMESTAMP_SPELLINGS),
    ColumnType("at_ms", "timestamptz(3)", "timestamp", 1, TIMESTAMPS, TIMESTAMP_LIMITS, TIMESTAMP_BEYOND, TIMESTAMP_SPELLINGS),
    ColumnType(
        "took",
        "interval",
        "interval",
        1,
        "1 hour | 1 day | 24 hours | 1 month | 30 days | -90 minutes | 1 year 2 days 03:00:01.5 | 0 seconds",
        "1000 years | 1 mon -1 day | 0.001 seconds",
        spellings="01:00:00 | 1.5 days | 2 weeks | P1D | 1 day ago",
    ),
    ColumnType("uid", "uuid", "uuid", COMMON, " | ".join(UUIDS), spellings=f"{UUIDS[0].upper()} | {UUIDS[2].replace('-', '')}"),
    ColumnType("state", "mood", "enum", COMMON, "sad | ok | glad"),
    ColumnType(
        "sizes",
        "integer[]",
        "array",
        COMMON,
        "{1,2,3} | {} | {1} | {2,NULL} | {3,1,1} | {1,2}",
        "{2147483647,-2147483648} | {NULL}",
        "{{1,2},{3,4}} | [0:2]={1,2,3}",
        "{ 1, 2 }",
        element="whole",
    ),
    ColumnType("tags", "text[]", "array", COMMON, '{ab,b} | {} | {Ab} | {b,NULL} | {"a,b",""} | {ab}', '{"NULL","\\""}', element="note"),
    ColumnType("costs", "price[]", "array", 1, "{1.5} | {} | {0,19.99,NULL}", element="cost"),
    ColumnType("ats", "timestamptz[]", "array", 1, '{"2026-01-31 12:00:00+00"} | {} | {2021-01-03,NULL}', element="at"),
    ColumnType("states", "mood[]", "array", 1, "{sad,glad} | {} | {ok} | {glad,NULL}", element="state"),
    ColumnType("uids", "uuid[]", "array", 1, f"{{{UUIDS[0]}}} | {{}} | {{{UUIDS[1]},{UUIDS[2]}}}", element="uid"),
    ColumnType("address", "inet", "other", 1, "192.0.2.1 | 192.0.2.10/24 | 192.0.2.9 | 2001:db8::1", spellings="192.0.2.1/32"),
    ColumnType("days", "daterange", "range", 1, "[2026-01-01,2026-02-01) | empty | [2025-06-01,)", spellings="[2026-01-01,2026-01-31]"),
    ColumnType("span", "int4range", "range", 1, "[1,6) | [10,12) | [2,3) | empty", spellings="[1,5]"),
    ColumnType("period", "tstzrange", "range", 1, "[2026-01-31 12:00Z,) | [2021-01-03,2026-01-31) | empty"),
    ColumnType("zoned", "timetz", "other", 1, "12:00:00+02 | 10:00:00+00 | 11:00:00-05"),
    ColumnType("cash", "money", "other", 1, "12.5 | -3 | 1000 | 9"),
    ColumnType("bits", "bit(3)", "other", 1, "101 | 000 | 011"),
    ColumnType("words", "tsvector", "other", 1, "b a | a | a:1 c:2"),
    ColumnType("spot", "point", "other", 1, "(1,2) | (0.5,-1) | (1,3)"),
    ColumnType("frame", "box", "other", 1, "(1,1),(0,0) | (3,3),(2,2) | (2,2),(0,0)"),
    ColumnType("couple", "pair", "other", 1, '(1,"a b") | (10,b) | (9,) | (,)'),
]
TYPES_BY_NAME = {column_type.name: column_type for column_type in TYPES}


def quote(text: str) -> str:
    return "'" + text.replace("'", "''") + "'"


def create_tables(database: Postgres) -> None:
    """Creates, fills and publishes them in a new database. `team` divides the rows into groups, and `n` is a small number."""
    database.create_database("generated", "UTF8", ctype="C.UTF-8")
    statements = [
        "CREATE EXTENSION citext",
        "CREATE TYPE mood AS ENUM ('sad', 'ok', 'glad')",
        "CREATE DOMAIN price AS numeric(5, 2)",
        "CREATE TYPE pair AS (n int, name text)",
    ]
    columns = ", ".join(f"{column_type.name}_{side} {column_type.sql}" for column_type in TYPES for side in "ab")
    for table in TABLES:
        statements.append(f"CREATE TABLE {table} (id int PRIMARY KEY, team int, n int, {columns})")
        for row in range(ROWS):
            cells = ", ".join(cell for column_type in TYPES for cell in cells_of(column_type.values(table), row))
            statements.append(f"INSERT INTO {table} VALUES ({row}, {row * row % 5}, {row % 7 - 2}, {cells})")
    database.run(";\n".join([*statements, "CREATE PUBLICATION levada FOR ALL TABLES"]))


def cells_of(values: list[str], row: int) -> tuple[str, str]:
    """Each column is NULL in one row. The two values are equal in every third row."""
    first = quote(values[row % len(values)])
    second = quote(values[(row + row % 3) % len(values)])
    return "NULL" if row == ROWS - 1 else first, "NULL" if row == ROWS - 2 else second
