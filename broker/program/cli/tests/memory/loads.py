"""Clients that each need much memory of a node. A client returns whether the node has served it, and false if the node was overloaded."""

import http.client
import json
import time

from node import MIB, Node, WebSocket

RECORDS = 100_000
VALUES = [{"n": n, "u": f"user-{n % 1000}", "page": "/a/b"} for n in range(RECORDS)]
LINES = [json.dumps({"key": f"k{value['n']}", "value": value}, separators=(",", ":")).encode() for value in VALUES]
# About 6.5 MB.
BODY = b'{"records":[%s]}' % b",".join(LINES)
FRAME = b'{"type":"produce","id":1,"topic":"sink",' + BODY[1:]
NDJSON = b"\n".join(LINES)
PLAIN_VALUES = json.dumps(VALUES).encode()
# A slow client leaves its response unread for so long.
PAUSE_S = 2


def prepare(node: Node) -> None:
    node.http("topics", {"name": "sink", "partitions": 6, "config": {"segment.bytes": 8 * MIB, "retention.bytes": MIB}})
    node.http("topics", {"name": "events", "partitions": 1})
    node.request("v1/topics/events/records", BODY)
    node.sql("CREATE STREAM events (n INT, u VARCHAR, page VARCHAR)")


def is_served(text: bytes) -> bool:
    """Whether a response or a frame ends without an error. Any other error than a lack of memory fails the check."""
    end = text[-2000:]
    assert b'"code":' not in end or b'"retryable":true' in end or b"bytes of memory" in end, end
    return b'"code":' not in end


def read_slowly(response: http.client.HTTPResponse) -> bool:
    with response:
        if response.status == 200:
            time.sleep(PAUSE_S)
        return is_served(response.read())


def view_slowly(events: http.client.HTTPResponse) -> bool:
    with events:
        time.sleep(PAUSE_S)
        return is_served(events.read(2 * MIB))


def post_records(node: Node, _: int) -> bool:
    return read_slowly(node.open("topics/sink/records", BODY))


def post_without_acks(node: Node, _: int) -> bool:
    return read_slowly(node.open("topics/sink/records?acks=none", BODY))


def post_values(node: Node, _: int) -> bool:
    return read_slowly(node.open("topics/sink/values", PLAIN_VALUES))


def post_tiny_values(node: Node, _: int) -> bool:
    return read_slowly(node.open("topics/sink/values", b"[%s1]" % (b"1," * (RECORDS - 1))))


def post_lines(node: Node, _: int) -> bool:
    return read_slowly(node.open("topics/sink/records?results=refused", NDJSON, "application/x-ndjson"))


def produce_in_socket(node: Node, _: int) -> bool:
    socket = WebSocket(node)
    try:
        socket.send(FRAME)
        time.sleep(PAUSE_S)
        return is_served(socket.receive("produced", "error"))
    except ConnectionError:
        return False
    finally:
        socket.close()


def query(node: Node, number: int) -> bool:
    texts = [
        "SELECT * FROM events WHERE n > {}",
        "SELECT u, COUNT(*) FROM events WHERE n > {} GROUP BY u",
        "SELECT n, COUNT(*) FROM events WHERE n > {} GROUP BY n",
        "SELECT * FROM events WHERE n > {} ORDER BY u",
    ]
    return read_slowly(node.open("sql", texts[number % len(texts)].format(number).encode(), "application/sql"))


def read_records(node: Node, _: int) -> bool:
    return read_slowly(node.open(f"topics/events/records?from=earliest&max_records=10000&max_bytes={64 * MIB}"))


def view_records(node: Node, _: int) -> bool:
    return view_slowly(node.watch("topics/events/records", {"from": "earliest"}))


def view_query(node: Node, number: int) -> bool:
    return view_slowly(node.watch("sql", {"sql": f"SELECT * FROM events WHERE n > {number} EMIT CHANGES", "from": "earliest"}))


def view_in_socket(node: Node, _: int) -> bool:
    socket = WebSocket(node)
    socket.send(b'{"type":"subscribe","id":"s","topics":["events"],"from":"earliest"}')
    socket.send(b'{"type":"credit","id":"s","records":%d}' % RECORDS)
    time.sleep(PAUSE_S)
    frame = socket.receive("records", "error")
    socket.close()
    return is_served(frame)
