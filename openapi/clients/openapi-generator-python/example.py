"""What most programs do first, with the client that openapi-generator generates for Python. How to generate it: ../README.md.

    python example.py http://127.0.0.1:8080
"""

import json
import sys
import uuid

import levada_client as levada

client = levada.ApiClient(levada.Configuration(host=sys.argv[1]))
topics, produce, read, groups = (
    api(client) for api in (levada.TopicsApi, levada.ProduceApi, levada.ReadApi, levada.ConsumerGroupsApi)
)
name = f"orders-{uuid.uuid4()}"

settings = levada.TopicSettings(retention_ms=604_800_000, cleanup_policy="compact")
topics.create_topic(levada.CreateTopic(name=name, config=settings))

# Only what is named changes, however the change is built.
expected = {"cleanup.policy": "compact", "min.compaction.lag.ms": 60_000, "retention.ms": 604_800_000}
for change in (
    levada.AlterTopic(config=levada.TopicSettings(min_compaction_lag_ms=60_000)),
    levada.AlterTopic(config={"min.compaction.lag.ms": 60_000}),
    levada.AlterTopic.from_dict({"config": {"min.compaction.lag.ms": 60_000}}),
):
    topic = topics.alter_topic(name, change)
    assert topic.config.to_dict() == expected, topic
topic = topics.alter_topic(name, levada.AlterTopic(reset=["min.compaction.lag.ms"]))
assert "min.compaction.lag.ms" not in topic.config.to_dict(), topic

records = [
    levada.ProduceRecord(key="user-7", value={"n": 1}, headers=[["trace", "abc"]]),
    {"key": "user-8", "value_text": "plain words"},
    levada.ProduceRecord.from_dict({"key": "user-9", "value": None}),
    levada.ProduceRecord.from_dict({"key_base64": "dXNlci0xMA==", "value_text": "more words"}),
]
stored = produce.produce_records(name, levada.ProduceBody(records=records))
assert [record.offset for record in stored.records] == [0, 1, 2, 3], stored
photo = produce.produce_raw(name, b"\x89PNG", key="photo", _content_type="image/png")
assert read.read_record(name, 0, photo.offset).value_base64 == "iVBORw=="

page = read.read_topic(name, var_from="earliest")
first, second, third, fourth, _ = page.records
assert (first.value, first.headers, second.value_text, third.value) == ({"n": 1}, [["trace", "abc"]], "plain words", None)
assert (fourth.key, fourth.value_text) == ("user-10", "more words")

member = groups.join_group("billing", levada.JoinGroup(topics=[name])).member_id
seen, cursor = 0, ""
while seen < 5:
    page = groups.read_group("billing", member, cursor=cursor, wait_ms=5_000)
    seen, cursor = seen + len(page.records), page.cursor
committed = groups.commit_group("billing", member, levada.CommitGroup(cursor=cursor))
assert committed.committed[0].offset == 5, committed


def rows(result):
    """The rows of a SQL result. A query that fails after it has started ends with a `problem` line instead of `end`."""
    assert result.lines[-1].type == "end", result
    return [line.row for line in result.lines if line.type == "row"]


sql = levada.SQLApi(client)
stream = f"rides_{uuid.uuid4().hex}"
create = f"CREATE STREAM {stream} (city STRING, fare INT); INSERT INTO {stream} VALUES ('Lisbon', 12), ('Porto', 7)"
created = sql.run_sql(levada.SqlRequest(sql=create))
assert [line.type for line in created.lines] == ["done", "done"], created
select = f"SELECT fare FROM {stream} WHERE city = ?"
assert rows(sql.run_sql(levada.SqlRequest(sql=select, params=["Lisbon"]))) == [{"fare": 12}]

# A query by name: the ticket contains the SQL, and its bearer supplies the parameter.
queries = {"fares": levada.CreateTicketQuery(sql=select, params=[None], page_params=[1])}
ticket = levada.AccessApi(client).create_ticket(levada.CreateTicket(queries=queries)).ticket
bearer = levada.ApiClient(levada.Configuration(host=sys.argv[1], access_token=ticket))
assert rows(levada.SQLApi(bearer).run_query(name="fares", params=json.dumps(["Porto"]))) == [{"fare": 7}]

script = b"""import { partitioner } from 'levada';
export default partitioner({ partition: () => 0 });
"""
modules = levada.ModulesApi(client)
module = modules.put_module(name, script, _content_type="text/javascript")
assert modules.download_module(name, module.version) == script

schemas = levada.SchemasApi(client)
schema = {"type": "array", "items": "long"}
added = schemas.add_schema(f"{stream}-copy", levada.SchemaBody.from_dict({"schema": json.dumps(schema)}))
assert json.loads(schemas.read_schema(added.id)) == schema
print("ok")
