//! What a rebuild does to one result and to its readers. A user must confirm what is repeated, and what is lost.

use std::collections::BTreeSet;
use std::sync::Arc;

use levada_engine::{EngineHandle, Topic};
use levada_metadata::{Flaw, Image, ProcessorSpec, Rebuild, RebuiltResult, ResultUpdate};
use levada_model::{CollectTree, Offset, Principal, ProcessorName, TopicName};

use crate::changes::dependents::{Damage, Dependents, ReaderEffects, SourceChange};
use crate::error::ProcessorError;
use crate::range_reads::fresh_topic;
use crate::task_error::Halt;

/// The start of the id of each rebuild.
pub(super) const ID_PREFIX: &str = "__rebuild.";

/// What a user has accepted.
#[derive(Clone, Debug, Default)]
pub struct Confirmations {
    /// Readers get records again.
    pub repeats: bool,
    /// The streams and tables that may lose rows.
    pub losses: BTreeSet<String>,
    /// The new queries of these may fail on more records than the old ones.
    pub errors: BTreeSet<String>,
}

/// What a rebuild means for one stream or table.
#[derive(Clone, Debug)]
pub struct RebuildEffect {
    pub name: TopicName,
    pub topic: TopicName,
    /// Whether the result is a table.
    pub is_table: bool,
    /// Whether the readers of a stream get records again: its own, or those of a `LATE_TOPIC`.
    pub repeats: bool,
    /// The known readers that get records again, and what happens to them.
    pub readers: ReaderEffects,
    /// The queries and processors that keep what they have computed from the earlier rows of a table.
    pub outdated: Vec<ProcessorName>,
    /// What the end of the rebuild stores about the dependents.
    pub(super) updates: Vec<(TopicName, ResultUpdate)>,
    /// Why the result loses rows. The list is empty if it loses none.
    pub losses: Vec<String>,
}

/// One result of a rebuild, with the metadata from before its end.
#[derive(Clone, Copy)]
pub(super) struct ResultCheck<'a> {
    pub(super) engine: &'a EngineHandle,
    pub(super) image: &'a Image,
    pub(super) rebuild: &'a Rebuild,
    /// The new documents of all stages of the rebuild.
    pub(super) specs: &'a [Arc<ProcessorSpec>],
    pub(super) result: &'a RebuiltResult,
}

impl Confirmations {
    /// The error has all that is not confirmed, with the clauses that confirm it.
    pub(super) fn check(&self, effects: &[RebuildEffect]) -> Result<(), ProcessorError> {
        let mut reasons = Vec::new();
        let mut clauses = Vec::new();
        for RebuildEffect { name, readers, is_table, repeats, .. } in effects {
            if self.repeats {
                break;
            }
            if *repeats {
                let what = if *is_table { "the late records of" } else { "the stream" };
                reasons.push(format!("the readers of {what} {name} get its records again{}", readers.list()));
            }
            reasons.extend(readers.consequences.iter().cloned());
        }
        if !reasons.is_empty() {
            clauses.push("ACCEPT REPEATS".to_owned());
        }
        for RebuildEffect { name, losses, .. } in effects {
            if !losses.is_empty() && !self.losses.contains(name.as_str()) {
                reasons.push(describe_losses(name, losses));
                clauses.push(format!("ACCEPT LOSS OF {name}"));
            }
        }
        if clauses.is_empty() {
            return Ok(());
        }
        Err(ProcessorError::Rebuild(format!("{}: to confirm that, add {}", reasons.join("; "), clauses.join(" "))))
    }
}

