//! The part of a document that has state, in the form for the operator: an aggregate, a join, a table, a rank, `OVER`
//! or a stateful module. Not here: its aggregator (`aggregator`), and the form of its results (`results`, `emitted`).

pub(crate) mod aggregator;
pub(crate) mod emitted;
pub(crate) mod merge;
mod results;

use std::sync::Arc;
use std::time::Duration;

use levada_api::{JoinKindWord, ProcessorJoin, ProcessorOver, ProcessorTable, RowKindWord, SqlAggregate};
use levada_engine::{EngineHandle, ModuleUser};
use levada_extension::{CallBatch, ModuleDigest, is_json_number};
use levada_metadata::{Clock, EmitSpec, OperatorKind, OperatorSpec, ProcessorSpec, SinkKey, StatefulSpec, WindowShape};
use levada_model::{ModuleRef, Timestamp, span_text};
use levada_sql::{AggregatePlan, Columns, RowJoin};
use levada_streams::{
    Calls, Emit, JoinKind, JoinOptions, JoinShape, KeyedRecord, Operator, OperatorOptions, Outcome, Role, SkipCause,
    TIME_MS_MAX, WindowOptions, Windows,
};

use crate::steps::counts::Counts;
use crate::steps::findings::WarningRule;
use crate::steps::outcome::{Locate, Output, RowRole};
use crate::steps::pipeline::{InvalidDocument, Pipeline, over_plan, read_part};
use crate::steps::scan::describe_field;
use aggregator::{AggregatorSource, LoadedAggregator, SqlPlan};
use results::ResultForm;

/// The default for the grace of a stream-stream join, and for the history of a stream-table join.
const JOIN_MS_DEFAULT: u64 = 60_000;
/// The longest time between two reads of the clock while an operator may be idle. The clock can be set at any time.
const IDLE_CHECK_MS_MAX: i64 = 1_000;

/// The aggregate, the join, the table or the stateful module of a document.
pub(crate) struct OperatorPlan {
    pub(crate) spec: OperatorSpec,
    /// Without windows for a join, a table or a stateful module.
    pub(crate) window_options: WindowOptions,
    pub(crate) options: OperatorOptions,
    /// For the [results](Self::results): the steps after a join, and the sink's row.
    pub(crate) after: Arc<Pipeline>,
    /// For whom its module runs.
    pub(crate) user: ModuleUser,
    pub(crate) aggregator: AggregatorSource,
    form: ResultForm,
    join: Option<ProcessorJoin>,
    has_rounds: bool,
}

/// What differs between the kinds of operators.
struct OperatorParts {
    options: OperatorOptions,
    form: ResultForm,
    after: Pipeline,
    aggregate: Option<SqlPlan>,
    join: Option<ProcessorJoin>,
}

impl Pipeline {
    /// Compiles all parts of a document.
    ///
    /// # Errors
    /// A JSON pointer to the first part that is invalid, and why it is.
    pub(crate) fn check(document: &ProcessorSpec) -> Result<(), (String, String)> {
        let steps = document.sources.iter().try_for_each(|source| Self::new(document, &source.topic).map(drop));
        let all =
            steps.and_then(|()| document.operator.as_ref().map(|it| OperatorParts::new(document, it)).transpose());
        all.map(drop).map_err(|error| (error.pointer, error.detail))
    }
}

