#!/usr/bin/env python3
"""Measures the memory and the load time of a queue while one record is stuck and millions of others pass. Linux only."""

import argparse
import re
import tempfile
import time
import urllib.error
from pathlib import Path

from bench_table import print_figure, print_head
from install import TARGET
from processes import TIMEOUT_S, Levada, Sandbox

KEYS = 10_000
RECEIVE_RECORDS = 500
PARTS = 10
STARTS = 5
# The longest lock.
STUCK_MS = 12 * 60 * 60 * 1000
RECEIPT = re.compile(rb'"receipt":"([^"]+)"')
# One record for each key.
JOBS = b'{"records":[%s]}' % b",".join(b'{"key":"%d","value_text":"%s"}' % (key, b"x" * 100) for key in range(KEYS))


class StuckQueue:
    """A broker with one queue, whose first record stays locked."""

    def __init__(self, sandbox: Sandbox, program: Path, order: str) -> None:
        self.levada = Levada(sandbox, program)
        self.levada.request("v1/topics", {"name": "jobs", "partitions": 1})
        self.levada.request("v1/queues/jobs", {"topic": "jobs", "config": {"order": order}}, "PUT")
        self.levada.request("v1/topics/jobs/records", {"records": [{"key": "stuck", "value_text": "stuck"}]})
        self.levada.request("v1/queues/jobs/receive", {"lock_ms": STUCK_MS, "wait_ms": 10_000})

    def work(self, records: int) -> None:
        for _ in range(records // KEYS):
            self.levada.request("v1/topics/jobs/records", JOBS)
        receipts: list[str] = []
        while True:
            response = self.levada.request("v1/queues/jobs/receive", {"max_records": RECEIVE_RECORDS, "accept": receipts})
            receipts = [receipt.decode() for receipt in RECEIPT.findall(response)]
            records -= len(receipts)
            if not receipts:
                break
        assert records == 0, f"{records} records were not delivered once"

    def resident_mib(self) -> float:
        status = Path(f"/proc/{self.levada.process.child.pid}/status").read_text()
        return int(status.split("VmRSS:")[1].split()[0]) / 1024

    def restart_s(self) -> float:
        """From `kill -9` until the queue is loaded, and has only its stuck record."""
        start = time.monotonic()
        self.levada.kill_and_restart()
        while time.monotonic() < start + TIMEOUT_S:
            try:
                queue = self.levada.http("queues/jobs")
            except urllib.error.HTTPError as error:
                assert error.code == 503, error
                time.sleep(0.005)
                continue
            assert (queue["lag"], queue["locked"]) == (1, 1), queue
            return time.monotonic() - start
        raise TimeoutError("the queue was not loaded")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("levada", type=Path, help="the program, built with the profile dist")
    parser.add_argument("--records", type=int, default=10_000_000, help=f"records that pass, a multiple of {PARTS * KEYS}")
    options = parser.parse_args()
    if options.records <= 0 or options.records % (PARTS * KEYS):
        parser.error(f"--records must be a multiple of {PARTS * KEYS}")
    TARGET.mkdir(parents=True, exist_ok=True)
    print_head()
    for order in "none", "key":
        with tempfile.TemporaryDirectory(dir=TARGET) as folder, Sandbox(Path(folder)) as sandbox:
            queue = StuckQueue(sandbox, options.levada.resolve(), order)
            for part in range(1, PARTS + 1):
                queue.work(options.records // PARTS)
                # Starts after each part would hide memory that grows.
                if part in (1, PARTS):
                    what = f"`order={order}`, after {part * options.records // PARTS} records"
                    print_figure(f"{what}: resident memory", [queue.resident_mib()], "{:.0f} MiB")
                    starts_ms = [queue.restart_s() * 1000 for _ in range(STARTS)]
                    print_figure(f"{what}: from `kill -9` until the queue is loaded", starts_ms, "{:.0f} ms")


if __name__ == "__main__":
    main()
