//! Seeded random schemas and records, compared with the dynamic messages of `prost-reflect`; and mangled input.
//! `LEVADA_SOAK=100` runs 100 times as many.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use levada_converter::Schema;
use levada_model::json;
use levada_soak::soak;
use proptest::prelude::Rng as _;
use proptest::test_runner::{RngAlgorithm, TestRng};
use prost_reflect::prost::Message as _;
use prost_reflect::{DescriptorPool, DynamicMessage, Kind, MessageDescriptor, Value};

use super::{LEGACY, SHOP, decode, encode, parse, parse_with, proto3};

/// The first 12 can be keys of maps.
const TYPES: [&str; 18] = [
    "int32", "int64", "uint32", "uint64", "sint32", "sint64", "fixed32", "fixed64", "sfixed32", "sfixed64", "bool",
    "string", "bytes", "float", "double", "E", "M0", "M1",
];

struct Random(TestRng);

fn seeds(count: u64) -> impl Iterator<Item = (u64, Random)> {
    (0..count * soak())
        .map(|seed| (seed, Random(TestRng::from_seed(RngAlgorithm::ChaCha, &seed.to_le_bytes().repeat(4)))))
}

impl Random {
    fn below(&mut self, end: usize) -> usize {
        self.0.next_u32() as usize % end
    }

    fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.below(all.len())]
    }

    fn schema(&mut self) -> String {
        let is_proto3 = self.below(2) == 0;
        let [first, second] = [0, 1].map(|_| self.body(is_proto3, 2));
        let syntax = if is_proto3 { "proto3" } else { "proto2" };
        format!("syntax = '{syntax}'; message M0 {first} message M1 {second} enum E {{ A = 0; B = 1; C = -3; }}")
    }

    fn body(&mut self, is_proto3: bool, depth: usize) -> String {
        let mut body = String::new();
        for index in 0..self.below(8) {
            let number = self.pick(&[0, 0, 100, 70_000]) + 2 * index + 1;
            let kind = self.pick(&TYPES);
            let field = format!("{kind} f_{index} = {number}");
            body += &match self.below(9) {
                0 => format!("repeated {field};"),
                1 if !matches!(kind, "string" | "bytes" | "M0" | "M1") => {
                    format!("repeated {field} [packed = {}];", !is_proto3)
                }
                2 => format!("map<{}, {kind}> f_{index} = {number};", self.pick(&TYPES[..12])),
                3 => format!("oneof o{index} {{ {field}; {} g{index} = {}; }}", self.pick(&TYPES), number + 1),
                4 if depth > 0 => format!("message N{index} {}", self.body(is_proto3, depth - 1)),
                5 if depth > 0 && !is_proto3 => {
                    let label = self.pick(&["optional", "repeated"]);
                    format!("{label} group G{index} = {number} {}", self.body(is_proto3, depth - 1))
                }
                5..8 if is_proto3 => format!("{field};"),
                _ => format!("optional {field};"),
            };
        }
        format!("{{ {body} }}")
    }

    /// Maps get at most `entries_max` entries.
    fn message(&mut self, descriptor: &MessageDescriptor, depth: usize, entries_max: usize) -> DynamicMessage {
        let mut message = DynamicMessage::new(descriptor.clone());
        for field in descriptor.fields() {
            let kind = field.kind();
            if self.below(4) == 0 || depth == 0 && kind.as_message().is_some() {
                continue;
            }
            let value = match &kind {
                Kind::Message(entry) if field.is_map() => {
                    let entries = (0..self.below(entries_max + 1)).map(|_| {
                        let key = self.value(&entry.map_entry_key_field().kind(), 0, 0).into_map_key().expect("a key");
                        (key, self.value(&entry.map_entry_value_field().kind(), depth, entries_max))
                    });
                    Value::Map(entries.collect())
                }
                _ if field.is_list() => {
                    Value::List((0..self.below(4)).map(|_| self.value(&kind, depth, entries_max)).collect())
                }
                _ => self.value(&kind, depth, entries_max),
            };
            message.set_field(&field, value);
        }
        message
    }

    fn value(&mut self, kind: &Kind, depth: usize, entries_max: usize) -> Value {
        // Numbers of all lengths and both signs.
        let bits = self.0.next_u64() as i64 >> self.below(64);
        match Value::default_value(kind) {
            Value::Bool(_) => Value::Bool(bits < 0),
            Value::I32(_) => Value::I32(bits as i32),
            Value::I64(_) => Value::I64(bits),
            Value::U32(_) => Value::U32(bits as u32),
            Value::U64(_) => Value::U64(bits as u64),
            Value::F32(_) => Value::F32(bits as f32 / 8.0),
            Value::F64(_) => Value::F64(bits as f64 / 7.0),
            Value::String(_) => Value::String(self.pick(&["", "a", "é\"\\\n", "😀"]).repeat(self.pick(&[1, 40]))),
            Value::Bytes(_) => Value::Bytes(bits.to_le_bytes()[..self.below(9)].to_vec().into()),
            Value::EnumNumber(_) => Value::EnumNumber(self.pick(&[0, 1, -3, 9])),
            _ => Value::Message(self.message(kind.as_message().expect("a message"), depth - 1, entries_max)),
        }
    }

    /// Removes, changes or copies some bytes, up to three times.
    fn mangle(&mut self, bytes: &[u8]) -> Vec<u8> {
        let mut mangled = bytes.to_vec();
        for _ in 0..=self.below(3) {
            let at = self.below(mangled.len() + 1);
            let end = mangled.len().min(at + self.pick(&[0, 1, 1, 1, 6]));
            let from = self.below(bytes.len());
            let added = match self.below(4) {
                0 => Vec::new(),
                1 => vec![self.0.next_u32() as u8],
                2 => mangled[at..end].iter().map(|byte| byte ^ 1 << self.below(8)).collect(),
                _ => bytes[from..bytes.len().min(from + self.pick(&[1, 4, 20]))].to_vec(),
            };
            mangled.splice(at..end, added);
        }
        mangled
    }
}

