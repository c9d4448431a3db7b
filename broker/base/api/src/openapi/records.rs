//! The schemas of records, and of their placements. The contract test of the server compares responses with them.

use levada_model::limits::{JSON_INTEGER_MAX, RECORD_HEADERS_MAX};
use utoipa::ToSchema as _;
use utoipa::openapi::schema::{AdditionalProperties, KnownFormat, SchemaFormat, SchemaType, Type};
use utoipa::openapi::{ArrayBuilder, ObjectBuilder, OneOfBuilder, Ref, RefOr, Schema};

use super::schemas;
use crate::record_schema::RecordHeader;
use crate::{
    ExecuteBody, ExecuteRecord, GroupRecord, Placement, Problem, ProduceBody, ProduceRecord, QueueRecord, ReadRecord,
    TransactionAccept, TransactionOffsets,
};

schemas! {
    ProduceBody = produce_body_schema, with [ProduceRecord];
    ProduceRecord = produce_record_schema, with [RecordHeader];
    ExecuteRecord = execute_record_schema, with [RecordHeader];
    RecordHeader = record_header_schema;
    ExecuteBody = execute_body_schema, with [ExecuteRecord, TransactionOffsets, TransactionAccept];
    ReadRecord = read_record_schema, with [RecordHeader];
    GroupRecord = group_record_schema, with [RecordHeader];
    QueueRecord = queue_record_schema, with [RecordHeader];
    Placement = placement_schema, with [Problem];
}

/// The schema has only the list: a choice of two forms would change the types of generated clients.
const PRODUCED_HEADERS: &str = "Each header is [name, string or null or {\"base64\":…}]. Order and duplicates are kept. The broker also accepts \
                                an object, such as {\"trace\":\"a1\"}";

fn produce_body_schema() -> RefOr<Schema> {
    let record = Ref::from_schema_name(ProduceRecord::name());
    closed("Records to store. Either all are stored or none")
        .property("records", ArrayBuilder::new().items(RefOr::Ref(record)).min_items(Some(1)))
        .required("records")
        .examples([serde_json::json!({"records": [{"key": "user-7", "value": {"n": 1}}]})])
        .into()
}

fn produce_record_schema() -> RefOr<Schema> {
    let copies = "A record that a read returned is also accepted. Its topic, partition and offset are ignored";
    record_to_store(closed(format!("A record to store: {ONE_VALUE}. {copies}"))).into()
}

fn execute_record_schema() -> RefOr<Schema> {
    let record = closed(format!("A record to store, with its topic: {ONE_VALUE}"));
    record_to_store(record.property("topic", text("The topic")).required("topic")).into()
}

/// The rule for keys and values in requests.
const ONE_VALUE: &str = "one of value, value_text and value_base64, and at most one of key and key_base64. \
    A null field is ignored if another form is present. If value and value_text are the same JSON, value_text is stored. \
    With a schema id, a key or value may have both JSON and bytes, as returned by a read; the bytes are then stored";

fn record_header_schema() -> RefOr<Schema> {
    let bytes = closed("Bytes that are not UTF-8")
        .title(Some("HeaderBytes"))
        .property("base64", base64("The bytes"))
        .required("base64");
    let value = OneOfBuilder::new().item(text_or_null("A string, or null")).item(bytes);
    // `maxItems` already forbids more items. `items: false` would repeat that, and stops openapi-python-client.
    ArrayBuilder::new()
        .description(Some("A header name and its value: a string, null, or {\"base64\":…}"))
        .prefix_items([Schema::Object(text("The name").build()), Schema::OneOf(value.build())])
        .min_items(Some(2))
        .max_items(Some(2))
        .into()
}

fn execute_body_schema() -> RefOr<Schema> {
    let record = Ref::from_schema_name(ExecuteRecord::name());
    let offsets = Ref::from_schema_name(TransactionOffsets::name());
    let accept = Ref::from_schema_name(TransactionAccept::name());
    let nothing = ObjectBuilder::new().schema_type(Type::Null).build();
    closed(
        "Atomically stores records, commits offsets and accepts queue records. At least one of the three is required",
    )
    .property("records", ArrayBuilder::new().items(RefOr::Ref(record)))
    .property("group_offsets", OneOfBuilder::new().item(nothing.clone()).item(RefOr::<Schema>::Ref(offsets)))
    .property("accept", OneOfBuilder::new().item(nothing).item(RefOr::<Schema>::Ref(accept)))
    .examples([serde_json::json!({"records": [{"topic": "invoices", "key": "user-7", "value": {"total": 3}}]})])
    .into()
}

