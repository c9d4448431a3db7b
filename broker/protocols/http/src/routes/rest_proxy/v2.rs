//! Version 2: a list of records in one body, whose media type names the format of all keys and values.

use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use http::HeaderValue;
use http::header::CONTENT_TYPE;
use levada_api::registry::ProxyOffset;
use levada_api::{AcksWord, ErrorCode, InvalidRecords, Problem, strict};
use levada_engine::{Encoding, Input, ProduceError, ProduceRecord};
use levada_model::limits::REQUEST_RECORDS_MAX;
use levada_model::{PartitionIndex, Record, RecordPart, SchemaChoice, SchemaId, SchemaType, WireFormat, json};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use sha2::{Digest, Sha256};
use utoipa::{IntoParams, ToSchema};

use super::keys;
use super::parts::{ProxyFormat, checked, invalid, number};
use super::schemas::{Selection, SubjectChoice, SubjectNameStrategy, VersionChoice, choice};
use super::{common_code, missing_partition};
use crate::problems::produce;
use crate::request::{PartitionPath, TopicPath, content_type, read_json, unsupported_media_type};
use crate::response::{ConfluentProblem, to_line};
use crate::routes::produce::options::{self, Endpoint, WriteOptions};
use crate::routes::produce::{IDEMPOTENT_REPLAYED, Target, partial_failure, placements};
use crate::routes::throttle::Throttle;
use crate::state::{AppState, EngineCall};

/// The media type of responses. A body of this type is binary.
const V2: &str = "application/vnd.kafka.v2+json";
const MEDIA_TYPES: [(&str, ProxyFormat); 6] = [
    ("application/vnd.kafka.binary.v2+json", ProxyFormat::Binary),
    ("application/vnd.kafka.json.v2+json", ProxyFormat::Json),
    ("application/vnd.kafka.avro.v2+json", ProxyFormat::Avro),
    ("application/vnd.kafka.protobuf.v2+json", ProxyFormat::Protobuf),
    ("application/vnd.kafka.jsonschema.v2+json", ProxyFormat::JsonSchema),
    (V2, ProxyFormat::Binary),
];

/// The write options, for the OpenAPI document.
#[derive(IntoParams)]
#[into_params(parameter_in = Header)]
#[expect(dead_code, reason = "`WriteOptions::read` takes the headers from the request")]
struct OptionHeaders {
    /// Store the records only once, even if the request is retried
    #[param(rename = "Idempotency-Key", min_length = 1, max_length = 255)]
    idempotency_key: Option<String>,
    /// Store the records only once, using the producer's sequence numbers. Requires `Producer-Epoch` and
    /// `Producer-Sequence`, and all records must name the same partition
    #[param(rename = "Producer-Id")]
    producer_id: Option<u64>,
    /// The epoch that came with the producer id
    #[param(rename = "Producer-Epoch")]
    producer_epoch: Option<u64>,
    /// The sequence number of the first record
    #[param(rename = "Producer-Sequence")]
    producer_sequence: Option<u64>,
    /// Store the records in this transaction. Not with `Idempotency-Key`; `Producer-Sequence` makes a retry safe
    #[param(rename = "Transaction")]
    transaction: Option<String>,
    /// Store the records only if this is the partition's next offset
    #[param(rename = "Expected-Offset")]
    expected_offset: Option<u64>,
}

/// The records to produce. The schema fields apply only to formats that use schemas.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"records": [{"key": "a", "value": {"total": 12}}]}))]
struct ProxyRecords {
    /// The key schema as a string. The broker registers it under the subject `TOPIC-key`.
    key_schema: Option<String>,
    /// The id of a schema under the subject `TOPIC-key`. It takes precedence over `key_schema`.
    #[serde(default, deserialize_with = "number")]
    key_schema_id: Option<u32>,
    /// The value schema as a string. The broker registers it under the subject `TOPIC-value`.
    value_schema: Option<String>,
    /// The id of a schema under the subject `TOPIC-value`. It takes precedence over `value_schema`.
    #[serde(default, deserialize_with = "number")]
    value_schema_id: Option<u32>,
    /// The records. There must be at least one.
    records: Vec<ProxyRecord>,
}

