//! `POST …/dry-run`: runs a definition on stored records, and stores nothing.

use axum::extract::State;
use axum::response::{IntoResponse, Response};
use levada_api::{DecodedPart, DryRunLogLine, DryRunProcessor, Problem, ProcessorDryRun, RowDifference};
use levada_engine::StartPosition;
use levada_model::ProcessorName;
use levada_model::limits::{DRY_RUN_OUTPUT_BYTES_MAX, DRY_RUN_RECORDS_MAX};
use levada_processors::{CompareWith, DecodedText, DryRunRow, START_RULE, named_start};
use levada_threads::{CpuWork, run_for};
use serde::Serialize;
use serde_json::value::RawValue;

use super::conversion::record_out;
use super::document::{Document, read, without_option_names};
use super::queries::entry;
use crate::problems::invalid_field;
use crate::problems::processors::problem;
use crate::request::{NoParams, ProcessorPath};
use crate::response::{Json, ProblemResponse, ResponseMemory, to_line};
use crate::routes::log_stream::log_level;
use crate::routes::throttle::ReadQuota;
use crate::state::{AppState, ProcessorCall};

/// Records that a dry run reads if the request has no `max_records`.
const RECORDS_DEFAULT: u64 = 1_000;
/// Enough for a response without the entries of its lists.
const ENVELOPE_BYTES: usize = 256;
const RULES_EXCLUDE_COMPARISON: &str = "a dry run with rules is compared with today's rules: remove compare_with, or name another rules_topic in the definition";

/// Test a processor definition on stored records (dry run)
///
/// Runs the definition on the records in its source topics, and returns the records that the processor would write.
/// Nothing is stored. The definition may differ from the processor's current one, and the processor does not have to
/// exist. Aggregates and stateful modules start with empty state.
///
/// With `compare_with`, the response contains the rows that differ between two definitions. For example, compare a
/// definition that uses the module version `NAME@2` with `active` before you activate that version. With `rules`, the
/// response contains the rows that the given rule changes would alter.
#[utoipa::path(post, path = "/v1/processors/{processor}/dry-run", operation_id = "dry_run_processor", tag = "Processors",
    params(
        ("processor" = String, Path, description = "The name of a processor"),
    ),
    request_body = DryRunProcessor,
    responses(
        (status = 200, description = "The records that the processor would write", body = ProcessorDryRun),
        (status = 404, description = "`processor-not-found`: only with `compare_with` = `active`"),
        (status = 422, description = "`invalid-field`, with all errors in the definition"),
    ))]
pub(super) async fn dry_run(
    State(state): State<AppState>,
    ProcessorCall(processors, who): ProcessorCall,
    ProcessorPath(name): ProcessorPath,
    _: NoParams,
    ReadQuota(throttle): ReadQuota,
    document: Document,
) -> Result<Response, ProblemResponse> {
    let Document { spec, from, max_records, compare_with, until, rules, script } = document;
    let compare_with = match (compare_with, rules) {
        (Some(_), Some(_)) => return Err(invalid_field("/rules", RULES_EXCLUDE_COMPARISON).into()),
        (None, Some(changes)) => Some(CompareWith::RulesBefore(changes)),
        (Some(json), None) => {
            Some(run_for(&who, CpuWork::Parse, json.get().len(), move || compared(&json, name)).await?)
        }
        (None, None) => None,
    };
    let from = from.as_deref().map_or(Ok(StartPosition::Earliest), |text| {
        named_start(text).ok_or_else(|| invalid_field("/from", START_RULE))
    })?;
    let max_records = max_records.unwrap_or(RECORDS_DEFAULT).clamp(1, DRY_RUN_RECORDS_MAX as u64);
    let max_records = usize::try_from(max_records).expect("it is clamped to a small number");
    let report = match script {
        Some(_) if compare_with.is_some() => {
            return Err(
                invalid_field("/script", "a dry run with a script has no comparison: upload the script first").into()
            );
        }
        Some(text) => processors.dry_run_processor_script(&who, spec, text, from, max_records, until).await,
        None => processors.dry_run_processor(&who, spec, from, max_records, until, compare_with).await,
    };
    let report = report.map_err(problem)?;
    let others = report.differences.iter().flatten().filter_map(|(_, other)| other.as_ref());
    let rows = report.rows.iter().chain(others).map(|row| size_of_val(row) + row.size_bytes());
    let keys = report
        .state
        .iter()
        .flatten()
        .map(|entry| size_of_val(entry) + entry.key.len() + entry.value.as_deref().map_or(0, <[u8]>::len));
    let late = report.late.iter().map(|late| size_of_val(late) + late.key.len());
    let size = rows.chain(keys).chain(late).chain(report.logs.iter().map(|(_, _, message)| message.len())).sum();
    // The engine has begun the next dry run, so the report counts as a response while it waits for a thread.
    let memory = ResponseMemory::reserve(&state.unread_responses().of(&who), size)?;
    let response = run_for(&who, CpuWork::Parse, size, move || {
        let _memory = memory;
        Json(response(report)).into_response()
    });
    Ok(throttle.count_response(response.await))
}

