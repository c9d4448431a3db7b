"""TLS and logins, and what `set` refuses. The statement of each finding is run, and must mend it."""

import subprocess
from pathlib import Path

import pytest
from brokers import Mirror, Problem
from servers import PASSWORD, USER, pooler, reserve_port, until

ORDERS = "CREATE TABLE orders (id int PRIMARY KEY); INSERT INTO orders VALUES (1)"
PUBLISHED = f"{ORDERS}; CREATE PUBLICATION levada FOR ALL TABLES"
EC_KEY = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"]
PARTITIONS = "CREATE TABLE visits (id int PRIMARY KEY) PARTITION BY LIST (id); CREATE TABLE visits_a PARTITION OF visits DEFAULT"
# What breaks the database's set-up, and a word of the finding.
FAULTS = [
    ("DROP PUBLICATION levada", "publication"),
    ("ALTER PUBLICATION levada SET (publish = 'insert')", "publi"),
    (f"DROP PUBLICATION levada; {PARTITIONS}; CREATE PUBLICATION levada FOR TABLE orders, visits", "partition"),
    (f"ALTER ROLE {USER} NOREPLICATION", "replicate"),
]


@pytest.mark.parametrize("digest", ["-sha256", pytest.param("-sha384", marks=pytest.mark.slow)])
def test_a_mirror_verifies_its_server_and_binds_its_login_to_the_certificate(mirror: Mirror, tmp_path: Path, digest: str) -> None:
    database = mirror.database
    assert "TLS" in mirror.refusal(database.url(sslmode="require"))["detail"]
    assert "TLS" in mirror.refusal(database.url(channel_binding="require"))["detail"]
    authority, other = (certificate(tmp_path, name) for name in ("authority", "other"))
    database.serve_tls(*sign(authority, f"IP:{database.host}", digest))
    url = database.url(sslmode="verify-full", channel_binding="require")
    status = mirror.start(ORDERS, url, ca=authority.read_text())
    assert status["findings"] == []
    assert database.value(f"SELECT bool_and(ssl) FROM pg_stat_ssl JOIN pg_stat_activity USING (pid) WHERE usename = '{USER}'")
    database.run("INSERT INTO orders VALUES (2)")
    mirror.assert_equal("orders")

    assert "certificate" in mirror.refusal(url, ca=other.read_text())["detail"]
    assert "certificate" in mirror.refusal(url)["detail"]
    with pytest.raises(Problem, match="give the password again"):
        mirror.set(database.url(None, sslmode="verify-full", channel_binding="require"), ca=other.read_text())
    assert "pg_hba" in mirror.refusal(database.url(sslmode="disable"))["detail"]

    # The running mirror does not take a server with the certificate of another name.
    database.serve_tls(*sign(authority, "DNS:db.example", digest))
    mirror.wait_for("waiting", "certificate")
    assert mirror.set(database.url(sslmode="verify-ca"), ca=authority.read_text())["findings"] == []
    # A provider's URL. Only a server beyond loopback gets the warning that it is not verified.
    mirror.set(database.url(sslmode="require", channel_binding="require"))
    database.run("INSERT INTO orders VALUES (3)")
    mirror.assert_equal("orders")


def test_a_wrong_url_or_password_gets_its_cause_and_creates_nothing(mirror: Mirror) -> None:
    database = mirror.database
    database.run(PUBLISHED)
    causes = {
        database.url("wrong"): "password",
        database.url(None): "password",
        database.url(port=reserve_port(database.host)): "refused",
        database.url().removesuffix(database.name) + "shoop": "shoop",
        database.url(port=int(mirror.broker.door.address.split(":")[1])): "PostgreSQL",
    }
    for url, cause in causes.items():
        assert cause in mirror.refusal(url)["detail"]
    invalid = {
        database.url().replace("postgresql:", "mysql:"): "postgres://",
        database.url(sslmode="strict"): "sslmode",
        database.url(sslrootcert="authority.pem"): "file",
    }
    for url, cause in invalid.items():
        with pytest.raises(Problem, match=cause) as raised:
            mirror.set(url)
        assert raised.value.body["status"] < 500 and PASSWORD[-10:] not in str(raised.value)
    assert mirror.broker.call("GET", "mirrors")["mirrors"] == mirror.broker.call("GET", "topics")["topics"] == database.slots() == []


