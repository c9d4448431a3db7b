//! Dry runs of processors' documents on stored records. They run [in memory](MemoryRun), as queries do. There are as
//! many operators as a new processor has tasks, and they get the records in the order in which a repartition task
//! writes them. So the same records are late. `idle_ms` has no effect here, and the wall clock does not jump to the
//! present: only records and `until` move stream time.

use levada_api::RulesByTopic;
use levada_engine::{EngineHandle, FetchError, ModuleUser};
use levada_metadata::{ProcessorSpec, StartPosition};
use levada_model::limits::{
    DRY_RUN_BYTES_MAX, DRY_RUN_EVENTS_MAX, DRY_RUN_INSTRUCTIONS_MAX, DRY_RUN_RECORDS_MAX, DRY_RUN_STATE_BYTES_MAX,
};
use levada_model::{Principal, Timestamp, Warning, ordered};
use levada_threads::{CpuWork, run_for};

use super::history::History;
use super::report::Report;
use super::rules::Documents;
use super::stored_rows::convert_rows;
use super::types::{DryRunLimit, ProcessorDryRun};
use crate::error::ProcessorError;
use crate::in_memory::{CompiledDocument, DRY_RUN_MOMENT, MemoryRun, RunError, RunMode, RunStep, SharedOperators};
use crate::kinds::properties::OperatorInput;
use crate::kinds::properties_of;
use crate::steps::slices::Slices;

const UNTIL_WITHOUT_EFFECT: &str = "stream time has no effect on this processor; remove until, which needs stateful, a window or a join \
                                    of a stream";

/// The part of the history that a dry run has.
#[derive(Clone, Copy)]
pub(crate) struct Span {
    pub(crate) from: StartPosition,
    pub(crate) max_records: usize,
    /// The stream time at the end, unless the records are later.
    pub(crate) until: Option<Timestamp>,
}

/// Runs a document that was checked. A document to compare with gets the same records, and today's rules without the
/// changes.
pub(crate) async fn dry_run_processor(
    engine: &EngineHandle,
    slices: &Slices,
    spec: &ProcessorSpec,
    Span { from, max_records, until }: Span,
    compared: Option<&ProcessorSpec>,
    changed_rules: RulesByTopic,
) -> Result<ProcessorDryRun, ProcessorError> {
    let who = slices.who();
    let specs: Vec<_> = [spec].into_iter().chain(compared).collect();
    let user = &engine.dry_run_user(who);
    if specs.iter().any(|spec| spec.modules().next().is_some()) {
        user.check_quota()?;
    }
    let Documents { tried, compared, warning } =
        Documents::with_rules(engine, who, spec, compared, changed_rules).await?;
    let mut max_records = max_records.min(DRY_RUN_RECORDS_MAX);
    let mut truncated = false;
    loop {
        let histories = read_sources(engine, who, &specs, from, max_records).await.map_err(fetch_error)?;
        let report = run_document((engine, slices), user, &tried, &histories, until).await?;
        let Some(compared) = &compared else {
            check_until(until, &[&report])?;
            let warning =
                warning.into_iter().chain(report.result.warning).reduce(|first, next| format!("{first}; {next}"));
            return Ok(ProcessorDryRun { warning, ..report.result });
        };
        let other = run_document((engine, slices), user, compared, &histories, until).await?;
        check_until(until, &[&report, &other])?;
        if !report.result.truncated && !other.result.truncated {
            let compared = run_for(who, CpuWork::Parse, usize::MAX, move || report.compare(other)).await;
            return Ok(ProcessorDryRun { truncated, ..compared });
        }
        // Fewer records may cause as many timers, and each try would take as long.
        if [report.limit, other.limit].contains(&Some(DryRunLimit::Events)) {
            let reason = format!(
                "a comparison has at most {DRY_RUN_EVENTS_MAX} records and timers for each definition; use an earlier until, or \
                 fewer records"
            );
            return Err(ProcessorError::field("/compare_with", reason));
        }
        // Runs that ended at different records would have differences that the documents do not have.
        (max_records, truncated) =
            (histories.iter().map(History::record_count).sum::<usize>().min(max_records) / 2, true);
    }
}

