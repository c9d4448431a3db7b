"""Clients and tools against a broker with TLS and a login. The tests share the broker, and each has its own names."""

from collections.abc import Iterator

import pytest
from install import HERE, PYTHON, TARGET, java_command
from processes import Sandbox, SecureLevada, run_steps, wait_for

MECHANISMS = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"]


@pytest.fixture(scope="module")
def secure(tmp_path_factory: pytest.TempPathFactory, pytestconfig: pytest.Config) -> Iterator[SecureLevada]:
    with Sandbox(tmp_path_factory.mktemp("secure")) as sandbox:
        broker = SecureLevada(sandbox, pytestconfig.getoption("levada"))
        broker.http("topics", {"name": "forbidden", "partitions": 1})
        yield broker
    assert "lvd_" not in broker.process.log.read_text()


def login_command(client: str, release: str) -> list[object]:
    folder = TARGET / release
    match client:
        case "java":
            return java_command("Login", release)
        case "franz-go":
            return [folder / "login"]
        case "kafkajs":
            return ["env", f"NODE_PATH={folder}/node_modules", "node", HERE / "node/login.js"]
        case _:
            return ["env", f"PYTHONPATH={folder}/python", PYTHON[release], HERE / f"python/login_{client.replace('-', '_')}.py"]


@pytest.mark.parametrize(
    ("client", "release"),
    # The old librdkafka has its own form of SCRAM's nonce.
    [("java", "newest"), ("confluent-kafka", "newest"), ("confluent-kafka", "old"), ("franz-go", "newest"), ("kafkajs", "newest")],
)
def test_a_client_logs_in_and_is_denied_throttled_and_revoked(sandbox: Sandbox, secure: SecureLevada, client: str, release: str) -> None:
    name = f"{client}-{release}"
    token = secure.create_user(name)
    program = sandbox.start(*login_command(client, release), secure.address, secure.authority)
    for mechanism in MECHANISMS:
        run_steps(program, f"connect {mechanism} {token['id']} {token['token']}", f"send {name} {mechanism}")
    assert [record["value_text"] for record in secure.records(name)] == MECHANISMS
    assert program.ask(f"read {name}") == MECHANISMS[0]

    assert "authoriz" in program.ask("send forbidden a").lower()
    assert secure.records("forbidden") == []

    assert program.ask("throttled") == "false"
    secure.http(f"quotas/{name}", {"bytes_in_per_second": 10_000}, "PATCH")
    run_steps(program, f"send {name} {'a' * 15_000}", f"send {name} b")
    assert program.ask("throttled") == "true"

    secure.http(f"tokens/{token['id']}", method="DELETE")
    result = program.ask(f"send {name} c")
    assert result.startswith("error")
    wait_for(lambda: "the token is unknown or was revoked" in result + program.log.read_text(), True)
    assert secure.records(name)[-1]["value_text"] == "b"


@pytest.mark.other_clients
def test_old_kafka_python_logs_in_with_frames_that_have_no_header(sandbox: Sandbox, secure: SecureLevada) -> None:
    token = secure.create_user("raw")
    for mechanism in MECHANISMS[:2]:
        arguments = [secure.address, secure.authority, mechanism, "raw"]
        sandbox.run(*login_command("kafka-python", "old"), *arguments, lines=[token["id"], token["token"]])
    assert [record["value_text"] for record in secure.records("raw")] == MECHANISMS[:2]


def run_tool(sandbox: Sandbox, broker: SecureLevada, line: str) -> str:
    """Runs one of Kafka's tools as the operator, with the settings of the manual."""
    manual = (HERE.parents[2] / "docs/start/kafka.md").read_text()
    settings = manual.split("```ini\n")[1].split("```")[0].replace("ca.pem", str(broker.authority))
    settings = settings.replace('"TOKEN"', f'"{broker.operator_token}"').replace('"ID"', f'"{broker.operator_token.split("_")[1]}"')
    (sandbox.folder / "client.properties").write_text(settings)
    name, *arguments = line.split()
    options = ["--bootstrap-server", broker.address, "--command-config", "client.properties"]
    return "\n".join(sandbox.run(*java_command(name, "newest"), *options, *arguments))


@pytest.mark.other_clients
def test_acls_and_configs_manage_a_user(sandbox: Sandbox, secure: SecureLevada) -> None:
    secure.http("topics", {"name": "orders", "partitions": 1})
    ada = "--entity-type users --entity-name ada"
    run_tool(sandbox, secure, f"kafka-configs --alter {ada} --add-config SCRAM-SHA-512=[password=secret]")
    run_tool(sandbox, secure, f"kafka-configs --alter {ada} --add-config producer_byte_rate=1000000")
    described = run_tool(sandbox, secure, f"kafka-configs --describe {ada}")
    assert "producer_byte_rate=1000000" in described
    assert "SCRAM-SHA-512=iterations=4096" in described

    orders = "--allow-principal User:ada --topic orders"
    run_tool(sandbox, secure, f"kafka-acls --add {orders} --producer --idempotent --consumer --group orders")
    program = sandbox.start(*login_command("franz-go", "newest"), secure.address, secure.authority)
    run_steps(program, "connect SCRAM-SHA-512 ada secret", "send orders a")
    assert program.ask("read orders") == "a"

    run_tool(sandbox, secure, f"kafka-acls --remove --force {orders} --producer --idempotent")
    assert "authoriz" in program.ask("send orders b").lower()
    listed = run_tool(sandbox, secure, "kafka-acls --list --topic orders")
    assert [line.strip() for line in listed.splitlines() if "principal=" in line] == [
        "(principal=User:ada, host=*, operation=READ, permissionType=ALLOW)"
    ]
