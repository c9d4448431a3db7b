"""Each test has its own broker, and runs once with each release of its client."""

import pytest

from install import CLIENT, HAS_ALL_CLIENTS, RELEASES
from processes import Levada, Sandbox


def pytest_addoption(parser):
    parser.addoption("--levada", help="absolute path of the built program")


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "other_clients: it tests another client or tool than librdkafka")


def pytest_collection_modifyitems(items):
    items[:] = [item for item in items if HAS_ALL_CLIENTS or not needs_other_clients(item)]


def needs_other_clients(item: pytest.Item) -> bool:
    """By its mark, or by the client and the release in its parameters."""
    parameters = item.callspec.params if hasattr(item, "callspec") else {}
    is_other = parameters.get("client", CLIENT) != CLIENT or parameters.get("release", "newest") != "newest"
    return is_other or item.get_closest_marker("other_clients") is not None


@pytest.fixture(params=RELEASES)
def release(request):
    return request.param


@pytest.fixture
def sandbox(tmp_path):
    with Sandbox(tmp_path) as sandbox:
        yield sandbox
    # pytest shows them only if the test has failed.
    sandbox.print_logs()


@pytest.fixture
def broker(sandbox, pytestconfig):
    return Levada(sandbox, pytestconfig.getoption("levada"))
