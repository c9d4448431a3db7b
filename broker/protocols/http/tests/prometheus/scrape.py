"""Starts a broker, runs a processor with windows, and parses /metrics as OpenMetrics.

Usage: scrape.py LEVADA DATA_DIRECTORY
"""

import json
import os
import subprocess
import sys
import urllib.request

from prometheus_client.openmetrics.parser import text_string_to_metric_families

PROCESSOR = {
    "sources": [{"topic": "clicks"}],
    "group_by": {"json": "/page"},
    "window": {"tumbling": {"size_ms": 60_000}},
    "aggregate": {"count": {}},
    "sink": {"topic": "counts"},
}
WITHOUT_PROXY = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def call(url, method="GET", body=None):
    data = None if body is None else json.dumps(body).encode()
    headers = {"Content-Type": "application/json"}
    request = urllib.request.Request(url, data, headers, method=method)
    with WITHOUT_PROXY.open(request, timeout=120) as response:
        return response.read().decode()


def scrape(url):
    """The samples by name and labels. The parser raises an error for an invalid page."""
    families = text_string_to_metric_families(call(f"{url}/metrics"))
    return {
        (sample.name, *sample.labels.values()): sample.value
        for family in families
        for sample in family.samples
    }


def check(url):
    assert scrape(url)[("levada_processors",)] == 0
    for topic in ("clicks", "counts"):
        call(f"{url}/v1/topics", "POST", {"name": topic})
    call(f"{url}/v1/processors/counts", "PUT", PROCESSOR)
    # When the second row is there, the commit of the first is counted.
    cursor = "earliest"
    for _ in range(2):
        call(f"{url}/v1/topics/clicks/values", "POST", {"page": "/"})
        path = f"/v1/topics/counts/records?from={cursor}&wait_ms=60000"
        rows = json.loads(call(url + path))
        assert rows["records"], "the processor wrote no row"
        cursor = rows["cursor"]

    samples = scrape(url)
    assert samples[("levada_processors",)] == 1
    commits = samples[("levada_processor_commit_seconds_count",)]
    assert samples["levada_processor_commit_seconds_bucket", "+Inf"] == commits > 0
    requests = ("levada_http_requests_total", "POST", "/v1/topics", "201")
    assert samples[requests] == 2
    assert ("levada_kafka_connections",) in samples


def main():
    levada, directory = sys.argv[1:]
    command = [levada, "serve", "--data-dir", directory, "--output", "ndjson"]
    command += ["--listen", "127.0.0.1:0", "--kafka-listen", "127.0.0.1:0"]
    env = {k: v for k, v in os.environ.items() if not k.startswith("LEVADA_") or k.startswith("LEVADA_DISK_")}
    with subprocess.Popen(command, env=env, stdout=subprocess.PIPE) as broker:
        try:
            check(json.loads(broker.stdout.readline())["url"].rstrip("/"))
        finally:
            broker.terminate()
    print("1 passed, 0 failed")


if __name__ == "__main__":
    main()
