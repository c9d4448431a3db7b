//! The operator of a document, compiled for the tasks and for the runs in memory. Not here: what differs between its
//! kinds (`kinds`), its aggregator (`aggregator`), and the form of its results (`results`, `emitted`).

pub(crate) mod aggregator;
pub(crate) mod emitted;
pub(crate) mod limited;
pub(crate) mod lost_versions;
pub(crate) mod merge;
pub(crate) mod removal;
pub(crate) mod reordering;
mod results;
pub(crate) mod time_bounds;

use std::sync::Arc;
use std::time::Duration;

use levada_api::ProcessorJoin;
use levada_engine::{EngineHandle, ModuleUser};
use levada_extension::{ModuleDigest, is_json_number};
use levada_metadata::{OperatorSpec, ProcessorSpec, SinkFormat};
use levada_model::{ModuleRef, Offset, Timestamp, WarningCode, json, span_text};
use levada_streams::{Grace, KeyedRecord, Operator, OperatorOptions, Outcome, Role, SkipCause, WindowOptions, Windows};

use crate::kinds::aggregate::{has_one_row, window_options};
use crate::kinds::join::stream_table_of;
use crate::kinds::kind_of;
use crate::kinds::plan::ResultForm;
use crate::kinds::properties::{OperatorInput, OperatorProperties, Routing, StreamTime};
use crate::parts::InvalidDocument;
use crate::steps::counts::Counts;
use crate::steps::findings::WarningRule;
use crate::steps::outcome::{Locate, Output, RowRole};
use crate::steps::pipeline::Pipeline;
use crate::steps::scan::describe_field;
use aggregator::{AggregatorSource, LoadedAggregator};
use time_bounds::TimeBounds;

/// The longest time between two reads of the clock while an operator may be idle. The clock can be set at any time.
const IDLE_CHECK_MS_MAX: i64 = 1_000;

/// The cause of a finding: stream time no longer waits for a writer that still has rows.
pub(crate) const QUIET_WRITER: &str = "with a time more than an hour after a quiet task of a writer, so results came without the rows \
    that this task still has: set shared_time or idle_ms in the writer";

/// The compiled operator of a document.
pub(crate) struct OperatorPlan {
    pub(crate) spec: OperatorSpec,
    pub(crate) properties: OperatorProperties,
    /// The window options. Only an aggregate has windows.
    pub(crate) window_options: WindowOptions,
    pub(crate) options: OperatorOptions,
    /// The pipeline for the [results](ResultForm::records): the steps after a join, and the sink's row.
    pub(crate) after: Arc<Pipeline>,
    /// The user for whom the operator's module runs.
    pub(crate) user: ModuleUser,
    pub(crate) aggregator: AggregatorSource,
    pub(crate) form: ResultForm,
    pub(crate) sink_format: Option<SinkFormat>,
    /// Whether it is an aggregate that has a row also without records.
    pub(crate) has_one_row: bool,
    stream_table: Option<Box<ProcessorJoin>>,
}

impl OperatorPlan {
    /// None for a document without state.
    ///
    /// # Errors
    /// When a pointer or an expression is invalid.
    pub(crate) fn new(document: &ProcessorSpec, user: ModuleUser) -> Result<Option<Self>, InvalidDocument> {
        let Some((spec, kind)) = document.operator.as_ref().zip(kind_of(document)) else { return Ok(None) };
        let compiled = kind.compile()?;
        let after = Arc::new(Pipeline::after_operator(document, &compiled)?);
        Ok(Some(Self {
            spec: spec.clone(),
            properties: kind.properties().with_options(spec),
            window_options: window_options(spec),
            options: compiled.options,
            after,
            user,
            aggregator: AggregatorSource::new(spec, compiled.function),
            form: compiled.form,
            sink_format: document.sink_format,
            has_one_row: has_one_row(document),
            stream_table: stream_table_of(document).map(Box::new),
        }))
    }

    /// The module of its aggregator, if it has one.
    pub(crate) fn module(&self) -> Option<&ModuleRef> {
        self.spec.kind.module().map(|(module, _)| module)
    }

