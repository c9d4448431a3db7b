"""What happens in the seeded test while the application writes."""

import contextlib
import shutil
from collections.abc import Callable
from dataclasses import dataclass
from random import Random

import psycopg
from application import FIRST_ORDER, PUBLISH, Application
from brokers import Mirror, Problem
from checker import VIEWS, Checker
from servers import USER, copy_folder, until


class World:
    def __init__(self, mirror: Mirror, seed: int) -> None:
        self.mirror = mirror
        self.broker = mirror.broker
        self.database = mirror.database
        self.dice = Random(seed)
        self.application = Application(self.database, seed)
        self.checker = Checker(self.application, mirror)

    def write(self) -> None:
        for _ in range(self.dice.randint(1, 3)):
            self.application.transact()

    def wait_briefly(self) -> None:
        """Gives the mirror a moment to get the earlier commits. It may be unable to."""
        with contextlib.suppress(Problem):
            self.broker.sql_once("SELECT n FROM counter", wait_ms=1000)


@dataclass
class Event:
    name: str
    happen: Callable[[World], None]
    # Whether only the long form has it.
    is_slow: bool = False


def migration(name: str, *steps: str, is_slow: bool = False) -> Event:
    """Each step is in a transaction of its own. The mirror may miss the time between two steps, or may be down for all of it."""

    def happen(world: World) -> None:
        is_down = world.dice.random() < 0.15
        if is_down:
            world.checker.read_topics()
            world.broker.kill()
        for step in steps:
            world.application.transact(step)
            if world.dice.random() < 0.6:
                world.write()
            if not is_down and world.dice.random() < 0.5:
                world.wait_briefly()
        world.broker.start()

    return Event(name, happen, is_slow)


def kill_node(world: World) -> None:
    """In a cluster, another node takes the mirror."""
    world.checker.read_topics()
    node = world.broker.node(until(lambda: world.mirror.status()["node"]))
    # Often the node is then in a copy.
    world.application.transact(world.dice.choice(["", "CLUSTER orders USING orders_pkey"]))
    world.broker.kill(node)
    world.write()
    if len(world.broker.nodes) > 1:
        world.checker.settle()
    world.broker.start()


def restart_broker(world: World) -> None:
    world.checker.read_topics()
    world.broker.stop()
    world.write()
    world.broker.start()


def restore_broker(world: World) -> None:
    world.broker.back_up()
    world.write()
    world.checker.settle()
    world.checker.is_restoring = True
    world.broker.restore()
    world.checker.begin_again()
    world.write()
    world.mirror.set()
    world.mirror.wait_for("following")
    for view in VIEWS:
        world.broker.sql(f"RESUME {view}")
    world.checker.settle()
    world.checker.is_restoring = False


def restore_disks(world: World) -> None:
    """The slot is then ahead of the stored position."""
    world.checker.read_topics()
    world.broker.kill()
    for node in world.broker.nodes:
        copy_folder(node.data, node.data.with_suffix(".copy"))
    world.broker.start()
    world.write()
    world.checker.settle()
    world.broker.stop()
    for node in world.broker.nodes:
        shutil.rmtree(node.data)
        node.data.with_suffix(".copy").rename(node.data)
    world.broker.start()
    world.checker.begin_again()


def pause(world: World) -> None:
    world.mirror.act("pause")
    world.write()
    world.mirror.act("resume")


def end_session(world: World) -> None:
    sessions = world.database.run(f"SELECT pid FROM pg_stat_activity WHERE usename = '{USER}' ORDER BY backend_start")
    for (process,) in world.dice.sample(sessions, min(len(sessions), 1)):
        world.database.run(f"SELECT pg_terminate_backend({process})")


def drop_slot(world: World) -> None:
    def has_dropped() -> bool:
        world.database.run("SELECT pg_terminate_backend(active_pid, 1000) FROM pg_replication_slots")
        try:
            world.database.run("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots")
        except (psycopg.errors.ObjectInUse, psycopg.errors.UndefinedObject):
            return False
        return True

    until(has_dropped)


def restart_database(world: World, mode: str) -> None:
    with world.application.outage():
        world.database.restart(mode)


