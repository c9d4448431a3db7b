"""Random Avro: values against fastavro in both directions, and pairs of schemas against Java's SchemaCompatibility."""

import base64
import datetime
import decimal
import io
import json
import math
import os
import random
import re
import struct
import uuid

import fastavro
import pytest
from install import schema_java_command

SOAK = 10 if os.environ.get("LEVADA_SOAK") else 1
PRIMITIVES = ["null", "boolean", "int", "long", "float", "double", "string", "bytes"]
LOGICAL = {
    "date": "int",
    "time-millis": "int",
    "time-micros": "long",
    "timestamp-millis": "long",
    "timestamp-micros": "long",
    "local-timestamp-millis": "long",
    "local-timestamp-micros": "long",
    "uuid": "string",
    "decimal": "bytes",
}
# What JSON shows of each type. A time is text, and may be given as a number.
JSON_KINDS = {
    **dict.fromkeys(["int", "long", "float", "double", "decimal"], frozenset(["number"])),
    **dict.fromkeys(["string", "bytes", "fixed", "enum", "uuid"], frozenset(["text"])),
    **dict.fromkeys(["record", "map"], frozenset(["object"])),
    **{name: {name} for name in ["null", "boolean", "array"]},
}
DEFAULTS = {"null": None, "boolean": True, "int": 1, "long": 2, "float": 0.5, "double": 1.5, "string": "a", "bytes": "b"}
EPOCH = datetime.datetime.fromisoformat("1970-01-01T00:00+00:00")