/// A record, in the format that the media type names.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct ProxyRecord {
    /// The key; none if it is null or absent.
    #[schema(value_type = Option<Value>)]
    key: Option<Box<RawValue>>,
    /// The value; a tombstone if it is null or absent.
    #[schema(value_type = Option<Value>)]
    value: Option<Box<RawValue>>,
    /// The record's partition. It takes precedence over the partition in the path, unless the topic has
    /// `wire.format=legacy`.
    #[serde(default, deserialize_with = "number")]
    partition: Option<u32>,
}

/// The result of a produce request.
#[derive(Serialize, ToSchema)]
struct ProxyOffsets {
    /// One entry for each record, in the order of the request.
    offsets: Vec<ProxyOffset>,
    /// The id of the key schema.
    key_schema_id: Option<u32>,
    /// The id of the value schema.
    value_schema_id: Option<u32>,
}

/// Produce records (Confluent REST Proxy v2)
///
/// Set `Content-Type` to `application/vnd.kafka.FORMAT.v2+json`, where `FORMAT` is `binary` (base64), `json`, `avro`,
/// `protobuf` or `jsonschema`. If any record is invalid, none is stored. If only some partitions store their records,
/// the request fails, and the error has `offsets`.
#[utoipa::path(
    post,
    path = "/topics/{topic}",
    operation_id = "produce_by_proxy",
    tag = "REST Proxy",
    params(
        ("acks" = inline(Option<AcksWord>), Query, description = "When to respond: `all` (the default), `leader` or \
            `none`. With `none`, the offsets are null"),
        OptionHeaders,
    ),
    request_body(content(
        (ProxyRecords = "application/vnd.kafka.json.v2+json"),
        (ProxyRecords = "application/vnd.kafka.binary.v2+json"),
        (ProxyRecords = "application/vnd.kafka.avro.v2+json"),
        (ProxyRecords = "application/vnd.kafka.protobuf.v2+json"),
        (ProxyRecords = "application/vnd.kafka.jsonschema.v2+json"),
        (ProxyRecords = "application/vnd.kafka.v2+json"),
    )),
    responses(
        (status = 200, description = "All records are stored", body = ProxyOffsets, content_type = "application/vnd.kafka.v2+json"),
        (status = 404, description = "40401: the topic does not exist; 40402: the partition does not exist; \
            404: the transaction does not exist"),
        (status = 409, description = "The schema is not compatible with its subject, the sequence is out of order, \
            or the transaction has ended"),
        (status = 412, description = "The expected offset is not the next offset"),
        (status = 422, description = "Nothing was stored. 42201, 42202: the keys or the values have no schema; 42203: \
            a record does not match its schema; 42205: the schema is invalid; 422: another field is invalid, or a \
            different request has used the idempotency key"),
    )
)]
pub(super) async fn produce_to_topic(
    State(state): State<AppState>,
    EngineCall(engine, who): EngineCall,
    TopicPath(topic): TopicPath,
    request: Request,
) -> Result<Response, ConfluentProblem> {
    store(Target { engine, who, topic }, None, &state, request).await
}

