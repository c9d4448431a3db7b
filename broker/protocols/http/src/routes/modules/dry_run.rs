//! `POST …/dry-run`: runs a version on given or stored records, and stores nothing.

use axum::response::{IntoResponse, Response};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use levada_api::{
    DryRunDifference, DryRunFault, DryRunModule, DryRunOutput, DryRunSide, DryRunStoredRecord, DryRunVerdict,
    GroupPartition, ModuleDryRun, Problem, RecordOut, Rendering, VerdictWord, WorldWord, parse_record_list, write_pair,
};
use levada_engine::{ModuleError, StartPosition};
use levada_extension::{ModuleConfigError, Verdict};
use levada_model::limits::{DRY_RUN_RECORDS_MAX, MODULE_CONFIG_BYTES_MAX};
use levada_model::{Offset, PartitionIndex, Principal, Record, Timestamp, TimestampType};
use levada_processors::{DryRun, DryRunInput, DryRunRecord, DryRunReport, named_start};
use levada_threads::{CpuWork, run_for};
use serde_json::value::RawValue;

use super::conversion::{log_line, world};
use crate::problems::modules::problem;
use crate::problems::{blame_field, invalid_field, produce, topic_at};
use crate::request::{JsonBody, ModulePath, NoParams};
use crate::response::{Json, ProblemResponse, raw_json};
use crate::routes::throttle::ReadQuota;
use crate::state::ProcessorCall;

/// Test a module version (dry run)
///
/// Runs the module on the records in the request, or on stored records from a topic. An assignor runs on members and
/// topics instead. The module runs as it would in production, but in a separate instance that counts instructions.
/// Nothing is stored. With `compare_with`, another version processes the same records.
///
/// A stateful module (the world `stateful`) cannot be tested here, and gets `invalid-field`. Use
/// `POST /v1/processors/{processor}/dry-run` instead.
#[utoipa::path(post, path = "/v1/modules/{module}/dry-run", operation_id = "dry_run_module", tag = "Modules",
    request_body = DryRunModule,
    responses(
        (status = 200, description = "The outputs; `failed` lists the records on which the module failed", body = ModuleDryRun),
        (status = 404, description = "`module-not-found`: the module or version does not exist; `topic-not-found`"),
        (status = 409, description = "`modules-off`"),
        (status = 422, description = "`invalid-field`; `invalid-module`: the script has an error; \
            `invalid-module-config`: the module does not implement this kind of module (world), or does not accept the \
            config"),
    ))]
pub(super) async fn dry_run(
    ProcessorCall(processors, who): ProcessorCall,
    ModulePath(name): ModulePath,
    _: NoParams,
    ReadQuota(throttle): ReadQuota,
    JsonBody(request): JsonBody<DryRunModule>,
) -> Result<Response, ProblemResponse> {
    let world = request.world;
    let request = engine_request(&who, request).await?;
    let report = processors.dry_run_module(&who, &name, request).await.map_err(|error| match error {
        ModuleError::Config { module, error } => {
            let pointer = if matches!(error, ModuleConfigError::World { .. }) { "/world" } else { "/config" };
            blame_field(problem(ModuleError::Config { module, error }), pointer)
        }
        error => problem(error),
    })?;
    let size = report.records.iter().map(|given| given.record.size_bytes()).sum();
    Ok(throttle.count_response(
        run_for(&who, CpuWork::Parse, size, move || Json(response(world, report)).into_response()).await,
    ))
}

/// Converts the request for the engine.
async fn engine_request(who: &Principal, mut request: DryRunModule) -> Result<DryRun, Problem> {
    let config = request.config.as_ref().map_or_else(|| "{}".to_owned(), |raw| raw.get().to_owned());
    if config.len() > MODULE_CONFIG_BYTES_MAX {
        return Err(invalid_field("/config", format!("a config has at most {MODULE_CONFIG_BYTES_MAX} bytes")));
    }
    let input =
        if request.world == WorldWord::Assignor { group(&request)? } else { records(who, &mut request).await? };
    if request.script.is_some() && request.version.is_some() {
        return Err(invalid_field("/script", "expected either script or version"));
    }
    Ok(DryRun {
        world: world(request.world),
        version: request.version,
        script: request.script,
        config,
        input,
        compare_with: request.compare_with,
        partition_count: request.partition_count,
    })
}

