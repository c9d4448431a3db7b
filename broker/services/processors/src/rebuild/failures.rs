//! Counts the records that queries could not read or compute, so that a broken function or a wrong name does not
//! replace good rows.

use std::collections::BTreeMap;

use levada_metadata::Image;
use levada_model::{CountUnit, ProcessorName, Warning, WarningCode, WarningKind};

use crate::definition::Definition;
use crate::registry::processors::Processors;
use crate::steps::findings::summary_code;
use crate::task_error::Halt;

/// What the stages of a result have failed on.
#[derive(Default)]
pub(super) struct Failures {
    /// The warnings by summary code: failed records, skipped records, and values that became NULL.
    errors: BTreeMap<WarningCode, Vec<Warning>>,
    /// The records that the stage with the most has read.
    records_in: u64,
}

impl Failures {
    /// The errors that these processors have committed.
    pub(super) async fn of(processors: &Processors, image: &Image, names: &[ProcessorName]) -> Result<Self, Halt> {
        let mut failures = Self::default();
        for definition in names.iter().filter_map(|name| Definition::find(image, name)) {
            let findings = processors.findings(&definition).await;
            let findings = findings.ok_or_else(|| Halt::Backoff("the counts of a query cannot be read".to_owned()))?;
            let info = processors.get(&definition.name).await.map_err(|error| Halt::Restart(error.to_string()))?;
            failures.records_in = failures.records_in.max(info.tasks.iter().map(|task| task.records_in).sum());
            for error in findings.of_result().filter(|warning| warning.code.kind() == WarningKind::RecordError) {
                failures.errors.entry(summary_code(error.code).unwrap_or(error.code)).or_default().push(error);
            }
            for (code, count) in findings.accepted_errors() {
                let accepted = Warning::new(*code, "accepted").counting(*count, CountUnit::Record);
                failures.errors.entry(*code).or_default().push(accepted);
            }
        }
        Ok(failures)
    }

    /// An error of a kind that is more frequent than in `old`; none if there is no such kind. After retention, the old
    /// count can be higher than the number of records. So errors in most records count too.
    pub(super) fn worse_than(&self, old: &Self) -> Option<&Warning> {
        self.errors.iter().find_map(|(code, new_errors)| {
            let old_errors = old.errors.get(code).map_or(&[][..], Vec::as_slice);
            if total(new_errors) <= total(old_errors) && (!self.is_most(new_errors) || old.is_most(old_errors)) {
                return None;
            }
            let unknown = new_errors.iter().find(|new| old_errors.iter().all(|old| old.cause != new.cause));
            unknown.or(new_errors.first())
        })
    }

    fn is_most(&self, errors: &[Warning]) -> bool {
        2 * total(errors) > self.records_in
    }
}

fn total(errors: &[Warning]) -> u64 {
    errors.iter().map(Warning::number).sum()
}
