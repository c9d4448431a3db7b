//! What the creation, the replacement or the reset of a persistent query leaves wrong in its result. The updates are
//! stored in the same command as the change. Not here: the warnings of readers (`status::result_warnings`).

use std::collections::BTreeSet;

use levada_api::ProcessorTask;
use levada_engine::{EngineHandle, refresh_marks};
use levada_extension::TopicPartition;
use levada_metadata::{Command, Flaw, Image, ProcessorSpec, QuerySpec, ResultUpdate, StartPosition};
use levada_model::{CollectTree, GroupName, Offset, PartitionIndex, ProcessorName, TopicName, Warning};
use levada_sql::plan::Declaration;
use levada_sql::syntax::have_same_body;
use levada_threads::boxed;

use super::plans::{Stages, gives_same_rows, stored_stages};
use super::sources::{contents, shortened_streams, source_starts};
use crate::catalog::stored_declaration;
use crate::definition::Definition;
use crate::document::is_table;
use crate::error::ProcessorError;
use crate::state::positions::{Position, committed_counts};
use crate::status::repeated_records::has_both_copies;

/// The updates for the results in these topics.
type ResultUpdates = Vec<(TopicName, ResultUpdate)>;

/// The result of the query that changes.
struct Target<'a> {
    engine: &'a EngineHandle,
    image: &'a Image,
    query: &'a QuerySpec,
    topic: &'a TopicName,
    is_table: bool,
    has_rows: bool,
    updates: ResultUpdates,
}

/// The updates for a statement that creates or replaces a query. `declared` is the new declaration of its result, if it
/// has one.
#[boxed]
pub async fn statement_updates(
    engine: &EngineHandle,
    image: &Image,
    stages: &Stages,
    declared: Option<&Declaration>,
) -> ResultUpdates {
    let Some((name, last)) = stages.last() else { return ResultUpdates::new() };
    if last.view().is_some() {
        let flaws = image.results.get(&last.sink).into_iter().flat_map(|result| &result.flaws);
        return flaws.map(|flaw| (last.sink.clone(), ResultUpdate::Remove(flaw.clone()))).collect();
    }
    let Some(mut target) = Target::new(engine, image, last).await else { return ResultUpdates::new() };
    target.is_table = declared.is_some_and(Declaration::is_table);
    match stored_stages(image, name).last() {
        None => {
            target.create(stages).await;
            for (_, spec) in stages {
                for source in spec.sources.iter().filter(|source| source.start != StartPosition::Latest) {
                    target.read_repeats(spec, &source.topic, None).await;
                }
            }
        }
        Some((_, old)) if !gives_same_rows(image, name, stages) => target.replace(old, declared).await,
        Some(_) => (),
    }
    target.note_new_sources().await;
    if image.results.get(&last.sink).is_some_and(|result| result.outdated.contains(name)) {
        target.update(ResultUpdate::Current(name.clone()));
    }
    target.updates
}

/// The updates for the new sources of a processor without a query.
pub(super) async fn processor_updates(
    engine: &EngineHandle,
    image: &Image,
    name: &ProcessorName,
    spec: &ProcessorSpec,
) -> ResultUpdates {
    let old = image.processors.get(name);
    let added = spec.sources.iter().filter(|source| old.is_none_or(|old| old.spec.source(&source.topic).is_none()));
    for source in added.filter(|source| source.start != StartPosition::Latest) {
        if reads_both_copies(engine, image, spec, &source.topic, &[]).await {
            return spec.sinks().map(|sink| (sink.clone(), ResultUpdate::Add(Flaw::CountedTwice))).collect();
        }
    }
    ResultUpdates::new()
}

