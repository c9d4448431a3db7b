"""What most programs do first, with the client that openapi-python-client generates. How to generate it: ../README.md.

    python example.py http://127.0.0.1:8080
"""

import io
import json
import sys
import uuid

from levada_client import AuthenticatedClient, Client
from levada_client.api.access import create_ticket
from levada_client.api.consumer_groups import commit_group, join_group, read_group
from levada_client.api.modules import download_module, put_module
from levada_client.api.produce import produce_raw, produce_records
from levada_client.api.read import read_record, read_topic
from levada_client.api.sql import run_query, run_sql
from levada_client.api.topics import alter_topic, create_topic
from levada_client.models import AlterTopic, CommitGroup, CreateTopic, JoinGroup, ProduceBody, ProduceRecord
from levada_client.models import CreateTicket, SqlRequest, TopicSettings, TopicSettingsCleanupPolicy
from levada_client.types import File

url = sys.argv[1]
# Without this header, SQL results are NDJSON, which the generated code cannot parse.
headers = {"Accept": "application/json, text/plain"}
client = Client(base_url=url, headers=headers, raise_on_unexpected_status=True)
name = f"orders-{uuid.uuid4()}"

settings = TopicSettings(retention_ms=604_800_000, cleanup_policy=TopicSettingsCleanupPolicy.COMPACT)
topic = create_topic.sync(client=client, body=CreateTopic(name=name, config=settings))

# Only what is named changes.
change = AlterTopic(config=TopicSettings(min_compaction_lag_ms=60_000))
topic = alter_topic.sync(name, client=client, body=change)
expected = {"cleanup.policy": "compact", "min.compaction.lag.ms": 60_000, "retention.ms": 604_800_000}
assert topic.config.to_dict() == expected, topic
topic = alter_topic.sync(name, client=client, body=AlterTopic(reset=["min.compaction.lag.ms"]))
assert "min.compaction.lag.ms" not in topic.config.to_dict(), topic

records = [
    ProduceRecord(key="user-7", value={"n": 1}, headers=[["trace", "abc"]]),
    ProduceRecord(key="user-8", value_text="plain words"),
    ProduceRecord(key="user-9", value=None),
]
stored = produce_records.sync(name, client=client, body=ProduceBody(records=records))
assert [record.offset for record in stored.records] == [0, 1, 2], stored
photo = produce_raw.sync(name, client=client, body=File(io.BytesIO(b"\x89PNG"), mime_type="image/png"), key="photo")
assert read_record.sync(name, 0, photo.offset, client=client).value_base64 == "iVBORw=="

page = read_topic.sync(name, client=client, from_="earliest")
first, second, third, _ = page.records
assert (first.value, first.headers, second.value_text, third.value) == ({"n": 1}, [["trace", "abc"]], "plain words", None)

member = join_group.sync("billing", client=client, body=JoinGroup(topics=[name])).member_id
seen, cursor = 0, ""
while seen < 4:
    page = read_group.sync("billing", member, client=client, cursor=cursor, wait_ms=5_000)
    seen, cursor = seen + len(page.records), page.cursor
committed = commit_group.sync("billing", member, client=client, body=CommitGroup(cursor=cursor))
assert committed.committed[0].offset == 4, committed


def rows(result):
    """The rows of a SQL result. A query that fails after it has started ends with a `problem` line instead of `end`."""
    assert result.lines[-1].type_ == "end", result
    return [line.row for line in result.lines if line.type_ == "row"]


stream = f"rides_{uuid.uuid4().hex}"
create = f"CREATE STREAM {stream} (city STRING, fare INT); INSERT INTO {stream} VALUES ('Lisbon', 12), ('Porto', 7)"
created = run_sql.sync(client=client, body=SqlRequest(sql=create))
assert [line.type_ for line in created.lines] == ["done", "done"], created
select = f"SELECT fare FROM {stream} WHERE city = ?"
assert rows(run_sql.sync(client=client, body=SqlRequest(sql=select, params=["Lisbon"]))) == [{"fare": 12}]

# A query by name: the ticket contains the SQL, and its bearer supplies the parameter.
queries = {"fares": {"sql": select, "params": [None], "page_params": [1]}}
ticket = create_ticket.sync(client=client, body=CreateTicket.from_dict({"queries": queries})).ticket
bearer = AuthenticatedClient(base_url=url, token=ticket, headers=headers)
assert rows(run_query.sync(client=bearer, name="fares", params=json.dumps(["Porto"]))) == [{"fare": 7}]

script = b"""import { partitioner } from 'levada';
export default partitioner({ partition: () => 0 });
"""
module = put_module.sync(name, client=client, body=File(io.BytesIO(script), mime_type="text/javascript"))
assert download_module.sync(name, module.version, client=client).payload.read() == script
print("ok")
