//! Which tasks a processor has. Without an aggregate: one for each partition of its sources. With one: a fixed number
//! of window tasks, and a repartition task before them unless each group is in the right partition of the source. A
//! materialized view has one.

use std::sync::Arc;

use levada_engine::{ModuleUser, Topic};
use levada_extension::LogLevel;
use levada_metadata::{Command, ModuleUse, ProcessorImage, StateImage, StateLayout};
use levada_model::{CollectTree, GroupName, Offset, PartitionIndex, TopicId, TopicName};
use levada_partition::{Isolation, PartitionKey};
use levada_threads::random_id;
use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio::task::JoinSet;

use super::Runner;
use crate::definition::{Definition, TaskId};
use crate::document::permissions::module_user;
use crate::document::{SourceUse, lacks_commit_interval, use_of};
use crate::kinds::properties::StreamTime;
use crate::kinds::properties_of;
use crate::operator::OperatorPlan;
use crate::parts::InvalidDocument;
use crate::registry::batch_permits::BatchPermits;
use crate::registry::processors::Processors;
use crate::state::memory::MemoryShare;
use crate::state::stores::{NodeParts, Stores};
use crate::steps::pipeline::Pipeline;
use crate::steps::sink_format::row_encoding;
use crate::task_error::{Halt, TaskEnd};
use crate::tasks::forward::ForwardTask;
use crate::tasks::operator::OperatorTask;
use crate::tasks::repartition::RepartitionTask;
use crate::tasks::task::commit_session::CommitSession;
use crate::tasks::task::source::Source;
use crate::tasks::task::{Plan, Task};
use crate::tasks::view::ViewTask;

impl Runner {
    /// Restores the state, and starts the missing tasks of a processor that runs.
    pub(super) async fn start(&mut self, processors: &Arc<Processors>, definition: &Definition) -> Result<(), Halt> {
        self.waiters.clear();
        let image = &definition.image;
        let spec = &definition.image.spec;
        let operator_plan = OperatorPlan::new(spec, self.user(processors, image))?;
        let stateful = definition.state.as_ref().zip(operator_plan.map(Arc::new));
        if let Some((state, operator_plan)) = &stateful
            && self.tasks.is_empty()
        {
            self.restore(processors, definition, state, operator_plan).await?;
        }
        if image.paused || self.failure.is_some() || self.denial.is_some() {
            return self.fence_stopped(processors, definition).await;
        }
        if spec.view().is_some() {
            return self.start_view_task(processors, definition).await;
        }
        let sources = spec.sources.iter().map(|source| self.watch_topic(processors, "source", &source.topic));
        let topics = sources.collect::<Result<Vec<_>, _>>()?;
        let Some((state, operator_plan)) = stateful else {
            return self.start_forward_tasks(processors, definition, &topics).await;
        };
        let mut sources = Vec::new();
        for topic in &topics {
            sources.extend(self.sources_of(topic, Pipeline::for_task(spec, topic.name())?, use_of(spec, topic.name())));
        }
        let layout = &state.layout;
        let fits = has_partitions(&topics[0], layout.task_count)
            && layout.positions.iter().all(|at| at.topic == topics[0].id());
        let must_repartition = layout.groups.is_none() && (self.must_repartition || state.is_regrouping || !fits);
        let inputs = (0..layout.task_count).map(|index| (layout.input(), PartitionIndex(index)));
        let all_run = inputs
            .chain(sources.iter().map(key_of))
            .all(|partition| !self.is_missing(processors, definition, partition));
        if !must_repartition && all_run {
            return Ok(());
        }
        self.stop_tasks().await;
        let stores = self.restore(processors, definition, state, &operator_plan).await?;
        if must_repartition {
            return self.repartition(processors, definition, &stores, &operator_plan).await;
        }
        self.start_operator_tasks(processors, definition, &stores, &operator_plan, sources).await
    }

    /// Whether this node must read a partition, and no task does.
    fn is_missing(&self, processors: &Processors, definition: &Definition, partition: PartitionKey) -> bool {
        runs_here(processors, definition, definition.reader_of(partition)) && !self.running.contains(&partition)
    }

