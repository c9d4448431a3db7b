//! Consumer groups and queues as a kind of coordinators: the machine, its topic, and the work that it requests.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use levada_access_control::PermitPoolsByKey;
use levada_coordinator::{
    AssignTask, ClassicResponse, Coordinator, CoordinatorOptions, Now, OffsetsMarker, Step, TransactionalAppend,
};
use levada_engine_errors::GroupError;
use levada_log::{CoordinatorEpoch, Marker};
use levada_model::{ByteBudget, GroupName, LeaderEpoch, MemberId, PartitionIndex, Principal, Tick, TopicName, limits};
use levada_module_registry::Modules;
use levada_threads::WatchedValue;
use levada_topic_catalog::Catalog;
use parking_lot::Mutex;

use super::assignors;
use super::coordinator::GroupCall;
use super::marks::refresh_soon;
use super::responses::WaitingRequests;
use crate::queue_types::{NodeHost, OutlineErrors, OwnWorkers};
use crate::shards::{Entry, Kind, ShardContext, ShardSet, StepParts, Stored, Storing, outcome_of, transaction_end};

/// The kind of the coordinators of groups.
pub struct GroupKind {
    options: CoordinatorOptions,
    /// The registry of the modules that serve as assignors.
    modules: Arc<Modules>,
    pub(super) waiting: WaitingRequests,
    /// The memory budget of queues, which all coordinators of the node share.
    queue_memory: ByteBudget,
    queue_host: Arc<NodeHost>,
    producer_expiration_ms: u64,
    /// One request at a time reads the outlines of a queue.
    pub(crate) outline_permits: PermitPoolsByKey<GroupName>,
    pub(crate) outline_errors: OutlineErrors,
    pub(crate) own_workers: OwnWorkers,
    /// The queues that have dead records, until the writer of dead letters takes them out.
    pub queues_with_dead: WatchedValue<BTreeSet<GroupName>>,
    /// Why that writer has last failed, for each queue whose letters wait.
    pub letters_errors: Mutex<BTreeMap<GroupName, String>>,
}

/// Whose news a request waits for.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Watched {
    Member(MemberId),
    Queue(GroupName),
}

impl GroupKind {
    pub(super) fn new(
        options: CoordinatorOptions,
        queue_memory: ByteBudget,
        queue_host: NodeHost,
        producer_expiration_ms: u64,
        modules: Arc<Modules>,
    ) -> Self {
        Self {
            options,
            modules,
            waiting: WaitingRequests::default(),
            queue_memory,
            queue_host: Arc::new(queue_host),
            producer_expiration_ms,
            outline_permits: PermitPoolsByKey::new(1, "reads of outlines"),
            outline_errors: OutlineErrors::default(),
            own_workers: OwnWorkers::default(),
            queues_with_dead: WatchedValue::default(),
            letters_errors: Mutex::default(),
        }
    }
}

impl Kind for GroupKind {
    type Machine = Coordinator;
    type Step<T> = Step<T>;
    type Watched = Watched;
    type Effects = (Vec<AssignTask>, Vec<ClassicResponse>, BTreeSet<GroupName>);
    type Call = GroupCall;
    type Error = GroupError;

    const NAME: &'static str = "groups";
    const PARTITIONS: u32 = limits::CONSUMER_OFFSETS_PARTITIONS;
    const FOLLOWS_TOPICS: bool = true;

    fn topic() -> TopicName {
        TopicName::new("__consumer_offsets").expect("a valid name")
    }

    fn machine(&self, _: PartitionIndex, _: LeaderEpoch) -> Coordinator {
        Coordinator::new(self.options.clone())
            .with_queue_memory(self.queue_memory.clone())
            .with_queue_host(self.queue_host.clone())
            .with_producer_expiration(self.producer_expiration_ms)
    }