/// The updates for a reset that gives the stages of a query these positions.
pub(super) async fn reset_updates(
    engine: &EngineHandle,
    image: &Image,
    stages: &[ProcessorName],
    starts: &[ProcessorTask],
) -> Result<ResultUpdates, ProcessorError> {
    let definitions: Vec<_> = stages.iter().filter_map(|stage| Definition::find(image, stage)).collect();
    let Some(last) = definitions.last() else { return Ok(ResultUpdates::new()) };
    let Some(mut target) = Target::new(engine, image, &last.image.spec).await else { return Ok(ResultUpdates::new()) };
    let has_state = definitions.iter().any(|stage| stage.state.is_some());
    let mut repeats = false;
    let mut skips = false;
    let mut reads_all = true;
    for stage in &definitions {
        let committed = engine.positions(&GroupName::of_processor(&stage.name)).await?;
        for start in starts {
            let source = stage.image.spec.sources.iter().find(|source| source.topic.as_str() == start.topic);
            let Some(topic) = source.and_then(|source| image.topics.get(&source.topic)) else { continue };
            let at = TopicPartition { topic: topic.id, partition: PartitionIndex(start.partition) };
            let first = image.first_offset(at.topic, at.partition).max(image.row_start(at.topic, at.partition));
            let old = match committed_counts(&committed, stage, at) {
                Some(_) => committed[&at].offset,
                None => Position::find(&committed, stage, at.topic, at.partition).map_or(first, |old| old.next),
            };
            repeats |= Offset(start.position) < old;
            skips |= Offset(start.position) > old;
            reads_all &= Offset(start.position) <= first;
        }
    }
    target.forget_removed_rows();
    for spec in definitions.iter().map(|stage| &stage.image.spec) {
        for source in &spec.sources {
            target.read_repeats(spec, &source.topic, Some(starts)).await;
        }
    }
    if repeats && !target.is_table {
        target.repeat_rows().await;
    }
    if reads_all {
        target.remove(|flaw| matches!(flaw, Flaw::LacksRecords | Flaw::NewTopic));
    } else if has_state || skips {
        target.update(ResultUpdate::Add(Flaw::LacksRecords));
    }
    Ok(target.updates)
}

/// The update for the deletion of a processor, if it is the last stage of a query.
pub(crate) fn end_update(image: &Image, name: &ProcessorName) -> Option<(TopicName, ResultUpdate)> {
    let query = image.query_of(name).filter(|query| query.name() == name)?;
    let (_, last) = stored_stages(image, name).pop()?;
    let sources = query.topics.iter().filter_map(|source| Some(image.topics.get(source)?.id));
    Some((last.sink.clone(), ResultUpdate::QueryEnded(sources.collect())))
}

/// The commands that store these updates.
pub(crate) fn update_commands(updates: &[(TopicName, ResultUpdate)]) -> Vec<Command> {
    updates.iter().cloned().map(|(topic, update)| Command::MarkResult { topic, update }).collect()
}

/// What the author of a change must know about the result of the query with this last stage, when the updates are
/// stored.
pub fn flaw_warnings(image: &Image, last: &ProcessorSpec, updates: &[(TopicName, ResultUpdate)]) -> Vec<Warning> {
    let Some(QuerySpec { writes: name, .. }) = &last.sql.query else { return Vec::new() };
    let mut flaws: BTreeSet<&Flaw> = image.flaws_of(&last.sink).collect_tree();
    let mut of_dependants = None;
    for (topic, update) in updates {
        match update {
            ResultUpdate::Add(flaw) if *topic != last.sink => {
                let effect = format!("a result that is made from {name} {}", flaw.effect());
                of_dependants = Some(Warning::new(flaw.code(), format!("{effect}: {}", flaw.advice(name))));
            }
            ResultUpdate::Add(flaw) => _ = flaws.insert(flaw),
            ResultUpdate::Remove(flaw) => _ = flaws.remove(flaw),
            ResultUpdate::AcceptMixed => flaws.retain(|flaw| !flaw.is_mixture()),
            _ => (),
        }
    }
    let own = flaws.into_iter().map(|flaw| {
        let advised = if *flaw == Flaw::CountedTwice { &last.sink } else { name };
        Warning::new(flaw.code(), flaw.advice(advised)).about(name, format!("{name} {}", flaw.effect()))
    });
    own.chain(of_dependants).collect()
}

