"""The application of the seeded test. Each of its transactions gets a number, stores it in the table `counter`, and notes what the
tables have at its commit. Other writers move money between two tables, and keep the sum."""

import contextlib
import itertools
import threading
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from random import Random

import psycopg
from brokers import Json, canonical
from servers import Postgres, Row, published_rows

Connection = psycopg.Connection[Row]

ACCOUNTS = 4
MONEY = 2 * ACCOUNTS * 1000
# No note has them, because their writers do not raise the counter.
MONEY_TABLES = ("checking", "savings")
# A record lacks a larger value.
ROW_BYTES_MAX = 8 << 20
PUBLISH = """CREATE PUBLICATION levada FOR TABLE counter, orders, items, visits, people, checking, savings
    WITH (publish_via_partition_root = true)"""
# No statement changes this order, so each query has a row with the counter.
FIRST_ORDER = "INSERT INTO orders (id, shop, total) VALUES (0, 1, 0)"
SCHEMA = f"""
CREATE SCHEMA billing;
GRANT USAGE ON SCHEMA billing TO mirror;
CREATE TYPE mood AS ENUM ('first', 'calm');
CREATE TABLE counter (id int PRIMARY KEY, n int NOT NULL);
CREATE TABLE orders (id int PRIMARY KEY, shop int NOT NULL, total int NOT NULL, mood mood, note text);
ALTER TABLE orders ALTER note SET STORAGE EXTERNAL;
CREATE TABLE items (order_id int, line int, amount int NOT NULL, PRIMARY KEY (order_id, line));
CREATE TABLE visits (id int PRIMARY KEY, page text) PARTITION BY RANGE (id);
CREATE TABLE visits_a PARTITION OF visits FOR VALUES FROM (0) TO (10);
CREATE TABLE visits_b PARTITION OF visits FOR VALUES FROM (10) TO (MAXVALUE);
CREATE TABLE people (id int PRIMARY KEY, name text, age int);
CREATE TABLE checking (id int PRIMARY KEY, balance int NOT NULL);
CREATE TABLE savings (id int PRIMARY KEY, balance int NOT NULL);
INSERT INTO checking SELECT generate_series(1, {ACCOUNTS}), 1000;
INSERT INTO savings SELECT * FROM checking;
INSERT INTO counter VALUES (1, 0);
{FIRST_ORDER};
{PUBLISH}"""
# {id} and {other} are small numbers, and {n} is the number of the transaction.
WRITES = [
    """INSERT INTO orders (id, shop, total, mood) VALUES ({id}, {n} % 2, {n}, enum_first(NULL::mood))
        ON CONFLICT (id) DO UPDATE SET total = {n};
    INSERT INTO items VALUES ({id}, {other} % 3, {n}) ON CONFLICT (order_id, line) DO UPDATE SET amount = {n}""",
    # The stream omits such a value until it changes.
    """INSERT INTO orders (id, shop, total, note) VALUES ({id}, 1, {n}, repeat(md5('{n}'), 80))
        ON CONFLICT (id) DO UPDATE SET note = excluded.note""",
    "UPDATE orders SET total = total + 1, shop = 1 - shop WHERE id IN ({id}, {other})",
    "UPDATE orders SET id = {other} WHERE id = {id} AND {other} NOT IN (SELECT id FROM orders)",
    "DELETE FROM items WHERE order_id = {id}; DELETE FROM orders WHERE id = {id}",
    "UPDATE items SET amount = amount + 1",
    "SAVEPOINT attempt; DELETE FROM items; ROLLBACK TO attempt",
    "INSERT INTO visits_a VALUES ({id}, '/{n}') ON CONFLICT (id) DO UPDATE SET page = excluded.page",
    "INSERT INTO visits_b VALUES (10 + {id}, '/{n}') ON CONFLICT (id) DO UPDATE SET page = excluded.page",
    "DELETE FROM visits WHERE id IN ({id}, 10 + {other})",
    "INSERT INTO people VALUES ({id}, E'Zoë \\t\"{n}\"\\\\\\n', {other}) ON CONFLICT (id) DO UPDATE SET name = excluded.name, age = NULL",
    "UPDATE people SET id = {other} WHERE id = {id} AND {other} NOT IN (SELECT id FROM people)",
]
# Each one begins with the counter, and runs unchanged in both systems.
QUERIES = {
    "a join": """SELECT c.n, o.id, o.total, o.mood, i.line, i.amount FROM counter c
        LEFT JOIN orders o ON o.shop = c.id LEFT JOIN items i ON i.order_id = o.id""",
    "a join by indexes": "SELECT c.n, o.id, o.total FROM orders o JOIN counter c ON c.id = o.shop WHERE o.shop = 1",
}
BALANCES = "SELECT c.id, c.balance AS checking, s.balance AS savings FROM checking c JOIN savings s ON s.id = c.id"