    fn replay(machine: &mut Coordinator, stored: Stored<'_>) -> Result<(), String> {
        match stored {
            Stored::Record { transaction: None, key, value } => machine.replay(key, value),
            Stored::Record { transaction: Some(producer), key, value } => {
                machine.replay_transactional(producer, key, value)
            }
            Stored::Marker { producer, marker: Marker { end, coordinator_epoch } } => {
                let coordinator_epoch = coordinator_epoch.0;
                let outcome = outcome_of(end);
                machine.replay_marker(OffsetsMarker { producer, coordinator_epoch, outcome });
                Ok(())
            }
        }
    }

    fn loaded(machine: &mut Coordinator, now: Now) -> Step<()> {
        machine.loaded(now)
    }

    fn next_due(machine: &Coordinator) -> Option<Tick> {
        machine.next_due()
    }

    fn tick(machine: &mut Coordinator, now: Now, topics: &Catalog) -> Step<()> {
        machine.tick(now, topics)
    }

    fn follow_metadata(set: &Arc<ShardSet<Self>>) {
        if !set.context().metadata.image().modules.is_empty() {
            set.step_loaded(|machine, _, topics| machine.follow_assignors(topics));
        }
    }

    fn parts<T>(step: Step<T>) -> StepParts<T, Self> {
        let Step { result: answer, records, transactional, changed, assign, responses, queues } = step;
        let entry = if let Some(transactional) = transactional {
            // One batch is one or the other.
            assert!(records.is_empty(), "a step is plain, or part of a transaction");
            Some(transactional_entry(transactional))
        } else {
            (!records.is_empty()).then_some(Entry::Records(records))
        };
        let members = changed.into_iter().map(|(_, member)| Watched::Member(member));
        let news = members.chain(queues.iter().cloned().map(Watched::Queue)).collect();
        let producer = entry.as_ref().and_then(Entry::producer);
        StepParts { result: answer, entry, producer, news, effects: (assign, responses, queues) }
    }

    fn start_effects(shard: &ShardContext<'_, Self>, (tasks, responses, queues): Self::Effects) {
        for queue in queues.into_iter().filter(|queue| shard.machine().dead_records(queue, 1).is_some()) {
            shard.set().kind().queues_with_dead.modify(|all| all.insert(queue));
        }
        for response in responses {
            shard.set().kind().waiting.respond(response, shard.receipt());
        }
        let rebalances = tasks.iter().filter(|task| !task.is_classic).count();
        shard.set().context().counters.group_rebalances.add(rebalances as u64);
        for task in tasks {
            start_assignment(shard, task);
        }
    }
}

fn transactional_entry(append: TransactionalAppend) -> Entry {
    match append {
        TransactionalAppend::Offsets { producer, records } => Entry::Transactional { producer, records },
        TransactionalAppend::Marker(OffsetsMarker { producer, coordinator_epoch, outcome }) => {
            let marker =
                Marker { end: transaction_end(outcome), coordinator_epoch: CoordinatorEpoch(coordinator_epoch) };
            Entry::Marker { producer, marker }
        }
    }
}

/// Computes an assignment in a task, and gives it to the machine, unless that was unloaded meanwhile.
fn start_assignment(shard: &ShardContext<'_, GroupKind>, task: AssignTask) {
    let AssignTask { group, token, assignor, principal, input, .. } = task;
    let who = principal.as_deref().map_or_else(Principal::anonymous, Principal::named);
    let committed = shard.machine().committed(&group).unwrap_or_default();
    let context = shard.set().context();
    let partitions = committed.iter().filter_map(|(at, _)| context.partition_at(*at)).collect();
    let catalog = Arc::downgrade(&context.catalog);
    let machine = shard.machine_ref();
    let modules = shard.set().kind().modules.clone();
    shard.spawn(async move {
        refresh_soon(partitions).await;
        let Some(input) = catalog.upgrade().map(|catalog| assignors::with_lags(input, &committed, &catalog.topics()))
        else {
            return;
        };
        let assignment = assignors::assign(&modules, &who, &assignor, input).await;
        machine.step(Storing::Now, |machine, now, _| machine.assigned(now, &group, token, assignment)).await;
    });
}
