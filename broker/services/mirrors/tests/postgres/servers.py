"""PostgreSQL on loopback, and what can stand between it and a broker. `processes` is that of broker/protocols/kafka/clients."""

import contextlib
import os
import re
import secrets
import shutil
import signal
import socket
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import quote, urlencode

import psycopg
from processes import TIMEOUT_S

Row = tuple[Any, ...]

# The role of the mirrors. A URL must escape its password. No encoding changes the marker, so a search for it finds each copy.
USER = "mirror"
PASSWORD_MARKER = secrets.token_hex(12)
PASSWORD = f"p@:/%' {PASSWORD_MARKER}"
GRANT = f"ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO {USER}"
ADMIN_PASSWORD = secrets.token_hex(12)
# PostgreSQL and PgBouncer refuse to run as root.
NOBODY = 65_534
AS_SERVER: dict[str, Any] = {"user": NOBODY, "group": NOBODY, "extra_groups": []} if os.geteuid() == 0 else {}
STOP_SIGNALS = {"smart": signal.SIGTERM, "fast": signal.SIGINT, "immediate": signal.SIGQUIT}
SETTINGS = """
wal_level = logical
max_slot_wal_keep_size = 1GB
unix_socket_directories = ''
fsync = off
shared_buffers = 16MB
min_wal_size = 2MB
wal_keep_size = 16MB
jit = off
log_line_prefix = '%m [%p] %u '
log_connections = on
log_lock_waits = on
"""
SELECTS = """
SELECT format('SELECT %L, COALESCE(json_agg(t), ''[]'') FROM (SELECT %s FROM %I.%I WHERE %s) t',
    concat_ws('.', NULLIF(schemaname, 'public'), tablename), (SELECT string_agg(quote_ident(name), ', ') FROM unnest(attnames) name),
    schemaname, tablename, COALESCE(rowfilter, 'true'))
FROM pg_publication_tables
"""
LOCK_WAIT = re.compile(r"still waiting for .*\n.*holding the lock: (?P<holders>[\d, ]*)\. .*(?:\n.*)?")


@dataclass
class Installation:
    """One version of PostgreSQL, with a data directory from which each server begins."""

    programs: Path
    folder: Path
    host: str
    # The server logs each wait for a lock that lasts so long.
    lock_wait_ms: int

    def __post_init__(self) -> None:
        write_private(self.folder / "password", ADMIN_PASSWORD)
        options = ["--username=postgres", "--pwfile=password", "--auth=scram-sha-256", "--no-locale", "--encoding=UTF8"]
        self.run("initdb", *options, "--no-sync", "--wal-segsize=1", "data")
        with (self.folder / "data/postgresql.conf").open("a") as settings:
            settings.write(f"{SETTINGS}listen_addresses = '{self.host}'\ndeadlock_timeout = {self.lock_wait_ms}\n")
        (self.folder / "data/pg_hba.conf").write_text(
            "host all all 127.0.0.0/8 scram-sha-256\nhost replication all 127.0.0.0/8 scram-sha-256\n"
        )
        role = f"CREATE ROLE {USER} LOGIN REPLICATION PASSWORD $${PASSWORD}$$\n{GRANT}\n"
        self.run("postgres", "--single", "-D", "data", "-c", "exit_on_error=on", "postgres", text=role)

    def run(self, program: str, *arguments: object, text: str = "") -> None:
        command = [self.programs / program, *map(str, arguments)]
        environment = {**os.environ, "PGPASSWORD": ADMIN_PASSWORD}
        ended = subprocess.run(
            command, input=text, cwd=self.folder, env=environment, capture_output=True, text=True, check=False, **AS_SERVER
        )
        assert ended.returncode == 0, f"{command}: {ended.stderr}"


