//! What a processor answers while it runs or is stopped: the committed values of its windows, from the nodes that have
//! them, and this node's lines of its log.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use levada_engine::leader_deadline;
use levada_metadata::ModuleVersionImage;
use levada_model::limits::STATEFUL_PAGE_BYTES_MAX;
use levada_model::{ClusterError, NodeId, PartitionIndex, ProcessorName, TopicId};
use levada_peers::PeerCall;
use levada_streams::{Search, StateEntry, StateQuery};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep_until, timeout};

use crate::definition::{Definition, TaskId};
use crate::document::permissions::module_user;
use crate::error::ProcessorError;
use crate::operator::OperatorPlan;
use crate::registry::log_lines::TracedPage;
use crate::registry::processors::Processors;
use crate::state::commit_note::Note;
use crate::state::stores::{RESTORING, Store, Stores};
use crate::steps::repartitioned::partition_of;

/// How long a query waits for a restore.
const RESTORE_WAIT_MAX: Duration = Duration::from_secs(5);
/// How long a node may take for a query.
const QUERY_WAIT_MAX: Duration = Duration::from_secs(30);
/// How long a node may take to compile a module and to test it with all its windows.
const TEST_WAIT_MAX: Duration = Duration::from_secs(600);
/// The wait before the nodes are asked again, while a task moves.
const RETRY_WAIT: Duration = Duration::from_millis(100);

/// Reads the windows of tasks that a node runs.
#[derive(Serialize, Deserialize)]
pub(crate) struct ReadWindows {
    name: ProcessorName,
    change_log: Option<TopicId>,
    tasks: Vec<PartitionIndex>,
    purpose: Purpose,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum Purpose {
    Query(StateQuery),
    /// Tests whether this version of the aggregator can take them over.
    Takeover(Arc<ModuleVersionImage>),
    /// Like `Takeover`, for a stateful module, which gets this config together with the version.
    TakeoverWithConfig(Arc<ModuleVersionImage>, String),
}

/// The result of a query.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct FoundWindows {
    pub(crate) entries: Vec<StateEntry>,
    /// The last commit of the last task that was read, and whether that task's windows need merges.
    pub(crate) commit: Option<(Note, bool)>,
}

impl PeerCall for ReadWindows {
    const NAME: &'static str = "read-windows";
    type Response = Result<FoundWindows, ProcessorError>;
}

impl Processors {
    /// A page of committed values, and whether more follow. It is no snapshot: the tasks run between its slices.
    pub(crate) async fn query(
        &self,
        name: &ProcessorName,
        mut query: StateQuery,
    ) -> Result<(Vec<StateEntry>, bool), ProcessorError> {
        if self.image(name)?.spec.stateful().is_some() {
            let parameters =
                [("from", query.from.is_some()), ("to", query.to.is_some()), ("open", query.open.is_some())];
            if let Some((parameter, _)) = parameters.into_iter().find(|(_, is_set)| *is_set) {
                return Err(ProcessorError::WindowParameter { name: name.clone(), parameter: parameter.to_owned() });
            }
            query.bytes_max = Some(STATEFUL_PAGE_BYTES_MAX);
        }
        let with_next = StateQuery { limit: query.limit.saturating_add(1), ..query.clone() };
        let mut entries = self.find_windows(name, with_next).await?.entries;
        let count = query.limit.min(query.count_fitting(&entries));
        let has_more = entries.len() > count;
        entries.truncate(count);
        Ok((entries, has_more))
    }

    /// The first windows of all tasks that meet a query.
    pub(crate) async fn find_windows(
        &self,
        name: &ProcessorName,
        query: StateQuery,
    ) -> Result<FoundWindows, ProcessorError> {
        let mut all = FoundWindows::default();
        for found in self.read_windows(name, &Purpose::Query(query.clone())).await? {
            all.entries.extend(found.entries);
            all.commit = found.commit;
        }
        query.keep_first(&mut all.entries);
        Ok(all)
    }

    /// Returns one result for each node. In a cluster it waits for tasks that move.
    pub(crate) async fn read_windows(
        &self,
        name: &ProcessorName,
        purpose: &Purpose,
    ) -> Result<Vec<FoundWindows>, ProcessorError> {
        let deadline = leader_deadline();
        loop {
            match self.ask_tasks(&self.definition(name)?, purpose).await {
                Err(ProcessorError::Busy { .. } | ProcessorError::Cluster(_) | ProcessorError::Closing)
                    if Instant::now() < deadline
                        && !self.engine.is_closing()
                        && !self.engine.image().was_always_alone() => {}
                found => return found,
            }
            sleep_until(Instant::now() + RETRY_WAIT).await;
        }
    }