/// Produce records to one partition (Confluent REST Proxy v2)
///
/// The body is the same as for `POST /topics/{topic}`.
#[utoipa::path(
    post,
    path = "/topics/{topic}/partitions/{partition}",
    operation_id = "produce_by_proxy_to_partition",
    tag = "REST Proxy",
    params(
        ("partition" = u32, Path, description = "The partition for records that do not specify one"),
        ("acks" = inline(Option<AcksWord>), Query, description = "When to respond: `all` (the default), `leader` or \
            `none`. With `none`, the offsets are null"),
        OptionHeaders,
    ),
    request_body(content(
        (ProxyRecords = "application/vnd.kafka.json.v2+json"),
        (ProxyRecords = "application/vnd.kafka.binary.v2+json"),
        (ProxyRecords = "application/vnd.kafka.avro.v2+json"),
        (ProxyRecords = "application/vnd.kafka.protobuf.v2+json"),
        (ProxyRecords = "application/vnd.kafka.jsonschema.v2+json"),
        (ProxyRecords = "application/vnd.kafka.v2+json"),
    )),
    responses(
        (status = 200, description = "All records are stored", body = ProxyOffsets, content_type = "application/vnd.kafka.v2+json"),
        (status = 404, description = "40401: the topic does not exist; 40402: the partition does not exist; \
            404: the transaction does not exist"),
        (status = 409, description = "The schema is not compatible with its subject, the sequence is out of order, \
            or the transaction has ended"),
        (status = 412, description = "The expected offset is not the next offset"),
        (status = 422, description = "Nothing was stored. 42201, 42202: the keys or the values have no schema; 42203: \
            a record does not match its schema; 42205: the schema is invalid; 422: another field is invalid, or a \
            different request has used the idempotency key"),
    )
)]
pub(super) async fn produce_to_partition(
    State(state): State<AppState>,
    EngineCall(engine, who): EngineCall,
    PartitionPath(topic, partition): PartitionPath,
    request: Request,
) -> Result<Response, ConfluentProblem> {
    store(Target { engine, who, topic }, Some(partition), &state, request).await
}

async fn store(
    target: Target,
    partition: Option<PartitionIndex>,
    state: &AppState,
    request: Request,
) -> Result<Response, ConfluentProblem> {
    let media = content_type(request.headers());
    let known = MEDIA_TYPES.into_iter().find(|(name, _)| Some(*name) == media.as_deref());
    let (_, format) =
        known.ok_or_else(|| unsupported_media_type(request.headers(), &MEDIA_TYPES.map(|known| known.0)))?;
    let acks = options::acks_in_proxy_query(request.uri().query().unwrap_or_default());
    let options = WriteOptions::read(Endpoint::WholeBody, request.headers(), acks)?;
    let has_key = options.once.is_key();
    let request = Throttle::admit_body(&target.engine, &target.who, request)?;
    let wire = target.engine.wire_format(&target.who, &target.topic).await.map_err(refusal)?;
    let read = read_json(request, state, move |body| {
        Ok((parse(body, format, wire, partition)?, options.with_digest(|| digest(body, format, partition))))
    });
    let (((body, records), options), _held) = read.await?;
    if let Some(index) = records.iter().position(|sent| keys::adds_quotes(&sent.record, format))
        && target.engine.has_unquoted_keys(&target.who, &target.topic).map_err(refusal)?
    {
        return Err(with_code(invalid(&format!("/records/{index}"), "key", keys::QUOTED_KEY)));
    }
    let schemas = match format.schema_type() {
        Some(kind) => find_schemas(&target, kind, body, &records).await?,
        None => [None, None],
    };
    let [key_schema_id, value_schema_id] = schemas.each_ref().map(|choice| Some(choice.as_ref()?.id?.0));
    let encoding = Encoding { all: schemas, input: Input::RestProxy, ..Encoding::default() }.shared();
    let request = options.into_request(records, encoding);
    let produced = target.engine.produce(&target.who, &target.topic, request).await.map_err(refusal)?;
    // Confluent responds with 200 even if no record is stored, which most clients take for a success.
    let records = placements(&produced).map_err(with_code)?;
    if let Some(problem) = partial_failure(&records) {
        return Err(with_code(problem.with(|members| members.records = records)));
    }
    let offsets = records.iter().map(ProxyOffset::from).collect();
    let answer = ProxyOffsets { offsets, key_schema_id, value_schema_id };
    let mut response = ([(CONTENT_TYPE, V2)], to_line(&answer)).into_response();
    if produced.duplicate && has_key {
        response.headers_mut().insert(IDEMPOTENT_REPLAYED, HeaderValue::from_static("true"));
    }
    Ok(response)
}

