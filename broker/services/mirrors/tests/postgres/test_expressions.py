"""A generated query over mirrored tables gives PostgreSQL's rows, or is refused, or warns.

The short form always runs the same queries. With LEVADA_SOAK, the test runs 20,000 from LEVADA_FIRST_SEED, or else from a
random seed. It prints the seed, and LEVADA_FIRST_SEED replays it.
"""

import itertools
import os
import re
import secrets
from collections import Counter
from decimal import Decimal

import pytest
import test_types
from brokers import Broker, Mirror, Problem
from conftest import SOAK
from expression_grammar import AGGREGATE_FORMS, CLAUSE_FORMS, FIRST_VERSIONS, SCALAR_FORMS, WINDOW_FORMS, WORDS, Generator, Node
from expression_judge import Answer, Judge, Outcome, Verdict, find_difference
from expression_types import TYPES, create_tables

QUERIES = 20_000 if SOAK else 200
EQUAL_SHARE_MIN = 0.8
FORMS = SCALAR_FORMS + AGGREGATE_FORMS + WINDOW_FORMS + CLAUSE_FORMS

# PostgreSQL converts the types of one family into each other.
FAMILIES = [
    ["small", "whole", "big", "amount", "exact", "wide", "single", "ratio"],
    ["day", "seen", "at", "at_ms"],
    ["note", "label", "code", "email"],
]
# `x` and `z` have one type, and `y` has another.
MIXED_FORMS = [
    "t.{x} = t.{y}",
    "t.{x} < t.{y}",
    "t.{x} - t.{y}",
    "t.{x} IN (t.{y}, t.{z})",
    "t.{y} IN (t.{x}, t.{z})",
    "t.{x} BETWEEN t.{z} AND t.{y}",
    "t.{x} IS DISTINCT FROM t.{y}",
    "(t.{x}, 1) <= (t.{y}, 1)",
    "CASE t.{x} WHEN t.{y} THEN 1 END",
    "greatest(t.{x}, t.{y}) = t.{z}",
    "to_json(coalesce(t.{x}, t.{y}))",
    "nullif(t.{x}, t.{y})::text",
    "nullif(t.{x}, t.{y}) = '2026-01-31 13:00+01'",
    "nullif(t.{x}, t.{y}) AT TIME ZONE 'Europe/Berlin'",
    "ARRAY[t.{x}] = ARRAY[t.{y}]",
    "t.{x} = ANY(ARRAY[t.{y}] || t.{y})",
    "t.{x} IN (SELECT o.{y} FROM limits o)",
    "EXISTS (SELECT 1 FROM limits o WHERE o.{y} = t.{x})",
]


def test_a_generated_query_gives_the_same_rows_a_warning_or_an_error(mirror: Mirror) -> None:
    create_tables(mirror.database)
    mirror.set()
    mirror.wait_for("following")
    judge = Judge(mirror)
    seed = os.environ.get("LEVADA_FIRST_SEED") or (secrets.randbelow(10**9) if SOAK else 0)
    print(f"LEVADA_FIRST_SEED={seed}")
    verdicts = (judge.judge_seed(f"{seed}/{number}") for number in itertools.count())
    outcomes: Counter[Outcome] = Counter()
    differences: dict[str, Verdict] = {}
    for verdict in itertools.islice(filter(None, verdicts), QUERIES):
        outcomes[verdict.outcome] += 1
        if verdict.outcome == Outcome.DIFFERENT:
            smallest = judge.reduce(verdict)
            differences.setdefault(smallest.node.shape, smallest)
    for outcome in Outcome:
        print(f"{outcome.value}: {outcomes[outcome]} ({outcomes[outcome] / QUERIES:.1%})")
    assert not differences, "\n".join(f"{verdict.sql}\n    {verdict.detail}" for verdict in differences.values())
    # A few hundred queries are too few to measure the share.
    if SOAK:
        assert outcomes[Outcome.EQUAL] >= EQUAL_SHARE_MIN * QUERIES

    # The comparison can fail: only the judge's session sees this table, which hides the mirrored one.
    judge.connection.execute("CREATE TEMPORARY TABLE usual AS TABLE public.usual; UPDATE usual SET whole_b = 9 WHERE id = 3")
    changed = Node("t.whole_b", "")
    total = judge.judge(Node("t.whole_a + t.whole_b", "", operands=(Node("t.whole_a", ""), changed)), "usual")
    assert total and total.outcome == Outcome.DIFFERENT and judge.reduce(total).node == changed


