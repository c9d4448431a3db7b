"""Clients of a schema registry, with a login. Each client writes what the others, HTTP and SQL read, and the reverse."""

import json
import sys

from install import CLIENT, HAS_ALL_CLIENTS, HERE, SCHEMA_CLIENTS, TARGET, schema_java_command
from processes import Levada, run_steps, wait_for


def avro_record(name, **fields):
    return json.dumps({"type": "record", "name": name, "namespace": "shop", "fields": [{"name": n, "type": t} for n, t in fields.items()]})


def json_object(name, **properties):
    draft = "http://json-schema.org/draft-07/schema#"
    return json.dumps({"$schema": draft, "$id": name, "title": name, "type": "object", "properties": properties, "required": [*properties]})


def descriptor(name, message, fields, **more):
    return {"name": name, "package": "shop", "syntax": "proto3", "messageType": [{"name": message, "field": fields}], **more}


def field(number, name, kind, label="OPTIONAL", **more):
    return {"name": name, "number": number, "label": f"LABEL_{label}", "type": f"TYPE_{kind}", "jsonName": name, **more}


ORDER_FIELDS = [
    field(1, "writer", "STRING"),
    field(2, "amount", "DOUBLE"),
    field(3, "tags", "STRING", "REPEATED"),
    field(4, "address", "MESSAGE", typeName=".shop.Address"),
]
SCHEMAS = {
    "AVRO": {
        "reference": "shop.Address",
        "referenced": avro_record("Address", city="string"),
        "schema": avro_record("Order", writer="string", amount="double", tags={"type": "array", "items": "string"}, address="shop.Address"),
    },
    "PROTOBUF": {
        "reference": "shop/address.proto",
        "referenced": 'syntax = "proto3"; package shop; message Address { string city = 1; }',
        "schema": """syntax = "proto3"; package shop; import "shop/address.proto";
            message Order { string writer = 1; double amount = 2; repeated string tags = 3; Address address = 4; }""",
        "descriptors": [
            descriptor("shop/address.proto", "Address", [field(1, "city", "STRING")]),
            descriptor("shop/order.proto", "Order", ORDER_FIELDS, dependency=["shop/address.proto"]),
        ],
    },
    "JSON": {
        "reference": "shop-address.json",
        "referenced": json_object("shop-address.json", city={"type": "string"}),
        "schema": json_object(
            "shop-order.json",
            writer={"type": "string"},
            amount={"type": "number"},
            tags={"type": "array", "items": {"type": "string"}},
            address={"$ref": "shop-address.json"},
        ),
    },
}
SQL_FORMATS = {"AVRO": "AVRO", "PROTOBUF": "PROTOBUF", "JSON": "JSON_SR"}
CONFLUENT = ["confluent-kafka", "confluent"]
# The type, whether the frame is in a header, the writers, and further readers. The writers that come first register the schema.
CASES = [
    ("AVRO", False, ["java", "kafkajs", "franz-go", *CONFLUENT], []),
    ("AVRO", True, [*CONFLUENT, "franz-go"], []),
    # The library of kafkajs writes no message indexes, so its frames are invalid.
    ("PROTOBUF", False, CONFLUENT, ["kafkajs"]),
    ("PROTOBUF", True, CONFLUENT[::-1], []),
    ("JSON", False, ["franz-go", "kafkajs", *CONFLUENT], []),
    ("JSON", True, [*CONFLUENT[::-1], "franz-go"], []),
]


class LevadaWithLogin(Levada):
    """Its requests over HTTP are those of the operator."""

    def __init__(self, sandbox, program):
        super().__init__(sandbox, program, "--data-dir", "data", "--auth=on")
        self.operator_token = (sandbox.folder / "data/operator-token").read_text().strip()
        self.headers["Authorization"] = f"Bearer {self.operator_token}"

    def sql(self, statement):
        lines = [json.loads(line) for line in self.request("v1/sql", {"sql": statement}).splitlines()]
        assert all(line["type"] != "error" for line in lines), lines
        return [line["row"] for line in lines if line["type"] == "row"]