class Postgres:
    """A server. It keeps its address when it restarts, when it is restored, and when a standby takes its place."""

    def __init__(self, installation: Installation, folder: Path) -> None:
        self.installation = installation
        self.folder = folder
        self.data = folder / "data"
        self.log = folder / "log"
        self.host = installation.host
        self.port = reserve_port(self.host)
        self.name = "postgres"
        copy_folder(installation.folder / "data", self.data)
        self.start()

    def url(self, password: str | None = PASSWORD, port: int | None = None, **options: str) -> str:
        """For a mirror."""
        login = USER if password is None else f"{USER}:{quote(password, safe='')}"
        return f"postgresql://{login}@{self.host}:{port or self.port}/{self.name}?{urlencode(options)}".removesuffix("?")

    def admin_url(self, port: int | None = None) -> str:
        return f"postgresql://postgres:{ADMIN_PASSWORD}@{self.host}:{port or self.port}/{self.name}"

    def connect(self) -> psycopg.Connection[Row]:
        """As the application. It prepares nothing, because migrations change the results of its statements."""
        return psycopg.connect(self.admin_url(), autocommit=True, prepare_threshold=None, client_encoding="utf8")

    def run(self, sql: str) -> list[Row]:
        """Several statements are one transaction. Returns the rows of the first one."""
        cursor = self.connection.execute(sql)
        return cursor.fetchall() if cursor.description else []

    def value(self, sql: str) -> Any:
        [(value,)] = self.run(sql)
        return value

    def slots(self) -> list[str]:
        return [name for (name,) in self.run("SELECT slot_name FROM pg_replication_slots ORDER BY 1")]

    def set(self, name: str, value: str) -> None:
        """For a setting that needs no restart."""
        self.run(f"ALTER SYSTEM SET {name} = '{value}'")
        self.run("SELECT pg_reload_conf()")
        until(lambda: self.value(f"SHOW {name}") == value)

    def create_database(self, name: str, encoding: str, ctype: str = "C") -> None:
        """All later statements and URLs are for it."""
        self.run(f"CREATE DATABASE {name} TEMPLATE template0 ENCODING '{encoding}' LC_CTYPE '{ctype}'")
        self.connection.close()
        self.name = name
        self.connection = self.connect()
        self.run(GRANT)

    def start(self) -> None:
        self.process = self._launch(self.data, self.port)
        self.connection = self.connect()

    def stop(self, mode: str = "fast", timeout_s: float = TIMEOUT_S) -> None:
        self.connection.close()
        self.process.send_signal(STOP_SIGNALS[mode])
        self.process.wait(timeout_s)

    def restart(self, mode: str = "fast") -> None:
        self.stop(mode)
        self.start()

    def replace_data(self, other: Path) -> None:
        """For a stopped server."""
        shutil.rmtree(self.data)
        other.rename(self.data)

    @contextlib.contextmanager
    def standby(self) -> Iterator[Path]:
        """Runs a standby, and gives its data directory. It gets no later commit."""
        data = self.folder / "standby"
        self.installation.run(
            "pg_basebackup", "-d", self.admin_url(), "-D", data, "--write-recovery-conf", "--checkpoint=fast", "--no-sync"
        )
        process = self._launch(data, reserve_port(self.host))
        try:
            yield data
        finally:
            process.send_signal(STOP_SIGNALS["fast"])
            process.wait(TIMEOUT_S)

    def serve_tls(self, certificate: Path, key: Path) -> None:
        """From then on, the mirror's role can log in only with TLS."""
        write_private(self.data / "server.crt", certificate.read_text())
        write_private(self.data / "server.key", key.read_text())
        self.add_login_rule(f"hostnossl all {USER} 127.0.0.0/8 reject")
        self.run("ALTER SYSTEM SET ssl = on")
        self.restart()

    def add_login_rule(self, rule: str) -> None:
        """It holds from the next start on."""
        rules = self.data / "pg_hba.conf"
        rules.write_text(f"{rule}\n{rules.read_text()}")

    def waits_for_mirrors(self) -> list[str]:
        """The long waits for a lock that a session of a mirror has held, as the server has logged them."""
        log = self.log.read_text(errors="replace")
        sessions = set(re.findall(rf"\[(\d+)\] {USER} ", log))
        return [wait[0] for wait in LOCK_WAIT.finditer(log) if sessions & set(wait["holders"].split(", "))]

    def _launch(self, data: Path, port: int) -> subprocess.Popen[bytes]:
        with self.log.open("a") as log:
            command = [self.installation.programs / "postgres", "-D", data, "-p", str(port)]
            process = subprocess.Popen(command, stdout=log, stderr=log, cwd=self.folder, **AS_SERVER)
        until(lambda: accepts_logins(process, self.admin_url(port)))
        return process


