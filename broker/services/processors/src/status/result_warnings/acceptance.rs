//! `ACCEPT WARNINGS`: what it stores, and which warnings a stored acceptance ends for the readers of a result.

use std::collections::BTreeSet;

use levada_extension::TopicPartition;
use levada_metadata::{AcceptedOfProcessor, AcceptedWarnings, Image, Occurrence};
use levada_model::{CollectTree, PartitionIndex, ProcessorName, TopicName, Warning, WarningCode};
use sha2::{Digest, Sha256};

use super::{Freshness, WrittenResult, leading_to, sources_of};
use crate::definition::Definition;
use crate::error::ProcessorError;
use crate::registry::processors::Processors;
use crate::status::double_counts::unclean_elections;
use crate::steps::findings::Findings;

/// The acceptances that count for the readers of one result: its own, and those of its sources.
pub(super) struct Acceptances<'a> {
    image: &'a Image,
    /// The acceptances, each with the processors whose rows reach the readers only through the result that has it.
    all: Vec<(&'a AcceptedWarnings, BTreeSet<&'a ProcessorName>)>,
}

impl Processors {
    /// All that the readers of a topic are warned of now, as an acceptance.
    ///
    /// # Errors
    /// [`ProcessorError::Busy`] if the counts of a processor cannot be read.
    pub(crate) async fn occurrences_so_far(
        &self,
        image: &Image,
        topic: &TopicName,
    ) -> Result<AcceptedWarnings, ProcessorError> {
        let all = leading_to(image, image.writers_of(topic));
        let mut accepted = AcceptedWarnings::default();
        for source in sources_of(&all) {
            accepted.of_topics.extend(image.flaws_of(source).map(|flaw| (source.clone(), flaw.code())));
        }
        for definition in &all {
            let written = WrittenResult { name: topic, topic }.through(image, &definition.image.spec, &all);
            if !image.mismatches_of(&definition.name).is_empty() {
                accepted.of_topics.insert((written.topic.clone(), WarningCode::Restored));
            }
            let of_processor = self.occurrences_in(image, definition, written).await?;
            if !of_processor.partitions.is_empty() || !of_processor.events.is_empty() {
                accepted.processors.insert(definition.name.clone(), of_processor);
            }
        }
        Ok(accepted)
    }

    async fn occurrences_in(
        &self,
        image: &Image,
        definition: &Definition,
        written: WrittenResult<'_>,
    ) -> Result<AcceptedOfProcessor, ProcessorError> {
        let answer = self.ask_coordinator(definition, Freshness::Latest).await;
        let findings = answer.findings.ok_or_else(|| ProcessorError::busy("the warnings of a query cannot be read"))?;
        let mut accepted = AcceptedOfProcessor { reset_epoch: definition.reset_epoch(), ..Default::default() };
        for (at, findings) in findings.iter() {
            accepted.partitions.extend(findings.last_occurrence().map(|last| (at.topic, at.partition, last)));
        }
        let mut events = self.query_warnings(image, definition, written, None).await;
        if let Some((note, sink)) = answer.note.zip(image.topics.get(written.topic)) {
            events.extend(note.warnings.iter().filter(|warning| is_about_source(warning)).cloned());
            let last = note.warnings.iter().map(view_occurrence).reduce(Occurrence::latest);
            accepted.partitions.extend(last.map(|last| (sink.id, PartitionIndex(0), last)));
        }
        for Warning { code, .. } in events {
            // A node of 0.4.0 would store the new code as `unknown`.
            if code.can_be_accepted() && (code != WarningCode::EarlierRelease || image.nodes.is_upgraded()) {
                accepted.events.insert(code, event_number(image, definition, code));
            }
        }
        Ok(accepted)
    }
}

impl<'a> Acceptances<'a> {
    /// `all` are the processors that lead to the result in `topic`.
    pub(super) fn new(image: &'a Image, topic: &'a TopicName, all: &'a [Definition]) -> Self {
        let mut topics = sources_of(all);
        topics.insert(topic);
        let accepted = topics.into_iter().filter_map(|through| {
            let accepted = image.accepted_warnings(through)?;
            let others = writers_around(image, topic, through);
            Some((accepted, all.iter().map(|writer| &writer.name).filter(|name| !others.contains(name)).collect_tree()))
        });
        Self { image, all: accepted.collect() }
    }

