//! Runs a stage that only a bounded query has, in slices. Not here: what it computes (`levada_sql::OnceRun`).

use levada_model::{Offset, Record, Timestamp, Warning};
use levada_processors::{RunStep, SinkRecord, Slices};
use levada_sql::{OnceOperation, OnceRow, OnceRun, OnceStep};

use crate::error::QueryCause;

/// The number of rows of an earlier stage that make about one step.
const STEP_RECORDS: usize = 4_096;

pub(super) struct OnceStage {
    /// The run, or `None` while a slice has it.
    run: Option<Box<OnceRun>>,
    slices: Slices,
    /// The number of its results so far.
    given: u64,
}

impl OnceStage {
    pub(super) async fn new(operation: &OnceOperation, now: Timestamp, slices: &Slices) -> Result<Self, QueryCause> {
        // Patterns can take long to compile.
        let operation = operation.clone();
        let run = slices.run(move || operation.start(now)).await?;
        Ok(Self { run: Some(Box::new(run)), slices: slices.clone(), given: 0 })
    }

    /// Gives it the next results of the stage that it needs. None ends them.
    pub(super) fn push(&mut self, input: usize, records: Option<Vec<SinkRecord>>) {
        let rows = records.map(|records| {
            let rows = records
                .into_iter()
                .filter_map(|(_, time, record)| Some(OnceRow { time, key: record.key, value: record.value? }));
            rows.collect()
        });
        self.run.as_mut().expect("no slice is running").push(input, rows);
    }

    pub(super) async fn advance(&mut self) -> Result<RunStep, QueryCause> {
        let mut run = self.run.take().expect("no slice is running");
        let (step, run) = match run.idle_step() {
            Some(step) => (Ok(step), run),
            None => self.slices.run(move || (run.advance(), run)).await,
        };
        self.run = Some(run);
        Ok(match step? {
            OnceStep::Needs(input) => RunStep::Needs { input, records: STEP_RECORDS },
            OnceStep::Ended => RunStep::Ended,
            OnceStep::Gave(rows) => {
                let first = self.given;
                self.given += rows.len() as u64;
                let records = rows.into_iter().zip(first..).map(|(OnceRow { time, key, value }, number)| {
                    (Offset(number), time, Record { key, value: Some(value), headers: Vec::new() })
                });
                RunStep::Gave(records.collect())
            }
        })
    }

    /// Returns the run, or `None` while a slice has it.
    pub(super) fn run(&self) -> Option<&OnceRun> {
        self.run.as_deref()
    }

    pub(super) fn warnings(&self) -> Vec<Warning> {
        self.run.as_ref().map(|run| run.warnings()).unwrap_or_default()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.run.as_ref().map_or(0, |run| run.memory_bytes())
    }

    pub(super) fn remedy(&self) -> &'static str {
        self.run.as_ref().expect("no slice is running").remedy()
    }
}