impl OperatorParts {
    fn new(document: &ProcessorSpec, spec: &OperatorSpec) -> Result<Self, InvalidDocument> {
        let has_plain_key = spec.sink_key == SinkKey::Group;
        let mut aggregate = None;
        let mut join = None;
        let (options, columns, form) = match &spec.kind {
            kind if let Some(plan) = over_plan(kind)? => {
                let options = match kind {
                    OperatorKind::Over(text) => OperatorOptions::Over {
                        grace_ms: length_ms(read_part::<ProcessorOver>(text)?.grace_ms),
                        waits_for_peers: plan.needs_peers(),
                    },
                    _ => OperatorOptions::Rank,
                };
                let columns = Columns::of_aggregate(plan.columns()).of_kind(options == OperatorOptions::Rank);
                aggregate = Some(SqlPlan::Over(Arc::new(plan)));
                (options, columns, ResultForm::Row { has_plain_key: true })
            }
            OperatorKind::Sql { text, .. } => {
                let sql: SqlAggregate = read_part(text)?;
                let plan = AggregatePlan::of_document(&sql, spec.window.is_some());
                let plan = plan.map_err(|error| InvalidDocument::from(error).at("/aggregate/sql"))?;
                aggregate = Some(SqlPlan::Aggregates(plan.clone()));
                let options = if sql.subtract {
                    OperatorOptions::Subtracting
                } else {
                    OperatorOptions::Query(window_options(spec))
                };
                (options, Columns::of_aggregate(plan.columns()), ResultForm::Row { has_plain_key })
            }
            OperatorKind::Join { text, .. } => {
                let join = join.insert(read_part::<ProcessorJoin>(text)?);
                (OperatorOptions::Join(join_options(join)), RowJoin::new(join)?.columns(), ResultForm::Join)
            }
            OperatorKind::Table(text) => {
                let gives_old_rows = read_part::<ProcessorTable>(text)?.old_rows;
                (OperatorOptions::Table { gives_old_rows }, Pipeline::columns_after_steps(document)?, ResultForm::Table)
            }
            OperatorKind::Stateful(StatefulSpec { grace_ms, ttl_ms, .. }) => {
                let options =
                    OperatorOptions::Stateful { grace_ms: length_ms(*grace_ms), ttl_ms: ttl_ms.map(length_ms) };
                (options, Columns::open(), ResultForm::Window { has_plain_key })
            }
            _ => {
                (OperatorOptions::Windows(window_options(spec)), Columns::open(), ResultForm::Window { has_plain_key })
            }
        };
        let after = Pipeline::of_results(document, columns, if join.is_some() { &document.steps } else { &[] })?;
        Ok(Self { options, form, after, aggregate, join })
    }
}

impl OperatorPlan {
    /// None for a document without state.
    ///
    /// # Errors
    /// When a pointer or an expression is invalid.
    pub(crate) fn new(document: &ProcessorSpec, user: ModuleUser) -> Result<Option<Self>, InvalidDocument> {
        let Some(spec) = &document.operator else { return Ok(None) };
        let OperatorParts { options, form, after, aggregate, join } = OperatorParts::new(document, spec)?;
        let aggregator = AggregatorSource::new(document, spec, aggregate);
        let after = Arc::new(after);
        Ok(Some(Self {
            spec: spec.clone(),
            window_options: window_options(spec),
            options,
            after,
            user,
            aggregator,
            form,
            join,
            has_rounds: document.waits_for_writers(),
        }))
    }

    /// The module of its aggregator, if it has one.
    pub(crate) fn module(&self) -> Option<&ModuleRef> {
        self.spec.kind.module().map(|(module, _)| module)
    }

    /// The aggregator. Of a module it is the version with this digest, or else the one that the document names. A join or a table
    /// never calls it.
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

    /// Whether it is no join, no table, no rank and no `OVER`.
    pub(crate) fn is_aggregate(&self) -> bool {
        !matches!(self.options, OperatorOptions::Join(_) | OperatorOptions::Table { .. }) && !self.options.is_ordered()
    }

    /// Whether its results are those of SQL, and not those of a built-in aggregate or a module.
    pub(crate) fn is_sql(&self) -> bool {
        !matches!(self.options, OperatorOptions::Windows(_) | OperatorOptions::Stateful { .. })
    }

    /// Whether it is a stateful module. Its results are [emitted](emitted) records, and no rows.
    pub(crate) fn is_stateful(&self) -> bool {
        matches!(self.options, OperatorOptions::Stateful { .. })
    }

    /// Whether its stream time is that of the wall clock, when all stored records are read.
    pub(crate) fn has_wall_clock(&self) -> bool {
        matches!(self.spec.kind, OperatorKind::Stateful(StatefulSpec { clock: Clock::Wall, .. }))
    }