impl<'a> ResultCheck<'a> {
    /// The effect, still without its losses.
    pub(super) async fn effect(self, who: &Principal) -> Result<RebuildEffect, ProcessorError> {
        let RebuiltResult { name, topic, is_table, .. } = self.result.clone();
        let mut changes = Vec::new();
        if self.used_topic().await.map_err(busy)?.is_some() {
            let late_topics = self.writers().into_iter().filter_map(ProcessorSpec::late_topic);
            changes.extend(late_topics.map(|late| (late, SourceChange::Appended)));
            changes.push((&self.result.topic, if is_table { SourceChange::Redefined } else { SourceChange::Replaced }));
        }
        let repeats = changes.iter().any(|(_, change)| *change != SourceChange::Redefined);
        let mut after = self.image.clone();
        for declaration in &self.rebuild.declarations {
            // The start of the rebuild reports a refusal.
            _ = after.apply(declaration);
        }
        let mut readers = ReaderEffects::default();
        let mut outdated = Vec::new();
        let mut updates = Vec::new();
        for (topic, change) in changes {
            let dependents =
                Dependents::find(self.image, &after, topic, change, self.rebuild.processors().cloned().collect_tree());
            dependents.add_repeats(self.engine, who, &mut readers).await?;
            updates.extend(dependents.updates());
            let affected = dependents.affected.into_iter();
            outdated.extend(
                affected
                    .filter(|(_, damage)| matches!(damage, Damage::Flaw(Flaw::ReplacedSource)))
                    .map(|(name, _)| name),
            );
        }
        Ok(RebuildEffect { name, topic, is_table, repeats, readers, outdated, updates, losses: Vec::new() })
    }

    /// The [`losses`](Self::losses), of which the last names the other results that they reach.
    pub(super) async fn reported_losses(
        self,
        rewritten_views: &BTreeSet<TopicName>,
    ) -> Result<Vec<String>, ProcessorError> {
        let mut losses = self.losses(rewritten_views).await.map_err(busy)?;
        let dependants: Vec<_> = self.dependants().into_iter().collect();
        if !dependants.is_empty()
            && let Some(last) = losses.last_mut()
        {
            *last = format!("{last} (the loss also reaches {})", dependants.join(", "));
        }
        Ok(losses)
    }

    /// The result's topic, unless it is new: without a writer, and without a record so far.
    pub(super) async fn used_topic(self) -> Result<Option<Arc<Topic>>, Halt> {
        let has_writer = self.image.writers_of(&self.result.topic).next().is_some();
        let topic = fresh_topic(self.engine, &self.result.topic).await?;
        Ok(topic.filter(|topic| {
            has_writer || topic.state().partitions().any(|partition| partition.high_watermark() > Offset(0))
        }))
    }

    /// The stages for which the result answers: its writers, and those of the new results that it is made from. A new
    /// result has no rows to lose, so nobody confirms anything for it.
    pub(super) async fn own_stages(self) -> Result<Vec<&'a ProcessorSpec>, Halt> {
        let mut stages = Vec::new();
        let mut unvisited = self.writers();
        let mut followed = BTreeSet::new();
        while let Some(spec) = unvisited.pop() {
            for result in spec.sources.iter().filter_map(|source| self.rebuild.result(&source.topic)) {
                let earlier = Self { result, ..self };
                if followed.insert(&result.topic) && earlier.used_topic().await?.is_none() {
                    unvisited.extend(earlier.writers());
                }
            }
            stages.push(spec);
        }
        Ok(stages)
    }

    /// The stages of the queries that write the result, and the other processors that do.
    pub(super) fn writers(self) -> Vec<&'a ProcessorSpec> {
        let last_stages = self.specs.iter().filter(|spec| spec.has_sink(&self.result.topic));
        let queries: Vec<_> = last_stages.filter_map(|spec| spec.sql.query.as_ref()).collect();
        let writers = self.specs.iter().filter(|spec| match &spec.sql.query {
            Some(query) => queries.contains(&query),
            None => spec.has_sink(&self.result.topic),
        });
        writers.map(|spec| &**spec).collect()
    }

    /// The names of the results that are made from this one, also through others.
    fn dependants(self) -> BTreeSet<&'a str> {
        let mut topics = vec![&self.result.topic];
        let mut names = BTreeSet::new();
        for spec in self.specs {
            if spec.sources.iter().any(|source| topics.contains(&&source.topic)) {
                topics.extend(spec.sinks());
                names.insert(spec.sql.query.as_ref().map_or(&spec.sink, |query| &query.writes).as_str());
            }
        }
        names
    }
}

pub(super) fn describe_losses(name: &TopicName, losses: &[String]) -> String {
    format!("{name} may lose rows, because {}", losses.join(", and "))
}

fn busy(halt: Halt) -> ProcessorError {
    ProcessorError::busy(halt.into_reason())
}
