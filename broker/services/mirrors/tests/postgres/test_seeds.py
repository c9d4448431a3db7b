"""The seeded test. A seed gives the same events and the same statements in the foreground, but the timing differs."""

import os
from collections.abc import Callable

import pytest
from brokers import Broker, Mirror
from checker import VIEWS
from conftest import SOAK
from events import EVENTS, World
from servers import Postgres, until

FIRST_SEED = int(os.environ.get("LEVADA_FIRST_SEED") or 0)
# In the short form, so many seeds share the events.
SHORT_SEEDS = 3
TURNS_OF_EVENT = 100 if SOAK else 15
READERS = ["a commit", "a query", "a page", *(f"the view {view}" for view in VIEWS)]


@pytest.mark.parametrize("seed", range(FIRST_SEED, FIRST_SEED + (SOAK or SHORT_SEEDS)))
def test_each_commit_and_each_result_equals_the_database_at_one_commit(
    database: Postgres, start_broker: Callable[..., Broker], seed: int
) -> None:
    events = EVENTS * 2 if SOAK else [event for event in EVENTS if not event.is_slow][seed % SHORT_SEEDS :: SHORT_SEEDS]
    # A compaction would remove commits before they are checked.
    broker = start_broker("--auth=on", "--maintenance-interval-ms=3600000", size=3 if seed % SHORT_SEEDS == 0 else 1)
    world = World(Mirror(broker, database), seed)
    checker = world.checker
    world.dice.shuffle(events)
    with world.application.running():
        world.application.turns = TURNS_OF_EVENT
        world.write()
        world.mirror.set()
        world.mirror.wait_for("following")
        checker.start()
        for event in events:
            print(f"after the transaction {max(world.application.notes)}: {event.name}")
            world.application.turns = TURNS_OF_EVENT
            event.happen(world)
            world.write()
            # Otherwise the next event meets what this one has begun.
            if world.dice.random() < 0.6:
                checker.settle()
            checker.assert_no_violation()
        checker.settle()
    world.mirror.assert_equal(
        *(table["name"] for table in world.mirror.wait_for("following")["tables"] if table["name"] != "billing.invoices")
    )
    print("checked:", dict(checker.counts))
    checker.assert_no_violation()
    assert len(database.slots()) == 1

    # Each check can fail: these changes are in no note.
    database.run("UPDATE orders SET total = total + 1; UPDATE savings SET balance = balance + 1")
    checker.run_queries(least=0)
    checker.read_topics()
    until(lambda: {violation.split(":")[0] for violation in checker.violations} == set(READERS), lambda: checker.violations)