@dataclass
class Note:
    """The database at one commit, in the form of `canonical`."""

    tables: dict[str, list[str]]
    results: dict[str, list[str]]


class Application:
    def __init__(self, database: Postgres, seed: int) -> None:
        self.database = database
        self.dice = Random(seed)
        self.notes: dict[int, Note] = {}
        self.failures: list[str] = []
        self.numbers = itertools.count(1)
        # It is odd while the test lets the server fail.
        self.outages = 0
        # How many more transactions the background may commit. So a slow machine does not get more work.
        self.turns = 0
        self.has_stopped = threading.Event()
        database.run(SCHEMA)
        self.transact()

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        """Writes in the background."""
        writers = [self._write, move_money, move_money]
        threads = [threading.Thread(target=self._repeat, args=(writer, Random(self.dice.random()))) for writer in writers]
        for thread in threads:
            thread.start()
        try:
            yield
        finally:
            self.has_stopped.set()
            for thread in threads:
                thread.join()

    @contextlib.contextmanager
    def outage(self) -> Iterator[None]:
        """Meanwhile, connections may fail."""
        self.outages += 1
        yield
        self.outages += 1

    def transact(self, migration: str = "") -> int:
        """Commits random writes, with a migration among them. Returns the number of the transaction."""
        return self._transact(self.database.connection, self.dice, migration)

    def _write(self, connection: Connection, dice: Random) -> None:
        if dice.random() < 0.1:
            connection.execute("BEGIN; UPDATE counter SET n = -1; DELETE FROM items; ROLLBACK")
        self._transact(connection, dice, "")

    def _transact(self, connection: Connection, dice: Random, migration: str) -> int:
        statements = dice.choices(WRITES, k=dice.randint(1, 4))
        if migration:
            statements.insert(dice.randint(0, len(statements)), migration)
        statements.insert(dice.randint(0, len(statements)), "UPDATE counter SET n = {n}")
        with connection.transaction():
            # So the numbers have the order of the commits. None is used again after a restore.
            connection.execute("SELECT FROM counter FOR UPDATE")
            number = next(self.numbers)
            for statement in statements:
                connection.execute(statement.format(n=number, id=dice.randint(1, 9), other=dice.randint(1, 9)))
            # Before the commit, because a reader may be quicker than its response.
            self.notes[number] = take_note(connection)
        return number

    def _repeat(self, write: Callable[[Connection, Random], None], dice: Random) -> None:
        while not self.has_stopped.wait(0.1):
            outages = self.outages
            connection = None
            try:
                connection = self.database.connect()
                while not self.has_stopped.wait(dice.choice([0, 0.02, 0.3, 0.8])):
                    if self.turns > 0:
                        self.turns -= 1
                        write(connection, dice)
            except psycopg.Error as error:
                is_lost = connection is None or connection.broken or isinstance(error, psycopg.errors.ReadOnlySqlTransaction)
                if not (is_lost and (outages % 2 or outages != self.outages)):
                    self.failures.append(f"a statement of the application has failed: {error}")
            finally:
                if connection:
                    connection.close()


def move_money(connection: Connection, dice: Random) -> None:
    amount = dice.randint(-50, 50)
    with connection.transaction():
        for table, change in zip(MONEY_TABLES, (amount, -amount), strict=True):
            connection.execute(f"UPDATE {table} SET balance = balance + {change} WHERE id = {dice.randint(1, ACCOUNTS)}")


def take_note(connection: Connection) -> Note:
    tables = {name: canonical(map(without_huge_values, rows)) for name, rows in published_rows(connection).items()}
    results = {name: connection.execute(f"SELECT row_to_json(q) FROM ({sql}) q").fetchall() for name, sql in QUERIES.items()}
    return Note(tables, {name: canonical(row for (row,) in rows) for name, rows in results.items()})


def without_huge_values(row: Json) -> Json:
    return {name: value for name, value in row.items() if not (isinstance(value, str) and len(value) > ROW_BYTES_MAX)}
