//! Counts the records on which queries have failed, so that a broken function does not replace good rows.

use levada_metadata::Image;
use levada_model::ProcessorName;

use crate::definition::Definition;
use crate::registry::processors::Processors;
use crate::status::omissions::Freshness;
use crate::steps::findings::{Fate, GAVE_NULL, Omitted};
use crate::task_error::Halt;

/// What the stages of a result have failed on.
#[derive(Default)]
pub(super) struct Failures {
    /// The records that have no row.
    failed: Vec<Omitted>,
    /// The records for which an error gave NULL.
    nulls: Vec<Omitted>,
    /// The records that the stage with the most has read.
    records_in: u64,
}

impl Failures {
    /// Those that these processors have committed.
    pub(super) async fn of(processors: &Processors, image: &Image, names: &[ProcessorName]) -> Result<Self, Halt> {
        let mut failures = Self::default();
        for definition in names.iter().filter_map(|name| Definition::find(image, name)) {
            let findings = processors.findings(&definition, Freshness::Latest).await;
            let findings = findings.ok_or_else(|| Halt::Backoff("the counts of a query cannot be read".to_owned()))?;
            let info = processors.get(&definition.name).await.map_err(|error| Halt::Restart(error.to_string()))?;
            failures.records_in = failures.records_in.max(info.tasks.iter().map(|task| task.records_in).sum());
            for omitted in findings.omitted() {
                match omitted.fate {
                    Fate::Failed => failures.failed.push(omitted),
                    Fate::Misread if omitted.cause.starts_with(GAVE_NULL) => failures.nulls.push(omitted),
                    Fate::Misread | Fate::Late | Fate::Skipped | Fate::Lost => {}
                }
            }
        }
        Ok(failures)
    }

    /// The count and the first error of a kind that is more frequent than in `old`; none if there is no such kind.
    /// After retention, the old count can be higher than the number of records. So errors in most records count too.
    pub(super) fn worse_than(&self, old: &Self) -> Option<&str> {
        let kinds = [(&self.failed, &old.failed), (&self.nulls, &old.nulls)];
        let (new, old) = kinds.into_iter().find(|(new_causes, old_causes)| {
            total(new_causes) > total(old_causes) || (self.is_most(new_causes) && !old.is_most(old_causes))
        })?;
        let unknown = new.iter().find(|new| old.iter().all(|old| old.cause != new.cause));
        unknown.or(new.first()).map(|omitted| omitted.text.as_str())
    }

    fn is_most(&self, causes: &[Omitted]) -> bool {
        2 * total(causes) > self.records_in
    }
}

fn total(causes: &[Omitted]) -> u64 {
    causes.iter().map(|omitted| omitted.count).sum()
}
