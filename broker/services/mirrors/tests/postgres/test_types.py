"""The values of all types, in records and in SQL."""

from decimal import Decimal

import pytest
from brokers import Mirror

UUID = "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"
TEXT = 'Zoë\t"a"\\\n\\N'
# PostgreSQL's type, a value as its text, the value in a record, and the type in SQL.
VALUES: list[tuple[str, str, object, str]] = [
    ("boolean", "yes", True, "BOOLEAN"),
    ("smallint", "-32768", -32768, "INT"),
    ("integer", "2147483647", 2147483647, "INT"),
    ("bigint", "-9223372036854775808", -9223372036854775808, "BIGINT"),
    ("real", "0.1", Decimal("0.1"), "DOUBLE"),
    ("double precision", "0.30000000000000004", Decimal("0.30000000000000004"), "DOUBLE"),
    ("double precision", "1e300", Decimal("1e300"), "DOUBLE"),
    ("numeric(9, 2)", "-12.5", Decimal("-12.50"), "DECIMAL(9,2)"),
    ("numeric", "1.123456789012345678901234567890", Decimal("1.123456789012345678901234567890"), "DECIMAL(28,10)"),
    ("numeric(40, 2)", "7", Decimal("7.00"), "DECIMAL(28,10)"),
    ("text", TEXT, TEXT, "STRING"),
    ("text", "", "", "STRING"),
    ("varchar(9)", "NULL", "NULL", "STRING"),
    ("char(3)", "a", "a  ", "STRING"),
    ("bytea", "\\x00ff5c", "AP9c", "BYTES"),
    ("json", '{"b": [1.10, null],\n "a": "é"}', {"b": [Decimal("1.10"), None], "a": "é"}, "JSON"),
    ("jsonb", '"text"', "text", "JSON"),
    ("date", "2026-01-31", "2026-01-31", "DATE"),
    ("date", "0044-03-15 BC", "-000043-03-15", "DATE"),
    ("time", "12:00:00.123456", "12:00:00.123456", "TIME"),
    ("timestamp", "2026-01-31 12:00:00.123456", "2026-01-31T12:00:00.123456Z", "TIMESTAMP"),
    ("timestamptz", "1890-01-31 12:00:00+01", "1890-01-31T11:00:00Z", "TIMESTAMP"),
    ("integer[]", "{1,NULL,3}", [1, None, 3], "ARRAY<INT>"),
    ("text[]", r'{"a,b","\"","NULL",""}', ["a,b", '"', "NULL", ""], "ARRAY<STRING>"),
    ("timestamptz[]", '{"2026-01-31 12:00:00Z"}', ["2026-01-31T12:00:00Z"], "ARRAY<TIMESTAMP>"),
    ("bytea[]", "{}", [], "ARRAY<BYTES>"),
    ("box[]", "{(1,1),(0,0);(2,2),(1,1)}", ["(1,1),(0,0)", "(2,2),(1,1)"], "ARRAY<STRING>"),
    ("price", "1.5", Decimal("1.50"), "DECIMAL(5,2)"),
    ("price[]", "{1.5}", [Decimal("1.50")], "ARRAY<DECIMAL(5,2)>"),
    ("mood", "glad", "glad", "STRING"),
    ("mood[]", "{glad,sad}", ["glad", "sad"], "ARRAY<STRING>"),
    ("uuid", UUID.upper(), UUID, "STRING"),
    ("interval", "1 year 2 days 3 hours", "1 year 2 days 03:00:00", "STRING"),
    ("timetz", "12:00+02", "12:00:00+02", "STRING"),
    ("int4range", "[1,5]", "[1,6)", "STRING"),
    ("tstzrange", "[2026-01-31 12:00Z,)", '["2026-01-31 12:00:00+00",)', "STRING"),
    ("pair", "(1,a b)", '(1,"a b")', "STRING"),
    ("inet", "192.0.2.1/24", "192.0.2.1/24", "STRING"),
    ("bit(3)", "101", "101", "STRING"),
    ("money", "12.5", "$12.50", "STRING"),
    ("tsvector", "b a", "'a' 'b'", "STRING"),
    ("point", "(0.30000000000000004,2)", "(0.30000000000000004,2)", "STRING"),
]
# A mirror's sessions must not take them.
ODD_SETTINGS = [
    "DateStyle = German",
    "TimeZone = 'Asia/Kolkata'",
    "IntervalStyle = sql_standard",
    "bytea_output = escape",
    "extra_float_digits = -3",
]
# PostgreSQL's type, a key as its text, and the same key in Levada's SQL.
KEYS = [
    ("uuid", UUID, f"'{UUID}'"),
    ("text", 'é "a"', "'é \"a\"'"),
    ("bigint", "-9007199254740993", "-9007199254740993"),
    ("boolean", "t", "TRUE"),
    ("numeric", "1.50", "1.5"),
    ("date", "2026-01-31", "DATE '2026-01-31'"),
    ("timestamptz", "2026-01-31 12:00:00.5Z", "TIMESTAMP '2026-01-31 12:00:00.5'"),
]