impl<'a> Target<'a> {
    /// Returns `None` if the processor belongs to no query, or is a materialized view, which recomputes all its rows.
    async fn new(engine: &'a EngineHandle, image: &'a Image, last: &'a ProcessorSpec) -> Option<Self> {
        let query = last.sql.query.as_ref()?;
        if last.view().is_some() {
            return None;
        }
        Some(Self {
            engine,
            image,
            query,
            topic: &last.sink,
            is_table: stored_declaration(image, &query.writes).is_some_and(|declared| declared.is_table()),
            has_rows: contents(engine, image, std::slice::from_ref(&last.sink)).await.has_records,
            updates: ResultUpdates::new(),
        })
    }

    async fn create(&mut self, stages: &Stages) {
        let Self { engine, image, query, topic, .. } = *self;
        self.forget_removed_rows();
        if !shortened_streams(engine, image, stages).await.is_empty() {
            self.update(ResultUpdate::Add(Flaw::LacksRecords));
        }
        let ended = image.results.get(topic).map(|result| &result.ended_sources);
        let is_own = query.name().as_str() == query.writes.as_str();
        // Without `ended_sources`, only the epoch shows that a query of this name was deleted.
        let had_query =
            ended.map_or(is_own && self.has_rows && image.reset_epoch(query.name()) > 0, |ended| !ended.is_empty());
        if !had_query {
            return;
        }
        let repeats = stages.iter().any(|(_, spec)| {
            let streams = spec
                .sources
                .iter()
                .filter(|source| source.start != StartPosition::Latest && !is_table(spec, &source.topic));
            let mut topics = streams.filter_map(|stream| image.topics.get(&stream.topic));
            topics.any(|topic| ended.is_none_or(|ended| ended.contains(&topic.id)))
        });
        if self.is_table && self.has_rows {
            self.update(ResultUpdate::Add(Flaw::OldKeys));
            if contents(engine, image, &query.topics).await.has_lost_records {
                self.update(ResultUpdate::Add(Flaw::LacksRecords));
            }
        } else if repeats && !self.is_table {
            self.repeat_rows().await;
        } else if is_own && self.has_rows {
            self.update(ResultUpdate::Add(Flaw::MixedDefinitions));
        }
    }

    /// Notes where the query begins in the sources that no query of the result has read.
    async fn note_new_sources(&mut self) {
        let Self { engine, image, query, topic, .. } = *self;
        let ended = image.results.get(topic).map(|result| &result.ended_sources);
        let mut sources = query.topics.clone();
        sources.retain(|source| {
            let mut writers = image.writers_of(topic).filter_map(|writer| image.query_of(writer));
            let has_ended =
                image.topics.get(source).zip(ended).is_some_and(|(source, ended)| ended.contains(&source.id));
            !has_ended && !writers.any(|writer| writer.topics.contains(source))
        });
        if !sources.is_empty() {
            self.update(ResultUpdate::Began(source_starts(engine, &sources).await));
        }
    }

    /// Handles a replacement whose text gives other rows. `old` is the last stage of the earlier query.
    async fn replace(&mut self, old: &ProcessorSpec, declared: Option<&Declaration>) {
        let Self { engine, image, query, .. } = *self;
        let added =
            declared.zip(stored_declaration(image, &query.writes)).and_then(|(new, old)| new.column_missing_in(&old));
        let is_same_text = old.sql.query.as_ref().is_some_and(|old| have_same_body(&old.statement, &query.statement));
        // Only the planner is newer. A fault of the older one has its own warning.
        if is_same_text && added.is_none() && !image.is_outdated(query.name()) {
            return;
        }
        let is_at_start = self.is_at_start().await;
        let sources = old.sql.query.as_ref().map_or(&query.topics, |old| &old.topics);
        // An empty result can be wrong too: the earlier definition may have dropped records that the new one keeps.
        let has_read = !is_at_start && contents(engine, image, sources).await.has_records;
        if old.sink != *self.topic {
            if has_read {
                self.update(ResultUpdate::Add(Flaw::LacksRecords));
            }
            return;
        }
        if self.is_table && is_at_start {
            if self.has_rows {
                self.remove(Flaw::is_mixture);
                self.update(ResultUpdate::Add(Flaw::OldKeys));
            }
            return;
        }
        if self.has_rows || has_read {
            self.update(ResultUpdate::Add(Flaw::MixedDefinitions));
        }
        if self.has_rows
            && let Some(column) = added
        {
            self.update(ResultUpdate::Add(Flaw::MissingColumn(column)));
        }
    }

