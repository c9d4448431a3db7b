"""`levada mirror`, mirrors in a project, and the commands of the guide."""

import os
import subprocess
from pathlib import Path

import pytest
from brokers import Broker, Mirror
from servers import PASSWORD_MARKER, Postgres

ROOT = Path(__file__).resolve().parents[5]
SCHEMA = """
CREATE TYPE stage AS ENUM ('new', 'paid');
CREATE TABLE orders (id int PRIMARY KEY, stage stage, total numeric(9, 2), tags text[]);
INSERT INTO orders VALUES (1, 'paid', 12.50), (2, 'new', 4.20);
"""
PUBLICATION = "CREATE PUBLICATION levada FOR TABLE orders"
PROJECT = """
name = "shop"

[mirrors.shop]
url = { env = "MIRROR_SHOP_URL" }
prefix = "shop_"

[topics.shop_orders]
config = { delete.retention.ms = 7200000 }

[queues.shipping]
topic = "shop_orders"
"""
VIEW = "CREATE MATERIALIZED VIEW shop_paid AS SELECT id, total FROM shop_orders WHERE stage = 'paid'::stage;"


def test_the_commands_of_the_guide_work(database: Postgres, pytestconfig: pytest.Config) -> None:
    variables = {"DB": database.admin_url(), "PATH": f"{database.installation.programs}:{os.environ['PATH']}"}
    command = [ROOT / ".ci/readme", pytestconfig.getoption("levada"), "broker/docs/use/mirrors.md"]
    subprocess.run(command, env=os.environ | variables, check=True)


def test_set_prints_the_remedy_and_then_the_tables(mirror: Mirror) -> None:
    database = mirror.database
    database.run(SCHEMA)

    def levada(*arguments: str, code: int = 0) -> str:
        output = mirror.broker.levada("mirror", *arguments, code=code, DB=database.url())
        assert PASSWORD_MARKER not in output
        return " ".join(output.split())

    assert "CREATE PUBLICATION" in levada("set", "shop", "env:DB", code=1)
    database.run(PUBLICATION)
    assert "orders public.orders - - pending" in levada("set", "shop", "env:DB", "--dry-run")
    assert "shop" not in levada("list")
    (mirror.broker.sandbox.folder / ".env").write_text(f'PORT=80\r\nDATABASE_URL="{database.url()}"\r\n', encoding="utf-16")
    assert "orders public.orders 2 2 ready" in levada("set", "shop", "@.env")
    assert "orders public.orders 2 0 ready" in levada("copy", "shop")
    assert "shop following 1 of 1" in levada("list")
    assert mirror.broker.call("GET", "topics/orders")["mirror"] == "shop"

    levada("pause", "shop")
    assert "state paused" in levada("show", "shop")
    database.run("DELETE FROM orders WHERE id = 2")
    assert "orders public.orders 1 1 ready" in levada("resume", "shop")
    assert "is following" in levada("set", "shop")
    with mirror.broker.open("GET", "/metrics") as response:
        assert 'levada_mirror_copied_rows{mirror="shop"} 1\n' in response.read().decode()
    levada("delete", "shop", "--yes")
    assert database.slots() == []


def test_a_project_has_a_mirror_and_what_reads_it(database: Postgres, broker: Broker) -> None:
    database.run(SCHEMA + PUBLICATION)
    folder = broker.sandbox.folder / "project"
    folder.mkdir()
    (folder / "project.toml").write_text(PROJECT)

    def levada(*arguments: object, code: int = 0) -> str:
        return broker.levada(*arguments, code=code, MIRROR_SHOP_URL=database.url())

    (folder / "views.sql").write_text(VIEW.replace("total", "totl"))
    assert "views.sql:1:" in levada("apply", folder, code=1)
    assert broker.call("GET", "mirrors") == {"mirrors": []}
    (folder / "views.sql").write_text(VIEW)
    assert "create mirror shop" in levada("apply", folder)
    assert broker.rows("SELECT id FROM shop_paid") == [(1,)]
    assert "0 changes" in broker.levada("apply", folder, "--check")
    assert "0 changes" in levada("apply", folder, "--prune", "shop", "--check")

    exported = broker.sandbox.folder / "exported"
    levada("export", exported)
    text = "".join(path.read_text() for path in exported.rglob("*.*"))
    assert PASSWORD_MARKER not in text
    assert "CREATE TABLE" not in text
    assert "0 changes" in levada("apply", exported, "--check")

    (folder / "project.toml").write_text('name = "shop"')
    assert "delete mirror shop" in levada("apply", folder, "--prune-removed")
    assert database.slots() == []
    assert len(broker.rows("SELECT id FROM shop_orders")) == 2
