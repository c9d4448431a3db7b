//! What one statement of SQL changes: its topic, its schemas, its declaration and its processors, in one command to the
//! metadata. Not here: what a statement means, and the permissions for its name (`levada_queries`).

use std::collections::BTreeSet;
use std::sync::Arc;

use levada_engine::{CreateTopic, PreparedSchemas};
use levada_metadata::{Command, Image, ProcessorSpec, QuerySpec, ResultUpdate, StateLayout};
use levada_model::{CollectTree, Operation, Principal, ProcessorName, Resource, ShareUsed, TopicId, TopicName};
use levada_threads::random_id;

use super::check::check;
use super::commands::{all_followed, check_processor_share, complete, delete_command, finish_deletion, is_unchanged};
use super::flaws::update_commands;
use super::generations::state_conflict;
use crate::definition::Definition;
use crate::document::permissions::authorize_put;
use crate::error::ProcessorError;
use crate::registry::processors::Processors;

#[derive(Clone, Default)]
pub struct StatementChange {
    /// A topic to create. The caller has checked it, and the permission for it.
    pub topic: Option<CreateTopic>,
    /// [`Command::Declare`], [`Command::DeclareFunction`] or [`Command::ChangeProject`]. The caller has checked the
    /// permission for it.
    pub declaration: Option<Command>,
    /// The schemas to register. The caller has checked them, and the permissions for them.
    pub schemas: Option<PreparedSchemas>,
    /// The stages of a query that is created or replaced, in order.
    pub stages: Vec<(ProcessorName, Arc<ProcessorSpec>)>,
    /// The processors to delete, with their states.
    pub deleted: Vec<ProcessorName>,
    /// What the change does to the results in these topics.
    pub result_updates: Vec<(TopicName, ResultUpdate)>,
    /// A topic that the caller deletes afterwards.
    pub deleted_topic: Option<TopicName>,
    /// The names that its plan has looked up, in lower case. A change of any other name does not hold it back, because
    /// one principal could otherwise make the statements of all others start again for ever.
    pub used_names: BTreeSet<String>,
}

impl Processors {
    pub(crate) async fn apply_statement(
        self: &Arc<Self>,
        who: &Principal,
        known: Arc<Image>,
        change: StatementChange,
    ) -> Result<bool, ProcessorError> {
        self.authorize_statement(who, &known, &change)?;
        change.check_share(&known, who, self.processors_max)?;
        let new_topic = change.topic.as_ref().map(|topic| topic.name.clone());
        let mut checked = Vec::new();
        for (_, spec) in &change.stages {
            checked.extend(check(&self.engine, who, spec, new_topic.as_slice()).await?);
        }
        let this = self.clone();
        let who = who.clone();
        complete(async move {
            let mut locks = Vec::new();
            for query in change.queries(&known) {
                locks.push(this.lock_changes(query).await);
            }
            this.follow_image();
            let command = Command::All(this.statement_commands(&who, &known, &change).await?);
            let last = change.stages.last().map(|(_, spec)| &**spec);
            let fits = &|image: &Image| {
                change.fits(&known, image)
                    && change.schemas.as_ref().is_none_or(|schemas| schemas.holds(image))
                    && change.check_share(image, &who, this.processors_max).is_ok()
                    && this.engine.are_modules_active(&checked)
            };
            let Some(applied) = this.propose_if(&who, command, last, fits).await? else { return Ok(false) };
            let stages = this.notify_stages(&known, change.stages.iter().map(|(name, _)| name.clone()).collect(), true);
            drop(locks);
            let this = all_followed(this, stages).await?;
            for (name, _) in &change.stages {
                let [before, after] = [&known, &applied.image].map(|image| Definition::find(image, name));
                this.fence_removed(before, after.as_ref()).await?;
            }
            finish_deletion(this, &known, &change.deleted, false).await.map(|()| true)
        })
        .await
    }

    pub(crate) fn authorize_statement(
        &self,
        who: &Principal,
        known: &Image,
        change: &StatementChange,
    ) -> Result<(), ProcessorError> {
        for (name, spec) in &change.stages {
            authorize_put(&self.engine, who, (name, known.processors.get(name).map(|old| &**old)), spec)?;
        }
        for name in &change.deleted {
            self.engine.access().authorize(who, Operation::Delete, Resource::Processor(name))?;
        }
        Ok(())
    }

    async fn statement_commands(
        self: &Arc<Self>,
        who: &Principal,
        known: &Image,
        change: &StatementChange,
    ) -> Result<Vec<Command>, ProcessorError> {
        let create = change.topic.clone().map(create_command);
        let mut commands: Vec<_> = create.into_iter().chain(change.declaration.clone()).collect();
        commands.extend(change.schemas.iter().flat_map(PreparedSchemas::commands).cloned());
        commands.extend(change.deleted.iter().map(|name| delete_command(known, name.clone(), false)));
        commands.extend(change.topic.iter().filter_map(|topic| known.update_for_new_topic(&topic.name)));
        commands.extend(update_commands(&change.result_updates));
        let Some((query, _)) = change.stages.last() else { return Ok(commands) };
        change.check_states(known)?;
        let is_paused = known.processors.get(query).is_some_and(|old| old.paused);
        for (name, spec) in &change.stages {
            commands.push(self.put_command(known, &who.without_login(), name, spec).await?);
            if is_paused && !known.processors.contains_key(name) {
                commands.push(Command::PauseProcessor { name: name.clone(), paused: true });
            }
        }
        Ok(commands)
    }
}

