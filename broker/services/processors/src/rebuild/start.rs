//! Checks the changes of a rebuild, and stores it with its hidden topics and its shadows in one command.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use levada_engine::PreparedSchemas;
use levada_metadata::{
    Command, Flaw, Image, NewShadow, ProcessorImage, ProcessorSpec, Rebuild, RebuildChange, RebuildPhase,
    RebuiltResult, RebuiltStage, ResetImage, ResultUpdate, SourcePosition, SourceStart, StateLayout, TopicImage,
};
use levada_model::limits::JSON_INTEGER_MAX;
use levada_model::{CollectTree, GroupName, Offset, Operation, Principal, ProcessorName, Resource, TopicId, TopicName};
use levada_sql::plan::Declaration;
use levada_threads::random_id;
use tokio::time::timeout;

use super::effects::{Confirmations, ID_PREFIX, RebuildEffect, ResultCheck};
use crate::catalog::{CatalogEntry, declared_by, stored_declaration};
use crate::changes::check::{check, check_upgrade};
use crate::changes::commands::{check_processor_share, delete_command};
use crate::changes::flaws::{end_update, reads_both_copies, update_commands};
use crate::changes::generations::new_layout;
use crate::changes::rebuild_guard::check_rebuilds;
use crate::changes::sources::source_starts;
use crate::changes::statements::{StatementChange, create_command};
use crate::document::{SourceUse, use_of};
use crate::error::ProcessorError;
use crate::registry::processors::Processors;

/// The settings that a hidden topic does not take from its result. It keeps all its records, and only on the disks.
const UNCOPIED_SETTINGS: [&str; 4] = ["retention.", "local.retention.", "remote.", "iceberg."];
/// How long a rebuild waits for a materialized view that is writing all its rows again.
const REWRITE_WAIT_MAX: Duration = Duration::from_secs(30);

impl Processors {
    /// Checks the permissions, and returns what the rebuild would do. It changes nothing.
    pub(crate) async fn assess_rebuild(
        &self,
        who: &Principal,
        known: &Image,
        changes: &[StatementChange],
        earlier_updates: &[(TopicName, ResultUpdate)],
    ) -> Result<Vec<RebuildEffect>, ProcessorError> {
        let specs = specs_of(changes);
        let rebuild = new_rebuild(who, known, changes, &Confirmations::default());
        changes.iter().try_for_each(|change| self.authorize_statement(who, known, change))?;
        let results = rebuild.results.iter();
        let checks: Vec<_> = results
            .map(|result| ResultCheck { engine: &self.engine, image: known, rebuild: &rebuild, specs: &specs, result })
            .collect();
        let mut rewritten = rewritten_views(known, earlier_updates);
        let mut effects = Vec::new();
        for check in &checks {
            let effect = check.effect(who).await?;
            rewritten.extend(rewritten_views(known, &effect.updates));
            if effect.repeats && !effect.is_table {
                self.engine.access().authorize(who, Operation::Delete, Resource::Topic(&effect.topic))?;
            }
            effects.push(effect);
        }
        // A join can come before the table whose rebuild rewrites its view, so this needs the updates of all results.
        for (check, effect) in checks.iter().zip(&mut effects) {
            effect.losses = check.reported_losses(&rewritten).await?;
        }
        Ok(effects)
    }