def start_clients(sandbox, broker):
    broker.http("grants", {"presets": [{"to": "shop", "preset": preset, "prefix": "shop"} for preset in ("produce", "consume")]})
    # The subject of a reference has no topic.
    levada = ["env", f"LEVADA_TOKEN={broker.operator_token}", f"LEVADA_URL={broker.url}", broker.program]
    sandbox.run(*levada, "grant", "shop", "create", "--topic", "shop", "--prefix")
    token = broker.http("tokens", {"principal": "shop"})
    node = ["env", f"NODE_PATH={SCHEMA_CLIENTS}/node_modules", "node", HERE / "node/schemas.js"]
    commands = {
        "confluent-kafka": ["env", f"PYTHONPATH={SCHEMA_CLIENTS}/python", sys.executable, HERE / "python/schemas_confluent_kafka.py"],
        "kafkajs": [*node, "kafkajs"],
        "franz-go": [TARGET / "newest/schemas"],
        "java": schema_java_command("WithRegistry"),
        "confluent": [*node, "confluent"],
    }
    names = commands if HAS_ALL_CLIENTS else [CLIENT]
    return {name: sandbox.start(*commands[name], broker.address, broker.url, token["id"], token["token"]) for name in names}


def order(writer):
    return {"writer": writer, "amount": 12.5, "tags": ["new", "gift 🎁"], "address": {"city": "Zürich"}}


def copy_with_sql(broker, topic, kind, count):
    """SQL registers a schema of its own for the copy."""
    copy = f"{topic}_copy"
    settings = f"VALUE_FORMAT='{SQL_FORMATS[kind]}', PARTITIONS=1"
    broker.sql(f"CREATE STREAM {copy} WITH ({settings}) AS SELECT writer, amount, tags, address FROM {topic}")
    wait_for(lambda: len(broker.records(copy)), count)
    return copy


def test_clients_http_and_sql_read_each_others_records(sandbox, pytestconfig):
    """One test for all cases, because the start of the clients takes most of the time."""
    broker = LevadaWithLogin(sandbox, pytestconfig.getoption("levada"))
    clients = start_clients(sandbox, broker)
    for kind, header, all_writers, all_readers in CASES:
        writers = [name for name in all_writers if name in clients]
        readers = [name for name in all_readers if name in clients]
        topic = f"shop_{kind}_{'header' if header else 'prefix'}".lower()
        step = {"topic": topic, "type": kind, "header": header, **SCHEMAS[kind]}
        broker.http("topics", {"name": topic, "partitions": 1, "config": {"schema.required": "value"}})
        for name in writers:
            run_steps(clients[name], json.dumps({**step, "value": order(name)}))
        broker.http(f"topics/{topic}/records", {"records": [{"value": order("http")}]})
        expected = [order(name) for name in [*writers, "http"]]

        # Each library spells the schema in its own way, and Protobuf arrives as a descriptor or as text.
        references = [{"name": step["reference"], "subject": step["reference"], "version": 1}]
        body = {"schemaType": kind, "schema": step["schema"], "references": references}
        registered = json.loads(broker.request(f"subjects/{topic}-value", body))
        found = [(record["value_schema_id"], json.loads(record["value_text"])) for record in broker.records(topic)]
        assert found == [(registered["id"], value) for value in expected], topic
        assert broker.sql(f"SELECT writer, amount, tags, address FROM {topic}") == expected, topic

        # SQL writes only prefixes, so one copy of each type is enough.
        sources = [topic] if header else [topic, copy_with_sql(broker, topic, kind, len(expected))]
        for source in sources:
            for name in writers + readers:
                clients[name].write(json.dumps({**step, "topic": source, "count": len(expected)}))
            for name in writers + readers:
                assert json.loads(clients[name].read()) == expected, f"{name} reads {source}"