/// The JSON mapping, written naively.
fn to_json(value: &Value, kind: &Kind) -> serde_json::Value {
    match value {
        Value::Bool(value) => (*value).into(),
        Value::I32(value) => (*value).into(),
        Value::I64(value) => (*value).into(),
        Value::U32(value) => (*value).into(),
        Value::U64(value) => (*value).into(),
        Value::F32(value) => serde_json::from_str(&serde_json::to_string(value).expect("finite")).expect("a number"),
        Value::F64(value) => (*value).into(),
        Value::String(value) => value.clone().into(),
        Value::Bytes(value) => STANDARD.encode(value).into(),
        Value::EnumNumber(number) => {
            kind.as_enum().expect("an enum").get_value(*number).map_or((*number).into(), |symbol| symbol.name().into())
        }
        Value::List(list) => list.iter().map(|value| to_json(value, kind)).collect(),
        Value::Map(map) => {
            let kind = kind.as_message().expect("an entry").map_entry_value_field().kind();
            let keys = map.keys().map(|key| key.as_str().map_or(Value::from(key.clone()).to_string(), str::to_owned));
            keys.zip(map.values().map(|value| to_json(value, &kind))).collect()
        }
        Value::Message(message) => {
            let fields = kind.as_message().expect("a message").fields();
            let written = fields.filter(|field| message.has_field(field) || !field.supports_presence());
            written.map(|field| (field.name().to_owned(), to_json(&message.get_field(&field), &field.kind()))).collect()
        }
    }
}

fn first_message(schema: &Schema) -> MessageDescriptor {
    let bytes = STANDARD.decode(schema.serialized().expect("Protobuf")).expect("base64");
    let mut pool = DescriptorPool::new();
    pool.decode_file_descriptor_proto(&bytes[..]).expect("a valid descriptor");
    pool.get_message_by_name("M0").expect("it exists")
}

#[test]
fn random_records_and_their_concatenations_agree_with_dynamic_messages() {
    for (seed, mut random) in seeds(60) {
        let schema = parse(&random.schema());
        let descriptor = first_message(&schema);
        let kind = Kind::Message(descriptor.clone());
        for round in 0..10 {
            // The library omits defaults in the entries of maps, and has no order for them.
            let entries_max = if round < 5 { 3 } else { 0 };
            let parts = (0..=random.below(3)).map(|_| random.message(&descriptor, 3, entries_max).encode_to_vec());
            let bytes = parts.collect::<Vec<_>>().concat();
            let expected = DynamicMessage::decode(descriptor.clone(), &bytes[..]).expect("valid");
            let json = decode(&schema, &bytes).expect("valid");
            let parsed: serde_json::Value = serde_json::from_str(&json).expect("JSON");
            assert_eq!(parsed, to_json(&Value::Message(expected.clone()), &kind), "seed {seed}");

            let encoded = encode(&schema, &json).expect("it fits");
            let reread = DynamicMessage::decode(descriptor.clone(), &encoded[..]).expect("valid");
            assert_eq!(parsed, to_json(&Value::Message(reread), &kind), "seed {seed}");
            if entries_max == 0 {
                assert_eq!(encoded, expected.encode_to_vec(), "seed {seed}");
            }
        }
    }
}

