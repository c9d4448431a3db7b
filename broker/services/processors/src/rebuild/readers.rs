//! Decides what happens to each reader of the records that a rebuild repeats.
//!
//! Not here: where each decision takes effect. The fetches of groups and the tasks of Iceberg tables follow the
//! metadata.

use std::collections::BTreeSet;

use levada_engine::{EngineHandle, KnownReader};
use levada_model::{Offset, Operation, Principal, ProcessorName, Resource, TopicName};

use super::effects::ResultCheck;
use crate::task_error::Halt;
use crate::tasks::range_reads::{RangeReader, fresh_topic};

/// The readers that get the records of a result again.
#[derive(Clone, Debug, Default)]
pub struct ReaderEffects {
    /// Each with its kind, such as `group billing`.
    pub names: BTreeSet<String>,
    /// A sentence for each reader that does more than read the records again.
    pub consequences: Vec<String>,
    /// Whether a queue or a webhook repeats its jobs.
    pub repeats_jobs: bool,
    /// The results that count the records twice afterwards.
    pub doubled: BTreeSet<TopicName>,
}

/// How a topic gets its records again.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Repetition {
    /// Its start moves past the old records.
    Replaced,
    /// It keeps the old records.
    Appended,
}

impl ReaderEffects {
    /// The names in parentheses after a space; empty without a reader.
    pub fn list(&self) -> String {
        let names: Vec<_> = self.names.iter().map(String::as_str).collect();
        if names.is_empty() { String::new() } else { format!(" ({})", names.join(", ")) }
    }
}

impl ResultCheck<'_> {
    /// Adds the readers of one topic to `effects`.
    pub(super) async fn treat_readers(
        self,
        who: &Principal,
        topic: &TopicName,
        repetition: Repetition,
        effects: &mut ReaderEffects,
    ) -> Result<(), Halt> {
        let mut queues = Vec::new();
        for reader in self.engine.known_readers(topic).await? {
            let name = reader.describe(self.engine.access(), who);
            match (&reader, repetition) {
                // It continues at the new start, or where it is.
                (KnownReader::Group(_), _) => {}
                (KnownReader::Queue(_) | KnownReader::Webhook(_), _) => queues.push(name.clone()),
                (KnownReader::IcebergTable(_), Repetition::Replaced) => {
                    effects.consequences.push(format!("the {name} begins again with the new records"));
                }
                (KnownReader::Query(own) | KnownReader::Processor(own), Repetition::Replaced)
                    if self.has_stage(own) || self.image.is_view(own) =>
                {
                    continue;
                }
                (KnownReader::Query(other) | KnownReader::Processor(other), Repetition::Replaced) => {
                    let spec = self.image.processors.get(other).map(|processor| &processor.spec);
                    effects.doubled.extend(spec.into_iter().flat_map(|spec| spec.sinks()).cloned());
                    effects.consequences.push(format!(
                        "{name} is not computed again, so its result has doubled rows and warns its readers, until its own REBUILD"
                    ));
                }
                (
                    KnownReader::IcebergTable(_) | KnownReader::Query(_) | KnownReader::Processor(_),
                    Repetition::Appended,
                ) => {
                    effects.consequences.push(format!("{name} counts the records of {topic} twice"));
                }
            }
            effects.names.insert(name);
        }
        if !queues.is_empty() {
            effects.consequences.push(describe_new_jobs(self.engine, topic, &queues).await?);
            effects.repeats_jobs = true;
        }
        Ok(())
    }

    fn has_stage(self, name: &ProcessorName) -> bool {
        self.rebuild.processors().any(|own| own == name)
    }
}

/// What it means for the queues and webhooks of a table that it gets all its rows again; none if it has no such reader.
/// All other readers take the rows as updates.
pub(crate) async fn repeated_jobs(
    engine: &EngineHandle,
    who: &Principal,
    table: &TopicName,
) -> Result<Option<String>, Halt> {
    let mut queues = Vec::new();
    for reader in engine.known_readers(table).await? {
        match reader {
            KnownReader::Queue(_) | KnownReader::Webhook(_) => queues.push(reader.describe(engine.access(), who)),
            KnownReader::Group(_)
            | KnownReader::IcebergTable(_)
            | KnownReader::Query(_)
            | KnownReader::Processor(_) => {}
        }
    }
    if queues.is_empty() {
        return Ok(None);
    }
    if engine.check_access(who, Operation::Describe, Resource::Topic(table)).is_err() {
        return Ok(Some(
            "a view that you may not see gets all its rows again, and each is a new job for its queues".to_owned(),
        ));
    }
    Ok(Some(format!("{table} gets all its rows again, and {}", describe_new_jobs(engine, table, &queues).await?)))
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
