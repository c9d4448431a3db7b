//! Version 3: concatenated objects as a stream, with a line for each object as soon as its record is stored.
//!
//! As with NDJSON, the objects that have arrived are stored together, and the next ones are read after their results
//! are written.
//!
//! A retry may arrive in other pieces than the first attempt. So with an `Idempotency-Key`, each object is an append of
//! its own, whose key has the object's position.

mod object;

use std::collections::BTreeMap;

use axum::body::Body;
use axum::extract::{Path, Request, State};
use axum::response::Response;
use futures_util::{StreamExt as _, stream};
use http::header::CONTENT_LENGTH;
use levada_api::media::JSON;
use levada_api::{AcksWord, ErrorCode, Problem, echo};
use levada_engine::{
    Accepted, Encoding, FoundVersion, Idempotence, Input, PartEncoding, Placed, ProduceError, ProduceRecord,
    ProduceRequest,
};
use levada_input_formats::Nesting;
use levada_model::limits::REQUEST_RECORDS_MAX;
use levada_model::{Principal, RecordPart, WireFormat};
use levada_threads::{CpuWork, run_for};
use serde::Serialize;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use utoipa::ToSchema;

use super::keys;
use super::parts::{ProxyFormat, invalid};
use super::schemas::{Selection, VersionChoice, choice};
use super::{common_code, missing_partition};
use crate::problems::produce;
use crate::request::{TopicPath, is_json, unsupported_media_type};
use crate::response::{ConfluentProblem, Json, streamed};
use crate::routes::produce::options::{self, Endpoint, WriteOptions};
use crate::routes::produce::{Boundary, Intake, Line, OPEN_APPENDS_MAX, Target};
use crate::routes::throttle::pause;
use crate::state::{AppState, EngineCall, OpenEngine};
use object::{Form, ProxyObject};

/// The result for one record of the request.
#[derive(Serialize, ToSchema)]
struct ProxyReport {
    /// 200 if the record is stored. Otherwise the only other field is `message`.
    error_code: u32,
    /// Why the record is not stored.
    #[serde(skip_serializing_if = "Option::is_none")]
    message: Option<String>,
    /// The cluster id from the request's path.
    #[serde(skip_serializing_if = "Option::is_none")]
    cluster_id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    topic_name: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    partition_id: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    offset: Option<u64>,
    /// The stored timestamp, like `2026-01-31T12:00:00Z`.
    #[serde(skip_serializing_if = "Option::is_none")]
    timestamp: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<ProxyPartReport>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<ProxyPartReport>,
}

/// How a key or a value is stored.
#[derive(Serialize, ToSchema)]
struct ProxyPartReport {
    #[serde(rename = "type")]
    format: ProxyFormat,
    /// The stored size in bytes.
    size: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    subject: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    schema_id: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    schema_version: Option<u32>,
}

/// An object of the request.
struct Parsed {
    record: ProduceRecord,
    forms: [Option<Form>; 2],
    once: Idempotence,
}

/// A record whose schemas are known.
struct Prepared {
    record: ProduceRecord,
    once: Idempotence,
    /// The format and schema version of the key and of the value, if the object has them.
    parts: [Option<(ProxyFormat, Option<FoundVersion>)>; 2],
}

/// The schemas that one batch has looked up, by the index of the part.
type Known = BTreeMap<(usize, Selection), Result<FoundVersion, Problem>>;

/// Where the records of a request go.
struct Destination {
    target: Target,
    cluster: String,
    options: WriteOptions,
}

struct Upload {
    to: Destination,
    intake: Intake,
    /// The objects that have arrived.
    count: usize,
    /// Whether malformed JSON has made it impossible to find the start of the next object.
    is_lost: bool,
}