    /// Returns the effects; none if the changes must be planned again.
    pub(crate) async fn start_rebuild(
        self: &Arc<Self>,
        who: &Principal,
        known: &Image,
        changes: &[StatementChange],
        confirmed: &Confirmations,
    ) -> Result<Option<Vec<RebuildEffect>>, ProcessorError> {
        let effects = self.assess_rebuild(who, known, changes, &[]).await?;
        if self.wait_for_rewrites(known, changes).await? {
            return Ok(None);
        }
        confirmed.check(&effects)?;
        let mut rebuild = new_rebuild(who, known, changes, confirmed);
        check_room(known, who, &rebuild, self.processors_max)?;
        let new_topics: Vec<_> = changes.iter().filter_map(|change| change.topic.clone()).collect();
        let new_names: Vec<_> = new_topics.iter().map(|topic| topic.name.clone()).collect();
        let specs = specs_of(changes);
        let mut modules = Vec::new();
        for spec in &specs {
            modules.extend(check(&self.engine, who, spec, &new_names).await?);
        }

        let mut commands: Vec<_> = new_topics.into_iter().map(create_command).collect();
        commands.extend(new_names.iter().filter_map(|name| known.update_for_new_topic(name)));
        commands.extend(changes.iter().flat_map(|change| &change.schemas).flat_map(PreparedSchemas::commands).cloned());
        let mut after = known.clone();
        commands.iter().try_for_each(|command| self.imagine(who, &mut after, command))?;
        for result in &rebuild.results {
            let Some(topic) = after.topics.get(&result.topic) else { return Ok(None) };
            let create = create_hidden(result, topic, &specs);
            self.imagine(who, &mut after, &create)?;
            commands.push(create);
        }
        let mut updates = ended_queries(known, &rebuild);
        for (result, effect) in rebuild.results.iter_mut().zip(&effects) {
            let stored = if result.is_table { &mut result.dependent_updates } else { &mut updates };
            stored.extend_from_slice(&effect.updates);
        }
        updates.extend(changes.iter().flat_map(|change| change.result_updates.clone()));
        for result in &rebuild.results {
            let check = ResultCheck { engine: &self.engine, image: &after, rebuild: &rebuild, specs: &specs, result };
            updates.extend(check.start_updates().await.into_iter().map(|update| (result.topic.clone(), update)));
        }
        updates.extend(look_up_updates(known, &rebuild));
        rebuild.declarations.extend(update_commands(&updates));
        let rebuild = Arc::new(rebuild);
        let shadows = self.new_shadows(who, known, after, &rebuild, specs).await?;
        let change = RebuildChange::Begin { rebuild: rebuild.clone(), shadows };
        commands.push(Command::Rebuild { id: rebuild.id.clone(), change });

        let fits = &|image: &Image| {
            changes.iter().all(|change| change.fits(known, image))
                && Arc::ptr_eq(&known.registry, &image.registry)
                && users_of_results(known, &rebuild) == users_of_results(image, &rebuild)
                && check_room(image, who, &rebuild, self.processors_max).is_ok()
                && self.engine.are_modules_active(&modules)
        };
        Ok(self.propose_if(who, Command::All(commands), None, fits).await?.map(|_| effects))
    }

    /// Waits until the replaced views among the sources have their new rows, where the shadows must begin. Returns
    /// whether there was such a view.
    async fn wait_for_rewrites(&self, known: &Image, changes: &[StatementChange]) -> Result<bool, ProcessorError> {
        let stages = changes.iter().flat_map(|change| &change.stages);
        let mut sources = stages.flat_map(|(_, spec)| &spec.sources).map(|source| &source.topic);
        let Some(view) = sources.find(|topic| known.awaits_rewrite(topic)) else { return Ok(false) };
        let rewritten =
            timeout(REWRITE_WAIT_MAX, self.engine.wait_for_image(|image| !image.awaits_rewrite(view))).await;
        if self.engine.is_closing() {
            return Err(ProcessorError::Closing);
        }
        rewritten.map(|()| true).map_err(|_| {
            ProcessorError::Rebuild(format!(
                "the materialized view {view} has not written the rows of its new definition yet: check it with SHOW QUERIES, and \
                 try again"
            ))
        })
    }