    /// The aggregator. Of a module it is the version with this digest, or else the one that the document names. A join
    /// or a table never calls it.
    ///
    /// # Errors
    /// Why the module cannot be used now.
    pub(crate) async fn load(
        &self,
        engine: &EngineHandle,
        digest: Option<ModuleDigest>,
    ) -> Result<LoadedAggregator, String> {
        self.aggregator.load(engine, digest, &self.user).await
    }

    /// Whether the operator is an aggregate or a rank over a table, which gets the old row of each change.
    pub(crate) fn subtracts(&self) -> bool {
        self.options == OperatorOptions::Subtracting
            || (self.options == OperatorOptions::Rank && self.properties.routing == Routing::Repartitioned)
    }

    /// Whether the operator has an SQL aggregate whose result depends on the order of its records.
    pub(crate) fn depends_on_order(&self) -> bool {
        self.aggregator.aggregates().is_some_and(|plan| !plan.ignores_order())
    }

    /// Whether its stream time is that of the wall clock, when all stored records are read.
    pub(crate) fn has_wall_clock(&self) -> bool {
        self.properties.stream_time == StreamTime::WallClock
    }

    /// Whether all its tasks have one stream time.
    pub(crate) fn shares_time(&self) -> bool {
        self.properties.stream_time == StreamTime::Shared
    }

    /// The bounds of the records' times. A replay needs none of its own if no window can close before its end.
    pub(crate) fn time_bounds(&self, present: Timestamp, has_append_times: bool, replay_end: Offset) -> TimeBounds {
        TimeBounds {
            present,
            has_append_times,
            replay_end: if self.has_stream_time() { replay_end } else { Offset(0) },
        }
    }

    /// Whether its windows, or the versions of its table, stay for a day of real time.
    pub(crate) fn counts_real_time(&self) -> bool {
        self.window_options.grace == Grace::RealTime
            || self.stream_table().is_some_and(|join| join.history_ms.is_none())
    }

    /// Whether an output is a row of a table that a stream looks up. Such rows are read before the stream's records, so
    /// they must not discard the versions that these need.
    pub(crate) fn is_looked_up(&self, output: &Output) -> bool {
        self.stream_table.is_some() && matches!(output.role, RowRole::Right | RowRole::RightWithoutKey)
    }

    /// Whether stream time has an immediate effect on its results.
    pub(crate) fn has_stream_time(&self) -> bool {
        self.properties.stream_time.acts_at_once()
    }

    /// Whether the operator has rows that appear only when stream time advances.
    pub(crate) fn waits_for_time(&self) -> bool {
        self.properties.stream_time.gives_rows()
    }

    /// Whether a row of this time comes too late at a stream time.
    pub(crate) fn has_passed(&self, time: Timestamp, stream_time: Timestamp) -> bool {
        let grace_ms = match self.options {
            OperatorOptions::Stateful { grace_ms, .. } => grace_ms,
            _ => self.window_options.grace.event_time_ms(),
        };
        let with_grace = Timestamp(time.0.saturating_add(grace_ms));
        self.window_options.next_close_after(with_grace).map_or(with_grace < stream_time, |close| close <= stream_time)
    }

    /// Returns when stream time begins to follow the clock, or `None` without `idle_ms` and before the first record.
    pub(crate) fn idle_at(&self, operator: &Operator) -> Option<Timestamp> {
        Some(Timestamp(operator.last_record_at()?.0.saturating_add_unsigned(self.spec.idle_ms?)))
    }

    /// How much later the rounds read a stream than its table. Zero without a stream-table join.
    pub(crate) fn stream_delay(&self) -> Duration {
        Duration::from_millis(self.stream_table().and_then(|join| join.grace_ms).unwrap_or(0))
    }