/// List clusters (Confluent REST Proxy v3)
///
/// The list contains only this cluster. Producers read `data[0].cluster_id` to build the path of their produce
/// requests. This operation is also available at `/kafka/v3/clusters`.
#[utoipa::path(
    get,
    path = "/v3/clusters",
    operation_id = "list_proxy_clusters",
    tag = "REST Proxy",
    responses((status = 200, description = "A list with this cluster", body = Object))
)]
pub(super) async fn list_clusters(OpenEngine(engine): OpenEngine) -> Json<Value> {
    let id = engine.cluster_id().to_string();
    let path = format!("/v3/clusters/{id}");
    let metadata = json!({ "self": path, "resource_name": format!("crn:///kafka={id}") });
    let mut cluster = json!({ "kind": "KafkaCluster", "metadata": metadata, "cluster_id": id });
    // Generated clients require these links.
    for link in ["acls", "brokers", "broker_configs", "consumer_groups", "topics", "partition_reassignments"] {
        cluster[link] = json!({ "related": format!("{path}/{}", link.replace('_', "-")) });
    }
    Json(json!({ "kind": "KafkaClusterList", "metadata": { "self": "/v3/clusters", "next": null }, "data": [cluster] }))
}

/// Produce a stream of records (Confluent REST Proxy v3)
///
/// The body is a sequence of one or more JSON objects, one per record. The broker responds with one line per object,
/// and starts doing so while it is still receiving the body. An invalid record does not affect the others, so check
/// `error_code` in every line. Malformed JSON ends the stream. This operation is also available under `/kafka/v3`.
#[utoipa::path(
    post,
    path = "/v3/clusters/{cluster}/topics/{topic}/records",
    operation_id = "produce_stream_by_proxy",
    tag = "REST Proxy",
    params(
        ("cluster" = String, Path, description = "Any cluster id is accepted, so a producer can keep the id of its old \
            cluster"),
        ("acks" = inline(Option<AcksWord>), Query, description = "When to respond: `all` (the default), `leader` or \
            `none`. With `none`, the lines have no offset"),
        ("Idempotency-Key" = Option<String>, Header, description = "Store each object only once, even if the request \
            is retried. The request may then have at most 100,000 objects, and each of them counts as one of its \
            partition's keys (topic setting `max.idempotency.keys`)", min_length = 1, max_length = 255),
        ("Transaction" = Option<String>, Header, description = "Store the records in this transaction. Not with \
            `Idempotency-Key`"),
    ),
    request_body = ProxyObject,
    responses(
        (status = 200, description = "One line per object. If the request has no Content-Length, errors that would \
            otherwise set the status are also reported as lines", body = ProxyReport),
        (status = 404, description = "40403: the topic does not exist"),
        (status = 422, description = "The body is empty, or a different request has used the idempotency key"),
    )
)]
pub(super) async fn produce_stream(
    State(state): State<AppState>,
    EngineCall(engine, who): EngineCall,
    TopicPath(topic): TopicPath,
    Path((cluster, _)): Path<(String, String)>,
    request: Request,
) -> Result<Response, ConfluentProblem> {
    if !is_json(request.headers()) {
        return Err(unsupported_media_type(request.headers(), &[JSON]).into());
    }
    let has_length = request.headers().contains_key(CONTENT_LENGTH) || http_body::Body::is_end_stream(request.body());
    let target = Target { engine, who, topic: topic.clone() };
    let acks = options::acks_in_proxy_query(request.uri().query().unwrap_or_default());
    let options = WriteOptions::read(Endpoint::ProxyStream, request.headers(), acks)?;
    let intake = Intake::open(&target, &state, request, Boundary::JsonEnd(Nesting::default())).await?;
    let to = Destination { target, cluster: echo(&cluster).into(), options };
    let mut upload = Upload { to, intake, count: 0, is_lost: false };
    let first = if has_length { upload.step().await } else { None };
    if let Some(results @ [Err(refusal), ..]) = first.as_deref()
        && results
            .iter()
            .all(|result| result.as_ref().is_err_and(|refusal| is_about_request(&refusal.problem, upload.count == 0)))
    {
        return Err(ConfluentProblem { problem: refusal.problem.clone(), code: refusal.code });
    }
    let others = stream::unfold(upload, |mut upload| async move { Some((upload.step().await?, upload)) });
    let lines = stream::iter(first).chain(others).map(move |results| {
        let refusals = results.iter().filter_map(|result| result.as_ref().err());
        state.note_rejections(&topic, refusals.map(|refusal| &refusal.problem).collect());
        Ok::<_, !>(write_lines(results))
    });
    Ok(streamed(Body::from_stream(lines), JSON))
}