fn read_record_schema() -> RefOr<Schema> {
    let about = "A record: one of key and key_base64, and at least one of value, value_text and value_base64";
    let topic = text("Only in a processor's dry run: the topic to which the record would be written");
    read_record(open(about).property("topic", topic)).into()
}

fn group_record_schema() -> RefOr<Schema> {
    let about =
        "A record with its topic: one of key and key_base64, and at least one of value, value_text and value_base64";
    read_record(open(about).property("topic", text("The topic")).required("topic")).into()
}

fn queue_record_schema() -> RefOr<Schema> {
    let record = open("A locked queue record: the fields that a read returns, plus its topic and receipt")
        .property("topic", text("The topic"))
        .property("receipt", text("Identifies this delivery in an acknowledgement. Any node accepts it"))
        .property("delivery_count", integer("The delivery attempt, starting at 1", KnownFormat::Int32));
    read_record(record.required("topic").required("receipt").required("delivery_count")).into()
}

/// Adds the properties of a record to store.
fn record_to_store(record: ObjectBuilder) -> ObjectBuilder {
    record
        .property(
            "key",
            text_or_null("The key, stored as UTF-8. Null or absent means no key. An integer is stored as its digits"),
        )
        .property("key_base64", base64("The key's bytes"))
        .property(
            "value",
            json("The value as JSON, nested at most 128 levels deep and stored exactly as sent. Null is a tombstone"),
        )
        .property("value_text", text("The value as a string, stored as UTF-8"))
        .property("value_base64", base64("The value's bytes"))
        .property("key_schema_id", schema_id("Encode the key with this schema; the key is JSON text, or a bare string"))
        .property("key_message", text_or_null("The full name of the key's Protobuf message; default: the first one"))
        .property("value_schema_id", schema_id("Encode the value with this schema"))
        .property(
            "value_message",
            text_or_null("The full name of the value's Protobuf message; default: the first one"),
        )
        .property("headers", headers().description(Some(PRODUCED_HEADERS)))
        .property(
            "timestamp",
            integer_or_null(
                "Milliseconds since 1970, or a date string. Null means the current time",
                KnownFormat::Int64,
                JSON_INTEGER_MAX,
            ),
        )
        .property(
            "partition",
            integer_or_null("If null, the partitioner selects the partition", KnownFormat::Int32, u64::from(u32::MAX)),
        )
}

/// Adds the properties of a record in a response.
fn read_record(record: ObjectBuilder) -> ObjectBuilder {
    let timestamp_type = text("Whether the timestamp comes from the producer (`create`) or the broker (`append`)")
        .enum_values(Some(["create", "append"]));
    let mut record = record
        .property("partition", integer("The record's partition", KnownFormat::Int32))
        .property("offset", integer("The record's offset", KnownFormat::Int64))
        .property("timestamp", time("The record's timestamp, in milliseconds since 1970"))
        .property("timestamp_type", timestamp_type)
        .property("key", text_or_null("The key as a string; null if the record has no key"))
        .property("key_base64", base64("The key, if it is not UTF-8. For a decoded key, its stored bytes"))
        .property(
            "value",
            json("The value, if it is JSON; null is a tombstone. It is exactly as stored unless value_text is present"),
        )
        .property(
            "value_text",
            text("The value, if it is UTF-8 but not JSON. If value is also present, its exact text with white space"),
        )
        .property("value_base64", base64("The value, if it is not UTF-8. With value_schema_id, the stored bytes"))
        .property("headers", headers());
    for part in ["key", "value"] {
        let id = integer(&format!("The id of the schema that decoded the {part}"), KnownFormat::Int32);
        record = record
            .property(format!("{part}_schema_id"), id)
            .property(format!("{part}_message"), text(&format!("The full name of the {part}'s Protobuf message")))
            .property(format!("{part}_error"), text(&format!("Why decoding the {part} with its schema failed")));
    }
    for always in ["partition", "offset", "timestamp", "timestamp_type", "headers"] {
        record = record.required(always);
    }
    record
}

/// An object that may get more properties in later versions, as responses do.
fn open(description: impl Into<String>) -> ObjectBuilder {
    ObjectBuilder::new().schema_type(Type::Object).description(Some(description))
}