    /// The records for the operator.
    pub(crate) fn keyed<'a>(&self, outputs: &'a [Output], bounds: TimeBounds) -> Vec<KeyedRecord<'a>> {
        let reads_number = self.properties.input == OperatorInput::Number;
        let reads_origin = matches!(self.properties.input, OperatorInput::Record | OperatorInput::Event);
        let mut previous: Option<(_, u32)> = None;
        let records = outputs.iter().map(|output| {
            let (key, value, headers) = match reads_number {
                true => (None, number(output), &[][..]),
                false => (output.record.key.as_deref(), output.record.value.as_deref(), &*output.record.headers),
            };
            let group = str::from_utf8(&output.group).expect("the scan has checked it");
            let offset = output.offset;
            let time = output.timestamp;
            let is_looked_up = self.is_looked_up(output);
            let advances_to =
                if is_looked_up && self.has_stream_time() { Timestamp(0) } else { bounds.advances_to(output) };
            let reaches = bounds.reaches(output);
            let is_held = output.is_held();
            let place = if reads_origin || is_looked_up { output.origin_place() } else { None };
            let (origin, stored_at) = place.unzip();
            let stored_at = stored_at.unwrap_or(output.stored_at);
            let stored = output.stored.as_deref();
            let role = role(output);
            let item_index = match previous {
                // Repartitioned records from before feature level 16 lack their index.
                Some((position, index)) if origin == Some(position) => output.item_index.max(index + 1),
                _ => output.item_index,
            };
            previous = origin.map(|position| (position, item_index));
            KeyedRecord {
                group,
                role,
                offset,
                origin,
                item_index,
                time,
                stored_at,
                advances_to,
                reaches,
                is_held,
                key,
                value,
                headers,
                stored,
            }
        });
        records.collect()
    }

    /// Counts what the operator did not use of the first outputs: skipped and late records, and those without a number.
    pub(crate) fn count_unused(&self, outputs: &[Output], outcome: &Outcome, locate: Locate<'_>) -> Counts {
        let outputs = &outputs[..outcome.used];
        let mut counts = Counts { skipped: outcome.skipped, ..Counts::default() };
        counts.dropped_late = outcome.late.iter().map(|late| late.windows.len() as u64).sum();
        counts.unsorted = outcome.late.iter().filter(|late| late.windows.is_empty()).count() as u64;
        for late in &outcome.late {
            let output = &outputs[late.index];
            let behind_ms = late.stream_time.0.saturating_sub(output.timestamp.0);
            let (code, cause, rule) = self.late_cause(behind_ms);
            counts.findings.count(code, cause, rule, 1, || {
                let detail = match self.stream_table() {
                    Some(_) => format!("its time is {}", output.timestamp.to_iso()),
                    None => format!("its time is {} before the stream time", span_text(behind_ms.unsigned_abs())),
                };
                (locate(output), detail)
            });
            counts.findings.note_key(code, output.record.key.as_deref());
            if let Some(end) = late.windows.iter().map(|window| window.end).max()
                && self.stream_table.is_none()
            {
                counts.findings.note_window(cause, self.closes_at(end));
            }
        }
        let with_skipped = if outcome.skipped > 0 { outputs } else { &[] };
        for (output, record) in with_skipped.iter().zip(self.keyed(with_skipped, TimeBounds::NONE)) {
            let Some((code, cause, detail)) = self.options.skip_cause(&record).map(describe_skip) else { continue };
            counts.findings.count(code, cause, WarningRule::Recent, 1, || (locate(output), detail.to_owned()));
            counts.findings.note_key(code, output.record.key.as_deref());
        }
        self.count_not_numbers(outputs, locate, &mut counts);
        counts
    }

    /// The join, if a stream looks up a table in it.
    pub(crate) fn stream_table(&self) -> Option<&ProcessorJoin> {
        self.stream_table.as_deref()
    }

    /// A stream time at which a window with this end has closed.
    fn closes_at(&self, end: Timestamp) -> Timestamp {
        let gap_ms = if let Windows::Session { gap_ms } = self.window_options.windows { gap_ms } else { 0 };
        Timestamp(end.0.saturating_add(gap_ms).saturating_add(self.window_options.grace.event_time_ms()))
    }

    /// The finding for a late record that is so far behind stream time. One unsorted record can change all later
    /// results of its key.
    fn late_cause(&self, behind_ms: i64) -> (WarningCode, &'static str, WarningRule) {
        match self.options {
            OperatorOptions::Stateful { grace_ms, .. } if behind_ms <= grace_ms => (
                WarningCode::Unsorted,
                "from before the change of sorted or grace_ms, which the module got unsorted",
                WarningRule::Recent,
            ),
            OperatorOptions::Stateful { .. } => {
                (WarningCode::Unsorted, self.properties.wording.late, WarningRule::Recent)
            }
            _ => (WarningCode::Late, self.properties.wording.late, WarningRule::Many),
        }
    }

    /// As in SQL, an aggregate ignores null, and another value that is no number is an error of its record.
    fn count_not_numbers(&self, outputs: &[Output], locate: Locate<'_>, counts: &mut Counts) {
        let Some(pointer) = self.spec.kind.pointer() else { return };
        let without = outputs
            .iter()
            .filter(|output| !number(output).and_then(|text| str::from_utf8(text).ok()).is_some_and(is_json_number));
        let name = self.spec.kind.name();
        for output in without {
            counts.not_numbers += 1;
            let is_null = match number(output) {
                Some(b"") => output.record.value.as_deref().is_some_and(|value| json::check(value).is_ok()),
                Some(text) => text == b"null",
                None => true,
            };
            let (code, cause) = if is_null {
                (WarningCode::FieldMissing, format!("ignored, because {name} finds no number at {pointer}"))
            } else {
                (
                    WarningCode::NullValue,
                    format!("ignored, because {name} cannot read the value at {pointer} as a number"),
                )
            };
            counts.findings.count(code, &cause, WarningRule::Recent, 1, || {
                let pointer = pointer.parse().expect("the document was checked");
                (locate(output), describe_field(&pointer, output.record.value.as_deref()))
            });
            counts.findings.note_key(code, output.record.key.as_deref());
        }
    }
}