    /// Whether the query was reset to the start of its sources, or has an empty state, and has been paused since.
    async fn is_at_start(&self) -> bool {
        let image = self.image;
        let Some(first) = image.stages(self.query.name()).first().and_then(|first| Definition::find(image, first))
        else {
            return false;
        };
        if let Some(state) = &first.state {
            return state.is_empty;
        }
        if !first.image.paused {
            return false;
        }
        let Ok(committed) = self.engine.positions(&GroupName::of_processor(&first.name)).await else { return false };
        committed.keys().all(|at| {
            let position = Position::find(&committed, &first, at.topic, at.partition);
            position.is_none_or(|position| {
                position.next <= image.first_offset(at.topic, at.partition).max(image.row_start(at.topic, at.partition))
            })
        })
    }

    /// The stream gets rows a second time. If it has lost the first ones, the results that are made from it still have
    /// them.
    async fn repeat_rows(&mut self) {
        let Self { engine, image, topic, .. } = *self;
        if self.has_rows {
            return self.update(ResultUpdate::Add(Flaw::DoubledRows));
        }
        if !contents(engine, image, std::slice::from_ref(topic)).await.has_lost_records {
            return;
        }
        for (name, reader) in &image.processors {
            let reads = reader
                .spec
                .sql
                .query
                .as_ref()
                .is_some_and(|query| query.name() == name && query.topics.contains(topic));
            if reads && contents(engine, image, std::slice::from_ref(&reader.spec.sink)).await.has_records {
                self.updates.push((reader.spec.sink.clone(), ResultUpdate::Add(Flaw::DoubledRows)));
            }
        }
    }

    /// Marks the result if a stage will read records that a redrive has stored again. Without `starts`, it reads all of
    /// the source.
    async fn read_repeats(&mut self, spec: &ProcessorSpec, source: &TopicName, starts: Option<&[ProcessorTask]>) {
        if reads_both_copies(self.engine, self.image, spec, source, starts.unwrap_or_default()).await {
            self.update(ResultUpdate::Add(Flaw::CountedTwice));
        }
    }

    /// A query that begins again in an emptied topic has no flaws of earlier rows.
    fn forget_removed_rows(&mut self) {
        if !self.has_rows {
            self.remove(|_| true);
        }
    }

    fn remove(&mut self, is_mended: fn(&Flaw) -> bool) {
        for flaw in self.image.flaws_of(self.topic).filter(|flaw| is_mended(flaw)) {
            self.update(ResultUpdate::Remove(flaw.clone()));
        }
    }

    fn update(&mut self, update: ResultUpdate) {
        self.updates.push((self.topic.clone(), update));
    }
}

/// Whether a stage that begins at `starts`, or else at the log start, counts both a record and its redriven copy.
pub(crate) async fn reads_both_copies(
    engine: &EngineHandle,
    image: &Image,
    spec: &ProcessorSpec,
    source: &TopicName,
    starts: &[ProcessorTask],
) -> bool {
    if image.repeated_ends(source).is_empty() || spec.reads_as_table(source) {
        return false;
    }
    let Some(topic) = engine.topic(source) else { return false };
    // An old log start only gives a needless flaw.
    _ = refresh_marks(topic.state_full().partitions()).await;
    has_both_copies(image, &topic, starts)
}