#[test]
fn printing_and_parsing_returns_a_random_descriptor() {
    for (seed, mut random) in seeds(40) {
        let descriptor = parse(&random.schema()).serialized().expect("Protobuf");
        assert_eq!(parse(&descriptor).serialized(), Some(descriptor), "seed {seed}");
    }
}

#[test]
fn mangled_records_fail_or_give_json_that_encodes_again() {
    let known = proto3(
        "google.protobuf.Any any = 1; google.protobuf.Value value = 2; google.protobuf.Duration wait = 3;
        google.protobuf.FieldMask mask = 4; google.protobuf.Timestamp at = 5; confluent.type.Decimal sum = 6;
        repeated google.protobuf.BytesValue raw = 7; map<bool, float> rates = 8; oneof o { M m = 9; sint32 n = 10; }",
    );
    let known_json = r#"{"any":{"@type":"x/M","n":-1},"value":{"a":[1,null,"b",{"c":true}]},"wait":"-1.5s","mask":"aB,c",
        "at":"2026-01-31T12:00:00.5Z","sum":-12.5,"raw":["AA=="],"rates":{"true":0.5},"m":{"any":{"@type":"y","value":""}}}"#;
    let legacy_json = r#"{"query":"q","weight":1.5,"mode":"SLOW","result":[{"url":"u","rank":{"place":1}}],
        "some":{"ids":[1,300]},"pages":[1,2],"modes":{"a":"SLOW","b":0},"[old.added]":{"n":1}}"#;
    for (schema, json) in [(known, known_json), (parse(LEGACY), legacy_json)] {
        let bytes = encode(&schema, json).expect("it fits");
        let mut accepted = 0;
        for (seed, mut random) in seeds(2_000) {
            let from_json =
                String::from_utf8(random.mangle(json.as_bytes())).ok().and_then(|json| encode(&schema, &json).ok());
            let from_json = from_json.map(|bytes| decode(&schema, &bytes).expect("encoded bytes decode"));
            for json in from_json.into_iter().chain(decode(&schema, &random.mangle(&bytes))) {
                assert_eq!(json::check(json.as_bytes()), Ok(&*json), "seed {seed}");
                let again = encode(&schema, &json).and_then(|bytes| decode(&schema, &bytes));
                assert_eq!(again, Ok(json), "seed {seed}");
                accepted += 1;
            }
        }
        assert!(accepted > 200, "{accepted}");
    }
}

#[test]
fn mangled_texts_and_descriptors_fail_or_survive_a_round_trip() {
    let texts = [SHOP, LEGACY];
    let descriptors = [include_str!("shop.base64"), include_str!("legacy.base64")]
        .map(|descriptor| STANDARD.decode(descriptor.replace('\n', "")).expect("base64"));
    let mut accepted = 0;
    for (seed, mut random) in seeds(120) {
        let index = random.below(2);
        let text = match random.below(2) {
            0 => String::from_utf8_lossy(&random.mangle(texts[index].as_bytes())).into_owned(),
            _ => STANDARD.encode(random.mangle(&descriptors[index])),
        };
        match parse_with(&text, &[]) {
            Ok(schema) => {
                let again = parse_with(&schema.serialized().unwrap_or_else(|| text.clone()), &[]);
                // Options without a definition have no place in a descriptor.
                let is_same =
                    again.map(|again| again.normal_form() == schema.normal_form() || !schema.has_exact_descriptor());
                assert_eq!(is_same, Ok(true), "seed {seed}: {text}");
                accepted += 1;
            }
            Err(error) => assert!(!error.0.contains("compiler failed"), "seed {seed}: {text}"),
        }
    }
    assert!(accepted > 3, "{accepted}");
}
