"""A real Prometheus scrapes three nodes, and runs all queries of the files in broker/program/deploy/monitoring.

Usage: cluster.py LEVADA FOLDER, with `prometheus` on the PATH and broker/protocols/kafka/clients on the PYTHONPATH.
"""

import json
import re
import sys
import urllib.error
import urllib.parse
from pathlib import Path
from typing import Any

import yaml
from processes import HTTP, TIMEOUT_S, Levada, Sandbox, wait_for

FILES = Path(__file__).resolve().parents[4] / "program/deploy/monitoring"
VARIABLES = {"$job": "levada", "$instance": ".*", "$__rate_interval": "1m"}
# The words of PromQL that no parenthesis needs to follow.
KEYWORDS = {"and", "or", "unless", "offset", "Inf"}
# These panels have only readers in trouble.
MAY_BE_EMPTY = {"Never catches up", "Loses records in"}
# A healthy cluster has no series of this metric. broker/program/cli/tests/it/cluster/broken_links.rs checks its name and labels.
BROKEN_LINKS = "levada_link_broken"
GROUP = 'bills "Zürich" \\ 1'


class Prometheus:
    def __init__(self, sandbox: Sandbox, nodes: list[Levada]) -> None:
        targets = [address_of(node) for node in nodes]
        config = {
            "global": {"scrape_interval": "2s", "evaluation_interval": "2s"},
            "rule_files": [str(FILES / "alerts.yml")],
            "scrape_configs": [{"job_name": "levada", "static_configs": [{"targets": targets}]}],
        }
        (sandbox.folder / "prometheus.yml").write_text(json.dumps(config))
        options = "--config.file prometheus.yml --storage.tsdb.path series --web.listen-address 127.0.0.1:0"
        log = sandbox.start("prometheus", *options.split()).log
        wait_for(lambda: "Server is ready" in log.read_text(), True)
        self.address = re.findall(r'msg="Listening on" address=(\S+)', log.read_text())[0]

    def get(self, path: str, **parameters: str) -> Any:
        url = f"http://{self.address}/api/v1/{path}?{urllib.parse.urlencode(parameters)}"
        try:
            with HTTP.open(url, timeout=TIMEOUT_S) as response:
                return json.load(response)["data"]
        except urllib.error.HTTPError as error:
            raise AssertionError(f"{parameters}: {error.read().decode()}") from None

    def query(self, query: str) -> list[Any]:
        return list(self.get("query", query=query)["result"])

    def values(self, query: str, label: str) -> dict[str, float]:
        return {series["metric"].get(label, ""): float(series["value"][1]) for series in self.query(query)}

    def rules(self) -> list[Any]:
        return [rule for group in self.get("rules")["groups"] for rule in group["rules"]]

    def alerts(self) -> set[str]:
        """Also those that wait before they fire."""
        return {rule["name"] for rule in self.rules() if rule["alerts"]}


def address_of(node: Levada) -> str:
    return str(node.url).removeprefix("http://").rstrip("/")


def start_cluster(sandbox: Sandbox, program: str) -> list[Levada]:
    """Five records, of which a group has read two. A processor and a table read all. A webhook fails for each."""
    # The machine's own disk may be nearly full.
    options = f"--store-url {sandbox.folder.as_uri()}/store --disk-warn-free-bytes 0 --disk-min-free-bytes 0".split()
    options += ["--webhook-allow", "127.0.0.1"]
    (sandbox.folder / "store").mkdir()
    first = Levada(sandbox, program, "--data-dir", "1", *options)
    nodes = [first, *(Levada(sandbox, program, "--data-dir", name, "--join", address_of(first), *options) for name in "23")]
    config = {"replication.factor": 3, "iceberg.enable": True, "iceberg.commit.ms": 500}
    first.http("topics", {"name": "orders", "partitions": 1, "config": config})
    first.http("topics", {"name": "copies", "partitions": 1})
    nodes[1].produce(f"key {number}" for number in range(5))
    processor = json.dumps({"sources": [{"topic": "orders"}], "sink": {"topic": "copies"}})
    sandbox.run(program, "processor", "put", "copy", "-", "--url", first.url, lines=[processor])
    sandbox.run(program, "consume", "orders", "--group", GROUP, "--from", "earliest", "--max", 2, "--url", nodes[2].url)
    settings = ["--config", "errors.deadletterqueue.topic.name=", "--config", "retry.backoff.ms=3600000"]
    sandbox.run(program, "queue", "create", "jobs", "--topic", "orders", *settings, "--url", first.url)
    sandbox.run(program, "queue", "webhook", "set", "jobs", f"http://{address_of(first)}/missing", "--url", first.url)
    sandbox.run(program, "store", "backup", "--url", first.url)
    return nodes