def test_a_copy_and_the_stream_give_the_same_values_whatever_the_databases_settings(mirror: Mirror) -> None:
    database = mirror.database
    database.create_database("latin", "LATIN1")
    columns = ", ".join(f"c{index} {value[0]}" for index, value in enumerate(VALUES))
    database.run(f"""CREATE TYPE mood AS ENUM ('sad', 'glad'); CREATE DOMAIN price AS numeric(5, 2); CREATE TYPE pair AS (n int, name text);
        CREATE TABLE things (id int PRIMARY KEY, {columns})""")
    literals = ", ".join(f"$v${value[1]}$v$" for value in VALUES)
    mirror.start(
        ";".join([f"INSERT INTO things VALUES (1, {literals})", *(f"ALTER DATABASE latin SET {setting}" for setting in ODD_SETTINGS)])
    )
    database.run(f"INSERT INTO things VALUES (2, {literals}); INSERT INTO things VALUES (3)")

    expected = {f"c{index}": value[2] for index, value in enumerate(VALUES)}
    assert mirror.values("things") == {"1": {"id": 1, **expected}, "2": {"id": 2, **expected}, "3": {"id": 3}}
    lines = list(mirror.broker.lines("SELECT * FROM things WHERE id = 2"))
    [types] = [[column["type"] for column in line["columns"]] for line in lines if line["type"] == "columns"]
    assert types == ["INT", *(value[3] for value in VALUES)]
    result = mirror.broker.sql("SELECT * FROM things WHERE id = 2")
    assert None not in result.rows[0]
    assert ["rounded to 10 digits" in warning for warning in result.warnings] == [True]
    mirror.act("copy")
    assert mirror.wait_for("following")["copy"]["differences"] == 0


def test_a_value_that_sql_cannot_hold_gives_null_and_a_warning(mirror: Mirror) -> None:
    mirror.start("""CREATE TABLE odd (id int PRIMARY KEY, at timestamptz, early timestamp, amount numeric, large numeric, matrix int[],
            shifted int[]);
        INSERT INTO odd VALUES (1, 'infinity', '0044-03-15 BC', 'NaN', 1e40, '{{1},{2}}', '[0:1]={7,8}')""")
    [record] = mirror.broker.records("odd")
    assert record["value"] == {
        "id": 1,
        "at": "infinity",
        "early": "0044-03-15 00:00:00 BC",
        "amount": "NaN",
        "large": 10**40,
        "matrix": [[1], [2]],
        "shifted": "[0:1]={7,8}",
    }
    for column in record["value"].keys() - {"id"}:
        result = mirror.broker.sql(f'SELECT id, "{column}" FROM odd')
        assert result.rows in ([(1, None)], [(1, [None, None])]) and result.warnings, column


@pytest.mark.slow
def test_sql_finds_and_deletes_a_row_by_a_key_of_each_type(mirror: Mirror) -> None:
    tables = [
        f"CREATE TABLE t{index} (id {key[0]} PRIMARY KEY); INSERT INTO t{index} VALUES ('{key[1]}')" for index, key in enumerate(KEYS)
    ]
    mirror.start(";".join(tables))
    for index, (kind, _, literal) in enumerate(KEYS):
        assert len(mirror.broker.rows(f"SELECT * FROM t{index} WHERE id = {literal}")) == 1, kind
        assert len(mirror.broker.sql(f"SELECT a.id FROM t{index} a JOIN t{index} b ON b.id = a.id").rows) == 1, kind
    mirror.database.run(";".join(f"DELETE FROM t{index}" for index in range(len(KEYS))))
    assert not any(mirror.broker.rows(f"SELECT * FROM t{index}") for index in range(len(KEYS)))
