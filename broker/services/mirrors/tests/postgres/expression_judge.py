"""Runs a generated query in PostgreSQL and in Levada, and compares the results.

Two results are equal if they have the same rows, and the same order if the query has one. Values are compared in the form that
they have in Levada's responses, such as milliseconds for a timestamp. They must be identical, with these exceptions:

- Numbers are compared by value, so 2.50 equals 2.5. PostgreSQL's integer types allow no other difference.
- If either result has a floating-point type, 12 significant digits must agree, or 6 for PostgreSQL's `real`.
- Two decimals may be the same quotient, rounded at different places. Both must have 12 significant digits, and Levada's must
  have 6 after the point.
- A computed time may differ by less than a millisecond.
- An interval is its months and its milliseconds, with 24 hours to a day. Levada may give it as a struct, as milliseconds, or
  as PostgreSQL's text.
- The order of the fields of a JSON object does not count. A response has `null` both for NULL and for JSON's null.

Where PostgreSQL raises an error, it has no rows to compare with. A query that it rejects does not count at all. If it fails
only on some rows, as in a division by zero, both systems run the query on the other rows.
"""

import base64
import datetime as dt
import enum
import re
from dataclasses import dataclass
from decimal import Decimal
from typing import Any

import psycopg
from brokers import Mirror, Problem, parse
from expression_grammar import Generator, Node
from expression_types import ROWS
from psycopg.types import TypeInfo
from psycopg.types.string import TextLoader
from servers import Row

# How often a form gets other operands before the generator goes on to the next seed.
DRAWS_MAX = 60
# The errors by which Levada refuses a query. Any other error fails the test.
REFUSALS = {"sql-syntax", "invalid-sql", "sql-too-large"}
# The warnings that are about the query or its values. Any other warning fails the test, so that it cannot excuse a difference.
WARNINGS = {"advice", "null-value", "misread"}
# The errors of PostgreSQL that a value can cause.
ROW_ERRORS = (psycopg.DataError, psycopg.NotSupportedError, psycopg.errors.ProgramLimitExceeded)
INTERVAL = re.compile(r"(?:(\S+) years? ?)?(?:(\S+) mons? ?)?(?:(\S+) days? ?)?(?:([-+]?)(\d+):(\d+):([\d.]+))?")


class Outcome(enum.Enum):
    EQUAL = "equal without a warning"
    WARNED_EQUAL = "warned, and equal"
    WARNED_DIFFERENT = "warned, and different"
    REFUSED = "refused"
    DIFFERENT = "DIFFERENT WITHOUT A WARNING"


@dataclass
class Answer:
    types: list[str]
    rows: list[Row]


@dataclass
class Verdict:
    node: Node
    table: str
    sql: str
    outcome: Outcome
    # Levada's error or first warning, or else the first rows that differ.
    detail: str