    pub(crate) async fn serve_windows(&self, call: ReadWindows) -> Result<FoundWindows, ProcessorError> {
        // A node that has lost a task must not return its old values.
        self.engine.catch_up().await?;
        let definition = self.definition(&call.name)?;
        let node = Some(self.engine.node());
        let is_here = definition.change_log() == call.change_log
            && call.tasks.iter().all(|task| definition.node_of(TaskId::Operator(*task)) == node);
        let operator_plan = OperatorPlan::new(&definition.image.spec, module_user(&self.engine, &definition.image))?;
        let mut operator_plan = match operator_plan {
            Some(operator_plan) if is_here => operator_plan,
            _ => return Err(ProcessorError::busy(RESTORING)),
        };
        if !operator_plan.properties.has_entries {
            return Err(ProcessorError::Stateless(call.name));
        }
        let stores = self.stores(&definition).await?;
        let stores: Vec<_> = call.tasks.iter().map(|task| &*stores.all[task.0 as usize]).collect();
        let (version, config) = match &call.purpose {
            Purpose::Query(query) => {
                operator_plan.aggregator.keep_only_for_queries();
                return self.search(&stores, &operator_plan, query).await;
            }
            Purpose::Takeover(version) => (version, None),
            Purpose::TakeoverWithConfig(version, config) => (version, Some(config.as_str())),
        };
        self.test_version(&stores, &operator_plan, version, config).await.map(|()| FoundWindows::default())
    }

    /// This node's lines of the log, with those of the processor's modules.
    pub(crate) fn own_lines(&self, name: &ProcessorName, from: u64, lines_max: usize) -> Option<TracedPage> {
        let control = self.control(name)?;
        let engine = &self.engine;
        for module in self.image(name).ok()?.spec.modules() {
            // A module that is not loaded has no lines.
            if let Some(version) = engine
                .resolve_module(module)
                .ok()
                .and_then(|(_, version)| engine.loaded_version(&module.name, version.digest))
            {
                control.log.copy_from(engine, &module.name, &version);
            }
        }
        Some(control.log.page(from, lines_max))
    }

    async fn ask_tasks(&self, definition: &Definition, purpose: &Purpose) -> Result<Vec<FoundWindows>, ProcessorError> {
        let state = definition.state.as_ref().ok_or_else(|| ProcessorError::Stateless(definition.name.clone()))?;
        let tasks = match purpose {
            Purpose::Query(StateQuery { key: Some(key), .. }) => {
                vec![partition_of(key.as_bytes(), state.layout.task_count)]
            }
            _ => (0..state.layout.task_count).map(PartitionIndex).collect(),
        };
        let mut by_node = BTreeMap::<_, Vec<_>>::new();
        for task in tasks {
            let node = definition.node_of(TaskId::Operator(task)).ok_or_else(|| ClusterError::no_leader(task))?;
            by_node.entry(node).or_default().push(task);
        }
        let name = &definition.name;
        let change_log = definition.change_log();
        let calls = by_node.into_iter().map(|(node, tasks)| {
            self.ask_node(node, ReadWindows { name: name.clone(), change_log, tasks, purpose: purpose.clone() })
        });
        try_join_all(calls).await
    }

    async fn ask_node(&self, node: NodeId, call: ReadWindows) -> Result<FoundWindows, ProcessorError> {
        if node == self.engine.node() {
            return self.serve_windows(call).await;
        }
        let wait = if matches!(call.purpose, Purpose::Query(_)) { QUERY_WAIT_MAX } else { TEST_WAIT_MAX };
        self.engine.ask(node, &call, wait).await?
    }

    /// Waits until this node has restored its windows of a processor.
    async fn stores(&self, definition: &Definition) -> Result<Arc<Stores>, ProcessorError> {
        let control = self.control(&definition.name).ok_or_else(|| ProcessorError::busy(RESTORING))?;
        let restored =
            control.stores.wait_for(|stores| stores.clone().filter(|stores| stores.is_of(definition.change_log())));
        timeout(RESTORE_WAIT_MAX, restored).await.map_err(|_| ProcessorError::busy(RESTORING))
    }

    async fn search(
        &self,
        stores: &[&Store],
        operator_plan: &OperatorPlan,
        query: &StateQuery,
    ) -> Result<FoundWindows, ProcessorError> {
        let mut found = FoundWindows::default();
        for store in stores {
            let mut search = Search::new(query.clone());
            let mut is_complete = false;
            while !is_complete {
                let step = store.read(&self.engine, operator_plan, move |state, calls| {
                    let commit = Some((state.note.clone(), state.operator.needs_merge()));
                    search.step(&state.operator, calls).map(|is_complete| (search, is_complete, commit))
                });
                (search, is_complete, found.commit) = step.await?.map_err(ProcessorError::busy)?;
            }
            found.entries.extend(search.finish());
            query.keep_first(&mut found.entries);
        }
        Ok(found)
    }
}
