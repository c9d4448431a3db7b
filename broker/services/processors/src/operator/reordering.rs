//! Finds the records that reach an aggregate such as `LATEST_BY_OFFSET` in the wrong order, because the tasks of an
//! earlier query have forwarded a backlog at different speeds. Not here: which streams have such writers
//! (`tasks::mixed_sources`).

use levada_engine::RecordLocation;
use levada_model::{Timestamp, WarningCode};
use levada_streams::Outcome;

use crate::steps::findings::{Findings, WarningRule};
use crate::steps::outcome::Output;

/// Fresh records of different partitions have no order, also for an aggregate that reads these partitions itself.
const FRESH_MS: i64 = 1_000;

const CAUSE: &str = "with a time before an earlier record of the same group, in a stream that several tasks write, so an \
    aggregate that depends on order may be wrong: aggregate the source of that stream, make the stream a VIEW, or use MAX_BY \
    with ROWTIME";

/// The check for an aggregate that depends on order, and that reads a mixed stream.
#[derive(Clone, Copy)]
pub(crate) struct OrderCheck {
    /// When the aggregate began to read. Each earlier record belongs to a backlog.
    pub(crate) began: Timestamp,
}

impl OrderCheck {
    /// `overtaken` has the records that came after a later record of their group, each with its time.
    pub(crate) fn count_reordered<R>(
        self,
        overtaken: impl Iterator<Item = (R, Timestamp)>,
        now: Timestamp,
        locate: impl FnOnce(R) -> RecordLocation,
        findings: &mut Findings,
    ) {
        let backlog_end = self.began.max(Timestamp(now.0.saturating_sub(FRESH_MS)));
        let mut reordered = overtaken.filter(|(_, time)| *time <= backlog_end);
        let Some((first, time)) = reordered.next() else { return };
        findings.count(WarningCode::OutOfOrder, CAUSE, WarningRule::Recent, 1 + reordered.count() as u64, || {
            (locate(first), format!("its time is {}", time.to_iso()))
        });
    }
}

/// The overtaken records of an operator's outcome, each with its time. `outputs` is what the operator got.
pub(crate) fn overtaken<'a>(outputs: &'a [Output], outcome: &Outcome) -> impl Iterator<Item = (&'a Output, Timestamp)> {
    outcome.overtaken.iter().map(|index| (&outputs[*index], outputs[*index].timestamp))
}