impl Upload {
    /// Stores the next objects, and returns their results. A body that ends early has one more result. None after the
    /// last.
    async fn step(&mut self) -> Option<Vec<Result<ProxyReport, ConfluentProblem>>> {
        if self.is_lost {
            return None;
        }
        let lines = self.intake.collect_lines().await;
        if lines.is_empty() {
            let empty = Problem::new(ErrorCode::InvalidField, "the body is empty: expected a JSON object");
            let problem = self.intake.finish()?.map(|problem| *problem).or((self.count == 0).then_some(empty))?;
            return Some(vec![Err(problem.into())]);
        }
        let first = self.count;
        self.count += lines.len();
        let mut prepared = Vec::with_capacity(lines.len());
        let mut known = Known::new();
        let Target { engine, who, topic } = &self.to.target;
        let wire = engine.wire_format(who, topic).await.map_err(|error| produce::problem(error, produce::no_pointer));
        let mut has_unquoted_keys = None;
        for parsed in parse_all(who, lines, first, self.to.options.once.clone(), self.intake.too_long()).await {
            let parsed = parsed.and_then(|parsed| self.to.check_key(parsed, &mut has_unquoted_keys));
            prepared.push(match parsed.and_then(|parsed| Ok((parsed, wire.clone()?))) {
                Ok((parsed, wire)) => self.to.prepare(parsed, wire, &mut known).await,
                Err(problem) if problem.code == ErrorCode::InvalidJson => {
                    self.is_lost = true;
                    Err(problem.hint("the rest of the body is ignored"))
                }
                Err(problem) => Err(problem),
            });
            if self.is_lost {
                break;
            }
        }
        let results = self.to.store(&prepared).await;
        results.iter().filter_map(|result| result.as_ref().err()).for_each(|problem| self.intake.note_refusal(problem));
        Some(results.into_iter().map(|result| result.map_err(with_code)).collect())
    }
}

impl Destination {
    /// Rejects a key that would be a second row of a table. `has_unquoted_keys` keeps what the engine has said.
    fn check_key(&self, parsed: Parsed, has_unquoted_keys: &mut Option<bool>) -> Result<Parsed, Problem> {
        let key_form = &parsed.forms[RecordPart::Key as usize];
        if !matches!(key_form, Some(Form::Plain(format)) if keys::adds_quotes(&parsed.record.record, *format)) {
            return Ok(parsed);
        }
        if has_unquoted_keys.is_none() {
            let Target { engine, who, topic } = &self.target;
            let found = engine.has_unquoted_keys(who, topic);
            *has_unquoted_keys = Some(found.map_err(|error| produce::problem(error, produce::no_pointer))?);
        }
        if *has_unquoted_keys == Some(true) { Err(invalid("/key", "data", keys::QUOTED_KEY)) } else { Ok(parsed) }
    }

    async fn prepare(
        &self,
        Parsed { mut record, forms, once }: Parsed,
        wire: WireFormat,
        known: &mut Known,
    ) -> Result<Prepared, Problem> {
        let mut parts = [None, None];
        for (part, form) in RecordPart::BOTH.into_iter().zip(forms) {
            parts[part as usize] = match form {
                None => None,
                Some(Form::Plain(format)) => Some((format, None)),
                Some(Form::Schema(selection)) => {
                    let found = self.resolve(part, selection, known).await?;
                    Some((ProxyFormat::of(found.schema.kind), Some(found)))
                }
            };
        }
        if let Some((format, _)) = parts[RecordPart::Key as usize] {
            keys::respell(&mut record.record, format, wire);
        }
        Ok(Prepared { record, once, parts })
    }