impl StatementChange {
    /// Checks that the new documents discard no state, nor the rows that a stage has written for the next one.
    ///
    /// # Errors
    /// [`ProcessorError::StateConflict`].
    pub fn check_states(&self, known: &Image) -> Result<(), ProcessorError> {
        let Some((query, _)) = self.stages.last() else { return Ok(()) };
        let discarded = self.deleted.iter().filter_map(|name| known.states.get(name)).filter(|state| !state.is_empty);
        let discarded = discarded.filter_map(|state| Some(state.spec.operator.as_ref()?.kind.field().to_owned()));
        let changed = self
            .stages
            .iter()
            .filter_map(|(name, spec)| known.states.get(name).filter(|state| !state.is_empty)?.conflict(spec));
        discarded
            .chain(changed)
            .next()
            .map_or(Ok(()), |field| Err(state_conflict(field, known.processors.contains_key(query))))
    }

    /// The names of the queries that it changes, in the order in which they are locked.
    fn queries<'a>(&'a self, known: &'a Image) -> BTreeSet<&'a ProcessorName> {
        let deleted = self.deleted.iter().filter_map(|name| known.query_of(name)).map(QuerySpec::name);
        deleted.chain(self.stages.last().map(|(name, _)| name)).collect_tree()
    }

    fn check_share(&self, image: &Image, who: &Principal, limit: usize) -> Result<(), ShareUsed> {
        let names: Vec<_> = self.stages.iter().map(|(name, _)| name).collect();
        check_processor_share(image, who, &names, &self.deleted, limit)
    }

    /// Whether the statement would make the same change in `now` as in `known`, apart from its schemas.
    pub(crate) fn fits(&self, known: &Image, now: &Image) -> bool {
        let mut processors = self.stages.iter().map(|(name, _)| name).chain(&self.deleted);
        let sources = self.stages.iter().flat_map(|(_, spec)| &spec.sources).map(|source| &source.topic);
        let sinks = self.stages.iter().map(|(_, spec)| &spec.sink).chain(self.topic.iter().map(|topic| &topic.name));
        let mut topics = sources.chain(sinks).filter(|topic| !StateLayout::is_rows(topic));
        // The limits of their numbers were checked with `known`.
        let has_room = match &self.declaration {
            Some(Command::Declare { name, .. }) if !known.declarations.contains_key(name) => {
                now.declarations.len() <= known.declarations.len()
            }
            Some(Command::DeclareFunction { name, .. }) if !known.functions.contains_key(name) => {
                now.functions.len() <= known.functions.len()
            }
            _ => true,
        };
        has_room
            && self
                .accepted_topics()
                .all(|topic| known.results.get(topic).map(Arc::as_ptr) == now.results.get(topic).map(Arc::as_ptr))
            && self.declarations_in(known).eq(self.declarations_in(now))
            && self.queries_in(known).eq(self.queries_in(now))
            && processors.all(|name| is_unchanged(known, now, name))
            && topics
                .all(|name| known.topics.get(name).map(|topic| topic.id) == now.topics.get(name).map(|topic| topic.id))
    }

    /// The topics whose flaws it accepts. A flaw that arises meanwhile is a new occurrence.
    fn accepted_topics(&self) -> impl Iterator<Item = &TopicName> {
        let acceptances = self.result_updates.iter().filter_map(|(topic, update)| match update {
            ResultUpdate::Accept(accepted) => Some((topic, accepted)),
            _ => None,
        });
        acceptances.flat_map(|(topic, accepted)| accepted.of_topics.iter().map(|(source, _)| source).chain([topic]))
    }

    /// Whether the change declares or drops this name, ignoring case.
    fn declares(&self, name: &str) -> bool {
        match &self.declaration {
            Some(Command::Declare { name: own, .. }) => own.as_str().eq_ignore_ascii_case(name),
            Some(Command::DeclareFunction { name: own, .. }) => own.as_str().eq_ignore_ascii_case(name),
            _ => false,
        }
    }

    fn uses(&self, name: &str) -> bool {
        self.declares(name) || self.used_names.contains(&name.to_lowercase())
    }

    /// The streams, tables, views and functions that concern it.
    fn declarations_in<'a>(&'a self, image: &'a Image) -> impl Iterator<Item = (&'a str, &'a Arc<String>)> {
        let sources = image.declarations.iter().map(|(name, text)| (name.as_str(), text));
        let functions = image.functions.iter().map(|(name, text)| (name.as_str(), text));
        sources.chain(functions).filter(|(name, _)| self.uses(name))
    }

    /// The queries that write a name that it uses, or that read what it changes.
    fn queries_in<'a>(&'a self, image: &'a Image) -> impl Iterator<Item = &'a QuerySpec> {
        let all = image.processors.values().filter_map(|processor| processor.spec.sql.query.as_ref());
        all.filter(|query| {
            self.uses(query.writes.as_str())
                || query.reads.iter().any(|name| self.declares(name.as_str()))
                || self.deleted_topic.as_ref().is_some_and(|topic| query.topics.contains(topic))
        })
    }
}

/// The command that creates a topic with a new id, on the nodes that the metadata choose.
pub fn create_command(CreateTopic { name, partitions, config }: CreateTopic) -> Command {
    Command::CreateTopic {
        name,
        id: TopicId(random_id()),
        partitions,
        config,
        follows_confluent: true,
        assignments: Vec::new(),
    }
}