    /// With the wall clock, lets no record advance stream time beyond the present.
    pub(crate) fn limit_to_present(&self, records: &mut [KeyedRecord<'_>], now: Timestamp) {
        if self.has_wall_clock() {
            records.iter_mut().for_each(|record| record.advances_to = record.advances_to.min(now));
        }
    }

    /// Whether stream time has an effect on its results.
    pub(crate) fn has_stream_time(&self) -> bool {
        self.spec.window.is_some()
            || matches!(self.options, OperatorOptions::Stateful { .. } | OperatorOptions::Over { .. })
            || self.join.as_ref().is_some_and(|join| join.left.row.kind == RowKindWord::Stream)
    }

    /// Whether it has rows that only the advance of stream time gives.
    pub(crate) fn waits_for_time(&self) -> bool {
        match self.options {
            OperatorOptions::Join(JoinOptions { shape: JoinShape::Streams { .. }, kind }) => kind != JoinKind::Inner,
            OperatorOptions::Stateful { .. } | OperatorOptions::Over { .. } => true,
            _ => self.window_options.emit == Emit::Final,
        }
    }

    /// With `idle_ms`, and after the first record: from when the stream time of an operator follows the clock.
    pub(crate) fn idle_at(&self, operator: &Operator) -> Option<Timestamp> {
        Some(Timestamp(operator.last_record_at()?.0.saturating_add_unsigned(self.spec.idle_ms?)))
    }

    /// If its sources are read in rounds: how much later a stream is read than its table.
    pub(crate) fn round_delay(&self) -> Option<Duration> {
        let delay = Duration::from_millis(self.stream_table().and_then(|join| join.grace_ms).unwrap_or(0));
        self.has_rounds.then_some(delay)
    }

    /// The records for the operator. For `ahead_ms`, see [`Output::advances_to`].
    pub(crate) fn keyed<'a>(&self, outputs: &'a [Output], ahead_ms: i64) -> Vec<KeyedRecord<'a>> {
        let reads_number = !self.is_sql() && self.module().is_none();
        // The aggregates of SQL name records by the offsets of the task's input.
        let reads_origin = !self.is_sql() && self.module().is_some();
        let records = outputs.iter().map(|output| {
            let (key, value, headers) = match reads_number {
                true => (None, number(output), &[][..]),
                false => (output.record.key.as_deref(), output.record.value.as_deref(), &*output.record.headers),
            };
            let group = str::from_utf8(&output.group).expect("the scan has checked it");
            let offset = output.offset;
            let time = output.timestamp;
            let advances_to = output.advances_to(ahead_ms);
            let is_held = output.is_held();
            let origin = if reads_origin { output.origin_place() } else { None };
            KeyedRecord { group, offset, origin, time, advances_to, is_held, key, value, headers, role: role(output) }
        });
        records.collect()
    }

    /// The rows or pairs of an outcome, as the records for [`after`](Self::after). The offset of each is its index. The batch may
    /// have no section.
    pub(crate) fn results(&self, outcome: &Outcome, calls: Calls<'_>) -> CallBatch {
        self.form.records(outcome, calls)
    }

    /// Counts what the operator did not use of the first outputs: skipped and late records, and those without a number.
    pub(crate) fn count_unused(&self, outputs: &[Output], outcome: &Outcome, locate: Locate<'_>) -> Counts {
        let outputs = &outputs[..outcome.used];
        let mut counts = Counts { skipped: outcome.skipped, ..Counts::default() };
        counts.dropped_late = outcome.late.iter().map(|late| late.windows.len() as u64).sum();
        let cause = match self.join {
            Some(_) => "late for the join, so partners may be missing: raise grace_ms, or sort the input by time",
            None if self.options.is_ordered() => {
                "late for OVER, so it has no row: raise grace_ms, or sort the input by time"
            }
            None => "late for a window: raise grace_ms, or sort the input by time",
        };
        counts.findings.count(cause, WarningRule::Many, outcome.late.len() as u64, || {
            let output = &outputs[outcome.late[0].index];
            let stream_time = outcome.late[0].stream_time;
            let span = span_text(stream_time.0.abs_diff(output.timestamp.0));
            (locate(output), format!("its time is {span} before the stream time"))
        });
        let with_skipped = if outcome.skipped > 0 { outputs } else { &[] };
        for (output, record) in with_skipped.iter().zip(self.keyed(with_skipped, i64::MAX)) {
            let Some((cause, detail)) = self.options.skip_cause(&record).map(describe_skip) else { continue };
            counts.findings.count(cause, WarningRule::Recent, 1, || (locate(output), detail.to_owned()));
        }
        self.count_not_numbers(outputs, locate, &mut counts);
        counts
    }

    pub(crate) fn stream_table(&self) -> Option<&ProcessorJoin> {
        self.join
            .as_ref()
            .filter(|join| (join.left.row.kind, join.right.row.kind) == (RowKindWord::Stream, RowKindWord::Table))
    }

    fn count_not_numbers(&self, outputs: &[Output], locate: Locate<'_>, counts: &mut Counts) {
        let Some(pointer) = self.spec.kind.pointer() else { return };
        let mut without = outputs
            .iter()
            .filter(|output| !number(output).and_then(|text| str::from_utf8(text).ok()).is_some_and(is_json_number));
        let Some(first) = without.next() else { return };
        counts.not_numbers = 1 + without.count() as u64;
        let cause = format!("ignored, because {} finds no number at {pointer}", self.spec.kind.name());
        counts.findings.count(&cause, WarningRule::Recent, counts.not_numbers, || {
            let pointer = pointer.parse().expect("the document was checked");
            (locate(first), describe_field(&pointer, first.record.value.as_deref()))
        });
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

fn join_options(join: &ProcessorJoin) -> JoinOptions {
    let shape = match (join.left.row.kind, join.right.row.kind) {
        (RowKindWord::Stream, RowKindWord::Stream) => JoinShape::Streams {
            before_ms: length_ms(join.before_ms.unwrap_or(u64::MAX)),
            after_ms: length_ms(join.after_ms.unwrap_or(u64::MAX)),
            grace_ms: length_ms(join.grace_ms.unwrap_or(JOIN_MS_DEFAULT)),
        },
        (RowKindWord::Stream, RowKindWord::Table) => {
            JoinShape::StreamTable { history_ms: length_ms(join.history_ms.unwrap_or(JOIN_MS_DEFAULT)) }
        }
        (RowKindWord::Table, _) if join.is_foreign_key() => {
            JoinShape::ForeignKey { keeps_left_time: join.keeps_left_time }
        }
        (RowKindWord::Table, _) => JoinShape::Tables,
    };
    let kind = match join.kind {
        JoinKindWord::Inner => JoinKind::Inner,
        JoinKindWord::Left => JoinKind::Left,
        JoinKindWord::Right => JoinKind::Right,
        JoinKindWord::Full => JoinKind::Full,
    };
    JoinOptions { shape, kind }
}

fn length_ms(ms: u64) -> i64 {
    ms.min(TIME_MS_MAX.cast_unsigned()).cast_signed()
}

/// The JSON text that a built-in aggregate reads; none for a tombstone.
fn number(output: &Output) -> Option<&[u8]> {
    Some(&output.record.value.as_ref()?[output.number.clone()])
}

/// The cause for a finding, and what is wrong with one record.
fn describe_skip(cause: SkipCause) -> (&'static str, &'static str) {
    match cause {
        SkipCause::Time => ("skipped, because a window would be before 1970 or end too late", "check its time"),
        SkipCause::LongGroup => ("skipped, because the group key is too long", "it has more than 64 KiB"),
        SkipCause::Tombstone => ("skipped, because this aggregate does not count tombstones", "it has no value"),
    }
}

fn window_options(spec: &OperatorSpec) -> WindowOptions {
    WindowOptions {
        windows: spec.window.map_or(Windows::None, |window| windows(window.shape)),
        grace_ms: spec.window.map_or(0, |window| window.grace_ms.cast_signed()),
        offset_ms: spec.window.map_or(0, |window| window.offset_ms.cast_signed()),
        emit: if spec.emit == EmitSpec::Final { Emit::Final } else { Emit::Changes },
    }
}

fn windows(shape: WindowShape) -> Windows {
    match shape {
        WindowShape::Tumbling { size_ms: size_ms @ advance_ms } | WindowShape::Hopping { size_ms, advance_ms } => {
            Windows::Hopping { size_ms: size_ms.cast_signed(), advance_ms: advance_ms.cast_signed() }
        }
        WindowShape::Sliding { difference_ms } => Windows::Sliding { difference_ms: difference_ms.cast_signed() },
        WindowShape::Session { gap_ms } => Windows::Session { gap_ms: gap_ms.cast_signed() },
    }
}
