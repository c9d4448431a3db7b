"""Each test has its own broker, and runs once with each release of its client."""

import pytest

from install import RELEASES
from processes import Levada, Sandbox


def pytest_addoption(parser):
    parser.addoption("--levada", help="absolute path of the built program")


def pytest_collection_modifyitems(items):
    """A test that names a release in its parameters runs only if that is one of RELEASES."""
    items[:] = [item for item in items if not hasattr(item, "callspec") or item.callspec.params.get("release", "newest") in RELEASES]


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
