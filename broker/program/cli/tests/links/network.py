"""Machines as network namespaces. This process's own namespace is the router between them, and clients there reach every machine."""

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from processes import Process, Sandbox

# A machine accepts the calls of other nodes on this port.
PORT = 8080

# The first machine cannot call the second.
Link = tuple[int, int]


class Machine:
    """It takes the place of a node's sandbox, and starts processes in its own namespace."""

    def __init__(self, sandbox: Sandbox, number: int) -> None:
        self.sandbox = sandbox
        holder = sandbox.start("unshare", "--net", "cat")
        holder.ask("the namespace exists")
        self.enter = ["nsenter", f"--net=/proc/{holder.child.pid}/ns/net"]
        ip(f"link add name node{number} type veth peer name uplink netns {holder.child.pid}")
        ip(f"address add 10.0.{number}.1/24 dev node{number}")
        ip(f"link set node{number} up")
        for line in ("link set lo up", f"address add {host(number)}/24 dev uplink", "link set uplink up"):
            ip(line, *self.enter)
        ip(f"route add default via 10.0.{number}.1", *self.enter)

    def start(self, *command: object) -> Process:
        return self.sandbox.start(*self.enter, *command)


def start_router() -> None:
    assert not ip("route show table all"), "this is not a new network namespace: run .ci/links"
    ip("link set lo up")
    Path("/proc/sys/net/ipv4/ip_forward").write_text("1")


@contextmanager
def broken(links: set[Link]) -> Iterator[None]:
    """Silently drops the packets of these calls, also on open connections. Calls in the other direction still get their responses."""
    rules = [f"from {host(caller)} to {host(callee)} ipproto tcp dport {PORT} blackhole" for caller, callee in links]
    rules += [f"from {host(callee)} to {host(caller)} ipproto tcp sport {PORT} blackhole" for caller, callee in links]
    for rule in rules:
        ip(f"rule add {rule}")
    yield
    for rule in rules:
        ip(f"rule delete {rule}")


def host(number: int) -> str:
    return f"10.0.{number}.2"


def ip(line: str, *prefix: str) -> str:
    return subprocess.check_output([*prefix, "ip", *line.split()], text=True)