class Generator:
    """Makes one schema, and values or changed forms of it."""

    def __init__(self, seed, logical):
        self.random, self.logical, self.named, self.names = random.Random(seed), logical, {}, 0

    def record(self, depth):
        schema = self.define("record", fields=[])
        for _ in range(self.random.randint(1, 5)):
            schema["fields"].append({"name": self.name("f"), "type": self.schema(depth - 1)})
        # Only a nullable field may lead back, so that a value can end.
        if self.random.random() < 0.2:
            schema["fields"].append({"name": self.name("f"), "type": ["null", schema["name"]]})
        self.named[schema["name"]] = schema
        return schema

    def schema(self, depth, in_union=False):
        kinds = ["primitive"] * 3 + ["enum", "fixed"] + ["logical"] * 3 * self.logical + ["name"] * bool(self.named)
        if depth > 0:
            kinds += ["record", "array", "map"] + ["union"] * 3 * (not in_union)
        match kind := self.random.choice(kinds):
            case "primitive":
                return self.random.choice(PRIMITIVES)
            case "logical":
                name = self.random.choice(list(LOGICAL))
                digits = {"precision": 38, "scale": self.random.randint(0, 12)} if name == "decimal" else {}
                return {"type": LOGICAL[name], "logicalType": name, **digits}
            case "name":
                return self.random.choice(list(self.named))
            case "enum" | "fixed":
                more = {"symbols": ["A", "B", "C"]} if kind == "enum" else {"size": self.random.randint(1, 6)}
                schema = self.define(kind, **more)
                self.named[schema["name"]] = schema
                return schema
            case "record":
                return self.record(depth)
            case "array" | "map":
                return {"type": kind, "items" if kind == "array" else "values": self.schema(depth - 1)}
            case _:
                return self.union(depth)

    def union(self, depth):
        """The branches differ in JSON, so that the broker must choose the branch that fastavro was given."""
        branches, taken = [], set()
        for _ in range(self.random.randint(1, 4)):
            named = dict(self.named)
            branch = self.schema(depth - 1, in_union=True)
            resolved = self.resolve(branch)
            kinds = {resolved["type"], *JSON_KINDS.get(resolved.get("logicalType", resolved["type"]), ["number", "text"])}
            if kinds & taken:
                self.named = named
            else:
                branches.append(branch)
                taken |= kinds
        return branches

    def define(self, kind, **more):
        return {"type": kind, "name": self.name(self.random.choice(["shop.T", "a.b.T"])), **more}

    def name(self, prefix):
        self.names += 1
        return f"{prefix}{self.names}"

    def resolve(self, schema):
        return self.named.get(schema, {"type": schema}) if isinstance(schema, str) else schema

    def value(self, schema, depth=5, in_union=False):
        """Returns the value for fastavro, and the same as JSON."""
        pick = self.random
        if isinstance(schema, list):
            branch = "null" if depth <= 0 and "null" in schema else pick.choice(schema)
            value, shown = self.value(branch, depth, in_union=True)
            return (self.resolve(branch).get("name", self.resolve(branch)["type"]), value), shown
        schema = self.resolve(schema)
        match schema.get("logicalType", schema["type"]):
            case "record":
                return split({field["name"]: self.value(field["type"], depth - 1) for field in schema["fields"]})
            case "map":
                return split({self.text(): self.value(schema["values"], depth - 1) for _ in range(pick.randint(0, 3 * (depth > 0)))})
            case "array":
                items = [self.value(schema["items"], depth - 1) for _ in range(pick.randint(0, 3 * (depth > 0)))]
                return [value for value, _ in items], [shown for _, shown in items]
            case "bytes" | "fixed":
                data = pick.randbytes(schema.get("size", pick.randint(0, 9)))
                return data, base64.b64encode(data).decode()
            case "double" | "float" as kind:
                code = {"double": "d", "float": "f"}[kind]
                # A union could take the text of these for a string.
                if not in_union and pick.random() < 0.1:
                    return pick.choice([(math.nan, "NaN"), (math.inf, "Infinity"), (-math.inf, "-Infinity")])
                [number] = struct.unpack(code, pick.randbytes(struct.calcsize(code)))
                number = number if math.isfinite(number) else 0.0
                return number, Single(number) if kind == "float" else Double(number)
            case "null":
                value = None
            case "boolean":
                value = pick.random() < 0.5
            case "int" | "long" as kind:
                bits = pick.choice([6, 31 if kind == "int" else 63])
                value = pick.choice([-(2**bits), 2**bits - 1, pick.randrange(-(2**bits), 2**bits)])
            case "string":
                value = self.text()
            case "enum":
                value = pick.choice(schema["symbols"])
            case "uuid":
                value = str(uuid.UUID(int=pick.getrandbits(128)))
            case "decimal":
                limit = 10 ** pick.randint(1, 38)
                value = decimal.Decimal(f"{pick.randrange(1 - limit, limit)}E-{schema['scale']}")
            case kind:
                return self.time(kind)
        return value, value

    def time(self, kind):
        """fastavro gets the number, because it converts a local time with the zone of the machine."""
        unit_us = {"date": 86_400_000_000, "millis": 1000, "micros": 1}[kind.split("-")[-1]]
        low_days, high_days = (0, 1) if kind.startswith("time-") else (-300_000, 2_000_000)
        number = self.random.randrange(low_days * 86_400_000_000 // unit_us, high_days * 86_400_000_000 // unit_us)
        date, time = (EPOCH + datetime.timedelta(microseconds=number * unit_us)).isoformat().removesuffix("+00:00").split("T")
        text = {"date": date, "time": time, "timestamp": f"{date}T{time}Z", "local": f"{date}T{time}"}[kind.split("-")[0]]
        return number, Time(text)

    def text(self):
        return "".join(self.random.choices('az "\\/\n\0\x7fü€🎁', k=self.random.randint(0, 6)))

    def change(self, schema):
        """A schema with a few of the changes that users make. It may be invalid."""
        pick = self.random
        if isinstance(schema, list):
            branches = [self.change(branch) for branch in schema if pick.random() > 0.05]
            return branches + ([pick.choice(PRIMITIVES)] if pick.random() < 0.1 else [])
        if isinstance(schema, str):
            if schema not in PRIMITIVES or pick.random() > 0.15:
                return schema
            wider = {"int": "long", "long": "float", "float": "double", "string": "bytes", "bytes": "string"}.get(schema, schema)
            return pick.choice([wider, wider, pick.choice(PRIMITIVES), [schema], [pick.choice(PRIMITIVES), wider]])
        schema = {key: self.change(part) if key in ("items", "values") else part for key, part in schema.items()}
        if "name" in schema and pick.random() < 0.08:
            old = schema["name"]
            schema |= pick.choice([{"name": "other." + old.split(".")[-1]}, {"name": old + "x"}, {"name": old + "x", "aliases": [old]}])
        if "size" in schema and pick.random() < 0.1:
            schema["size"] += 1
        if "symbols" in schema and pick.random() < 0.3:
            schema |= {"symbols": pick.choice([["A", "B"], ["C", "B", "A", "D"]]), **pick.choice([{}, {"default": "A"}])}
        if "fields" in schema:
            schema["fields"] = [self.change_field(field) for field in schema["fields"] if pick.random() > 0.05]
            if pick.random() < 0.2:
                kind = pick.choice(PRIMITIVES)
                default = {"default": DEFAULTS[kind]} if pick.random() < 0.7 else {}
                schema["fields"].insert(0, {"name": self.name("f"), "type": kind, **default})
        return schema

    def change_field(self, field):
        changed = {**field, "type": self.change(field["type"])}
        if self.random.random() < 0.05:
            changed |= {"name": self.name("f"), **self.random.choice([{}, {"aliases": [field["name"]]}])}
        return changed


class Double(float):
    """Equals a JSON number that reads as this double."""

    def __eq__(self, other):
        return isinstance(other, int | decimal.Decimal) and float(other) == float(self)


class Single(float):
    """Equals a JSON number that reads as this float of 32 bits."""

    def __eq__(self, other):
        return isinstance(other, int | decimal.Decimal) and struct.unpack("f", struct.pack("f", float(other))) == (float(self),)


class Time(str):
    """Equals the same time with more or fewer zeros after its seconds."""

    def __eq__(self, other):
        return isinstance(other, str) and without_zeros(self) == without_zeros(other)


def without_zeros(time):
    return re.sub(r"\.\d+", lambda fraction: fraction[0].rstrip("0").rstrip("."), str(time))


def split(pairs):
    return {name: value for name, (value, _) in pairs.items()}, {name: shown for name, (_, shown) in pairs.items()}


def to_json(value):
    """Keeps the digits of a decimal."""
    marked = json.dumps(value, default=lambda number: f"#{number:f}#")
    return re.sub(r'"#([-.\d]+)#"', r"\1", marked)


def send_schema(broker, path, schema):
    return json.loads(broker.request(path, {"schema": json.dumps(schema)}))


def read_with_fastavro(record, frame, schema):
    """As text, so that NaN equals itself."""
    data = io.BytesIO(base64.b64decode(record["value_base64"]))
    assert data.read(len(frame)) == frame
    return repr(fastavro.schemaless_reader(data, schema, return_record_name=True))


def test_the_broker_decodes_what_fastavro_encodes_and_the_reverse(broker):
    broker.http("topics", {"name": "orders", "partitions": 1, "config": {"durability": "page-cache"}})
    broker.request("config/orders-value", {"compatibility": "NONE"}, "PUT")
    offset = 0
    for seed in range(80 * SOAK):
        generator = Generator(seed, logical=True)
        schema = generator.record(3)
        schema_id = send_schema(broker, "subjects/orders-value/versions", schema)["id"]
        frame, parsed = struct.pack(">bi", 0, schema_id), fastavro.parse_schema(schema)
        samples, records = [generator.value(schema) for _ in range(5)], []
        for value, shown in samples:
            data = io.BytesIO()
            fastavro.schemaless_writer(data, parsed, value)
            records.append({"value_base64": base64.b64encode(frame + data.getvalue()).decode()})
            records.append({"value": shown, "value_schema_id": schema_id})
        broker.request("v1/topics/orders/records", to_json({"records": records}).encode())
        page = broker.request(f"v1/topics/orders/partitions/0/records?offset={offset}&max_bytes=10000000")
        read = json.loads(page, parse_float=decimal.Decimal)["records"]
        offset += len(records)
        for (_, shown), theirs, ours in zip(samples, read[::2], read[1::2], strict=True):
            assert shown == theirs.get("value"), f"seed {seed}: {schema} {theirs}"
            assert read_with_fastavro(ours, frame, parsed) == read_with_fastavro(theirs, frame, parsed), f"seed {seed}: {schema}"


@pytest.mark.other_clients
def test_compatibility_is_that_of_java(sandbox, broker):
    java = sandbox.start(*schema_java_command("CanRead"))
    verdicts = []
    for seed in range(100 * SOAK):
        generator = Generator(seed, logical=False)
        writer = generator.record(2)
        send_schema(broker, f"subjects/pair-{seed}/versions", writer)
        for reader in (generator.change(writer) for _ in range(6)):
            verdicts.append(java.ask(f"{json.dumps(reader)}\t{json.dumps(writer)}"))
            if verdicts[-1] != "INVALID":
                result = send_schema(broker, f"compatibility/subjects/pair-{seed}/versions/latest?verbose=true", reader)
                assert result["is_compatible"] == (verdicts[-1] == "COMPATIBLE"), f"seed {seed}: {reader} reads {writer}: {result}"
    assert min(verdicts.count("COMPATIBLE"), verdicts.count("INCOMPATIBLE")) > len(verdicts) / 5