@pytest.mark.slow
def test_a_changed_password_is_named_until_the_mirror_gets_it(mirror: Mirror) -> None:
    mirror.start(ORDERS)
    mirror.database.run(f"ALTER ROLE {USER} PASSWORD 'nëw'; INSERT INTO orders VALUES (2)")
    mirror.database.restart()
    mirror.wait_for("waiting", "password")
    mirror.set(mirror.database.url("nëw"))
    mirror.assert_equal("orders")


@pytest.mark.parametrize("method", ["md5", "password"])
@pytest.mark.slow
def test_a_mirror_logs_in_with_an_older_method(mirror: Mirror, method: str) -> None:
    mirror.database.run(f"SET password_encryption = md5; ALTER ROLE {USER} PASSWORD $${PASSWORD}$$")
    mirror.database.add_login_rule(f"host all {USER} 127.0.0.0/8 {method}")
    mirror.database.restart()
    mirror.start(ORDERS)
    mirror.assert_equal("orders")


def test_a_pooler_is_refused(mirror: Mirror, pytestconfig: pytest.Config) -> None:
    mirror.database.run(PUBLISHED)
    with pooler(pytestconfig.getoption("pgbouncer"), mirror.database) as port:
        assert "pooler" in mirror.refusal(mirror.database.url(port=port))["detail"]


def test_the_statement_of_a_refusal_mends_a_publication_or_a_role(mirror: Mirror) -> None:
    mirror.database.run(PUBLISHED)
    for fault, cause in FAULTS:
        mirror.database.run(fault)
        finding = mirror.refusal()
        assert cause in finding["detail"]
        mirror.database.run(finding["statement"])
        mirror.broker.call("PUT", f"{mirror.path}?dry_run=true", {"url": mirror.database.url()})
    assert mirror.database.slots() == []


def test_a_wrong_wal_level_is_refused_with_its_statement(mirror: Mirror) -> None:
    mirror.database.run("ALTER SYSTEM SET wal_level = replica")
    mirror.database.restart()
    mirror.database.run(PUBLISHED)
    printed = mirror.broker.levada("mirror", "set", "shop", "env:DB", DB=mirror.database.url(), code=1)
    statement = mirror.refusal()["statement"]
    assert statement in printed and "restart" in printed
    mirror.database.run(statement)
    mirror.database.restart()
    assert "orders" in mirror.broker.levada("mirror", "set", "shop", "env:DB", DB=mirror.database.url())
    mirror.assert_equal("orders")


def test_a_mirror_is_never_a_synchronous_standby(mirror: Mirror) -> None:
    database = mirror.database
    mirror.start(ORDERS)
    database.set("synchronous_standby_names", "ANY 1 (other, *)")
    assert "synchronous_standby_names" in mirror.refusal(prefix="")["detail"]
    mirror.wait_for("waiting", "synchronous_standby_names")
    until(lambda: database.value("SELECT COUNT(*) FROM pg_stat_replication WHERE state = 'streaming'") == 0)
    database.set("synchronous_standby_names", "")
    database.run("INSERT INTO orders VALUES (2)")
    mirror.assert_equal("orders")


@pytest.mark.slow
def test_a_name_that_exists_is_refused_and_a_prefix_avoids_it(mirror: Mirror) -> None:
    mirror.database.run(PUBLISHED)
    mirror.broker.call("POST", "topics", {"name": "orders"})
    with pytest.raises(Problem, match="orders.*prefix"):
        mirror.set()
    mirror.set(prefix="shop_")
    mirror.wait_for("following")
    assert mirror.broker.rows("SELECT * FROM shop_orders") == [(1,)]


def certificate(folder: Path, name: str, *options: object) -> Path:
    """Without options, that of an authority. Its key has the suffix `.key`."""
    path = folder / f"{name}.pem"
    files = ["-out", path, "-keyout", path.with_suffix(".key")]
    subprocess.run(
        ["openssl", "req", "-x509", "-nodes", "-subj", f"/CN={name}", *EC_KEY, *files, *map(str, options)], capture_output=True, check=True
    )
    return path


def sign(authority: Path, name: str, digest: str) -> tuple[Path, Path]:
    """A server's certificate, and its key."""
    extensions = ["-addext", f"subjectAltName={name}", "-addext", "basicConstraints=CA:FALSE"]
    path = certificate(authority.parent, "server", "-CA", authority, "-CAkey", authority.with_suffix(".key"), digest, *extensions)
    return path, path.with_suffix(".key")
