//! The processors of a project that belong to no query. A rebuild computes one again with the stream that it reads. A
//! changed document applies only to new records, so its sinks get a flaw. Not here: the comparison of the documents
//! (`assumed`).

use std::sync::Arc;

use levada_api::{ChangeAction, ProcessorDocument, SqlPlan};
use levada_metadata::{Flaw, Guarantee, Image, ProcessorSpec, ResultUpdate, StartPosition};
use levada_model::{DefinitionKind, Operation, ProcessorName, ProjectMember, Resource, TopicName};
use levada_processors::{StatementChange, gives_same_rows, has_had_records, is_table_topic, to_spec};

use super::comparison::Comparison;
use super::report::change_of;

/// A processor, with the document that it has after the request.
pub(super) type NamedSpec = (ProcessorName, Arc<ProcessorSpec>);

impl Comparison<'_> {
    /// Takes the request's processors that a rebuild can compute again, and notes the sinks of those that have doubled
    /// rows.
    pub(super) fn take_processors(&mut self) {
        self.processors = self.changed_processors();
        self.processors.retain(|(name, spec)| can_compute_again(&self.real.image, name, spec));
        for (_, spec) in &self.processors {
            if spec.sinks().any(|sink| self.real.image.flaws_of(sink).any(|flaw| *flaw == Flaw::DoubledRows)) {
                self.rebuilt.extend(spec.sinks().cloned());
            }
        }
    }

    /// Takes, for `REBUILD`, the processors that share a project with the rebuilt query or processor.
    pub(super) fn take_project_of(&mut self, rebuilt: &ProcessorName) {
        let image = &self.real.image;
        let member = match image.query_of(rebuilt) {
            Some(query) if query.writes.as_str() == rebuilt.as_str() => DefinitionKind::Declaration,
            _ => DefinitionKind::Processor,
        };
        let member = ProjectMember::new(member, rebuilt.as_str());
        let projects: Vec<_> = image.projects_of(&member).collect();
        for (name, processor) in &image.processors {
            let member = ProjectMember::new(DefinitionKind::Processor, name.as_str());
            if name != rebuilt
                && processor.spec.sql.query.is_none()
                && image.projects_of(&member).any(|project| projects.contains(&project))
                && can_compute_again(image, name, &processor.spec)
                && self.real.authorize(Operation::Alter, Resource::Processor(name)).is_ok()
            {
                self.processors.push((name.clone(), processor.spec.clone()));
            }
        }
    }

    /// Notes the sinks of the processors that read a rebuilt stream. The readers of a table get only its differences.
    pub(super) fn follow_streams(&mut self, imagined: &Image) {
        for (_, spec) in &self.processors {
            let mut sources = spec.sources.iter().map(|source| &source.topic);
            if sources.any(|topic| self.rebuilt.contains(topic) && !is_table_topic(imagined, topic)) {
                self.rebuilt.extend(spec.sinks().cloned());
            }
        }
    }

    pub(super) fn rebuilt_processors(&self) -> impl Iterator<Item = &NamedSpec> {
        self.processors.iter().filter(|(_, spec)| self.rebuilt.contains(&spec.sink))
    }

    /// Adds the rebuilt processors to the changes of the queries. Each change then comes after those whose results it
    /// reads.
    pub(super) fn with_processors(&self, mut unordered: Vec<StatementChange>) -> Vec<StatementChange> {
        if self.rebuilt_processors().next().is_none() {
            return unordered;
        }
        let processors = self.rebuilt_processors().map(|stage| vec![stage.clone()]);
        unordered.extend(processors.map(|stages| StatementChange { stages, ..StatementChange::default() }));
        let mut ordered = Vec::new();
        while !unordered.is_empty() {
            let ready = unordered.iter().position(|reader| !unordered.iter().any(|writer| reads_from(reader, writer)));
            // The start of the rebuild refuses a cycle.
            ordered.push(unordered.remove(ready.unwrap_or(0)));
        }
        ordered
    }

    /// Completes the changes of the processors in a plan, and returns the updates of results that must be stored before
    /// the client makes them.
    pub(super) async fn report_processors(&self, plan: &mut SqlPlan) -> Vec<(TopicName, ResultUpdate)> {
        let mut updates = Vec::new();
        for (name, spec) in self.changed_processors() {
            let change = change_of(plan, "processor", name.as_str());
            if self.rebuilt_processors().any(|(rebuilt, _)| *rebuilt == name) {
                change.action = ChangeAction::Rebuild;
                change.notes.push(match spec.sources.iter().find(|source| self.rebuilt.contains(&source.topic)) {
                    Some(source) => format!("its source {} is rebuilt", source.topic),
                    None => Flaw::DoubledRows.to_string(),
                });
                // The change of its sink has what a rebuild repeats and loses.
                change.repeats.clear();
                change.losses.clear();
                continue;
            }
            let is_mixed = spec.sinks().any(|sink| self.real.image.flaws_of(sink).any(Flaw::is_mixture));
            // A processor that begins again has its own confirmation.
            let mixes = change.repeats.is_empty() && self.mixes_documents(&name, &spec).await;
            if !(is_mixed || mixes) || self.real.authorize(Operation::Alter, Resource::Processor(&name)).is_err() {
                continue;
            }
            let (update, remedy) = if self.request.keep_state {
                (ResultUpdate::AcceptMixed, String::new())
            } else {
                let remedy = format!(
                    ", so their readers are warned: REBUILD {name} computes them again, and --keep-state accepts them"
                );
                (ResultUpdate::Add(Flaw::MixedDefinitions), remedy)
            };
            change.notes.push(format!("the rows of an earlier definition or module stay in {}{remedy}", spec.sink));
            updates.extend(spec.sinks().map(|sink| (sink.clone(), update.clone())));
        }
        updates
    }

    /// The processors of the request that exist, with their new documents. Their comparison reports an invalid
    /// document.
    fn changed_processors(&self) -> Vec<NamedSpec> {
        let specs = self.request.assume.processors.iter().filter_map(|(name, text)| {
            let name = ProcessorName::new(name).ok()?;
            let old = self.real.image.processors.get(&name)?;
            let document: ProcessorDocument = text.get().parse().ok()?;
            let spec = to_spec(&document, text.get().to_owned()).ok()?;
            old.spec.sql.query.is_none().then(|| (name, Arc::new(spec)))
        });
        specs.collect()
    }

    /// Whether a processor makes other rows from now on, after it may have made some.
    async fn mixes_documents(&self, name: &ProcessorName, spec: &Arc<ProcessorSpec>) -> bool {
        let image = &self.real.image;
        let mut following = spec.modules().filter(|module| module.version.is_none());
        let has_new_module = following.any(|module| self.request.assume.modules.contains(&module.name.to_string()));
        if !has_new_module && gives_same_rows(image, name, &[(name.clone(), spec.clone())]) {
            return false;
        }
        let sources: Vec<_> = image.processors[name].spec.sources.iter().map(|source| source.topic.clone()).collect();
        has_had_records(&self.real.service.engine, image, &sources).await
    }
}

/// Whether all records of its sinks follow from its sources: it reads them from the start, and is the only processor
/// that writes these sinks. Without transactions, its records cannot be told from those of producers.
fn can_compute_again(image: &Image, name: &ProcessorName, spec: &ProcessorSpec) -> bool {
    spec.sources.iter().all(|source| source.start == StartPosition::Earliest)
        && image.processors[name].spec.guarantee == Guarantee::ExactlyOnce
        && image.processors[name].spec.sinks().eq(spec.sinks())
        && spec.sinks().all(|sink| image.topics.contains_key(sink) && image.writers_of(sink).eq([name]))
}

fn reads_from(reader: &StatementChange, writer: &StatementChange) -> bool {
    let mut sources = reader.stages.iter().flat_map(|(_, spec)| &spec.sources);
    writer.stages.last().is_some_and(|(_, last)| sources.any(|source| last.has_sink(&source.topic)))
}