/// An object without other properties than the named ones.
fn closed(description: impl Into<String>) -> ObjectBuilder {
    open(description).additional_properties(Some(AdditionalProperties::<Schema>::FreeForm(false)))
}

fn json(description: &str) -> ObjectBuilder {
    ObjectBuilder::new().schema_type(SchemaType::AnyValue).description(Some(description))
}

fn text(description: &str) -> ObjectBuilder {
    ObjectBuilder::new().schema_type(Type::String).description(Some(description))
}

fn text_or_null(description: &str) -> ObjectBuilder {
    let either: SchemaType = [Type::String, Type::Null].into_iter().collect();
    text(description).schema_type(either)
}

fn base64(description: &str) -> ObjectBuilder {
    text(description)
        .content_encoding("base64")
        .pattern(Some("^([A-Za-z0-9+/]{4})*([A-Za-z0-9+/][AQgw]==|[A-Za-z0-9+/]{2}[AEIMQUYcgkosw048]=)?$"))
}

/// Returns an integer schema with a format, without which generated clients in Java and C# use 32 bits.
fn integer(description: &str, format: KnownFormat) -> ObjectBuilder {
    time(description).format(Some(SchemaFormat::KnownFormat(format))).minimum(Some(0))
}

fn schema_id(description: &str) -> ObjectBuilder {
    integer_or_null(description, KnownFormat::Int32, i32::MAX.unsigned_abs().into())
}

fn integer_or_null(description: &str, format: KnownFormat, max: u64) -> ObjectBuilder {
    let either: SchemaType = [Type::Integer, Type::Null].into_iter().collect();
    integer(description, format).schema_type(either).maximum(Some(max as f64))
}

/// An integer that may be negative: a time before 1970.
fn time(description: &str) -> ObjectBuilder {
    ObjectBuilder::new()
        .schema_type(Type::Integer)
        .format(Some(SchemaFormat::KnownFormat(KnownFormat::Int64)))
        .description(Some(description))
}

fn headers() -> ArrayBuilder {
    ArrayBuilder::new()
        .description(Some("Each header is [name, string or null or {\"base64\":…}]. Order and duplicates are kept"))
        .items(RefOr::<Schema>::Ref(Ref::from_schema_name(RecordHeader::name())))
        .max_items(Some(RECORD_HEADERS_MAX))
}

/// One object and not a choice between two, so that generated clients have the offset as a property.
fn placement_schema() -> RefOr<Schema> {
    placed_schema("The position of a stored record, or why it was not stored")
        .property("problem", Ref::from_schema_name(Problem::name()))
        .into()
}

/// The schema of the placements in a problem. It does not refer to that of a problem, because generators fail on such a
/// cycle.
pub(crate) fn results() -> ArrayBuilder {
    let problem = ObjectBuilder::new().schema_type(Type::Object).description(Some("A `Problem`"));
    let result = placed_schema("The position of a stored record, or why it was not stored")
        .title(Some("RecordResult"))
        .property("problem", problem);
    let about = "The result for each record, if the request stored only some (`effect` is `partial`)";
    ArrayBuilder::new().description(Some(about)).items(RefOr::<Schema>::from(result))
}

fn placed_schema(description: &str) -> ObjectBuilder {
    ObjectBuilder::new()
        .schema_type(Type::Object)
        .description(Some(description))
        .property("partition", integer("The record's partition", KnownFormat::Int32))
        .property("offset", integer("The record's offset; absent with `acks=none`", KnownFormat::Int64))
        .property("timestamp", time("The record's stored timestamp, in milliseconds since 1970"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use utoipa::PartialSchema;

    use super::*;

    #[test]
    fn a_record_to_store_is_one_closed_object_that_needs_nothing_but_its_topic() {
        for (schema, properties, required) in
            [(ProduceRecord::schema(), 12, json!(null)), (ExecuteRecord::schema(), 13, json!(["topic"]))]
        {
            let schema = serde_json::to_value(schema).expect("a schema is JSON");
            assert_eq!(schema["properties"].as_object().map(serde_json::Map::len), Some(properties), "{schema}");
            assert_eq!((&schema["additionalProperties"], &schema["required"]), (&json!(false), &required), "{schema}");
            assert_eq!(schema["properties"]["timestamp"]["maximum"], json!(JSON_INTEGER_MAX), "{schema}");
        }
    }
}