fn check_until(until: Option<Timestamp>, reports: &[&Report]) -> Result<(), ProcessorError> {
    if until.is_some() && !reports.iter().any(|report| report.has_stream_time) {
        return Err(ProcessorError::field("/until", UNTIL_WITHOUT_EFFECT));
    }
    Ok(())
}

/// Reads all records if they are at most `max_records`, and otherwise the same number from each partition.
async fn read_sources(
    engine: &EngineHandle,
    who: &Principal,
    specs: &[&ProcessorSpec],
    from: StartPosition,
    max_records: usize,
) -> Result<Vec<History>, FetchError> {
    let mut histories: Vec<History> = Vec::new();
    let mut ends = Vec::new();
    for source in specs.iter().flat_map(|spec| &spec.sources) {
        if histories.iter().any(|history| *history.topic.name() == source.topic) {
            continue;
        }
        let topic = engine.readable_topic(who, &source.topic).await?;
        for partition in topic.state_full().partitions() {
            let from = engine.resolve_position(who, &topic, partition, from).await?;
            histories.push(History::new(topic.clone(), partition.index(), from));
            ends.push(engine.resolve_position(who, &topic, partition, StartPosition::Latest).await?);
        }
    }
    let count = histories.len();
    let mut left = max_records;
    for history in &mut histories {
        history.read(engine, who, None, left.min(max_records.div_ceil(count)), DRY_RUN_BYTES_MAX / count).await?;
        left = left.saturating_sub(history.record_count());
    }
    let unread: u64 = histories.iter().zip(&ends).map(|(history, end)| end.0.saturating_sub(history.next.0)).sum();
    let mut bytes_left = DRY_RUN_BYTES_MAX.saturating_sub(histories.iter().map(History::size_bytes).sum());
    for (history, end) in histories.iter_mut().zip(ends) {
        if history.next < end && unread <= left as u64 {
            let bytes_before = history.size_bytes();
            history.read(engine, who, Some(end), left, bytes_left).await?;
            bytes_left = bytes_left.saturating_sub(history.size_bytes() - bytes_before);
        }
        history.is_cut &= history.next < end;
    }
    Ok(histories)
}