/// The members and topics of a dry run of an assignor.
fn group(request: &DryRunModule) -> Result<DryRunInput, Problem> {
    let of_others = [
        ("/records", request.records.is_some()),
        ("/topic", request.topic.is_some()),
        ("/from", request.from.is_some()),
        ("/max_records", request.max_records.is_some()),
        ("/partition_count", request.partition_count.is_some()),
    ];
    if let Some((field, _)) = of_others.into_iter().find(|(_, is_present)| *is_present) {
        return Err(invalid_field(field, "a dry run of an assignor has members and topics instead"));
    }
    let (Some(members), Some(topics)) = (&request.members, &request.topics) else {
        return Err(invalid_field("", "a dry run of an assignor needs members and topics"));
    };
    DryRunInput::group(members, topics).map_err(|(pointer, detail)| invalid_field(pointer, detail))
}

/// The records of a dry run, given or stored.
async fn records(who: &Principal, request: &mut DryRunModule) -> Result<DryRunInput, Problem> {
    let of_assignors = [("/members", request.members.is_some()), ("/topics", request.topics.is_some())];
    if let Some((field, _)) = of_assignors.into_iter().find(|(_, is_present)| *is_present) {
        return Err(invalid_field(field, "only a dry run of an assignor has members and topics"));
    }
    match (request.records.take(), request.topic.take()) {
        (Some(records), None) => {
            if request.from.is_some() || request.max_records.is_some() {
                let field = if request.from.is_some() { "/from" } else { "/max_records" };
                return Err(invalid_field(field, "it needs a topic"));
            }
            given_records(who, records).await
        }
        (None, Some(topic)) => {
            let topic = topic_at(&topic, "/topic")?;
            let from = request.from.as_deref().map_or(Ok(StartPosition::Earliest), |text| {
                named_start(text)
                    .ok_or_else(|| invalid_field("/from", "expected earliest, latest, time:MS, time:DATE or tail:N"))
            })?;
            let most = DRY_RUN_RECORDS_MAX as u64;
            let max_records = request.max_records.unwrap_or(most).clamp(1, most);
            let max_records = usize::try_from(max_records).expect("it is clamped to a small number");
            Ok(DryRunInput::Topic { topic, from, max_records })
        }
        _ => Err(invalid_field("", "expected either records or topic")),
    }
}

async fn given_records(who: &Principal, list: Box<RawValue>) -> Result<DryRunInput, Problem> {
    let list = Bytes::from(String::from(Box::<str>::from(list)));
    let size = list.len();
    let records = run_for(who, CpuWork::Parse, size, move || parse_record_list(&list)).await.map_err(produce::body)?;
    if records.len() > DRY_RUN_RECORDS_MAX {
        return Err(invalid_field("/records", format!("a dry run has at most {DRY_RUN_RECORDS_MAX} records")));
    }
    let given = records.into_iter().map(|sent| (sent.timestamp.unwrap_or(Timestamp(0)), sent.record));
    Ok(DryRunInput::Records(given.collect()))
}

fn response(world: WorldWord, report: DryRunReport) -> ModuleDryRun {
    let DryRunReport { inputs, records, tried, compared, differences } = report;
    let tried = side(&records, tried);
    let differences = differences.into_iter().map(|input| {
        let (partition, offset) = records.get(input).map_or((None, None), position);
        DryRunDifference { input: input as u64, partition, offset }
    });
    ModuleDryRun {
        world,
        inputs: inputs as u64,
        version: tried.version,
        outputs: tried.outputs,
        verdicts: tried.verdicts,
        fault: tried.fault,
        failed: tried.failed,
        logs: tried.logs,
        instructions: tried.instructions,
        memory_peak_bytes: tried.memory_peak_bytes,
        elapsed_us: tried.elapsed_us,
        differences: differences.collect(),
        compared: compared.map(|compared| side(&records, compared)),
    }
}

