"""A node whose memory is measured, and the clients that the checks share."""

import contextlib
import http.client
import json
import socket
import struct
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import urlencode, urlsplit

from processes import TIMEOUT_S, Levada

MIB = 1 << 20


class Node(Levada):
    def open(
        self, path: str, body: bytes | None = None, media: str = "application/json", accept: str = "*/*", method: str = "POST"
    ) -> http.client.HTTPResponse:
        """Returns a response of any status, whose body is not read yet."""
        connection = http.client.HTTPConnection(urlsplit(self.url).netloc, timeout=TIMEOUT_S)
        headers = {"Content-Type": media, "Accept": accept, "Connection": "close"}
        # The node may reject a body before its end.
        with contextlib.suppress(BrokenPipeError, ConnectionResetError):
            connection.request("GET" if body is None else method, f"/v1/{path}", body, headers)
        return connection.getresponse()

    def watch(self, path: str, query: dict[str, str]) -> http.client.HTTPResponse:
        return self.open(f"{path}?{urlencode(query)}", accept="text/event-stream")

    def sql(self, text: str) -> list[dict]:
        lines = [json.loads(line) for line in self.request("v1/sql", {"sql": text}).splitlines()]
        assert all(line["type"] != "error" for line in lines), lines[-1]
        return [line["row"] for line in lines if "row" in line]

    def delete(self, path: str) -> None:
        self.request(f"v1/{path}", method="DELETE")

    def memory_bytes(self, field: str) -> int:
        return status_bytes(self.process.child.pid, field)

    def compilers(self) -> Iterator[int]:
        """The compilers that run. A child that has not started its program yet shows the memory of the node."""
        for listed in Path(f"/proc/{self.process.child.pid}/task").iterdir():
            with contextlib.suppress(OSError):
                for child in (listed / "children").read_text().split():
                    if b"compile-module" in Path(f"/proc/{child}/cmdline").read_bytes():
                        yield int(child)


class WebSocket:
    """As much of RFC 6455 as the checks need."""

    def __init__(self, node: Node) -> None:
        url = urlsplit(node.url)
        self.socket = socket.create_connection((url.hostname, url.port), TIMEOUT_S)
        upgrade = f"Upgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: {'A' * 22}=="
        self.socket.sendall(f"GET /v1/ws HTTP/1.1\r\nHost: {url.netloc}\r\n{upgrade}\r\n\r\n".encode())
        self.input = self.socket.makefile("rb")
        assert b" 101 " in self.input.readline()
        http.client.parse_headers(self.input)

    def send(self, text: bytes) -> None:
        # A mask of zeros leaves the text as it is.
        length = bytes([0x80 | len(text)]) if len(text) < 126 else struct.pack(">BQ", 0xFF, len(text))
        self.socket.sendall(b"\x81" + length + bytes(4))
        self.socket.sendall(text)

    def receive(self, *types: str) -> bytes:
        """The next frame of one of these types."""
        while len(head := self.input.read(2)) == 2 and head[0] != 0x88:
            length = head[1] if head[1] < 126 else int.from_bytes(self.input.read(2 if head[1] == 126 else 8), "big")
            text = self.input.read(length)
            if any(text.startswith(f'{{"type":"{name}"'.encode()) for name in types):
                return text
        raise ConnectionError("the node has closed the socket")

    def close(self) -> None:
        self.input.close()
        self.socket.close()


def status_bytes(pid: int, field: str) -> int:
    """A size in proc_pid_status(5); 0 if the process has ended."""
    with contextlib.suppress(OSError):
        for line in Path(f"/proc/{pid}/status").read_text().splitlines():
            if line.startswith(f"{field}:"):
                return int(line.split()[1]) * 1024
    return 0