@pytest.mark.slow
def test_each_extreme_value_meets_each_value_of_a_related_type(mirror: Mirror) -> None:
    """In the generator's tables, a value shares its row with only one value of each other type."""
    create_tables(mirror.database)
    columns = ", ".join(f"a.{name}_a, b.{name}_b" for name in itertools.chain(*FAMILIES))
    mirror.database.run(f"CREATE TABLE pairs AS SELECT a.id * 100 + b.id AS id, {columns} FROM limits a, limits b")
    mirror.database.run("ALTER TABLE pairs ADD PRIMARY KEY (id)")
    mirror.set()
    mirror.wait_for("following")
    judge = Judge(mirror)
    pairs = [pair for family in FAMILIES for pair in itertools.product(family, family)]
    expressions = [form.format(x=f"{one}_a", y=f"{other}_b", z=f"{one}_b") for one, other in pairs for form in MIXED_FORMS]
    verdicts = [verdict for expression in expressions if (verdict := judge.judge(Node(expression, ""), "pairs"))]
    assert [verdict.sql for verdict in verdicts if verdict.outcome == Outcome.DIFFERENT] == []
    assert sum(verdict.outcome == Outcome.EQUAL for verdict in verdicts) > len(expressions) / 2


def test_reading_an_inner_array_warns(mirror: Mirror) -> None:
    """Both an array with several dimensions and an array of a domain over arrays are mirrored as arrays of arrays."""
    create_tables(mirror.database)
    mirror.database.run("""CREATE DOMAIN vector AS int[];
        CREATE TABLE grids (id int PRIMARY KEY, line int[], ids uuid[], grid int[][], spots point[], spot_grid point[][],
            vectors vector[]);
        INSERT INTO grids VALUES (1, '{1,2}', ARRAY[gen_random_uuid()], '{{1,2},{3,4}}', ARRAY[point(1, 2)],
            ARRAY[ARRAY[point(3, 4)]], ARRAY['{1,2}'::vector, '{3,4}'::vector])""")
    mirror.set()
    mirror.wait_for("following")
    judge = Judge(mirror)
    inner_arrays = "it gives whole inner arrays"
    for sql, expected_warning in [
        ("SELECT (array_agg(line))[1] AS v FROM grids", inner_arrays),
        ("SELECT (array_agg(ids))[1] AS v FROM grids", inner_arrays),
        ("SELECT grid[1] AS v FROM grids", inner_arrays),
        ("SELECT grid[id] AS v FROM grids", "grid[id] is not known"),
        ("SELECT (spot_grid || spots)[1] AS v FROM grids", "spot_grid has the type point"),
        ("SELECT cardinality(vectors) AS v FROM grids", "it counts the elements of inner arrays"),
        ("SELECT (grid::bigint[][])[1] AS v FROM grids", "is not known to give PostgreSQL's result"),
        ("SELECT (coalesce(grid, '{}'))[1] AS v FROM grids", inner_arrays),
        ("SELECT (coalesce(grid, NULL::int[][]))[1] AS v FROM grids", inner_arrays),
        ("SELECT v FROM grids CROSS JOIN unnest(grid) AS u(v)", inner_arrays),
        ("SELECT array_agg(line) AS v FROM grids", None),
        ("SELECT coalesce(array_agg(line), '{}') AS v FROM grids", None),
        ("SELECT grid || grid AS v FROM grids", None),
        ("SELECT array_length(vectors, 1) AS v FROM grids", None),
        ("SELECT cardinality(line) AS v FROM grids", None),
        ("SELECT line[1] AS v FROM grids", None),
        ("SELECT spots[1] AS v FROM grids", None),
        ("SELECT v FROM grids CROSS JOIN unnest(line) AS u(v)", None),
    ]:
        actual, warnings = judge.run_in_levada(sql)
        difference = find_difference(judge.run_in_postgres(sql), actual, is_ordered=False)
        if expected_warning:
            assert difference and len(warnings) == 1 and expected_warning in warnings[0], (sql, warnings)
        else:
            assert not difference and not warnings, (sql, difference, warnings)