    async fn resolve(
        &self,
        part: RecordPart,
        selection: Selection,
        known: &mut Known,
    ) -> Result<FoundVersion, Problem> {
        let key = (part as usize, selection);
        if let Some(found) = known.get(&key) {
            return found.clone();
        }
        if matches!(key.1.version, VersionChoice::Text(..)) {
            // It may become the latest version, or one that was missing.
            known.retain(|(_, other), _| matches!(other.version, VersionChoice::Text(..)));
        }
        let found = key.1.resolve(&self.target, part).await;
        known.entry(key).or_insert(found).clone()
    }

    async fn store(&self, prepared: &[Result<Prepared, Problem>]) -> Vec<Result<ProxyReport, Problem>> {
        let mut results: Vec<_> = prepared.iter().map(|record| record.as_ref().err().cloned().map(Err)).collect();
        let valid = prepared.iter().enumerate().filter_map(|(at, record)| Some((at, record.as_ref().ok()?)));
        let valid: Vec<_> = valid.collect();
        let records_per_append = if self.options.once.is_key() { 1 } else { valid.len().max(1) };
        for stage in valid.chunks(records_per_append * OPEN_APPENDS_MAX) {
            let mut begun = Vec::new();
            for records in stage.chunks(records_per_append) {
                begun.extend(self.begin(records.to_vec(), &mut results).await);
            }
            for (accepted, records) in begun {
                let sizes = accepted.part_bytes().to_vec();
                let produced = accepted.produced().await;
                for (index, (placed, (at, sent))) in produced.records.into_iter().zip(records).enumerate() {
                    let sizes = sizes.get(index).copied().unwrap_or_default();
                    let report = placed.map(|placed| self.report(sent, placed, sizes));
                    results[at] = Some(report.map_err(|error| produce::append(&error)));
                }
            }
        }
        results.into_iter().flatten().collect()
    }