/// Hashes a body with its format and the partition in the path, because both change which records the body gives.
fn digest(body: &[u8], format: ProxyFormat, partition: Option<PartitionIndex>) -> [u8; 32] {
    let head = serde_json::to_vec(&(format, partition.map(|partition| partition.0))).expect("it is plain data");
    Sha256::new_with_prefix(head).chain_update(body).finalize().into()
}

/// The body without its records, and the records.
fn parse(
    body: &[u8],
    format: ProxyFormat,
    wire: WireFormat,
    partition: Option<PartitionIndex>,
) -> Result<(ProxyRecords, Vec<ProduceRecord>), Problem> {
    // Counted first, because a record takes much more memory than `{}`.
    if json::members(checked(body)?).any(|(_, list)| json::elements(list).count() > REQUEST_RECORDS_MAX) {
        return Err(produce::body(InvalidRecords::TooMany));
    }
    let mut body: ProxyRecords = strict::from_json(body)?;
    let mut records = Vec::with_capacity(body.records.len());
    for (index, sent) in std::mem::take(&mut body.records).into_iter().enumerate() {
        let [key, value] = [("key", sent.key), ("value", sent.value)].map(|(name, data)| {
            let bytes = data.map(|data| format.read(&data)).transpose();
            bytes.map_err(|expected| invalid(&format!("/records/{index}"), name, expected))
        });
        let mut record = Record { key: key?, value: value?, headers: Vec::new() };
        keys::respell(&mut record, format, wire);
        let own = sent.partition.map(PartitionIndex);
        let partition = if wire == WireFormat::Legacy { partition.or(own) } else { own.or(partition) };
        records.push(ProduceRecord { record, timestamp: None, partition });
    }
    if records.is_empty() {
        return Err(produce::problem(ProduceError::Empty, produce::no_pointer));
    }
    Ok((body, records))
}

/// The schemas of the keys and of the values. It registers none while another one is missing.
async fn find_schemas(
    target: &Target,
    kind: SchemaType,
    body: ProxyRecords,
    records: &[ProduceRecord],
) -> Result<[Option<SchemaChoice>; 2], ConfluentProblem> {
    let versions =
        [(body.key_schema_id, body.key_schema), (body.value_schema_id, body.value_schema)].map(|(id, text)| {
            id.map(|id| VersionChoice::Id(SchemaId(id))).or_else(|| Some(VersionChoice::Text(kind, text?.into())))
        });
    for (part, code) in [(RecordPart::Key, 42201), (RecordPart::Value, 42202)] {
        if versions[part as usize].is_none() && records.iter().any(|sent| sent.record.part(part).is_some()) {
            let detail = format!("the records have {part}s, so this format needs {part}_schema or {part}_schema_id");
            return Err(ConfluentProblem::new(code, Problem::new(ErrorCode::InvalidField, detail)));
        }
    }
    let mut choices = [None, None];
    for (part, version) in RecordPart::BOTH.into_iter().zip(versions) {
        let Some(version) = version else { continue };
        let selection =
            Selection { subject: SubjectChoice::By(SubjectNameStrategy::TopicName), version, kind: Some(kind) };
        choices[part as usize] = Some(choice(&selection.resolve(target, part).await.map_err(with_code)?));
    }
    Ok(choices)
}

fn refusal(error: ProduceError) -> ConfluentProblem {
    let missing = match &error {
        ProduceError::Records(faults) => faults.iter().find_map(|(_, fault)| missing_partition(fault)),
        _ => None,
    };
    with_code(missing.unwrap_or_else(|| produce::problem(error, produce::in_records)))
}

fn with_code(problem: Problem) -> ConfluentProblem {
    let code = match problem.code {
        ErrorCode::TopicNotFound => Some(40401),
        ErrorCode::SchemaMismatch => Some(42203),
        _ => common_code(&problem),
    };
    ConfluentProblem { problem, code }
}