def test_a_cast_to_numeric_with_many_digits_is_rounded_and_compared_as_in_postgres(mirror: Mirror) -> None:
    numbers = ["0", "0.3", "19.99", "123456789012345.67", "0.3333333333333333", "0.300000000000001", "0.30000000000000004"]
    numbers += ["0.29999999999999993", "1.0049999999999999", "2.9999999999999996", "1.00000000000000000001", "1e-30"]
    numbers += ["0.00000000000049", "123456789.123456789000000000000000"]
    numbers += [f"-{number}" for number in numbers]
    create_tables(mirror.database)
    mirror.database.run("CREATE TABLE numbers (id int PRIMARY KEY, doc jsonb, note text, ratio float8)")
    for row, number in enumerate(numbers):
        mirror.database.run(f"""INSERT INTO numbers VALUES ({row}, '{{"n": {number}}}', '{number}', {number})""")
    mirror.set()
    mirror.wait_for("following")
    judge = Judge(mirror)
    operands = ["doc ->> 'n'", "doc -> 'n'", "note", "ratio"]
    forms = ["ceil({})", "floor({})", "trunc({}, 2)", "round({}, 2)", "{} > 0", "{} <= 0.3", "{} = 0.3"]
    forms += ["{}::numeric(27, 12)", "{}::numeric(28, 13) = 0.3", "{} = 123456789.123456789", "round(sqrt(abs({})), 3)"]
    for operand, form in itertools.product(operands, forms):
        sql = f"SELECT id, {form.format(f'({operand})::numeric')} AS v FROM numbers"
        actual, warnings = judge.run_in_levada(sql)
        difference = find_difference(judge.run_in_postgres(sql), actual, is_ordered=False)
        assert not difference and not warnings, (sql, difference, warnings)


def test_the_grammar_has_each_type_and_all_that_both_systems_share(mirror: Mirror) -> None:
    create_tables(mirror.database)
    judge = Judge(mirror)
    grammar = " ".join([*(form.template for form in FORMS), *itertools.chain(*WORDS.values())])

    mirrored = {re.sub(r"\(.*|\[\]", "", value[0]) for value in test_types.VALUES}
    assert mirrored - {re.sub(r"\(.*", "", kind.sql) for kind in TYPES} == set()

    in_levada = {str(row[0]).lower() for row in mirror.broker.sql("SHOW FUNCTIONS").rows}
    in_postgres = {name for (name,) in mirror.database.run("SELECT proname FROM pg_proc")}
    assert {"round", "sum", "rank", "ceiling"} <= in_levada & in_postgres
    assert (in_levada & in_postgres) - set(re.findall(r"\w+", grammar)) == set()

    operators = {name for (name,) in mirror.database.run("SELECT oprname FROM pg_operator") if has_operator(mirror.broker, name)}
    assert {"+", "@>", "->>", "#>>"} <= operators
    templates = re.sub(r"<([^<>]*¦[^<>]*)>", lambda choice: choice[1].replace("¦", " "), grammar)
    assert operators - set(templates.split()) == set()

    # No form is there only in name.
    generator = Generator("forms")
    version = judge.connection.info.server_version // 10_000
    for generator.form in FORMS:
        if version >= FIRST_VERSIONS.get(generator.form.template.split("(")[0], 0):
            assert any(judge.run_on_valid_rows(generator.draw().query(), "usual") for _ in range(500)), generator.form


@pytest.mark.parametrize(
    ("database_type", "text", "sql_type", "value"),
    [
        ("int8", "9007199254740993", "DOUBLE", 9007199254740992),
        ("numeric", "0.33333333333333333333", "DECIMAL(20,6)", "0.333333"),
        ("numeric", "1234567890123.4", "BIGINT", 1234567890123),
        ("float8", "0.1", "DOUBLE", "0.10000000001"),
        ("bool", "t", "INT", 1),
        ("jsonb", "[true]", "JSON", [1]),
        ("timestamptz", "1970-01-01 00:00:00.001+00", "TIMESTAMP", 0),
        ("interval", "1 mon", "BIGINT", 30 * 86_400_000),
        ("text", None, "STRING", 0),
    ],
)
def test_values_that_are_only_similar_differ(database_type: str, text: str | None, sql_type: str, value: object) -> None:
    actual = Decimal(value) if isinstance(value, str) else value
    assert find_difference(Answer([database_type], [(text,)]), Answer([sql_type], [(actual,)]), is_ordered=False)


def has_operator(broker: Broker, operator: str) -> bool:
    """Whether Levada parses it. One that starts a comment hides the alias."""
    try:
        return broker.sql(f"SELECT NULL {operator} '{{a}}' AS v").columns == ["v"]
    except Problem as problem:
        return bool(problem.body["code"] != "sql-syntax")
