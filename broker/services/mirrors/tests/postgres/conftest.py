"""Each test has its own server and brokers, and runs with each version of PostgreSQL that .ci/postgres names."""

import contextlib
import os
import re
import shutil
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from brokers import Broker, Mirror
from processes import Sandbox
from servers import PASSWORD_MARKER, Installation, Postgres, Relay, server_folder

# The number of seeds of the long form, or 0.
SOAK = int(os.environ.get("LEVADA_SOAK") or 0)

# No client may find a real server or its credentials.
for name in [name for name in os.environ if name.startswith("PG")]:
    del os.environ[name]


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--levada", help="absolute path of the built program")
    parser.addoption("--postgres", action="append", help="absolute path of a folder with PostgreSQL's programs")
    parser.addoption("--pgbouncer", help="absolute path of PgBouncer")
    parser.addoption("--host", default="127.0.0.1", help="the address on loopback for all servers")
    # The promise is one second. The short form must also pass with a program without optimisation on a very busy machine.
    parser.addoption("--lock-wait-ms", type=int, default=1000 if SOAK else 10_000, help="how long nobody may wait for a mirror")


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "slow: runs only with LEVADA_SOAK")


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    if "installation" in metafunc.fixturenames:
        folders = [Path(folder) for folder in metafunc.config.getoption("postgres")]
        metafunc.parametrize("installation", folders, indirect=True, ids=[folder.parent.name for folder in folders], scope="session")


@pytest.fixture(scope="session")
def installation(request: pytest.FixtureRequest) -> Iterator[Installation]:
    with server_folder() as folder:
        yield Installation(request.param, folder, request.config.getoption("host"), request.config.getoption("lock_wait_ms"))


@pytest.fixture
def database(installation: Installation) -> Iterator[Postgres]:
    with server_folder() as folder:
        server = Postgres(installation, folder)
        yield server
        server.stop("immediate")
        # pytest shows it only if the test has failed.
        lines = server.log.read_text(errors="replace").splitlines()
        print(*[line[:300] for line in lines if re.search(r" (ERROR|FATAL|PANIC|WARNING): ", line)][-20:], sep="\n")
        assert server.waits_for_mirrors() == []


@pytest.fixture
def relay(database: Postgres) -> Iterator[Relay]:
    with contextlib.closing(Relay(database)) as relay:
        yield relay


@pytest.fixture
def sandbox(tmp_path: Path) -> Iterator[Sandbox]:
    with Sandbox(tmp_path) as sandbox:
        yield sandbox
    logs = [process.log.read_text(errors="replace") for process in sandbox.processes]
    shutil.rmtree(tmp_path)
    for log in logs:
        print("--", *[line[:400] for line in log.splitlines() if not re.search("levada::access|unclean election", line)][-30:], sep="\n")
    assert not any(PASSWORD_MARKER in log or "panicked" in log for log in logs)


@pytest.fixture
def start_broker(sandbox: Sandbox, pytestconfig: pytest.Config) -> Callable[..., Broker]:
    """It takes flags, and a `size`."""
    program = pytestconfig.getoption("levada")
    return lambda *flags, size=1: Broker(sandbox, program, pytestconfig.getoption("host"), *flags, size=size)


@pytest.fixture
def broker(start_broker: Callable[..., Broker]) -> Broker:
    return start_broker()


@pytest.fixture
def mirror(database: Postgres, broker: Broker) -> Mirror:
    return Mirror(broker, database)