/// Reads `compare_with` of a dry run of processor `name`.
fn compared(json: &RawValue, name: ProcessorName) -> Result<CompareWith, Problem> {
    if json.get() == r#""active""# {
        return Ok(CompareWith::Active(name));
    }
    if !json.get().starts_with('{') {
        return Err(invalid_field("/compare_with", r#"expected "active" or the definition of a processor"#));
    }
    let spec = read(json.get().as_bytes()).map_err(without_option_names);
    let spec = spec.and_then(Document::without_options).map_err(|mut problem| {
        problem.detail.insert_str(0, "in compare_with: ");
        problem.errors.iter_mut().for_each(|error| error.pointer.insert_str(0, "/compare_with"));
        problem
    })?;
    Ok(CompareWith::Document(Box::new(spec)))
}

/// The report, up to [`DRY_RUN_OUTPUT_BYTES_MAX`] of JSON. The engine limits the bytes of its records, but JSON can be
/// much longer.
fn response(report: levada_processors::ProcessorDryRun) -> ProcessorDryRun {
    let mut room = ResponseRoom { bytes: ENVELOPE_BYTES + to_line(&(&report.warning, &report.missing_outputs)).len() };
    let failed = report.failed.into_iter().take_while(|failure| room.take(failure)).collect();
    let differences = report.differences.map(|pairs| {
        let pairs = pairs.into_iter().map(|(own, other)| RowDifference { row: own.map(row), compared: other.map(row) });
        pairs.take_while(|pair| room.take(&(pair, &pair.row))).collect::<Vec<_>>()
    });
    let rows = match &differences {
        Some(pairs) => pairs.iter().filter_map(|pair| pair.row.clone()).collect(),
        None => report.rows.into_iter().map(row).take_while(|row| room.take(row)).collect(),
    };
    let logs = report.logs.into_iter().map(|(module, level, message)| DryRunLogLine {
        module: module.to_string(),
        level: log_level(level),
        message,
    });
    let logs = logs.take_while(|line| room.take(line)).collect();
    let late = report.late.into_iter().take_while(|late| room.take(late)).collect();
    let state = report.state.map(|keys| keys.into_iter().map(entry).take_while(|key| room.take(key)).collect());
    ProcessorDryRun {
        records_in: report.records_in,
        rows,
        failed,
        dropped_late: report.dropped_late,
        late,
        stream_time: report.stream_time.map(|time| time.0),
        skipped: report.skipped,
        warning: report.warning,
        differences,
        truncated: report.truncated || room.is_exceeded(),
        state: if room.is_exceeded() { None } else { state },
        logs,
        missing_outputs: report.missing_outputs.into_iter().collect(),
    }
}

/// Counts the bytes of a response.
struct ResponseRoom {
    bytes: usize,
}

impl ResponseRoom {
    /// Counts an entry of a list with its comma. Returns whether it fits.
    fn take(&mut self, entry: &impl Serialize) -> bool {
        self.bytes += to_line(entry).len();
        !self.is_exceeded()
    }

    fn is_exceeded(&self) -> bool {
        self.bytes > DRY_RUN_OUTPUT_BYTES_MAX
    }
}

fn row(row: DryRunRow) -> Box<RawValue> {
    let decoded = row.decoded.each_ref().map(|part| match part.as_deref() {
        Some(DecodedText { text, id, message }) => DecodedPart::Text { text, id: *id, message: message.as_deref() },
        None => DecodedPart::Plain,
    });
    record_out(Some(&row.topic), row.partition, row.offset, row.timestamp, &row.record, decoded)
}