/// The results of one version.
fn side(records: &[DryRunRecord], side: levada_processors::DryRunSide) -> DryRunSide {
    let failed = side.faults.iter().map(|(input, fault)| {
        let (partition, offset) = position(&records[*input]);
        DryRunFault {
            input: *input as u64,
            partition,
            offset,
            reason: fault.to_string(),
            stopped_by: fault.stopped_by(),
        }
    });
    let failed: Vec<_> = failed.collect();
    let mut fault = failed.first().map(|failure| failure.reason.clone());
    let answered: Vec<_> = side.answered(records.len()).collect();
    let mut outputs = Vec::new();
    let mut verdicts = None;
    match side.output {
        Err(error) => fault = Some(error.to_string()),
        Ok(levada_processors::DryRunOutput::Verdicts(results)) => {
            let results = answered.into_iter().zip(results).map(|(input, verdict)| (input, &records[input], verdict));
            verdicts = Some(write_verdicts(results, &mut outputs));
        }
        Ok(levada_processors::DryRunOutput::Partitions(partitions)) => {
            outputs.extend(answered.into_iter().zip(partitions).map(|(input, partition)| DryRunOutput {
                input: Some(input as u64),
                partition: Some(partition.0),
                stored: stored_record(&records[input]),
                ..DryRunOutput::default()
            }));
        }
        Ok(levada_processors::DryRunOutput::Assignment(assignments)) => {
            outputs.extend((0..).zip(assignments).map(|(input, partitions)| {
                DryRunOutput {
                    input: Some(input),
                    assignment: Some(
                        partitions
                            .into_iter()
                            .map(|(topic, partition)| GroupPartition { topic: topic.into(), partition: partition.0 })
                            .collect(),
                    ),
                    ..DryRunOutput::default()
                }
            }));
        }
        Ok(levada_processors::DryRunOutput::Values(values)) => {
            outputs.extend(values.into_iter().map(|(key, value)| key_output(key.as_deref(), value.as_deref())));
        }
    }
    DryRunSide {
        version: side.version,
        outputs,
        verdicts,
        fault,
        failed,
        logs: side.logs.into_iter().map(|line| log_line(side.version, line)).collect(),
        instructions: side.instructions,
        memory_peak_bytes: side.memory_peak_bytes,
        elapsed_us: u64::try_from(side.elapsed.as_micros()).unwrap_or(u64::MAX),
    }
}

/// Returns the verdicts with the indexes of their records, and adds the emitted records to `outputs`.
fn write_verdicts<'a>(
    results: impl Iterator<Item = (usize, &'a DryRunRecord, Verdict)>,
    outputs: &mut Vec<DryRunOutput>,
) -> Vec<DryRunVerdict> {
    let mut verdicts = Vec::new();
    for (input, given, verdict) in results {
        let input = input as u64;
        let mut reason = None;
        let verdict = match verdict {
            Verdict::Pass => {
                outputs.push(output(input, given, given.timestamp, &given.record));
                VerdictWord::Pass
            }
            Verdict::Drop => VerdictWord::Drop,
            Verdict::Emit(emitted) => {
                for mut emitted in emitted {
                    let to = emitted.to.take();
                    let (timestamp, record) = emitted.in_place_of(given.timestamp, &given.record);
                    outputs.push(DryRunOutput { to, ..output(input, given, timestamp, &record) });
                }
                VerdictWord::Emit
            }
            Verdict::Reject(rejected) => {
                reason = Some(rejected);
                VerdictWord::Reject
            }
        };
        let (partition, offset) = position(given);
        verdicts.push(DryRunVerdict { input, partition, offset, verdict, reason });
    }
    verdicts
}

fn position(given: &DryRunRecord) -> (Option<u32>, Option<u64>) {
    given.position.map(|(partition, offset)| (partition.0, offset.0)).unzip()
}

fn stored_record(given: &DryRunRecord) -> Option<DryRunStoredRecord> {
    let (partition, offset) = given.position?;
    let mut stored = DryRunStoredRecord { partition: partition.0, offset: offset.0, key: None, key_base64: None };
    if let Some(key) = &given.record.key {
        match str::from_utf8(key) {
            Ok(text) => stored.key = Some(text.to_owned()),
            Err(_) => stored.key_base64 = Some(BASE64_STANDARD.encode(key)),
        }
    }
    Some(stored)
}

fn output(input: u64, given: &DryRunRecord, timestamp: Timestamp, record: &Record) -> DryRunOutput {
    let (partition, offset) = given.position.unwrap_or((PartitionIndex(0), Offset(input)));
    let record =
        RecordOut { topic: None, partition, offset, timestamp, timestamp_type: TimestampType::CreateTime, record };
    let mut json = Vec::new();
    record.write_json(Rendering::default(), &mut json);
    DryRunOutput { input: Some(input), record: Some(raw_json(json)), ..DryRunOutput::default() }
}

/// The value of all records with a key.
fn key_output(key: Option<&[u8]>, value: Option<&[u8]>) -> DryRunOutput {
    let mut json = Vec::new();
    write_pair(&mut json, key, value, Rendering::default());
    DryRunOutput { group: Some(raw_json(json)), ..DryRunOutput::default() }
}
