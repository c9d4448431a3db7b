"""The servers of one run, and the transcript of what the user has done with them."""

import json
import os
import subprocess
from pathlib import Path
from typing import Any

from processes import TIMEOUT_S
from servers import Postgres

from broker import Broker, Json


class Failure(Exception):
    """The broker has broken a rule. `name` is the result, if the rule is about one."""

    def __init__(self, rule: str, name: str, lines: list[str]) -> None:
        super().__init__("\n    ".join([f"{name}: {rule}" if name else rule, *lines]))
        self.rule = rule
        self.name = name


class Site:
    def __init__(self, broker: Broker, folder: Path, database: Postgres | None) -> None:
        self.broker = broker
        self.folder = folder
        self.database = database
        self.transcript: list[str] = []

    def note(self, line: str) -> None:
        self.transcript.append(line)

    def sql(self, statement: str) -> list[Json]:
        self.note(f"{statement};")
        return list(self.broker.sql_lines(statement))

    def postgres(self, statement: str) -> None:
        assert self.database is not None
        self.note(f"in PostgreSQL: {statement};")
        self.database.run(statement)

    def request(self, method: str, path: str, body: object = None) -> Any:
        self.note(f"{method} /{path} {body.decode() if isinstance(body, bytes) else json.dumps(body, ensure_ascii=False)}")
        return json.loads(self.broker.request(path, body, method) or "null")

    def levada(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        self.note(f"levada {' '.join(arguments)}")
        variables = {name: value for name, value in os.environ.items() if not name.startswith("LEVADA_")}
        variables |= {"LEVADA_URL": self.broker.url, "DB": self.database.url() if self.database else ""}
        command = [self.broker.program, *arguments, "--output=json"]
        return subprocess.run(
            command, cwd=self.folder, env=variables, input="", capture_output=True, text=True, timeout=TIMEOUT_S, check=False
        )

    def succeed(self, *arguments: str) -> None:
        if (ended := self.levada(*arguments)).returncode:
            raise Failure("a valid command fails", "", [ended.stderr.strip()])

    def kill_broker(self, downtime_s: float = 0) -> None:
        self.note(f"kill -9, and start the broker again after {downtime_s} s")
        self.broker.kill_for(downtime_s)


def failed_processors(broker: Broker) -> list[str]:
    """Why each one has failed, for a person."""
    statuses = [broker.http(f"processors/{listed['name']}") for listed in broker.http("processors")["processors"]]
    return [f"{status['name']} has failed: {status['failure']['reason']}" for status in statuses if status.get("failure")]