class Relay:
    """Passes connections on to a server. It holds back all that follows a marker in the server's output, until `release`."""

    MARKER = "the relay stops here"

    def __init__(self, server: Postgres) -> None:
        self.server = server
        self.listener = socket.create_server((server.host, 0))
        self.port: int = self.listener.getsockname()[1]
        self.has_stopped = threading.Event()
        self.released = threading.Event()
        threading.Thread(target=self._accept, daemon=True).start()

    def wait_until_stopped(self) -> None:
        assert self.has_stopped.wait(TIMEOUT_S), "the server has not sent the marker"

    def release(self) -> None:
        self.released.set()

    def close(self) -> None:
        self.release()
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self._serve, args=(self.listener.accept()[0],), daemon=True).start()

    def _serve(self, client: socket.socket) -> None:
        with contextlib.suppress(OSError), client, socket.create_connection((self.server.host, self.server.port)) as server:
            threading.Thread(target=self._return_output, args=(server, client), daemon=True).start()
            while data := client.recv(1 << 16):
                server.sendall(data)
            server.shutdown(socket.SHUT_RDWR)

    def _return_output(self, server: socket.socket, client: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while data := server.recv(1 << 16):
                if self.MARKER.encode() in data:
                    self.has_stopped.set()
                    self.released.wait()
                client.sendall(data)
        with contextlib.suppress(OSError):
            client.shutdown(socket.SHUT_RDWR)


@contextlib.contextmanager
def pooler(program: str, server: Postgres) -> Iterator[int]:
    """Runs PgBouncer before a server, and gives its port."""
    port = reserve_port(server.host)
    write_private(server.folder / "users", f'"{USER}" "{PASSWORD}"\n')
    settings = [f"listen_addr = {server.host}", f"listen_port = {port}", "unix_socket_dir =", "pool_mode = transaction"]
    logins = ["auth_type = scram-sha-256", "auth_file = users"]
    lines = ["[databases]", f"* = host={server.host} port={server.port}", "[pgbouncer]", *settings, *logins]
    write_private(server.folder / "pgbouncer.ini", "\n".join(lines) + "\n")
    with subprocess.Popen([program, "--quiet", "pgbouncer.ini"], cwd=server.folder, **AS_SERVER) as process:
        try:
            until(lambda: accepts_logins(process, server.url(port=port)))
            yield port
        finally:
            process.kill()


@contextlib.contextmanager
def server_folder() -> Iterator[Path]:
    """The folders of pytest are closed to the user of the servers."""
    with tempfile.TemporaryDirectory(prefix="levada-postgres-") as folder:
        give_to_server(Path(folder))
        yield Path(folder)


def published_rows(connection: psycopg.Connection[Row]) -> dict[str, list[dict[str, Any]]]:
    """The rows and columns that the only publication selects, by the names of the tables in a broker."""
    selects = [select for (select,) in connection.execute(SELECTS)]
    return dict(connection.execute(" UNION ALL ".join(selects)).fetchall()) if selects else {}


def accepts_logins(process: subprocess.Popen[bytes], url: str) -> bool:
    assert process.poll() is None, f"{process.args!r} has ended"
    try:
        psycopg.connect(url).close()
    except psycopg.OperationalError:
        return False
    return True


def copy_folder(source: Path, target: Path) -> None:
    """It keeps the owner."""
    subprocess.run(["cp", "-a", source, target], check=True)


def write_private(path: Path, text: str) -> None:
    path.write_text(text)
    path.chmod(0o600)
    give_to_server(path)


def give_to_server(path: Path) -> None:
    if AS_SERVER:
        os.chown(path, NOBODY, NOBODY)


def reserve_port(host: str) -> int:
    """The socket stays bound without listening: a server can use the port, but the system gives it to no other program."""
    probe = socket.socket()
    probe.bind((host, 0))
    probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    port: int = probe.getsockname()[1]
    probe.detach()
    return port


def until[Found](read: Callable[[], Found | None], describe: Callable[[], object] = str) -> Found:
    """Calls `read` until its result is true, and returns that. A failure has the result of `describe`."""
    waits = pauses()
    while not (found := read()):
        assert next(waits, False), f"the condition is not true after {TIMEOUT_S} s: {describe()}"
    return found


def pauses() -> Iterator[bool]:
    """Each step sleeps a bit longer. The steps end after `TIMEOUT_S`."""
    begun = time.monotonic()
    while (waited_s := time.monotonic() - begun) < TIMEOUT_S:
        time.sleep(min(0.02 + waited_s / 4, 1))
        yield True