/// The time until the next read of the clock, for an operator that is idle from `idle_at` on.
pub(crate) fn idle_wait(operator: &Operator, idle_at: Timestamp, now: Timestamp) -> Duration {
    let closes_in = operator.next_idle_close().map(|close| close.max(idle_at).0.saturating_sub(now.0));
    let wait_ms = closes_in.filter(|ms| (1..IDLE_CHECK_MS_MAX).contains(ms)).unwrap_or(IDLE_CHECK_MS_MAX);
    Duration::from_millis(wait_ms.cast_unsigned())
}

fn role(output: &Output) -> Role<'_> {
    match output.role {
        RowRole::Row => Role::Row,
        RowRole::Removed => Role::Removed,
        RowRole::Replaced => Role::Replaced,
        RowRole::Failed => Role::Failed,
        RowRole::Left => Role::Left,
        RowRole::Right => Role::Right,
        RowRole::Copy => Role::Copy,
        RowRole::LeftWithoutKey => Role::LeftWithoutKey,
        RowRole::RightWithoutKey => Role::RightWithoutKey,
        RowRole::Referrer => {
            let foreign_key = output.record.key.as_deref().and_then(|key| str::from_utf8(key).ok());
            foreign_key.map_or(Role::LeftWithoutKey, Role::Referrer)
        }
    }
}

/// The JSON text that a built-in aggregate reads; none for a tombstone.
fn number(output: &Output) -> Option<&[u8]> {
    Some(&output.record.value.as_ref()?[output.number.clone()])
}

/// The code and the cause for a finding, and what is wrong with one record.
fn describe_skip(cause: SkipCause) -> (WarningCode, &'static str, &'static str) {
    match cause {
        SkipCause::Time => {
            (WarningCode::Skipped, "skipped, because a window would be before 1970 or end too late", "check its time")
        }
        SkipCause::LongGroup => {
            (WarningCode::Skipped, "skipped, because the group key is too long", "it has more than 64 KiB")
        }
        SkipCause::Tombstone => (
            WarningCode::TombstonesSkipped,
            "skipped, because this aggregate does not count tombstones",
            "it has no value",
        ),
    }
}
