//! Which tasks a processor has. Without an aggregate: one for each partition of its sources. With one: a fixed number of window
//! tasks, and a regroup task before them unless each group is in the right partition of the source.

use std::sync::Arc;

use levada_extension::{JsonPointerError, LogLevel};
use levada_model::{GroupName, Offset, TopicId, TopicName, limits};
use levada_partition::{Isolation, random_id, run_blocking};
use tokio::sync::{Barrier, Semaphore};
use tokio::task::JoinSet;

use super::{Definition, Runner};
use crate::catalog::Topic;
use crate::metadata::{Command, ProcessorImage, SourcePosition, StateImage, StateLayout};
use crate::processors::Processors;
use crate::processors::aggregation::Aggregation;
use crate::processors::forward_task::ForwardTask;
use crate::processors::generations::has_partitions;
use crate::processors::halt::{Halt, TaskEnd};
use crate::processors::pipeline::Pipeline;
use crate::processors::positions::{begin_positions, regroup_task_id};
use crate::processors::regroup_task::RegroupTask;
use crate::processors::session::CommitSession;
use crate::processors::source::Source;
use crate::processors::stores::Stores;
use crate::processors::task::{Plan, Task};
use crate::processors::window_task::WindowTask;
use crate::read::PartitionKey;

impl Runner {
    /// Restores the state, and starts the missing tasks of a processor that runs.
    pub(super) async fn start(&mut self, processors: &Arc<Processors>, definition: &Definition) -> Result<(), Halt> {
        self.waiters.clear();
        let (image, spec) = (&definition.image, &definition.image.spec);
        let stateful = definition.state.as_ref().zip(spec.aggregation.as_ref().map(Aggregation::new).map(Arc::new));
        if let Some((state, aggregation)) = &stateful
            && self.tasks.is_empty()
        {
            self.restore(processors, state, aggregation).await?;
        }
        if image.paused || self.failure.is_some() {
            return Ok(());
        }
        let sources = spec.sources.iter().map(|source| self.watch_topic(processors, "source", &source.topic));
        let topics = sources.collect::<Result<Vec<_>, _>>()?;
        let Some((state, aggregation)) = stateful else {
            return self.start_forward_tasks(processors, image, &topics).await;
        };
        let sources: Vec<_> = topics.iter().flat_map(|topic| self.sources_of(topic)).collect();
        let layout = &state.layout;
        let fits = has_partitions(&topics[0], layout.task_count)
            && layout.positions.iter().all(|at| at.topic == topics[0].id());
        let must_regroup = layout.groups.is_none() && (self.must_regroup || !fits);
        if !must_regroup && sources.iter().all(|source| self.running.contains(&key_of(source))) {
            return Ok(());
        }
        self.stop_tasks().await;
        let stores = self.restore(processors, state, &aggregation).await?;
        if must_regroup {
            return self.regroup(processors, &stores).await;
        }
        self.start_window_tasks(processors, definition, &stores, &aggregation, sources).await
    }

    async fn start_forward_tasks(
        &mut self,
        processors: &Processors,
        image: &ProcessorImage,
        topics: &[Arc<Topic>],
    ) -> Result<(), Halt> {
        let plan = self.plan(processors, image)?;
        let pipeline = Arc::new(Pipeline::new(&image.spec)?);
        for (topic, spec) in topics.iter().zip(&image.spec.sources) {
            let mut missing = self.sources_of(topic);
            missing.retain(|source| source.partition.is_available() && !self.running.contains(&key_of(source)));
            if !missing.is_empty() {
                begin_positions(&processors.context, &processors.groups, &plan.group, topic, spec.start).await?;
            }
            for source in missing {
                self.spawn(Task::new(plan.clone(), pipeline.clone(), vec![source]), |task| task.run(ForwardTask));
            }
        }
        Ok(())
    }

    /// Starts all tasks of a processor with state.
    async fn start_window_tasks(
        &mut self,
        processors: &Processors,
        definition: &Definition,
        stores: &Stores,
        aggregation: &Arc<Aggregation>,
        sources: Vec<Source>,
    ) -> Result<(), Halt> {
        let (plan, layout) = (self.plan(processors, &definition.image)?, &stores.shared.layout);
        let steps = Arc::new(Pipeline::new(&plan.spec)?);
        let (pipeline, inputs) = match layout.groups {
            None => (steps, sources),
            Some(id) => {
                let groups = internal_topic(processors, id).await?;
                let regrouped = (Arc::new(Pipeline::regrouped(&aggregation.spec)?), self.sources_of(&groups));
                self.spawn(Task::new(plan.clone(), steps, sources), |task| {
                    task.run(RegroupTask::new(layout.clone(), groups))
                });
                regrouped
            }
        };
        let first_batches = (layout.groups.is_none() && inputs.len() > 1).then(|| Arc::new(Barrier::new(inputs.len())));
        for (store, mut input) in stores.all.iter().zip(inputs) {
            input.progress = store.progress.clone();
            let work =
                WindowTask::new(store.clone(), aggregation.clone(), definition.aggregator, first_batches.clone());
            self.spawn(Task::new(plan.clone(), pipeline.clone(), vec![input]), |task| task.run(work));
        }
        Ok(())
    }