def check_values(prometheus: Prometheus) -> None:
    """The sums over the nodes count everything once."""
    for query, label, expected in [
        ("count by (job) (up == 1)", "job", {"levada": 3}),
        ('sum by (topic) (levada_topic_records_in_total{topic!=""})', "topic", {"orders": 5, "copies": 5}),
        ("sum by (group) (levada_group_lag)", "group", {GROUP: 3, "": 0}),
        ("sum by (processor) (levada_processor_lag)", "processor", {"copy": 0, "": 0}),
        ("sum by (queue) (levada_queue_delayed)", "queue", {"jobs": 5, "": 0}),
        ("sum by (queue) (levada_webhook_failures_total)", "queue", {"jobs": 5, "": 0}),
        ("sum by (topic) (levada_table_rows)", "topic", {"orders": 5, "": 0}),
        ("min by (group) (round(levada_group_loss_in_seconds / 86400))", "group", {GROUP: 14, "": float("inf")}),
        ("sum(levada_topic_log_bytes) / sum(levada_log_bytes)", "", {"": 1}),
    ]:
        wait_for(lambda query=query, label=label: prometheus.values(query, label), expected)


def check_names(prometheus: Prometheus, query: str) -> None:
    """Each metric of the query has series."""
    bare = re.sub(r'"[^"]*"|\[[^]]*]|\b(by|on) \([^)]*\)', "", query)
    bare = re.sub(r"\{[^}]*}", "", bare)
    names = set(re.findall(r"\b[a-zA-Z_]\w*\b(?! *\()", bare)) - KEYWORDS
    assert names, query
    for name in names - {BROKEN_LINKS}:
        assert prometheus.query(name), f"there is no metric {name}: {query}"


def check_dashboard(prometheus: Prometheus) -> None:
    dashboard = json.loads(expand((FILES / "grafana.json").read_text()))
    for variable in dashboard["templating"]["list"][1:]:
        [(series, label)] = re.findall(r"^label_values\((.*), (\w+)\)$", variable["query"])
        assert prometheus.get(f"label/{label}/values", **{"match[]": series}), variable
    # A rate needs two values.
    wait_for(lambda: len(prometheus.query("rate(levada_http_requests_total{route='/metrics'}[1m])")), 3)
    for panel in dashboard["panels"]:
        for target in panel.get("targets", []):
            check_names(prometheus, target["expr"])
            found = prometheus.query(target["expr"])
            assert found or panel["title"] in MAY_BE_EMPTY, f"no data: {target}"
            for label in re.findall(r"\{\{(\w+)}}", target.get("legendFormat", "")):
                assert all(label in series["metric"] for series in found), f"no label {label}: {target}"


def expand(text: str) -> str:
    for variable, value in VARIABLES.items():
        text = text.replace(variable, value)
    return text


def check_rules(prometheus: Prometheus) -> None:
    """promtool's tests have each alert, quiet and firing, and their series are like the real ones."""
    tests = yaml.safe_load((FILES / "alerts.test.yml").read_text())["tests"]
    cases = {(case["alertname"], bool(case["exp_alerts"])) for test in tests for case in test["alert_rule_test"]}
    rules = prometheus.rules()
    assert cases == {(rule["name"], fires) for rule in rules for fires in (False, True)}
    for rule in rules:
        check_names(prometheus, rule["query"])
        prometheus.query(rule["query"])
    for series in {series["series"] for test in tests for series in test["input_series"]}:
        if series.startswith(BROKEN_LINKS):
            continue
        with_any_values = re.sub(r'="[^"]*"', '!=""', series)
        # Only a forecast that is known has a series with a name, and the rates of this cluster are too new.
        with_any_values = re.sub(r'(_seconds\{.*), (group|processor)!=""', r"\1", with_any_values)
        # This cluster has no database, so only the series for all other mirrors.
        with_any_values = with_any_values.replace('mirror!=""', 'mirror=""')
        assert prometheus.query(with_any_values), f"no series is like {series}"


def check_failure(prometheus: Prometheus, nodes: list[Levada]) -> None:
    expected = {"LevadaNodeDown", "LevadaNodeDead", "LevadaPartitionsUnderReplicated"}
    wait_for(lambda: prometheus.alerts() & expected, set())
    nodes[2].process.kill()
    wait_for(lambda: prometheus.alerts() & expected, expected)
    assert [rule["lastError"] for rule in prometheus.rules() if rule["health"] == "err"] == []
    wait_for(lambda: prometheus.values("sum by (group) (levada_group_lag)", "group"), {GROUP: 3, "": 0})


def main() -> None:
    program, folder = sys.argv[1:]
    with Sandbox(Path(folder)) as sandbox:
        nodes = start_cluster(sandbox, program)
        prometheus = Prometheus(sandbox, nodes)
        check_values(prometheus)
        check_dashboard(prometheus)
        check_rules(prometheus)
        check_failure(prometheus, nodes)
    print("4 passed, 0 failed")


if __name__ == "__main__":
    main()
