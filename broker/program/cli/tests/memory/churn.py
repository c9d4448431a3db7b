"""One cycle of a churn: it creates and uses a topic, a group, a queue, queries and viewers, all with new names, and deletes them."""

import json

from node import Node, WebSocket

RECORDS = 20


def use_group(node: Node, topic: str) -> None:
    group = f"groups/{topic}-group"
    member = f"{group}/members/" + node.http(f"{group}/members", {"topics": [topic]})["member_id"]
    read = node.http(f"{member}/records?wait_ms=30000")
    node.request(f"v1/{member}/commit", {"cursor": read["cursor"]})
    node.delete(member)
    node.delete(group)


def use_queue(node: Node, topic: str) -> None:
    queue = f"queues/{topic}-queue"
    node.request(f"v1/{queue}", {"topic": topic, "start": "earliest"}, "PUT")
    assert node.http(f"{queue}/receive", {"wait_ms": 30000})["records"]
    node.delete(queue)


def use_queries(node: Node, topic: str) -> None:
    node.sql(f"CREATE STREAM {topic}_copy AS SELECT * FROM {topic} WHERE n >= 0")
    node.sql(f"CREATE TABLE {topic}_counts AS SELECT u, COUNT(*) AS c FROM {topic} GROUP BY u")
    assert node.sql(f"SELECT c FROM {topic}_counts WHERE u = 'u1'") == [{"c": RECORDS // 4}]
    assert len(node.sql(f"SELECT * FROM {topic}_copy")) == RECORDS
    node.sql(f"DROP TABLE {topic}_counts DELETE TOPIC")
    node.sql(f"DROP STREAM {topic}_copy DELETE TOPIC")


def use_viewers(node: Node, topic: str) -> None:
    for path, query in [
        (f"topics/{topic}/records", {"from": "earliest"}),
        ("sql", {"sql": f"SELECT * FROM {topic} WHERE u = 'u1' EMIT CHANGES", "from": "earliest"}),
        ("sql", {"sql": f"LIVE SELECT u, COUNT(*) AS c FROM {topic} GROUP BY u"}),
    ]:
        with node.watch(path, query) as events:
            assert events.status == 200 and any(b'"u1"' in line for line in events), query
    viewer = WebSocket(node)
    viewer.send(json.dumps({"type": "subscribe", "id": "s", "topics": [topic], "from": "earliest"}).encode())
    viewer.send(json.dumps({"type": "credit", "id": "s", "records": RECORDS}).encode())
    viewer.receive("records")
    viewer.close()


USES = [use_group, use_queue, use_queries, use_viewers]


def run_cycle(node: Node, number: int) -> None:
    topic = f"t{number}"
    node.http("topics", {"name": topic, "partitions": 3})
    node.http(f"topics/{topic}/values?key_pointer=/n", [{"n": n, "u": f"u{n % 4}"} for n in range(RECORDS)])
    node.sql(f"CREATE STREAM {topic} (n INT, u VARCHAR)")
    for use in USES:
        use(node, topic)
    node.sql(f"DROP STREAM {topic} DELETE TOPIC")