    /// Restores the windows that are not in memory, and offers them to queries. No task may run.
    async fn restore(
        &mut self,
        processors: &Arc<Processors>,
        state: &StateImage,
        aggregation: &Arc<Aggregation>,
    ) -> Result<Arc<Stores>, Halt> {
        if self.stores.is_none() && state.layout.groups.is_some() {
            // Also for a paused processor, so that no reader waits for a transaction from before the restart.
            CommitSession::open(processors, &regroup_task_id(&self.name), state.spec.guarantee).await?;
        }
        let log = internal_topic(processors, state.layout.change_log).await?;
        let stores =
            self.stores.get_or_insert_with(|| Arc::new(Stores::new(&self.name, state, log, processors.memory.clone())));
        let mut restores = JoinSet::new();
        for store in &stores.all {
            let (store, processors, aggregation) = (store.clone(), processors.clone(), aggregation.clone());
            restores.spawn(async move { store.restore(&processors, &aggregation).await });
        }
        restores.join_all().await.into_iter().collect::<Result<(), _>>()?;
        stores.evict().await;
        self.control.stores.send_replace(Some(stores.clone()));
        Ok(stores.clone())
    }

    /// Changes to regrouped records. The window tasks have stopped, and the outcomes of their commits are known. One command stores
    /// their positions, at which the regroup task begins.
    async fn regroup(&mut self, processors: &Arc<Processors>, stores: &Stores) -> Result<(), Halt> {
        // If the outcome of the command is not known, no task may read the source again.
        self.must_regroup = true;
        let mut positions = Vec::new();
        for store in &stores.all {
            let next = store.lock().await.expect("it was restored").note.position();
            positions.push(SourcePosition { topic: stores.shared.input_id, partition: store.index, next });
        }
        let layout = StateLayout { groups: Some(TopicId(random_id())), positions, ..stores.shared.layout };
        let command = Command::RegroupProcessor { name: self.name.clone(), layout };
        processors.propose(command, Vec::new()).await.map_err(|error| Halt::Restart(error.to_string()))?;
        self.log(
            LogLevel::Info,
            "the partitions of the source do not match the groups: records are regrouped from now on",
        );
        Err(Halt::Regroup)
    }

    fn plan(&mut self, processors: &Processors, image: &ProcessorImage) -> Result<Arc<Plan>, Halt> {
        Ok(Arc::new(Plan {
            name: self.name.clone(),
            group: GroupName::of_processor(&self.name),
            owner: image.owner.clone(),
            spec: image.spec.clone(),
            sink: self.watch_topic(processors, "sink", &image.spec.sink)?,
            late: image.spec.late_topic().map(|late| self.watch_topic(processors, "late", late)).transpose()?,
            permits: Arc::new(Semaphore::new(limits::PROCESSOR_BATCHES_EACH_MAX)),
            control: self.control.clone(),
            processors: self.processors.clone(),
            stop: self.stop.subscribe(),
        }))
    }

    /// A topic of the document. The runner registers for its changes before it reads it, so that none is lost.
    fn watch_topic(&mut self, processors: &Processors, what: &str, name: &TopicName) -> Result<Arc<Topic>, Halt> {
        let context = &processors.context;
        let topic =
            context.catalog.get(name).ok_or_else(|| match context.metadata.image().topics.contains_key(name) {
                true => Halt::Backoff(format!("the {what} topic {name} is being opened")),
                false => Halt::failed(format!("the {what} topic {name} was deleted")),
            })?;
        self.waiters.push(topic.watchers().register(Isolation::ReadUncommitted, Offset(0), &self.control.woken));
        Ok(topic)
    }

    fn sources_of(&self, topic: &Arc<Topic>) -> Vec<Source> {
        let state = topic.state();
        let sources = state.partitions().map(|partition| {
            Source::new(topic.clone(), partition.clone(), self.control.progress((topic.id(), partition.index())))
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
impl From<JsonPointerError> for Halt {
    fn from(error: JsonPointerError) -> Self {
        Self::failed(format!("its document is invalid: {error}"))
    }
}

fn key_of(source: &Source) -> PartitionKey {
    (source.topic.id(), source.partition.index())
}

/// An internal topic of the processor. Waits until it is open.
async fn internal_topic(processors: &Processors, id: TopicId) -> Result<Arc<Topic>, Halt> {
    let (catalog, topics) = (&processors.context.catalog, processors.topics.clone());
    if catalog.topics().by_id(id).is_none() {
        run_blocking(move || topics.follow_image()).await;
    }
    catalog.topics().by_id(id).cloned().ok_or_else(|| Halt::Backoff("its internal topics are being opened".to_owned()))
}
