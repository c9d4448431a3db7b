//! Random schemas and records go through a processor that sets one field, and through `SELECT *`. All other bytes must
//! come back. `LEVADA_SEED` chooses the schemas, and `LEVADA_SOAK` multiplies their number.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use levada_client::{NewRecord, NewValue};
use levada_history::Dice;
use levada_soak::soak;
use serde_json::{Value, json};

use super::register;
use crate::program::{Server, seed, slowly};

const FIELDS: u64 = 24;
const RECORDS: usize = 40;
/// The bits of doubles that text does not tell apart, or that SQL does not have.
const DOUBLES: [u64; 5] = [0x7ff8 << 48, 0xfff8 << 48, (0x7ff8 << 48) + 1, 0x7ff0 << 48, 1 << 63];

/// A type of Avro, as far as its bytes need it.
#[derive(Clone)]
enum Layout {
    Empty,
    /// A number from 0 to below this one. Small ones give equal JSON in different branches.
    Below(u64),
    Float,
    Double,
    Decimal,
    Text,
    Record(Vec<Layout>),
    Array(Box<Layout>),
    Map(Box<Layout>),
    Union(Vec<Layout>),
}

struct Random {
    dice: Dice,
    names: usize,
}

#[test]
fn avro_keeps_the_bytes_of_all_other_fields() {
    let server = Server::new(&[]);
    for round in 0..2 * soak() {
        let mut random = Random { dice: Dice::new(seed() + round), names: 0 };
        let (mut fields, layouts): (Vec<_>, Vec<_>) = (0..FIELDS).map(|_| random.avro_field(3)).unzip();
        fields.insert(0, json!({ "name": "n", "type": "long" }));
        let schema = json!({ "type": "record", "name": "Row", "fields": fields });
        let layout = Layout::Record(layouts);
        let rests: Vec<_> = (0..RECORDS).map(|_| random.avro_value(&layout)).collect();
        check_copies(&server, &format!("t{round}"), "avro", &schema.to_string(), [&[2], &[4]], &rests);
    }
}

#[test]
fn protobuf_keeps_the_bytes_of_all_other_fields() {
    let server = Server::new(&[]);
    for round in 0..2 * soak() {
        let mut random = Random { dice: Dice::new(seed() + round), names: 0 };
        let kinds: Vec<_> = (0..FIELDS).map(|_| random.below(PROTOBUF_TYPES.len() as u64) as usize).collect();
        let fields =
            kinds.iter().zip(2..).map(|(kind, number)| format!("{} f{number} = {number};", PROTOBUF_TYPES[*kind]));
        let schema = format!(
            "syntax = 'proto3'; import 'google/protobuf/timestamp.proto'; import 'google/protobuf/struct.proto';
             import 'confluent/type/decimal.proto'; import 'google/protobuf/field_mask.proto';
             message Row {{ int64 n = 1; {} }} message Part {{ double x = 1; }} enum E {{ A = 0; }}",
            fields.collect::<Vec<_>>().join(" ")
        );
        let rests: Vec<_> = (0..RECORDS).map(|_| random.protobuf_value(&kinds)).collect();
        check_copies(&server, &format!("t{round}"), "protobuf", &schema, [&[0, 8, 1], &[0, 8, 2]], &rests);
    }
}