    /// Puts the new queries into `after` as a new broker would, which finds cycles and gives each stage its layout.
    async fn new_shadows(
        &self,
        who: &Principal,
        known: &Image,
        mut after: Image,
        rebuild: &Rebuild,
        specs: Vec<Arc<ProcessorSpec>>,
    ) -> Result<Vec<NewShadow>, ProcessorError> {
        for name in
            rebuild.processors().filter(|name| known.processors.contains_key(*name) || known.query_of(name).is_some())
        {
            self.imagine(who, &mut after, &delete_command(known, name.clone(), false))?;
        }
        rebuild.declarations.iter().try_for_each(|command| self.imagine(who, &mut after, command))?;
        let mut shadows = Vec::new();
        for (RebuiltStage { name, .. }, spec) in rebuild.stages.iter().zip(specs) {
            check_upgrade(known, &spec)?;
            let last = known.processors.get(spec.sql.query.as_ref().map_or(name, |query| query.name()));
            let owner = last.map_or_else(|| who.without_login(), |old| old.owner.clone());
            let mut positions = self.first_positions(&owner, &spec).await?;
            for source in &spec.sources {
                redirect_positions(&mut positions, &after, rebuild, &source.topic);
            }
            let layout =
                spec.has_state().then(|| shadow_layout(&after, rebuild, &spec, positions.clone())).transpose()?;
            let put = Command::PutProcessor {
                name: name.clone(),
                owner: owner.clone(),
                spec: spec.clone(),
                layout: layout.clone(),
                processors_max: self.limit_in_command(),
            };
            self.imagine(who, &mut after, &put)?;
            let version = known.processors.get(name).map_or(1, |old| old.version + 1);
            shadows.push(NewShadow {
                processor: ProcessorImage { owner, version, paused: false, paused_by_restore: false, spec },
                reset: ResetImage { epoch: self.next_reset_epoch(known, name).await?, positions },
                layout,
            });
        }
        Ok(shadows)
    }

    fn imagine(&self, who: &Principal, image: &mut Image, command: &Command) -> Result<(), ProcessorError> {
        check_rebuilds(image, command)?;
        image.apply(command).map(drop).map_err(|refusal| self.refused(who, refusal, None))
    }
}

impl ResultCheck<'_> {
    /// Notes where the new queries of the result begin. The image must have the new topics.
    async fn start_updates(self) -> Vec<ResultUpdate> {
        let sources = self.writers().into_iter().flat_map(|spec| &spec.sources).map(|source| source.topic.clone());
        let (rebuilt, others): (Vec<_>, Vec<_>) =
            sources.filter(|topic| !topic.is_internal()).partition(|topic| self.rebuild.result(topic).is_some());
        let mut starts = source_starts(self.engine, &others).await;
        for name in rebuilt {
            let start = SourceStart { topic: self.image.topics[&name].id, offsets: Vec::new() };
            starts.insert(name, start);
        }
        let mut updates = vec![ResultUpdate::Began(starts)];
        updates.extend(self.repeats_update(&others).await);
        updates
    }

    /// A result that counts redriven records twice keeps that flaw in a rebuild, unless the first copies are gone. A
    /// source that it has not read before can add the flaw. `sources` lacks those that are rebuilt too.
    async fn repeats_update(self, sources: &[TopicName]) -> Option<ResultUpdate> {
        let old = self.image.results.get(&self.result.topic);
        let is_marked = old.is_some_and(|old| old.has_redriven || old.flaws.contains(&Flaw::CountedTwice));
        for source in sources {
            let was_read = self.old_stages().iter().any(|stage| stage.source(source).is_some());
            for spec in self.writers() {
                if (is_marked || !was_read)
                    && spec.source(source).is_some()
                    && reads_both_copies(self.engine, self.image, spec, source, &[]).await
                {
                    return Some(ResultUpdate::Add(Flaw::CountedTwice));
                }
            }
        }
        is_marked.then_some(ResultUpdate::Remove(Flaw::CountedTwice))
    }
}

fn specs_of(changes: &[StatementChange]) -> Vec<Arc<ProcessorSpec>> {
    changes.iter().flat_map(|change| &change.stages).map(|(_, spec)| spec.clone()).collect()
}

