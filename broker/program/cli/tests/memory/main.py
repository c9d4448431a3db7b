"""Checks that a node stays within its memory under load, and that a churn leaves nothing behind. `.ci/memory` runs it."""

import os
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor, wait
from pathlib import Path

import churn
import loads
from node import MIB, Node, status_bytes
from processes import Sandbox

MEMORY_BYTES = 512 * MIB
CLIENTS = 48
# The clients of a round run at the same time, so many of each kind.
ROUNDS = [
    [loads.post_records, loads.query, loads.view_query, loads.view_records],
    [loads.post_values, loads.post_without_acks, loads.read_records, loads.view_in_socket],
    [loads.post_tiny_values, loads.post_lines, loads.produce_in_socket],
]
SCRIPT = b"import { filter } from 'levada'; export default filter({ keep: ({ value }) => value.n > 0 });"

CYCLES = 300
# The peak of the memory follows the pace, so both halves have the same one.
CYCLE_S = 0.15
# Until the transactional ids of deleted processors are gone.
SETTLING_S = 35
# The allocator's half-empty pages vary by about 2 MB between the two measurements.
CYCLE_MEMORY_BYTES_MAX = 10_000
CYCLE_TOPIC_BYTES_MAX = 8_000


def check_limit(sandbox: Sandbox, program: str) -> None:
    node = Node(sandbox, program, f"--memory-bytes={MEMORY_BYTES}", "--maintenance-interval-ms=1000")
    loads.prepare(node)
    with ThreadPoolExecutor(5 * CLIENTS) as pool:
        upload = pool.submit(node.open, "modules/first", SCRIPT, "text/javascript", method="PUT")
        compiler = pool.submit(measure_compiler, node, upload)
        for kinds in ROUNDS:
            clients = [(kind, pool.submit(kind, node, number)) for number in range(CLIENTS) for kind in kinds]
            served = {kind: sum(client.result() for of, client in clients if of is kind) for kind in kinds}
            counts = ", ".join(f"{count} of {kind.__name__}" for kind, count in served.items())
            print(f"served {counts}; peak {node.memory_bytes('VmHWM') // MIB} MiB")
            assert all(count > 0 or kind(node, 0) for kind, count in served.items()), "the node refuses a single client"
    assert upload.result().status == 201, upload.result().read()
    # The sum of both peaks, so that the result holds whenever the compiler runs.
    peak = node.memory_bytes("VmHWM") + compiler.result()
    print(f"with {compiler.result() // MIB} MiB of the compiler: {peak // MIB} of {MEMORY_BYTES // MIB} MiB")
    assert compiler.result() > 0 and peak < MEMORY_BYTES


def measure_compiler(node: Node, upload: Future) -> int:
    peak = 0
    while wait([upload], 0.2).not_done:
        for compiler in list(node.compilers()):
            while size := status_bytes(compiler, "VmHWM"):
                peak = max(peak, size)
                time.sleep(0.02)
    return peak


def check_churn(sandbox: Sandbox, program: str) -> None:
    # Without the allocator's caches, the resident memory is close to the heap.
    os.environ["MALLOC_CONF"] = "dirty_decay_ms:0,narenas:1,tcache:false"
    quick = ["--maintenance-interval-ms=500", "--producer-id-expiration-ms=2000", "--group-initial-rebalance-delay-ms=0"]
    node = Node(sandbox, program, *quick)
    del os.environ["MALLOC_CONF"]
    sizes = []
    # The first half fills what has a fixed size.
    for first in (0, CYCLES):
        with ThreadPoolExecutor(4) as pool:
            list(pool.map(lambda number: churn.run_cycle(node, number), paced(range(first, first + CYCLES))))
        time.sleep(SETTLING_S)
        sizes.append((node.memory_bytes("RssAnon"), internal_bytes(node)))
        print(f"after {first + CYCLES} cycles: {sizes[-1][0] // 1000} kB of memory, {sizes[-1][1] // 1000} kB of internal topics")
    memory, topics = ((after - before) // CYCLES for before, after in zip(*sizes))
    print(f"each cycle adds {memory} bytes of memory, and {topics} bytes of internal topics")
    assert memory < CYCLE_MEMORY_BYTES_MAX and topics < CYCLE_TOPIC_BYTES_MAX


def paced(numbers: range) -> Iterator[int]:
    for number in numbers:
        yield number
        time.sleep(CYCLE_S)


def internal_bytes(node: Node) -> int:
    """The churn has deleted all other topics."""
    return sum(partition["size_bytes"] for topic in node.http("topics")["topics"] for partition in topic["partitions"])


CHECKS: dict[str, Callable[[Sandbox, str], None]] = {"limit": check_limit, "churn": check_churn}

if __name__ == "__main__":
    for name in sys.argv[2:] or CHECKS:
        # Without a disk, because the churn would mostly wait for syncs.
        with tempfile.TemporaryDirectory(dir="/dev/shm" if name == "churn" else None) as folder, Sandbox(Path(folder)) as sandbox:
            CHECKS[name](sandbox, sys.argv[1])
