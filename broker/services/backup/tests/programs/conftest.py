"""Each test has its own store and brokers. `processes` is that of broker/protocols/kafka/clients."""

import os
from collections.abc import Iterator
from pathlib import Path

import pytest
from processes import Sandbox
from servers import ACCESS_KEY, REGION, SECRET_KEY, Minio, Store

# With another environment, cargo may build again.
CARGO_ENVIRONMENT = dict(os.environ)

# No program of a test may find real credentials, ask a cloud's metadata service, or use a proxy.
for name in [name for name in os.environ if name.startswith(("AWS_", "PYICEBERG_", "MINIO_")) or name.lower().endswith("_proxy")]:
    del os.environ[name]
os.environ.update(
    AWS_ACCESS_KEY_ID=ACCESS_KEY, AWS_SECRET_ACCESS_KEY=SECRET_KEY, AWS_REGION=REGION, AWS_EC2_METADATA_DISABLED="true"
)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--levada", help="absolute path of the built program")
    parser.addoption("--minio", help="absolute path of MinIO's server")
    parser.addoption("--spark", help="the folder into which .ci/spark has installed Spark")


@pytest.fixture
def program(pytestconfig: pytest.Config) -> str:
    return str(pytestconfig.getoption("levada"))


@pytest.fixture
def sandbox(tmp_path: Path) -> Iterator[Sandbox]:
    with Sandbox(tmp_path) as sandbox:
        yield sandbox
    # pytest shows them only if the test has failed.
    sandbox.print_logs()


@pytest.fixture
def minio(sandbox: Sandbox, pytestconfig: pytest.Config) -> Minio:
    return Minio(sandbox, str(pytestconfig.getoption("minio")))


@pytest.fixture(params=["s3", "directory"])
def store(request: pytest.FixtureRequest, tmp_path: Path) -> Store:
    if request.param == "s3":
        minio: Minio = request.getfixturevalue("minio")
        return minio.store()
    (tmp_path / "store").mkdir()
    return Store((tmp_path / "store").as_uri(), None)