fn new_rebuild(who: &Principal, known: &Image, changes: &[StatementChange], confirmed: &Confirmations) -> Rebuild {
    let id = format!("{ID_PREFIX}{}", random_id().simple());
    let mut rebuild = Rebuild {
        id: ProcessorName::new(&id).expect("it is a valid name"),
        owner: who.without_login(),
        stages: Vec::new(),
        results: Vec::new(),
        deleted: Vec::new(),
        declarations: changes.iter().filter_map(|change| change.declaration.clone()).collect(),
        phase: RebuildPhase::Building,
        percent: 0,
        message: None,
    };
    let mut deleted: BTreeSet<_> = changes.iter().flat_map(|change| &change.deleted).cloned().collect_tree();
    for (index, (name, spec)) in changes.iter().flat_map(|change| &change.stages).enumerate() {
        let shadow = ProcessorName::new(&format!("{id}.{index}")).expect("it is a valid name");
        deleted.extend(known.stages(name));
        // The sink of an earlier stage is no result.
        for topic in spec.sinks().filter(|topic| !StateLayout::is_rows(topic)) {
            if rebuild.result(topic).is_some() {
                continue;
            }
            let suffix = if *topic == spec.sink { String::new() } else { format!("-{}", rebuild.results.len()) };
            let hidden = format!("{}.result{suffix}", GroupName::of_processor(&shadow));
            let (name, is_table) = match &spec.sql.query {
                Some(query) => (&query.writes, will_be_table(known, &rebuild, &query.writes)),
                None => (topic, is_table_topic(known, topic)),
            };
            rebuild.results.push(RebuiltResult {
                name: name.clone(),
                topic: topic.clone(),
                hidden: TopicName::new(&hidden).expect("it is a valid name"),
                is_table,
                may_lose_rows: confirmed.losses.contains(name.as_str()),
                loses_rows: false,
                may_have_errors: confirmed.errors.contains(name.as_str()),
                dependent_updates: Vec::new(),
            });
        }
        rebuild.stages.push(RebuiltStage { name: name.clone(), shadow });
    }
    rebuild.deleted = deleted.into_iter().filter(|old| rebuild.stages.iter().all(|new| new.name != *old)).collect();
    rebuild
}

/// The updates for the results whose query the rebuild ends, and that it does not compute.
fn ended_queries(known: &Image, rebuild: &Rebuild) -> Vec<(TopicName, ResultUpdate)> {
    let ended = rebuild.processors().filter_map(|name| end_update(known, name));
    ended.filter(|(topic, _)| rebuild.result(topic).is_none()).collect()
}

/// A rebuilt result loses [`Flaw::MirrorLookUps`], if all tasks wait for mirrors.
fn look_up_updates(known: &Image, rebuild: &Rebuild) -> Vec<(TopicName, ResultUpdate)> {
    let topics = rebuild.results.iter().map(|result| &result.topic);
    let fixed = topics
        .filter(|topic| known.nodes.is_upgraded() && known.flaws_of(topic).any(|flaw| *flaw == Flaw::MirrorLookUps));
    fixed.map(|topic| (topic.clone(), ResultUpdate::Remove(Flaw::MirrorLookUps))).collect()
}

/// Whether the records of a topic replace each other: SQL declares a table on it, or it has no declaration and is
/// compacted.
pub fn is_table_topic(image: &Image, topic: &TopicName) -> bool {
    // The first test saves parsing most declarations.
    let texts = image.declarations.values().filter(|text| text.contains(topic.as_str()));
    let declarations = texts.filter_map(|text| CatalogEntry::parse(text).into_declaration());
    let own: Vec<_> = declarations.filter(|declaration| declaration.topic == topic.as_str()).collect();
    let is_compacted = image.topics.get(topic).is_some_and(|topic| topic.is_compacted());
    own.iter().any(Declaration::is_table) || (own.is_empty() && is_compacted)
}

/// The declaration that a rebuild stores at its end, if it has one of this name.
pub(super) fn new_declaration(rebuild: &Rebuild, result: &TopicName) -> Option<Declaration> {
    rebuild.declarations.iter().find_map(|command| match command {
        Command::Declare { name, .. } if name == result => declared_by(command),
        _ => None,
    })
}

fn will_be_table(known: &Image, rebuild: &Rebuild, result: &TopicName) -> bool {
    let declaration = new_declaration(rebuild, result).or_else(|| stored_declaration(known, result));
    declaration.is_some_and(|declaration| declaration.is_table())
}