    /// The sum of a processor's findings that nobody has accepted.
    pub(super) fn open_findings(&self, writer: &Definition, committed: &[(TopicPartition, Findings)]) -> Findings {
        let mut sum = Findings::default();
        for (at, findings) in committed {
            let mut findings = findings.clone();
            let accepted =
                self.of_processor(writer).filter_map(|accepted| accepted.in_partition(at.topic, at.partition));
            if let Some(accepted) = accepted.reduce(Occurrence::latest) {
                findings.drop_accepted(accepted);
            }
            sum.add(&findings);
        }
        sum
    }

    /// Whether an acceptance covers a warning that follows from the metadata of a processor.
    pub(super) fn covers_event(&self, writer: &Definition, code: WarningCode) -> bool {
        let mut numbers = self.of_processor(writer).filter_map(|accepted| accepted.events.get(&code));
        numbers.any(|number| *number == event_number(self.image, writer, code))
    }

    /// Whether an acceptance covers a warning of a materialized view's version.
    pub(super) fn covers_version(&self, view: &Definition, warning: &Warning) -> bool {
        if is_about_source(warning) {
            return self.covers_event(view, warning.code);
        }
        let Some(sink) = self.image.topics.get(&view.image.spec.sink) else { return false };
        let mut accepted =
            self.of_processor(view).filter_map(|accepted| accepted.in_partition(sink.id, PartitionIndex(0)));
        warning.code.can_be_accepted() && accepted.any(|accepted| accepted.covers(view_occurrence(warning)))
    }

    /// Whether an acceptance covers a topic's stored warning that reaches the readers through these processors.
    pub(super) fn covers_topic(&self, topic: &TopicName, code: WarningCode, through: &[&Definition]) -> bool {
        self.all.iter().any(|(accepted, covered)| {
            accepted.of_topics.contains(&(topic.clone(), code))
                && through.iter().all(|processor| covered.contains(&processor.name))
        })
    }

    fn of_processor(&self, writer: &Definition) -> impl Iterator<Item = &'a AcceptedOfProcessor> {
        let covering = self.all.iter().filter(|(_, covered)| covered.contains(&writer.name));
        covering.filter_map(|(accepted, _)| accepted.of_processor(&writer.name, writer.reset_epoch()))
    }
}

/// The processors whose rows reach `topic` without passing through `avoided`.
fn writers_around<'a>(image: &'a Image, topic: &'a TopicName, avoided: &TopicName) -> BTreeSet<&'a ProcessorName> {
    let mut writers = BTreeSet::new();
    let mut unvisited = vec![topic];
    while let Some(topic) = unvisited.pop() {
        if topic == avoided {
            continue;
        }
        for writer in image.writers_of(topic).filter(|writer| writers.insert(*writer)) {
            unvisited.extend(image.processors[writer].spec.sources.iter().map(|source| &source.topic));
        }
    }
    writers
}

/// Whether a view's warning is about a whole source, and so has no count that would show a new occurrence.
fn is_about_source(warning: &Warning) -> bool {
    warning.subject.is_some() || warning.code == WarningCode::RebuiltLookup
}

/// A view reads its sources again for each version, so its warnings have only a time.
fn view_occurrence(warning: &Warning) -> Occurrence {
    Occurrence { time: warning.last_at.unwrap_or_default(), ..Occurrence::default() }
}

/// A number that changes when the cause of such a warning occurs again. It stays 0 for a cause at the start of the
/// processor, which only a reset repeats.
fn event_number(image: &Image, writer: &Definition, code: WarningCode) -> u64 {
    let spec = &writer.image.spec;
    match code {
        WarningCode::UncleanElection => unclean_elections(image, &writer.name),
        WarningCode::RebuiltLookup => {
            let tables = spec.sources.iter().map(|source| &source.topic);
            tables.map(|table| image.rebuilds_of(table) + image.history_start(table, PartitionIndex(0)).0).sum()
        }
        WarningCode::Redriven => {
            let ends = spec.sources.iter().flat_map(|source| image.repeated_ends(&source.topic));
            ends.map(|(_, end)| end.0).sum()
        }
        WarningCode::SourceChanged => {
            let reads = spec.sql.query.iter().flat_map(|query| &query.reads);
            let declarations = reads.filter_map(|name| image.declarations.get(name));
            let digest = declarations.fold(Sha256::new(), |hash, text| hash.chain_update(text.as_bytes())).finalize();
            u32::from_be_bytes(*digest.first_chunk().expect("it has 32 bytes")).into()
        }
        _ => 0,
    }
}