class Judge:
    def __init__(self, mirror: Mirror) -> None:
        self.broker = mirror.broker
        self.connection = mirror.database.connect()
        self.connection.execute("SET TimeZone = 'UTC'; SET escape_string_warning = off")
        for name in ("mood", "price", "citext", "pair"):
            TypeInfo.fetch(self.connection, name).register(self.connection)
        # Python's own types lack values such as `infinity`.
        for info in self.connection.adapters.types:
            self.connection.adapters.register_loader(info.oid, TextLoader)

    def judge_seed(self, seed: str) -> Verdict | None:
        generator = Generator(seed)
        verdicts = (self.judge(generator.draw(), generator.table) for _ in range(DRAWS_MAX))
        return next((verdict for verdict in verdicts if verdict), None)

    def judge(self, node: Node, table: str) -> Verdict | None:
        """None if PostgreSQL has no result."""
        if not (runnable := self.run_on_valid_rows(node.query(), table)):
            return None
        sql, expected = runnable
        try:
            actual, warnings = self.run_in_levada(sql)
        except Problem as problem:
            assert problem.body["code"] in REFUSALS, (sql, problem.body)
            return Verdict(node, table, sql, Outcome.REFUSED, problem.body["detail"])
        difference = find_difference(expected, actual, is_ordered=sql.endswith("t.id"))
        if warnings:
            return Verdict(node, table, sql, Outcome.WARNED_DIFFERENT if difference else Outcome.WARNED_EQUAL, warnings[0])
        return Verdict(node, table, sql, Outcome.DIFFERENT if difference else Outcome.EQUAL, difference)

    def reduce(self, verdict: Verdict) -> Verdict:
        """The smallest subexpression that has the same outcome on its own."""
        for operand in verdict.node.operands:
            inner = self.judge(operand, verdict.table)
            if inner and inner.outcome == verdict.outcome:
                return self.reduce(inner)
        return verdict

    def run_on_valid_rows(self, query: str, table: str) -> tuple[str, Answer] | None:
        """Returns the text that PostgreSQL could run, and its result."""
        try:
            sql = query.replace("{rows}", table)
            return sql, self.run_in_postgres(sql)
        except ROW_ERRORS as error:
            # An error with a position is in a literal.
            if error.diag.statement_position:
                return None
        except psycopg.ProgrammingError:
            return None
        valid = [row for row in range(ROWS) if self._try_rows(query, table, [row])]
        runnable = self._try_rows(query, table, valid) if valid else None
        # If only the rows with NULL are left, the comparison would be too easy.
        return runnable if runnable and min(valid) < ROWS - 2 else None

    def run_in_postgres(self, sql: str) -> Answer:
        cursor = self.connection.execute(sql)
        types = [self.connection.adapters.types.get(column.type_code) for column in cursor.description or []]
        return Answer([info.name if info else "text" for info in types], cursor.fetchall())

    def run_in_levada(self, sql: str) -> tuple[Answer, list[str]]:
        lines = list(self.broker.lines(sql))
        [columns] = [line["columns"] for line in lines if line["type"] == "columns"]
        rows = [tuple(line["row"][column["name"]] for column in columns) for line in lines if line["type"] == "row"]
        warnings = [line for line in lines if line["type"] == "warning"]
        assert all(warning["code"] in WARNINGS for warning in warnings), (sql, warnings)
        return Answer([column["type"] for column in columns], rows), [warning["detail"] for warning in warnings]

    def _try_rows(self, query: str, table: str, rows: list[int]) -> tuple[str, Answer] | None:
        sql = query.replace("{rows}", f"(SELECT * FROM {table} WHERE id IN ({', '.join(map(str, rows))}))")
        try:
            return sql, self.run_in_postgres(sql)
        except ROW_ERRORS:
            return None


def find_difference(expected: Answer, actual: Answer, is_ordered: bool) -> str:
    """Describes the rows that only one side has. Empty if the results are equal."""
    if len(expected.types) != len(actual.types):
        return f"PostgreSQL has the columns {expected.types}, and Levada {actual.types}"
    missing, extra = [], list(actual.rows)
    for row in expected.rows:
        candidates = extra[:1] if is_ordered else extra
        equal = (index for index, other in enumerate(candidates) if all(map(is_equal, row, other, expected.types, actual.types)))
        if (index := next(equal, None)) is None:
            missing.append(row)
        else:
            del extra[index]
    if not missing and not extra:
        return ""
    if not is_ordered:
        missing.sort(key=lambda row: str(row[0]))
        extra.sort(key=lambda row: str(row[0]))
    return f"PostgreSQL ({expected.types[-1]}) has {missing[:3]}, and Levada ({actual.types[-1]}) has {extra[:3]}"