/// Shadows count as processors.
fn check_room(image: &Image, who: &Principal, rebuild: &Rebuild, limit: usize) -> Result<(), ProcessorError> {
    if image.processors.len() + rebuild.stages.len() > limit {
        return Err(ProcessorError::TooMany { limit });
    }
    let shadows: Vec<_> = rebuild.shadows().collect();
    Ok(check_processor_share(image, who, &shadows, &[], limit)?)
}

fn users_of_results<'a>(image: &'a Image, rebuild: &Rebuild) -> Vec<&'a ProcessorName> {
    let users = image.processors.iter().filter(|(_, processor)| {
        rebuild
            .results
            .iter()
            .any(|result| processor.spec.has_sink(&result.topic) || processor.spec.source(&result.topic).is_some())
    });
    users.map(|(name, _)| name).collect()
}

/// The hidden topic partitions, validates and encodes records as the result does, so the publisher can just copy them.
fn create_hidden(result: &RebuiltResult, topic: &TopicImage, specs: &[Arc<ProcessorSpec>]) -> Command {
    let mut config = topic.config.clone();
    config.retain(|name, _| !UNCOPIED_SETTINGS.iter().any(|start| name.starts_with(start)));
    config.insert("retention.ms".to_owned(), (-1).into());
    let mut readers = specs.iter().filter(|spec| spec.source(&result.topic).is_some());
    if !result.is_table || readers.any(|spec| use_of(spec, &result.topic) != SourceUse::CurrentRows) {
        // Compaction would remove records that a shadow or the publisher has yet to read.
        config.remove("max.compaction.lag.ms");
        config.insert("min.compaction.lag.ms".to_owned(), JSON_INTEGER_MAX.into());
    }
    Command::CreateTopic {
        name: result.hidden.clone(),
        id: TopicId(random_id()),
        partitions: topic.active_count(),
        config,
        follows_confluent: topic.follows_confluent,
        assignments: Vec::new(),
    }
}

/// Lets a shadow begin at the start of a hidden topic, and of a source that does not exist yet.
fn redirect_positions(positions: &mut Vec<SourcePosition>, image: &Image, rebuild: &Rebuild, source: &TopicName) {
    let Some(mut topic) = image.topics.get(source) else { return };
    if let Some(result) = rebuild.result(source) {
        positions.retain(|at| at.topic != topic.id);
        topic = &image.topics[&result.hidden];
    }
    if !StateLayout::is_rows(source) && positions.iter().all(|at| at.topic != topic.id) {
        let partitions = topic.rows().map(|(partition, _)| partition);
        positions.extend(partitions.map(|partition| SourcePosition {
            topic: topic.id,
            partition,
            next: Offset(0),
            leader_epoch: None,
        }));
    }
}

fn shadow_layout(
    image: &Image,
    rebuild: &Rebuild,
    spec: &ProcessorSpec,
    positions: Vec<SourcePosition>,
) -> Result<StateLayout, ProcessorError> {
    let mut layout = new_layout(image, spec, positions)?;
    // A merge of windows orders values by their offsets, and only those of repartitioned records continue after the
    // rebuild.
    let has_windows = spec.operator.as_ref().is_some_and(|operator| operator.window.is_some());
    if has_windows && rebuild.result(&spec.sources[0].topic).is_some() {
        layout.groups.get_or_insert_with(|| TopicId(random_id()));
    }
    Ok(layout)
}

/// The materialized views whose history these updates end. A view that already has to write all its rows again is not
/// among them: it loses its history anyway, and an assessment must not depend on how far it has got.
fn rewritten_views(image: &Image, updates: &[(TopicName, ResultUpdate)]) -> BTreeSet<TopicName> {
    let rewrites =
        updates.iter().filter(|(topic, update)| *update == ResultUpdate::Rewrite && !image.awaits_rewrite(topic));
    rewrites.map(|(topic, _)| topic.clone()).collect_tree()
}