def promote_standby(world: World) -> None:
    """The standby lacks the slot, and commits that the mirror has."""
    with world.database.standby() as data:
        world.write()
    world.checker.settle()
    with world.application.outage():
        world.database.stop("immediate")
        world.database.replace_data(data)
        note_rewind(world)
        world.database.start()
        world.wait_briefly()
        assert world.database.value("SELECT pg_promote(wait_seconds => 300)")


def restore_database(world: World) -> None:
    """The copy has the slot. The new commits then pass the mirror's stored position."""
    earlier = world.database.folder / "earlier"
    with world.application.outage():
        world.database.stop()
        copy_folder(world.database.data, earlier)
        world.database.start()
    world.write()
    world.checker.settle()
    with world.application.outage():
        world.database.stop("immediate")
        world.database.replace_data(earlier)
        note_rewind(world)
        world.database.start()
    world.database.run("SELECT pg_switch_wal()")


def note_rewind(world: World) -> None:
    world.checker.rewinds.append(next(world.application.numbers))


EVENTS = [
    migration("tables are truncated", f"TRUNCATE orders, items; {FIRST_ORDER}"),
    migration(
        "a column is added, replaced and dropped",
        "ALTER TABLE orders ADD extra int DEFAULT {n}",
        "ALTER TABLE orders DROP extra, ADD extra int DEFAULT -{n}",
        "ALTER TABLE orders DROP extra",
    ),
    migration(
        "a column of NULLs is added, widened and dropped",
        "ALTER TABLE items ADD extra varchar(8)",
        "UPDATE items SET extra = '{n}' WHERE line = 1",
        "ALTER TABLE items ALTER extra TYPE varchar(20); UPDATE items SET extra = 'a longer text {n}' WHERE line = 2",
        "ALTER TABLE items DROP extra",
    ),
    migration(
        "a column is added as Django does",
        "ALTER TABLE visits ADD extra int DEFAULT {n}; ALTER TABLE visits ALTER extra DROP DEFAULT",
        "ALTER TABLE visits DROP extra",
        is_slow=True,
    ),
    migration(
        "a column is renamed",
        "ALTER TABLE visits ADD first int DEFAULT {n}",
        "ALTER TABLE visits RENAME first TO second",
        "ALTER TABLE visits DROP second",
        is_slow=True,
    ),
    migration(
        "a column gets another type",
        "ALTER TABLE people ALTER age TYPE bigint USING age + {n}",
        "ALTER TABLE people ALTER age TYPE int",
        is_slow=True,
    ),
    migration(
        "rewrites change the values",
        "ALTER TABLE items ALTER amount TYPE int USING amount + 1",
        "ALTER TABLE checking ALTER balance TYPE int USING balance + 0",
        "ALTER TABLE orders ALTER total TYPE int USING total + 1",
    ),
    migration(
        "a partition is detached and attached",
        "ALTER TABLE visits DETACH PARTITION visits_b; UPDATE visits_b SET page = '/detached'",
        "ALTER TABLE visits ATTACH PARTITION visits_b FOR VALUES FROM (10) TO (MAXVALUE)",
    ),
    migration("a partition is truncated", "TRUNCATE visits_a", is_slow=True),
    migration(
        "a partition comes and goes",
        "CREATE TABLE visits_c PARTITION OF visits FOR VALUES FROM (MINVALUE) TO (0); INSERT INTO visits VALUES (-1, '/{n}')",
        "DROP TABLE visits_c",
        is_slow=True,
    ),
    migration(
        "an empty partition is created, and then gets rows",
        "CREATE TABLE visits_c PARTITION OF visits FOR VALUES FROM (MINVALUE) TO (0)",
        "INSERT INTO visits VALUES (-1, '/{n}')",
        "DROP TABLE visits_c",
        is_slow=True,
    ),
    migration(
        "an empty and a filled table are attached",
        """CREATE TABLE visits_c (LIKE visits INCLUDING ALL); CREATE TABLE visits_d (LIKE visits INCLUDING ALL);
        INSERT INTO visits_d VALUES (-11, '/{n}'); ALTER TABLE visits ATTACH PARTITION visits_c FOR VALUES FROM (-10) TO (0)""",
        "INSERT INTO visits VALUES (-1, '/{n}')",
        "ALTER TABLE visits ATTACH PARTITION visits_d FOR VALUES FROM (-20) TO (-10)",
        "DROP TABLE visits_c, visits_d",
        is_slow=True,
    ),
    migration(
        "a label of an enum is renamed",
        "ALTER TYPE mood RENAME VALUE 'first' TO 'second'",
        "ALTER TYPE mood RENAME VALUE 'second' TO 'first'",
        is_slow=True,
    ),
    migration(
        "a table is created and dropped",
        """CREATE TABLE billing.invoices (id int PRIMARY KEY, n int); INSERT INTO billing.invoices VALUES ({id}, {n});
        ALTER PUBLICATION levada ADD TABLE billing.invoices""",
        "UPDATE billing.invoices SET n = {n}",
        "DROP TABLE billing.invoices",
    ),
    migration(
        "a table leaves the publication, and returns with some rows and columns",
        "ALTER PUBLICATION levada DROP TABLE people; UPDATE people SET name = '{n}'",
        "ALTER PUBLICATION levada ADD TABLE people (id, name) WHERE (id % 2 = {id} % 2)",
        "ALTER PUBLICATION levada DROP TABLE people; ALTER PUBLICATION levada ADD TABLE people",
        is_slow=True,
    ),
    migration(
        "a table gets another key",
        """ALTER TABLE people DROP CONSTRAINT people_pkey, ADD part int DEFAULT 1, ADD PRIMARY KEY (part, id),
            ADD CONSTRAINT ids UNIQUE (id)""",
        "ALTER TABLE people DROP part, DROP CONSTRAINT ids, ADD PRIMARY KEY (id)",
        is_slow=True,
    ),
    migration(
        "a grant is missing", f"REVOKE SELECT ON people FROM {USER}; TRUNCATE people", f"GRANT SELECT ON people TO {USER}", is_slow=True
    ),
    migration(
        "a table has row security",
        "ALTER TABLE people ENABLE ROW LEVEL SECURITY; CLUSTER people USING people_pkey",
        "ALTER TABLE people DISABLE ROW LEVEL SECURITY",
        is_slow=True,
    ),
    migration("the publication is created again", "DROP PUBLICATION levada; UPDATE items SET amount = 0", PUBLISH, is_slow=True),
    migration(
        "the publication has another name for a while",
        "ALTER PUBLICATION levada RENAME TO other; UPDATE orders SET total = {n} WHERE id > 0",
        "ALTER PUBLICATION other RENAME TO levada",
    ),
    migration(
        "the publication has only insertions for a while",
        "ALTER PUBLICATION levada SET (publish = 'insert'); UPDATE items SET amount = -{n}",
        "ALTER PUBLICATION levada SET (publish = 'insert, update, delete, truncate')",
        is_slow=True,
    ),
    migration(
        "a transaction is large",
        "INSERT INTO visits SELECT generate_series(100, 3000), repeat('x', 300)",
        "DELETE FROM visits WHERE id >= 100",
        is_slow=True,
    ),
    migration(
        "a row is above 8 MiB",
        "INSERT INTO visits VALUES (99, repeat('x', 9 << 20))",
        "DELETE FROM visits WHERE id = 99",
        is_slow=True,
    ),
    Event("the mirror's node is killed", kill_node),
    Event("the broker restarts", restart_broker, is_slow=True),
    Event("the broker is restored from its store", restore_broker),
    Event("the broker is restored from copies of its disks", restore_disks, is_slow=True),
    Event("the mirror is paused", pause, is_slow=True),
    Event("a user asks for a copy", lambda world: world.mirror.act("copy"), is_slow=True),
    Event("a session of the mirror is ended", end_session, is_slow=True),
    Event("the slot is dropped", drop_slot, is_slow=True),
    Event("the database restarts", lambda world: restart_database(world, "fast"), is_slow=True),
    Event("the database crashes", lambda world: restart_database(world, "immediate"), is_slow=True),
    Event("a standby is promoted", promote_standby),
    Event("the database is restored", restore_database),
]