    /// Aborts the transactions that a dead node has left of tasks that do not run, so that no reader waits for their
    /// timeout.
    async fn fence_stopped(&mut self, processors: &Processors, definition: &Definition) -> Result<(), Halt> {
        if processors.engine.image().was_always_alone() {
            return Ok(());
        }
        self.stop_tasks().await;
        // The restore fences the other kinds of tasks, which sort after those of the same processor.
        while let Some(&task @ (TaskId::Forward(_) | TaskId::View)) = self.unfenced.first() {
            CommitSession::open(processors, definition, task).await?;
            self.unfenced.remove(&task);
        }
        Ok(())
    }

    async fn start_view_task(&mut self, processors: &Arc<Processors>, definition: &Definition) -> Result<(), Halt> {
        // The topic comes in the same change as its view.
        let sink = processors.engine.image().topics.get(&definition.image.spec.sink).map(|topic| topic.id);
        if let Some(id) = sink {
            processors.engine.open_topic(id).await;
        }
        let plan = self.plan(processors, definition)?;
        if self.tasks.is_empty() && runs_here(processors, definition, TaskId::View) {
            let running = Box::pin(ViewTask::new(plan, processors.clone()).run());
            self.tasks.spawn(async move { (Vec::new(), running.await) });
        }
        Ok(())
    }

    async fn start_forward_tasks(
        &mut self,
        processors: &Processors,
        definition: &Definition,
        topics: &[Arc<Topic>],
    ) -> Result<(), Halt> {
        let plan = self.plan(processors, definition)?;
        let image = &definition.image;
        for (topic, spec) in topics.iter().zip(&image.spec.sources) {
            let pipeline = Pipeline::for_task(&image.spec, topic.name())?;
            let mut missing = self.sources_of(topic, pipeline, use_of(&image.spec, topic.name()));
            missing.retain(|source| {
                source.partition.is_available() && self.is_missing(processors, definition, key_of(source))
            });
            if !missing.is_empty() {
                definition.confirm(&processors.engine, None).await?;
                processors.begin_positions(definition, topic, spec.start).await?;
            }
            for source in missing {
                self.spawn(Task::new(plan.clone(), vec![source]), |task| task.run(ForwardTask));
            }
        }
        Ok(())
    }

    /// Starts this node's tasks of a processor with state.
    async fn start_operator_tasks(
        &mut self,
        processors: &Processors,
        definition: &Definition,
        stores: &Stores,
        operator_plan: &Arc<OperatorPlan>,
        sources: Vec<Source>,
    ) -> Result<(), Halt> {
        let plan = self.plan(processors, definition)?;
        let layout = &stores.shared.layout;
        let inputs = match layout.groups {
            None => sources,
            Some(id) => {
                let groups = internal_topic(processors, id).await?;
                let pipeline = Pipeline::repartitioned(&operator_plan.spec, &operator_plan.properties)?;
                let repartitioned = self.sources_of(&groups, pipeline, SourceUse::Records);
                if runs_here(processors, definition, TaskId::Repartition) {
                    let work = RepartitionTask::new(layout.clone(), groups, operator_plan.clone(), &sources);
                    self.spawn(Task::new(plan.clone(), sources), |task| task.run(work));
                }
                repartitioned
            }
        };
        let first_batches = (layout.groups.is_none() && inputs.len() > 1).then(|| Arc::new(OnceCell::new()));
        let mut own: Vec<_> = stores.all.iter().zip(inputs).collect();
        own.retain(|(store, _)| runs_here(processors, definition, TaskId::Operator(store.index)));
        let unchecked = if first_batches.is_some() { &own[..] } else { &[] };
        self.control.unchecked.modify(|tasks| *tasks = unchecked.iter().map(|(store, _)| store.index).collect_tree());
        for (store, mut input) in own {
            input.progress = store.progress.clone();
            let work =
                OperatorTask::new(store.clone(), operator_plan.clone(), definition.aggregator, first_batches.clone());
            self.spawn(Task::new(plan.clone(), vec![input]), |task| task.run(work));
        }
        Ok(())
    }