    /// Begins one append with those records that the topic accepts, and returns them. The others get their results.
    async fn begin<'p>(
        &self,
        mut waiting: Vec<(usize, &'p Prepared)>,
        results: &mut [Option<Result<ProxyReport, Problem>>],
    ) -> Option<(Accepted, Vec<(usize, &'p Prepared)>)> {
        let Target { engine, who, topic } = &self.target;
        while !waiting.is_empty() {
            match engine.begin_produce(who, topic, request_of(&waiting, &self.options)).await {
                Ok(accepted) => return Some((accepted, waiting)),
                // The others are sent again.
                Err(ProduceError::Records(faults)) => {
                    for (index, fault) in &faults {
                        let problem = missing_partition(fault).unwrap_or_else(|| produce::line_record(fault));
                        results[waiting[*index].0] = Some(Err(problem));
                    }
                }
                Err(ProduceError::Quota(exceeded)) => pause(exceeded).await,
                Err(error) => {
                    let problem = produce::problem(error, produce::no_pointer);
                    waiting.iter().for_each(|(at, _)| results[*at] = Some(Err(problem.clone())));
                }
            }
            waiting.retain(|(at, _)| results[*at].is_none());
        }
        None
    }

    /// `sizes` are those of the key and the value, as they are stored.
    fn report(&self, sent: &Prepared, placed: Placed, sizes: [usize; 2]) -> ProxyReport {
        let [key, value] = [0, 1].map(|part| {
            let (format, found) = sent.parts[part].as_ref()?;
            Some(ProxyPartReport {
                format: *format,
                size: sizes[part] as u64,
                subject: found.as_ref().map(|found| found.subject.to_string()),
                schema_id: found.as_ref().map(|found| found.id.0),
                schema_version: found.as_ref().map(|found| found.version),
            })
        });
        ProxyReport {
            error_code: 200,
            message: None,
            cluster_id: Some(self.cluster.clone()),
            topic_name: Some(self.target.topic.to_string()),
            partition_id: Some(placed.partition.0),
            offset: placed.offset.map(|offset| offset.0),
            timestamp: Some(placed.timestamp.to_iso()),
            key,
            value,
        }
    }
}

/// `first` is the position of the first line among the objects of the request.
async fn parse_all(
    who: &Principal,
    lines: Vec<Line>,
    first: usize,
    once: Idempotence,
    too_long: Problem,
) -> Vec<Result<Parsed, Problem>> {
    let bytes = lines.iter().flat_map(|line| &line.text).map(|text| text.len()).sum();
    run_for(who, CpuWork::Parse, bytes, move || {
        let parsed = lines.into_iter().zip(first..).map(|(line, position)| -> Result<Parsed, Problem> {
            let text = line.text.ok_or_else(|| too_long.clone())?;
            let (record, forms) = object::parse(&text)?;
            Ok(Parsed { record, forms, once: idempotence_of_object(&once, position, &text)? })
        });
        parsed.collect()
    })
    .await
}

/// How a retry of the object at this position is recognized.
fn idempotence_of_object(of_request: &Idempotence, position: usize, text: &[u8]) -> Result<Idempotence, Problem> {
    let Idempotence::Key { key, .. } = of_request else { return Ok(of_request.clone()) };
    // By default, a partition remembers so many keys. Further ones would displace those of the first objects.
    if position >= REQUEST_RECORDS_MAX {
        let detail = format!(
            "a request with an Idempotency-Key has at most {REQUEST_RECORDS_MAX} objects: send the rest with a new key"
        );
        return Err(Problem::new(ErrorCode::BodyTooLarge, detail));
    }
    let body_digest = Sha256::digest(text.trim_ascii()).into();
    Ok(Idempotence::Key { key: format!("{key} object {position}"), body_digest })
}

/// `waiting` has at least one record, and only one if the request has a key.
fn request_of(waiting: &[(usize, &Prepared)], options: &WriteOptions) -> ProduceRequest {
    let mut encoding = Encoding { input: Input::RestProxy, ..Encoding::default() };
    for (index, (_, sent)) in waiting.iter().enumerate() {
        let parts = sent.parts.each_ref().map(|part| Some(PartEncoding::Schema(choice(part.as_ref()?.1.as_ref()?))));
        if parts != [None, None] {
            encoding.records.insert(index, parts);
        }
    }
    let records = waiting.iter().map(|(_, sent)| sent.record.clone()).collect();
    WriteOptions { once: waiting[0].1.once.clone(), ..options.clone() }.into_request(records, encoding.shared())
}

/// Whether the status of the response reports a problem. That of a record is only in its line, as REST Proxy has it.
fn is_about_request(problem: &Problem, has_no_object: bool) -> bool {
    has_no_object
        || matches!(
            problem.code,
            ErrorCode::Denied
                | ErrorCode::TopicNotFound
                | ErrorCode::BodyTooLarge
                | ErrorCode::RecordTooLarge
                | ErrorCode::IdempotencyKeyReused
        )
}

fn with_code(problem: Problem) -> ConfluentProblem {
    let code = match problem.code {
        ErrorCode::TopicNotFound => Some(40403),
        ErrorCode::InvalidField | ErrorCode::InvalidRecord | ErrorCode::SchemaMismatch => Some(400),
        _ => common_code(&problem),
    };
    ConfluentProblem { problem, code }
}

fn write_lines(results: Vec<Result<ProxyReport, ConfluentProblem>>) -> Vec<u8> {
    let mut lines = Vec::new();
    for result in results {
        let written = match result {
            Ok(report) => serde_json::to_writer(&mut lines, &report),
            Err(refusal) => serde_json::to_writer(&mut lines, &refusal.body()),
        };
        written.expect("a result is plain data");
        lines.extend_from_slice(b"\r\n");
    }
    lines
}
