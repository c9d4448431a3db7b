"""MinIO and brokers on loopback, and the records that the tests write."""

import base64
import json
import re
import time
import urllib.error
import urllib.request
import uuid
from dataclasses import dataclass
from typing import Any

from processes import HTTP, TIMEOUT_S, Sandbox, wait_for

# The store's own suite has the same values.
BUCKET, ACCESS_KEY, SECRET_KEY, REGION = "levada", "levada-test", "levada-test-secret", "us-east-1"
SHORT_LOCAL_RETENTION = {"segment.bytes": 8_192, "local.retention.ms": 1}

Json = dict[str, Any]


@dataclass
class Store:
    url: str
    # None for a directory.
    endpoint: str | None

    def flags(self) -> list[str]:
        return ["--store-url", self.url, *(["--store-endpoint", self.endpoint, "--store-region", REGION] if self.endpoint else [])]


class Minio:
    def __init__(self, sandbox: Sandbox, program: str) -> None:
        self.sandbox, self.program, self.endpoint = sandbox, program, "http://127.0.0.1:0"
        (sandbox.folder / "minio" / BUCKET).mkdir(parents=True)
        self.start()

    def start(self) -> None:
        """After a kill it has the same address."""
        settings = [f"MINIO_ROOT_USER={ACCESS_KEY}", f"MINIO_ROOT_PASSWORD={SECRET_KEY}", "MINIO_UPDATE=off", "MINIO_BROWSER=off"]
        options = ["--address", self.endpoint.removeprefix("http://"), "--certs-dir", "certificates"]
        self.process = self.sandbox.start("env", *settings, self.program, "server", "minio", *options)
        wait_for(self._is_ready, True)

    def store(self, bucket: str = BUCKET) -> Store:
        return Store(f"s3://{bucket}/a/prefix", self.endpoint)

    def _is_ready(self) -> bool:
        assert self.process.child.poll() is None, "MinIO has ended"
        if found := re.search(r"API: (http://127\.0\.0\.1:\d+)\s", self.process.log.read_text()):
            self.endpoint = found[1]
        return found is not None


class Problem(Exception):
    def __init__(self, body: Json) -> None:
        super().__init__(body)
        self.body = body


class Node:
    def __init__(self, sandbox: Sandbox, program: str, data_dir: str, *flags: str) -> None:
        self.sandbox, self.url = sandbox, "http://127.0.0.1:0"
        quiet = ["--output", "ndjson", "--log-level", "info,levada::access=off", "--kafka-listen", "127.0.0.1:0"]
        self.command = [program, "serve", "--data-dir", data_dir, "--maintenance-interval-ms", "300", *quiet, *flags]
        self.token_file = sandbox.folder / data_dir / "operator-token" if "--auth=on" in flags else None
        self.start()
        self.wait_until_ready()

    @property
    def token(self) -> str | None:
        return self.token_file.read_text().strip() if self.token_file else None

    @property
    def address(self) -> str:
        return self.url.removeprefix("http://")

    def start(self) -> None:
        """After a kill it has the same address, at which the other nodes find it."""
        self.process = self.sandbox.start(*self.command, "--listen", self.address)

    def wait_until_ready(self) -> None:
        self.url = json.loads(self.process.read())["url"]

    def call_once(self, method: str, path: str, body: Json | None = None, headers: dict[str, str] | None = None) -> Json:
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(f"{self.url}/v1/{path}", data, headers or {}, method=method)
        request.add_header("Content-Type", "application/json")
        if self.token:
            request.add_header("Authorization", f"Bearer {self.token}")
        try:
            with HTTP.open(request, timeout=TIMEOUT_S) as response:
                return dict(json.load(response))
        except urllib.error.HTTPError as error:
            raise Problem(json.load(error)) from None

    def call(self, method: str, path: str, body: Json | None = None, headers: dict[str, str] | None = None) -> Json:
        """Retries as long as the broker allows it."""
        deadline = time.monotonic() + TIMEOUT_S
        while True:
            try:
                return self.call_once(method, path, body, headers)
            except Problem as problem:
                if not problem.body["retryable"] or time.monotonic() > deadline:
                    raise
            time.sleep(0.1)

    def create(self, topic: str, partitions: int, config: Json) -> None:
        self.call("POST", "topics", {"name": topic, "partitions": partitions, "config": config})

    def describe(self, topic: str) -> Json:
        return self.call("GET", f"topics/{topic}")

    def produce(self, topic: str, records: list[Json]) -> None:
        self.call("POST", f"topics/{topic}/records", {"records": records}, {"Idempotency-Key": str(uuid.uuid4())})

    def begin(self, topic: str, records: list[Json]) -> str:
        """Writes the records in a transaction that stays open. Returns its path."""
        producer = self.call("POST", "producers", {"transactional_id": str(uuid.uuid4()), "timeout_ms": 900_000})
        transaction = self.call("POST", "transactions", producer)["transaction"]
        for partition in sorted({record["partition"] for record in records}):
            own = [record for record in records if record["partition"] == partition]
            self.call("POST", f"topics/{topic}/records", {"records": own}, {"Transaction": transaction, "Producer-Sequence": "0"})
        return f"transactions/{transaction}"

    def read(self, topic: str) -> list[Json]:
        """All committed records, by partition and offset. It first waits for the markers of transactions."""
        wait_for(
            lambda: all(part["last_stable_offset"] == part["high_watermark"] for part in self.describe(topic)["partitions"]), True
        )
        records = []
        for partition in self.describe(topic)["partitions"]:
            offset = 0
            while offset < partition["high_watermark"]:
                query = f"offset={offset}&format=base64&max_records=10000&wait_ms=1000"
                page = self.call("GET", f"topics/{topic}/partitions/{partition['partition']}/records?{query}")
                assert not page.get("gaps")
                records += page["records"]
                offset = page["next_offset"]
        return records


def orders(numbers: range, **members: object) -> list[Json]:
    """Records for three partitions. Most values fit the schema of the tests; some have more, are wrong, or are null."""
    records = []
    for number in numbers:
        paid = f"2026-01-31T12:00:00.{number:06}+01:00"
        order = {
            "id": number,
            "city": "Zürich 😀",
            "total": number / 3,
            "is_gift": number % 2 == 0,
            "paid": paid,
            "items": [number],
            **members,
        }
        odd = {3: json.dumps({**order, "note": "more"}), 5: json.dumps({**order, "id": "wrong"}), 7: "not JSON", 9: None}
        text = odd.get(number % 10, json.dumps(order))
        value: Json = {"value": None} if text is None else {"value_text": text}
        headers = [["trace", str(number)]] if number % 2 else []
        records.append({"partition": number % 3, "key": f"order-{number}", "headers": headers, **value})
    return records


def value_of(record: Json) -> bytes | None:
    encoded = record.get("value_base64")
    return None if encoded is None else base64.b64decode(encoded)


def keys_of(records: list[Json]) -> list[str]:
    return sorted(record["key"] for record in records)