    /// Restores the windows that are not in memory, and offers them to queries. No task may run.
    async fn restore(
        &mut self,
        processors: &Arc<Processors>,
        definition: &Definition,
        state: &StateImage,
        operator_plan: &Arc<OperatorPlan>,
    ) -> Result<Arc<Stores>, Halt> {
        if self.unfenced.contains(&TaskId::Repartition) {
            // Also for a paused processor, so that no reader waits for a transaction from before.
            CommitSession::open(processors, definition, TaskId::Repartition).await?;
            self.unfenced.remove(&TaskId::Repartition);
        }
        let log = internal_topic(processors, state.layout.change_log).await?;
        // Only one runner may have the state files open.
        if let Some(shadow) = processors.former_shadow(definition) {
            shadow.followed(shadow.notify(false)).await;
        }
        if self.has_panicked {
            self.drop_stores().await;
        }
        let stores = self.stores.get_or_insert_with(|| {
            let memory = Arc::new(MemoryShare::new(processors.memory.clone(), definition.image.owner.clone()));
            let node = NodeParts { memory, files: processors.files.clone(), woken: self.control.woken.clone() };
            Arc::new(Stores::new(&self.name, state, log, operator_plan.options, node))
        });
        let stores = stores.clone();
        self.follow_roles(processors, definition).await;
        let mut restores = JoinSet::new();
        for store in &stores.all {
            let task = TaskId::Operator(store.index);
            if runs_here(processors, definition, task) && !store.is_usable().await {
                let store = store.clone();
                let processors = processors.clone();
                let definition = definition.clone();
                let operator_plan = operator_plan.clone();
                restores.spawn(async move {
                    CommitSession::open(&processors, &definition, task).await?;
                    store.restore(&processors, &operator_plan).await
                });
            }
        }
        restores.join_all().await.into_iter().collect::<Result<(), _>>()?;
        self.control.stores.modify(|offered| offered.replace(stores.clone()));
        Ok(stores)
    }

    /// Changes to repartitioned records. One command stops the operator tasks of all nodes. Then the node of the first
    /// task fences them, and a second command stores their positions, at which the repartition task begins.
    async fn repartition(
        &mut self,
        processors: &Arc<Processors>,
        definition: &Definition,
        stores: &Stores,
        operator_plan: &OperatorPlan,
    ) -> Result<(), Halt> {
        // If the outcome of a command is not known, no task may read the source again.
        self.must_repartition = true;
        if definition.state.as_ref().is_some_and(|state| !state.is_regrouping) {
            let command =
                Command::BeginRegroup { name: self.name.clone(), change_log: stores.shared.layout.change_log };
            processors.propose(command).await.map_err(|error| Halt::Restart(error.to_string()))?;
            return Err(Halt::Repartition);
        }
        if !runs_here(processors, definition, TaskId::Operator(PartitionIndex(0))) {
            return Ok(());
        }
        let mut positions = Vec::new();
        for store in &stores.all {
            CommitSession::open(processors, definition, TaskId::Operator(store.index)).await?;
            // A standby must not read beside the restore.
            self.stop_keeper(store.index).await;
            let restored = store.restore(processors, operator_plan).await;
            positions.extend(store.lock().await.map(|state| state.note.input()));
            if !runs_here(processors, definition, TaskId::Operator(store.index)) {
                store.drop_windows().await;
                processors.remove_unused_files().await;
            }
            restored?;
        }
        let layout = StateLayout { groups: Some(TopicId(random_id())), positions, ..stores.shared.layout };
        let command = Command::RegroupProcessor { name: self.name.clone(), layout };
        processors.propose(command).await.map_err(|error| Halt::Restart(error.to_string()))?;
        self.log(
            LogLevel::Info,
            "the partitions of the source do not match the groups, or processors write them out of order: records are repartitioned from now on",
        );
        Err(Halt::Repartition)
    }

    fn user(&self, processors: &Processors, image: &ProcessorImage) -> ModuleUser {
        module_user(&processors.engine, image).of_use(ModuleUse::Processor(self.name.clone()))
    }

