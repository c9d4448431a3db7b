//! Dry runs of processors' documents on stored records. They run [in memory](MemoryRun), as queries do. There are as many operators
//! as a new processor has tasks, and they get the records in the order in which a regroup task writes them. So the same records are
//! late. `idle_ms` closes no window here.

use levada_engine::{EngineHandle, FetchError, ModuleUser};
use levada_metadata::{ProcessorSpec, StartPosition};
use levada_model::{Principal, limits};
use levada_threads::run_blocking;

use super::history::History;
use super::report::Report;
use super::types::ProcessorDryRun;
use crate::error::ProcessorError;
use crate::in_memory::{DRY_RUN_MOMENT, MemoryRun, RunError, RunMode, RunStep};
use crate::steps::slices::Slices;

/// Runs a document that was checked, on the same number of records from each partition of its sources. A document to compare
/// with gets the same records.
pub(crate) async fn dry_run_processor(
    engine: &EngineHandle,
    slices: &Slices,
    who: &Principal,
    spec: &ProcessorSpec,
    from: StartPosition,
    max_records: usize,
    compared: Option<&ProcessorSpec>,
) -> Result<ProcessorDryRun, ProcessorError> {
    let specs: Vec<_> = [spec].into_iter().chain(compared).collect();
    let user = &engine.dry_run_user(who);
    if specs.iter().any(|spec| spec.modules().next().is_some()) {
        user.check_quota()?;
    }
    let (mut max_records, mut truncated) = (max_records.min(limits::DRY_RUN_RECORDS_MAX), false);
    loop {
        let histories = read_sources(engine, who, &specs, from, max_records).await.map_err(fetch_error)?;
        let report = run_document((engine, slices), user, spec, &histories).await?;
        let Some(compared) = compared else { return Ok(report.result) };
        let other = run_document((engine, slices), user, compared, &histories).await?;
        if !report.result.truncated && !other.result.truncated {
            return Ok(ProcessorDryRun { truncated, ..run_blocking(move || report.compare(other)).await });
        }
        // Runs that ended at different records would have differences that the documents do not have.
        (max_records, truncated) =
            (histories.iter().map(History::record_count).sum::<usize>().min(max_records) / 2, true);
    }
}

async fn read_sources(
    engine: &EngineHandle,
    who: &Principal,
    specs: &[&ProcessorSpec],
    from: StartPosition,
    max_records: usize,
) -> Result<Vec<History>, FetchError> {
    let mut histories: Vec<History> = Vec::new();
    for source in specs.iter().flat_map(|spec| &spec.sources) {
        if histories.iter().any(|history| *history.topic.name() == source.topic) {
            continue;
        }
        let topic = engine.readable_topic(who, &source.topic).await?;
        for partition in topic.state_full().partitions() {
            let from = engine.resolve_position(&topic, partition, from).await?;
            histories.push(History::new(topic.clone(), partition.index(), from));
        }
    }
    let (count, mut left) = (histories.len(), max_records);
    for history in &mut histories {
        history.read(engine, None, left.min(max_records.div_ceil(count)), limits::DRY_RUN_BYTES_MAX / count).await?;
        left = left.saturating_sub(history.record_count());
    }
    Ok(histories)
}

async fn run_document(
    (engine, slices): (&EngineHandle, &Slices),
    user: &ModuleUser,
    spec: &ProcessorSpec,
    histories: &[History],
) -> Result<Report, ProcessorError> {
    let own =
        histories.iter().filter(|history| spec.sources.iter().any(|source| source.topic == *history.topic.name()));
    let tasks = own.map(|history| history.topic.state().active_count).max().unwrap_or(1);
    let mut run = MemoryRun::new(engine, slices, user, spec, RunMode::DryRun { tasks }).await?;
    // For each input: the index of its history, and the records that the run has not taken.
    let mut inputs = Vec::new();
    for source in &spec.sources {
        for (index, history) in
            histories.iter().enumerate().filter(|(_, history)| *history.topic.name() == source.topic)
        {
            for role in run.roles(&source.topic) {
                run.add_input(&source.topic, role, history.topic.state().config.timestamp_after_max_ms);
                inputs.push((index, history.batches.clone()));
            }
        }
    }
    run.begin_round(&|_| true);
    let mut report = Report::default();
    while !report.result.truncated {
        match run.advance().await {
            Ok(RunStep::Needs { input, .. }) => run.push(input, inputs[input].1.pop_front()),
            Ok(RunStep::Gave(records)) => {
                report.add(records, &mut run.tally(), &|input| (inputs[input].0, histories[inputs[input].0].partition));
                report.result.truncated |= run.state_bytes() > limits::DRY_RUN_STATE_BYTES_MAX
                    || run.aggregator_instructions() > Some(limits::DRY_RUN_INSTRUCTIONS_MAX);
            }
            Ok(RunStep::Ended) => break,
            Err(RunError::Processor(error)) => return Err(error),
            Err(RunError::TooLarge(_)) => unreachable!("a dry run lists such a record among those that failed"),
        }
    }
    let counts = &run.tally().counts;
    (report.result.skipped, report.result.dropped_late) = (counts.skipped, counts.dropped_late);
    report.result.warning = counts.warning(DRY_RUN_MOMENT.time);
    Ok(report)
}

fn fetch_error(error: FetchError) -> ProcessorError {
    match error {
        FetchError::Denied(error) => ProcessorError::Denied(error),
        FetchError::Closing => ProcessorError::Closing,
        FetchError::Storage(error) => ProcessorError::Storage(error),
        error @ (FetchError::Overloaded | FetchError::Store(_)) => ProcessorError::busy(error),
        error => ProcessorError::Document(vec![("/from".to_owned(), error.to_string())]),
    }
}
