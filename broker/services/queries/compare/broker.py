"""A broker that runs SQL. `processes` is that of broker/protocols/kafka/clients."""

import json
import time
import urllib.error
import urllib.request
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any

from processes import HTTP, TIMEOUT_S, Levada, Sandbox

Json = dict[str, Any]
Row = tuple[Any, ...]

# The longest time for which the broker lets a query wait for the writers of its sources.
WAIT_MS = 60_000


class Refused(Exception):
    """A statement has failed, before its first row or later."""

    def __init__(self, problem: Json) -> None:
        super().__init__(f"{problem['status']} {problem['code']}: {problem['detail']}")
        self.problem = problem


@dataclass
class Result:
    columns: list[str] = field(default_factory=list)
    rows: list[Row] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)


class Broker(Levada):
    """It ends with its sandbox. `kill_and_restart` sends SIGKILL."""

    def __init__(self, sandbox: Sandbox, program: str, *options: str) -> None:
        super().__init__(sandbox, program, "--disk-warn-free-bytes=0", "--disk-min-free-bytes=0", *options)

    def kill_for(self, downtime_s: float) -> None:
        self.process.kill()
        time.sleep(downtime_s)
        self._start()

    def write(self, topic: str, records: Sequence[Json]) -> None:
        """A record has `value`, and may have `key`, `timestamp` and `partition`."""
        answer = self.http(f"topics/{topic}/records", {"records": records})
        problems = [record["problem"] for record in answer["records"] if record.get("problem")]
        assert not problems, problems

    def sql(self, text: str) -> Result:
        """Runs statements that end. A query first waits for the persistent queries that write its sources."""
        result = Result()
        for line in self.sql_lines(text):
            if line["type"] == "columns":
                result.columns = [column["name"] for column in line["columns"]]
            elif line["type"] == "row":
                result.rows.append(tuple(line["row"][name] for name in result.columns))
            elif line["type"] == "warning":
                result.warnings.append(line["detail"])
        return result

    def sql_lines(self, text: str, **fields: object) -> Iterator[Json]:
        """The lines of the response as they come, also those of a push query."""
        body = json.dumps({"sql": text, "wait_ms": WAIT_MS, **fields}).encode()
        request = urllib.request.Request(f"{self.url}/v1/sql", body, {"Content-Type": "application/json"})
        try:
            response = HTTP.open(request, timeout=TIMEOUT_S)
        except urllib.error.HTTPError as error:
            raise Refused(json.load(error)) from None
        with response:
            for line in map(json.loads, response):
                if line["type"] == "problem":
                    raise Refused(line["problem"])
                yield line