def is_equal(text: Any, value: Any, database_type: str, sql_type: str) -> bool:
    """Compares PostgreSQL's text of a value, or the list of an array's texts, with a value of Levada."""
    if text is None:
        return value is None
    if isinstance(text, list):
        is_as_long = isinstance(value, list) and len(text) == len(value)
        return is_as_long and all(is_equal(one, other, database_type, sql_type) for one, other in zip(text, value, strict=True))
    match database_type:
        case "bool":
            return value is (text == "t")
        case "int2" | "int4" | "int8":
            return is_number(value) and value == int(text)
        case "float4" | "float8" | "numeric" | "price":
            return is_number(value) and is_same_number(Decimal(text), Decimal(value), database_type, sql_type)
        case "json" | "jsonb":
            return is_same_json(parse(text), value)
        case "bytea":
            return bool(value == base64.b64encode(bytes.fromhex(text[2:])).decode())
        case "date":
            return is_number(value) and value == days_of(text)
        case "timestamp" | "timestamptz":
            return is_same_time(milliseconds_of(text), value)
        case "time":
            return is_same_time(parse_interval(text)[1], value)
        # From version 17 on, an interval can be infinite.
        case "interval" if text.endswith("infinity"):
            return bool(value == text)
        case "interval":
            months, milliseconds = parse_interval(text)
            if isinstance(value, dict):
                return value["months"] == months and is_same_time(milliseconds, value["milliseconds"])
            return value == text or (months == 0 and is_same_time(milliseconds, value))
    return bool(value == text)


def is_number(value: Any) -> bool:
    return isinstance(value, int | Decimal) and not isinstance(value, bool)


def is_same_number(expected: Decimal, actual: Decimal, database_type: str, sql_type: str) -> bool:
    if not expected.is_finite():
        return False
    error = abs(expected - actual)
    if database_type.startswith("float") or "DOUBLE" in sql_type:
        return error <= abs(expected).scaleb(-6 if database_type == "float4" else -12)
    one, other = expected.as_tuple(), actual.as_tuple()
    is_long = min(len(one.digits), len(other.digits)) >= 12 and int(other.exponent) <= -6
    return error == 0 or (is_long and error <= Decimal("0.5").scaleb(max(int(one.exponent), int(other.exponent))))


def is_same_json(expected: Any, actual: Any) -> bool:
    """Python alone would take `true` for 1."""
    if isinstance(expected, dict) and isinstance(actual, dict):
        return expected.keys() == actual.keys() and all(is_same_json(expected[name], actual[name]) for name in expected)
    if isinstance(expected, list) and isinstance(actual, list):
        return len(expected) == len(actual) and all(map(is_same_json, expected, actual))
    return is_number(expected) == is_number(actual) and bool(expected == actual)


def is_same_time(milliseconds: Decimal | None, value: Any) -> bool:
    return milliseconds is not None and is_number(value) and bool(abs(milliseconds - value) < 1)


def days_of(text: str) -> int | None:
    """None for `infinity`. The calendar repeats every 400 years, which brings any year into Python's range."""
    if not (parts := re.fullmatch(r"(\d+)-(\d+)-(\d+)( BC)?", text)):
        return None
    cycles, year = divmod(1 - int(parts[1]) if parts[4] else int(parts[1]), 400)
    return (dt.date(2000 + year, int(parts[2]), int(parts[3])) - dt.date(1970, 1, 1)).days + (cycles - 5) * 146_097


def milliseconds_of(text: str) -> Decimal | None:
    """Of a timestamp in UTC. None for `infinity`."""
    if not (parts := re.fullmatch(r"(\S+) ([\d:.]+)(?:\+00)?( BC|)", text)):
        return None
    return (days_of(parts[1] + parts[3]) or 0) * 86_400_000 + parse_interval(parts[2])[1]


def parse_interval(text: str) -> tuple[int, Decimal]:
    """Returns its months and its milliseconds."""
    parts = INTERVAL.fullmatch(text)
    assert parts, text
    years, months, days, sign, hours, minutes, seconds = (part or "0" for part in parts.groups())
    clock = (int(hours) * 3600 + int(minutes) * 60 + Decimal(seconds)) * 1000
    return int(years) * 12 + int(months), int(days) * 86_400_000 + (-clock if sign == "-" else clock)