    fn plan(&mut self, processors: &Processors, definition: &Definition) -> Result<Arc<Plan>, Halt> {
        let image = &definition.image;
        let outputs = image.spec.sinks().skip(1).map(|output| self.watch_topic(processors, "output", output));
        let outputs = outputs.collect::<Result<_, _>>()?;
        Ok(Arc::new(Plan {
            definition: definition.clone(),
            group: GroupName::of_processor(&self.name),
            user: self.user(processors, image),
            spec: image.spec.clone(),
            sink: self.watch_topic(processors, "sink", &image.spec.sink)?,
            encoding: row_encoding(&image.spec),
            outputs,
            late: image.spec.late_topic().map(|late| self.watch_topic(processors, "late", late)).transpose()?,
            permits: BatchPermits::new(processors.engine.owner(&image.owner)),
            commit_clock: processors.commit_clock.clone(),
            commits_early: lacks_commit_interval(&image.spec),
            has_stream_time: properties_of(&image.spec)
                .is_some_and(|properties| properties.stream_time != StreamTime::Unused),
            control: self.control.clone(),
            processors: self.processors.clone(),
            stop: self.stop.clone(),
            logged: Mutex::default(),
        }))
    }

    /// A topic of the document. The runner registers for its changes before it reads it, so that none is lost.
    fn watch_topic(&mut self, processors: &Processors, what: &str, name: &TopicName) -> Result<Arc<Topic>, Halt> {
        let engine = &processors.engine;
        let definition = self.current.as_ref().expect("the runner has followed it");
        // A reset replaces the topic between two stages.
        let id = engine.image().topics.get(&definition.stored_name(name)).map(|topic| topic.id);
        let topic = definition.topic(engine, name).filter(|topic| !name.is_internal() || Some(topic.id()) == id);
        let topic = topic.ok_or_else(|| match id.is_some() {
            true => Halt::Backoff(format!("the {what} topic {name} is being opened")),
            false => Halt::failed(format!("the {what} topic {name} was deleted")),
        })?;
        self.waiters.push(topic.watchers().register(Isolation::ReadUncommitted, Offset(0), &self.control.woken));
        Ok(topic)
    }

    fn sources_of(&self, topic: &Arc<Topic>, pipeline: Pipeline, source_use: SourceUse) -> Vec<Source> {
        let state = topic.state();
        let pipeline = Arc::new(pipeline);
        let sources = state.partitions().map(|partition| {
            let progress = self.control.progress((topic.id(), partition.index()));
            Source::new(topic.clone(), partition.clone(), pipeline.clone(), source_use, progress)
        });
        sources.collect()
    }

    fn spawn<F: Future<Output = TaskEnd> + Send + 'static>(&mut self, task: Task, run: impl FnOnce(Task) -> F) {
        let partitions: Vec<_> = task.sources.iter().map(key_of).collect();
        self.running.extend(&partitions);
        let running = Box::pin(run(task));
        self.tasks.spawn(async move { (partitions, running.await) });
    }
}

/// Another version of the broker accepted the document.
impl From<InvalidDocument> for Halt {
    fn from(error: InvalidDocument) -> Self {
        Self::failed(format!("its definition is invalid: {error}"))
    }
}

fn runs_here(processors: &Processors, definition: &Definition, task: TaskId) -> bool {
    definition.node_of(task) == Some(processors.engine.node())
}

/// Whether a topic has exactly this many partitions, and none that retires.
fn has_partitions(topic: &Topic, count: u32) -> bool {
    let state = topic.state();
    state.active_count == count && state.partitions().count() == count as usize
}

fn key_of(source: &Source) -> PartitionKey {
    (source.topic.id(), source.partition.index())
}

/// An internal topic of the processor. Waits until it is open.
async fn internal_topic(processors: &Processors, id: TopicId) -> Result<Arc<Topic>, Halt> {
    processors
        .engine
        .open_topic(id)
        .await
        .ok_or_else(|| Halt::Backoff("its internal topics are being opened".to_owned()))
}