async fn run_document(
    (engine, slices): (&EngineHandle, &Slices),
    user: &ModuleUser,
    spec: &ProcessorSpec,
    histories: &[History],
    until: Option<Timestamp>,
) -> Result<Report, ProcessorError> {
    let own: Vec<_> = histories.iter().filter(|history| spec.source(history.topic.name()).is_some()).collect();
    let tasks = own.iter().map(|history| history.topic.state().active_count).max().unwrap_or(1);
    let present = until.map_or(engine.now(), |until| until.max(engine.now()));
    let mode = RunMode::DryRun { tasks, until, present };
    let compiled = CompiledDocument::new(slices, user, spec, mode, &SharedOperators::default()).await?;
    let mut run = MemoryRun::new(engine, slices, user, spec, &compiled, mode).await?;
    // For each input: the index of its history, and the records that the run has not taken.
    let mut inputs = Vec::new();
    for source in &spec.sources {
        for (index, history) in
            histories.iter().enumerate().filter(|(_, history)| *history.topic.name() == source.topic)
        {
            for role in run.roles(&source.topic) {
                run.add_input(&source.topic, role);
                inputs.push((index, history.batches.clone()));
            }
        }
    }
    run.begin_round(&|_| true);
    let mut report = Report::new(spec, run.has_stream_time());
    let has_events = properties_of(spec).is_some_and(|properties| properties.input == OperatorInput::Event);
    let mut ends_with = None;
    while !report.result.truncated {
        match run.advance().await {
            Ok(RunStep::Needs { input, .. }) => {
                let history = &histories[inputs[input].0];
                let batch = inputs[input].1.pop_front();
                // Later records of other partitions would fire timers that the unread records of this one may remove.
                if has_events && own.len() > 1 && batch.is_none() && history.is_cut && !history.batches.is_empty() {
                    ends_with = Some(history);
                    run.end_inputs();
                } else {
                    run.push(input, batch);
                }
            }
            Ok(RunStep::Gave(records)) => {
                report.add(records, &mut run.tally(), &|input| (inputs[input].0, &histories[inputs[input].0]));
                report.limit = exceeded_limit(&run, &report, has_events);
                report.result.truncated = report.limit.is_some();
            }
            Ok(RunStep::Ended) => break,
            Err(RunError::Processor(error)) => return Err(error),
            Err(RunError::TooLarge(_) | RunError::LostHistory(_)) => {
                unreachable!("a dry run lists such a record among those that failed or are late")
            }
        }
    }
    let mut waiting_warning = None;
    if has_events && !report.result.truncated {
        let keys = report.result.state.insert(run.keys().await?);
        if let count @ 1.. = run.part_count() - keys.len() {
            waiting_warning =
                Some(format!("records that still wait to be sorted: {count}; a later until ends their grace"));
        }
    }
    let format_warnings = convert_rows(engine, user.who(), spec, histories, &mut report).await?;
    // The steps run ahead of the operator, as far as their time slices reach. The order must not depend on that.
    let (mut failed, of_keys): (Vec<_>, Vec<_>) =
        report.result.failed.drain(..).partition(|failure| failure.key.is_none());
    ordered::sort_by(&mut failed, |a, b| (&a.topic, a.partition, a.offset).cmp(&(&b.topic, b.partition, b.offset)));
    report.result.failed = [failed, of_keys].concat();
    run.modules().for_each(|(module, version)| report.add_log(&module.name, &**version));
    report.result.stream_time = run.stream_time();
    let counts = &run.tally().counts;
    (report.result.skipped, report.result.dropped_late) = (counts.skipped, counts.dropped_late);
    let cut_warning = match report.limit {
        Some(limit) => {
            Some(format!("the dry run ended early, and may not have used all records that it read: {limit}"))
        }
        None => cut_warning(ends_with, own.iter().any(|history| history.is_cut) && until.is_some()),
    };
    let of_run = cut_warning.into_iter().chain(waiting_warning).map(Warning::advice).chain(format_warnings);
    report.result.warning = Warning::join(&of_run.chain(counts.warnings(DRY_RUN_MOMENT.time)).collect::<Vec<_>>());
    Ok(report)
}

fn exceeded_limit(run: &MemoryRun, report: &Report, has_events: bool) -> Option<DryRunLimit> {
    let stats = run.aggregator_stats().unwrap_or_default();
    if has_events && stats.records > DRY_RUN_EVENTS_MAX {
        Some(DryRunLimit::Events)
    } else if run.state_bytes() > DRY_RUN_STATE_BYTES_MAX {
        Some(DryRunLimit::State)
    } else if stats.instructions > Some(DRY_RUN_INSTRUCTIONS_MAX) {
        Some(DryRunLimit::Instructions)
    } else {
        report.result.truncated.then_some(DryRunLimit::Output)
    }
}

/// What the records that a dry run has not read mean for its stream time.
fn cut_warning(ends_with: Option<&History>, skips_to_until: bool) -> Option<String> {
    let effect = if skips_to_until {
        "until may fire timers or close windows that lack later records".to_owned()
    } else {
        let History { topic, partition, next, .. } = ends_with?;
        format!("all partitions end at the time of offset {next} of {} partition {partition}", topic.name())
    };
    Some(format!(
        "the sources have more records than the dry run reads, so {effect}: read more records, or begin later"
    ))
}

fn fetch_error(error: FetchError) -> ProcessorError {
    match error {
        FetchError::Denied(error) => ProcessorError::Denied(error),
        FetchError::Closing => ProcessorError::Closing,
        FetchError::Storage(error) => ProcessorError::Storage(error),
        error @ (FetchError::Overloaded | FetchError::Store(_)) => ProcessorError::busy(error),
        error => ProcessorError::field("/from", error),
    }
}