#[test]
fn a_branch_moves_with_its_value_and_is_never_guessed() {
    let server = Server::new(&[]);
    let [paid, cancelled] = ["Paid", "Cancelled"]
        .map(|name| json!({ "type": "record", "name": name, "fields": [{ "name": "id", "type": "long" }] }));
    let [source, sink] = [["n", "e"], ["m", "moved"]].map(|[number, event]| {
        json!({ "type": "record", "name": "R", "fields": [{ "name": number, "type": "long" }, { "name": event, "type": [paid, cancelled] }] })
    });
    register(&server, "t", "avro", &source.to_string());
    let id = register(&server, "other", "avro", &sink.to_string());
    server.pipe(&["produce", "t"], r#"{"n":1,"e":{"Cancelled":{"id":3}}}"#).ok();
    let with = format!("WITH (VALUE_FORMAT='AVRO', VALUE_SCHEMA_ID={id})");
    server.levada(&["sql", &format!("CREATE STREAM moved {with} AS SELECT n AS m, e AS moved FROM t")]).ok();
    assert_eq!(stored(&server, "moved", 1)[0][5..], [2, 2, 6]);

    let query = format!("CREATE TABLE last {with} AS SELECT n AS m, LATEST_BY_OFFSET(e) AS moved FROM t GROUP BY n");
    server.levada(&["sql", &query]).ok();
    slowly().block_until("the row has failed", || {
        server.levada(&["processor", "describe", "last", "--output=json"]).ok().contains("fits several branches")
    });
    assert!(stored(&server, "last", 0).is_empty());
}

#[test]
fn a_value_that_is_moved_over_the_same_json_is_an_error() {
    let server = Server::new(&[]);
    let [paid, cancelled] = ["Paid", "Cancelled"].map(|name| json!({ "type": "record", "name": name, "fields": [] }));
    let fields = json!([{ "name": "a", "type": [paid, cancelled] }, { "name": "b", "type": ["Paid", "Cancelled"] }]);
    let schema = json!({ "type": "record", "name": "R", "fields": fields }).to_string();
    let id = register(&server, "t", "avro", &schema);
    register(&server, "copied", "avro", &schema);
    server.pipe(&["produce", "t"], r#"{"a":{"Paid":{}},"b":{"Cancelled":{}}}"#).ok();
    let document = json!({ "sources": [{ "topic": "t" }], "steps": [{ "map": { "copy": { "/a": "/b" } } }], "sink": { "topic": "copied" } });
    server.pipe(&["processor", "put", "copied", "-"], document.to_string()).ok();
    let query =
        format!("CREATE STREAM selected WITH (VALUE_FORMAT='AVRO', VALUE_SCHEMA_ID={id}) AS SELECT b AS a, b FROM t");
    server.levada(&["sql", &query]).ok();
    for name in ["copied", "selected"] {
        slowly().block_until("the record has failed", || {
            server.levada(&["processor", "describe", name, "--output=json"]).ok().contains("fits several branches")
        });
    }
}

pub(super) fn store(server: &Server, topic: &str, values: &[Vec<u8>]) {
    let records =
        values.iter().map(|bytes| NewRecord { value: NewValue::Bytes(bytes.clone().into()), ..NewRecord::default() });
    server.store(topic, &records.collect::<Vec<_>>());
}

/// The stored values of a topic, when it has at least so many.
pub(super) fn stored(server: &Server, topic: &str, count: usize) -> Vec<Vec<u8>> {
    let mut lines = String::new();
    slowly().block_until(&format!("{topic} has {count} records"), || {
        lines = server.levada(&["consume", topic, "--output=ndjson"]).ok();
        lines.lines().count() >= count
    });
    let records = lines.lines().map(|line| serde_json::from_str::<Value>(line).expect(line));
    records
        .map(|record| BASE64_STANDARD.decode(record["value_base64"].as_str().expect("bytes")).expect("base64"))
        .collect()
}

/// `starts` has the bytes between the id and the other fields: for `n` = 1, and for `n` = 2.
fn check_copies(server: &Server, topic: &str, kind: &str, schema: &str, starts: [&[u8]; 2], rests: &[Vec<u8>]) {
    let id = register(server, topic, kind, schema);
    let [before, after] = starts
        .map(|start| rests.iter().map(|rest| [&[0][..], &id.to_be_bytes(), start, rest].concat()).collect::<Vec<_>>());
    store(server, topic, &before);
    let set = format!("{topic}_set");
    register(server, &set, kind, schema);
    let document = json!({ "sources": [{ "topic": topic }], "steps": [{ "map": { "set": { "/n": 2 } } }], "sink": { "topic": set } });
    server.pipe(&["processor", "put", &set, "-"], document.to_string()).ok();
    let all = format!("{topic}_all");
    let query =
        format!("CREATE STREAM {all} WITH (VALUE_FORMAT='{kind}', VALUE_SCHEMA_ID={id}) AS SELECT * FROM {topic}");
    server.levada(&["sql", &query]).ok();
    let union = format!("{topic}_union");
    let query = format!("{} WHERE n = 0 UNION ALL SELECT * FROM {topic}", query.replace(&all, &union));
    server.levada(&["sql", &query]).ok();
    for (sink, expected) in [(set, &after), (all, &before), (union, &before)] {
        for (index, (found, expected)) in stored(server, &sink, RECORDS).iter().zip(expected).enumerate() {
            assert_eq!(found, expected, "record {index} of {sink}, with {schema}");
        }
    }
}

const PROTOBUF_TYPES: [&str; 11] = [
    "uint64",
    "optional sint64",
    "E",
    "double",
    "repeated int64",
    "map<string, double>",
    "repeated Part",
    "google.protobuf.Timestamp",
    "confluent.type.Decimal",
    "google.protobuf.FieldMask",
    "google.protobuf.Value",
];

impl Random {
    fn below(&mut self, end: u64) -> u64 {
        self.dice.below(end as usize) as u64
    }

    fn name(&mut self) -> String {
        self.names += 1;
        format!("n{}", self.names)
    }

    fn avro_field(&mut self, depth: u32) -> (Value, Layout) {
        let (schema, layout) = self.avro_type(depth);
        (json!({ "name": self.name(), "type": schema }), layout)
    }

    fn avro_type(&mut self, depth: u32) -> (Value, Layout) {
        match self.below(if depth == 0 { 11 } else { 20 }) {
            0 => (json!("float"), Layout::Float),
            1 => (json!("double"), Layout::Double),
            2 => (
                json!({ "type": "bytes", "logicalType": "decimal", "precision": 20, "scale": self.below(9) }),
                Layout::Decimal,
            ),
            3 => (json!({ "type": "long", "logicalType": "timestamp-micros" }), Layout::Below(1 << 52)),
            4 => (json!({ "type": "long", "logicalType": "local-timestamp-nanos" }), Layout::Below(1 << 62)),
            5 => (json!({ "type": "long", "logicalType": "time-micros" }), Layout::Below(100_000_000_000)),
            6 => (json!({ "type": "int", "logicalType": "date" }), Layout::Below(60_000)),
            7 => (json!({ "type": "long", "connect.name": "io.debezium.time.NanoTimestamp" }), Layout::Below(1 << 62)),
            8 => {
                (json!(["null", "int", "long"]), Layout::Union(vec![Layout::Empty, Layout::Below(3), Layout::Below(3)]))
            }
            9 => {
                (json!(["double", "float", "string"]), Layout::Union(vec![Layout::Double, Layout::Float, Layout::Text]))
            }
            10 => {
                let symbols = json!({ "type": "enum", "name": self.name(), "symbols": ["NaN", "AAAA"] });
                (json!(["string", "bytes", symbols]), Layout::Union(vec![Layout::Text, Layout::Text, Layout::Below(2)]))
            }
            11 | 12 => {
                let (items, layout) = self.avro_type(depth - 1);
                (json!({ "type": "array", "items": items }), Layout::Array(layout.into()))
            }
            13 | 14 => {
                let (values, layout) = self.avro_type(depth - 1);
                (json!({ "type": "map", "values": values }), Layout::Map(layout.into()))
            }
            15..=17 => {
                let [one, other] = [self.name(), self.name()]
                    .map(|name| json!({ "type": "record", "name": name, "fields": [{ "name": "a", "type": "long" }] }));
                let record = Layout::Record(vec![Layout::Below(2)]);
                let layouts = vec![Layout::Map(Layout::Below(2).into()), record.clone(), record];
                (json!([{ "type": "map", "values": "long" }, one, other]), Layout::Union(layouts))
            }
            _ => {
                let (fields, layouts): (Vec<_>, Vec<_>) = (0..3).map(|_| self.avro_field(depth - 1)).unzip();
                let record = json!({ "type": "record", "name": self.name(), "fields": fields });
                (json!([record, "null"]), Layout::Union(vec![Layout::Record(layouts), Layout::Empty]))
            }
        }
    }

    fn avro_value(&mut self, layout: &Layout) -> Vec<u8> {
        match layout {
            Layout::Empty => Vec::new(),
            Layout::Below(end) => varint(2 * self.below(*end)),
            Layout::Float => (self.double() as f32).to_le_bytes().into(),
            Layout::Double => self.double().to_le_bytes().into(),
            Layout::Decimal => sized(2, &self.decimal()),
            Layout::Text => sized(2, ["NaN", "AAAA", "é\"", ""][self.below(4) as usize].as_bytes()),
            Layout::Record(fields) => fields.iter().flat_map(|field| self.avro_value(field)).collect(),
            Layout::Array(item) | Layout::Map(item) => {
                let count = self.below(4);
                let mut bytes = if count > 0 { varint(2 * count) } else { Vec::new() };
                for index in (0..count as u8).rev() {
                    if matches!(layout, Layout::Map(_)) {
                        bytes.extend([2, b'a' + index]);
                    }
                    bytes.extend(self.avro_value(item));
                }
                bytes.push(0);
                bytes
            }
            Layout::Union(branches) => {
                let index = self.below(branches.len() as u64);
                [varint(2 * index), self.avro_value(&branches[index as usize])].concat()
            }
        }
    }

    /// Some of the fields in any order, and one that the schema lacks.
    fn protobuf_value(&mut self, kinds: &[usize]) -> Vec<u8> {
        let mut fields = vec![field(99, 0, &[7])];
        for (kind, number) in kinds.iter().zip(2..) {
            let double = self.double().to_le_bytes();
            let bytes = match kind {
                0..=2 => field(number, 0, &varint(self.below(3))),
                3 => field(number, 1, &double),
                4 => [field(number, 0, &[1]), field(number, 2, &[2, 3])].concat(),
                5 => [b"z", b"a"]
                    .map(|key| field(number, 2, &[field(1, 2, key), field(2, 1, &double)].concat()))
                    .concat(),
                6 => field(number, 2, &[field(1, 1, &double), field(5, 0, &[1])].concat()),
                7 => field(
                    number,
                    2,
                    &[1_u64 << 32, 1_000_000_000]
                        .iter()
                        .zip(1..)
                        .flat_map(|(end, part)| field(part, 0, &varint(self.below(*end))))
                        .collect::<Vec<_>>(),
                ),
                8 => field(number, 2, &[field(1, 2, &self.decimal()), field(2, 0, &[30]), field(3, 0, &[2])].concat()),
                9 => field(number, 2, &field(1, 2, ["a_b", "line_1"][self.below(2) as usize].as_bytes())),
                _ => field(number, 2, &field(1, 0, &[0])),
            };
            if self.below(4) > 0 {
                fields.insert(self.dice.below(fields.len()), bytes);
            }
        }
        fields.concat()
    }

    fn double(&mut self) -> f64 {
        f64::from_bits(match self.below(10) {
            index @ 0..5 => DOUBLES[index as usize],
            5 => 1.5_f64.to_bits(),
            _ => self.below(u64::MAX),
        })
    }

    /// A random decimal, which may begin with bytes that only repeat its sign.
    fn decimal(&mut self) -> Vec<u8> {
        let number = self.below(600) as i32 - 300;
        number.to_be_bytes()[self.below(3) as usize..].into()
    }
}

fn varint(mut number: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    while number > 127 {
        bytes.push(number as u8 | 128);
        number >>= 7;
    }
    bytes.push(number as u8);
    bytes
}

/// The bytes after their length, which Avro doubles.
fn sized(factor: u64, bytes: &[u8]) -> Vec<u8> {
    [varint(factor * bytes.len() as u64), bytes.into()].concat()
}

fn field(number: u64, wire_type: u64, bytes: &[u8]) -> Vec<u8> {
    [varint(number << 3 | wire_type), if wire_type == 2 { sized(1, bytes) } else { bytes.into() }].concat()
}
