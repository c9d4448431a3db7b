//! Words what happens to the readers that get records again, so that a user can confirm it. Not here: where it takes
//! effect. The fetches of groups and the tasks of Iceberg tables follow the metadata.

use std::collections::BTreeSet;

use levada_engine::EngineHandle;
use levada_model::{Offset, Operation, Principal, Resource, TopicName};
use levada_threads::boxed;

use super::{Damage, Dependents, Impact, SourceChange};
use crate::error::ProcessorError;
use crate::range_reads::{RangeReader, fresh_topic};
use crate::task_error::Halt;

/// The readers that get records again.
#[derive(Clone, Debug, Default)]
pub struct ReaderEffects {
    /// The readers with their kinds, such as `group billing`. The readers of tables are only in the consequences.
    pub names: BTreeSet<String>,
    /// A sentence for each reader that does more than read the records again.
    pub consequences: Vec<String>,
    /// Whether a queue or a webhook repeats its jobs.
    pub repeats_jobs: bool,
}

impl ReaderEffects {
    /// The names in parentheses after a space; empty without a reader.
    pub fn list(&self) -> String {
        let names: Vec<_> = self.names.iter().map(String::as_str).collect();
        if names.is_empty() { String::new() } else { format!(" ({})", names.join(", ")) }
    }
}

impl Dependents {
    /// Adds the readers that get records again. It asks the coordinators for the groups and queues, and names only what
    /// `who` may see.
    ///
    /// # Errors
    /// [`ProcessorError::Busy`] if a coordinator or a partition does not answer.
    #[boxed]
    pub async fn add_repeats(
        &self,
        engine: &EngineHandle,
        who: &Principal,
        effects: &mut ReaderEffects,
    ) -> Result<(), ProcessorError> {
        for (topic, change) in &self.changes {
            let added = match change {
                SourceChange::Declared | SourceChange::Redefined => continue,
                SourceChange::Migrated | SourceChange::Rewritten => self.add_table(engine, who, topic, effects).await,
                SourceChange::Replaced | SourceChange::Appended => self.add_stream(engine, who, topic, effects).await,
            };
            added.map_err(|halt| ProcessorError::busy(halt.into_reason()))?;
        }
        Ok(())
    }

    async fn add_stream(
        &self,
        engine: &EngineHandle,
        who: &Principal,
        topic: &TopicName,
        effects: &mut ReaderEffects,
    ) -> Result<(), Halt> {
        let mut queues = Vec::new();
        for reader in engine.known_readers(topic).await? {
            let name = reader.describe(engine.access(), who);
            match self.impact_on(&reader, topic) {
                Impact::None | Impact::Follows | Impact::Damaged(Damage::LostColumns(_)) => continue,
                Impact::ReadsAgain => {}
                Impact::RepeatsJobs => queues.push(name.clone()),
                Impact::StartsOver => {
                    effects.consequences.push(format!("the {name} begins again with the new records"))
                }
                Impact::CountsTwice => effects.consequences.push(format!("{name} counts the records of {topic} twice")),
                Impact::Damaged(Damage::Flaw(flaw)) => effects.consequences.push(format!(
                    "{name} is not computed again, so its result {} and warns its readers, until its own REBUILD",
                    flaw.effect()
                )),
            }
            effects.names.insert(name);
        }
        if !queues.is_empty() {
            effects.consequences.push(describe_new_jobs(engine, topic, &queues).await?);
            effects.repeats_jobs = true;
        }
        Ok(())
    }

    /// Adds the effects on a table's readers. Only queues and webhooks treat a row as more than an update.
    async fn add_table(
        &self,
        engine: &EngineHandle,
        who: &Principal,
        table: &TopicName,
        effects: &mut ReaderEffects,
    ) -> Result<(), Halt> {
        let readers = engine.known_readers(table).await?;
        let workers = readers.iter().filter(|reader| matches!(self.impact_on(reader, table), Impact::RepeatsJobs));
        let queues: Vec<_> = workers.map(|reader| reader.describe(engine.access(), who)).collect();
        if queues.is_empty() {
            return Ok(());
        }
        effects.repeats_jobs = true;
        effects.consequences.push(match engine.check_access(who, Operation::Describe, Resource::Topic(table)) {
            Ok(()) => {
                format!("{table} gets all its rows again, and {}", describe_new_jobs(engine, table, &queues).await?)
            }
            Err(_) => {
                "a view that you may not see gets all its rows again, and each is a new job for its queues".to_owned()
            }
        });
        Ok(())
    }
}

async fn describe_new_jobs(engine: &EngineHandle, topic: &TopicName, queues: &[String]) -> Result<String, Halt> {
    let count = count_records(engine, topic).await?;
    let records = if count == 1 { "record" } else { "records" };
    Ok(format!(
        "each record is a new job for {}, with a new id; {topic} has {count} {records} now",
        queues.join(" and ")
    ))
}

async fn count_records(engine: &EngineHandle, name: &TopicName) -> Result<u64, Halt> {
    let Some(topic) = fresh_topic(engine, name).await? else { return Ok(0) };
    let mut count = 0;
    for partition in topic.state_full().partitions() {
        let offsets = Offset(0)..partition.last_stable_offset();
        let mut reader = RangeReader { engine, topic: &topic, partition, offsets };
        while let Some(fetched) = reader.next_batches().await? {
            let batches = fetched.batches.iter().filter(|batch| !batch.header().is_control());
            count += batches.map(|batch| u64::from(batch.header().record_count)).sum::<u64>();
        }
    }
    Ok(count)
}
