//! Transactions as a kind of coordinators: the machine, its topic, its views of the metadata, and the markers that it
//! sends.

use std::sync::{Arc, Weak};

use levada_coordinator::{
    ElectionsView, Now, Participants, ProcessorsView, TransactionCoordinator, TransactionCounts, TransactionOptions,
    TransactionStep, UncleanElections, WriteMarkers,
};
use levada_engine_errors::TransactionError;
use levada_extension::TopicPartition;
use levada_model::{
    LeaderEpoch, PartitionIndex, ProcessorName, ProducerEpoch, Tick, TopicName, TransactionalId, limits,
};
use levada_node_context::Context;
use levada_topic_catalog::Catalog;

use super::coordinator::{KnownPartitions, TransactionCall};
use super::markers::{MarkerSender, Sent};
use crate::groups::GroupKind;
use crate::shards::{Entry, Kind, ShardContext, ShardSet, StepParts, Stored, Storing, index_of};

/// The kind of the coordinators of transactions.
pub struct TransactionKind {
    context: Weak<Context>,
    markers: Arc<dyn MarkerSender>,
    pub(super) known: KnownPartitions,
}

/// The processors in this node's image. If that is behind, a new task can lose its idle id, and then starts again.
#[derive(Debug)]
struct ImageProcessors(Weak<Context>);

impl ProcessorsView for ImageProcessors {
    fn exists(&self, name: &str) -> bool {
        let Some(context) = self.0.upgrade() else { return true };
        ProcessorName::new(name).is_ok_and(|name| context.metadata.image().processors.contains_key(&name))
    }
}

/// The unclean elections of a transaction's participants, in this node's image.
#[derive(Debug)]
struct ImageElections {
    context: Weak<Context>,
    /// The partition of `__transaction_state`. Its election counts too, because it can lose a part of the list of
    /// participants.
    coordinator: PartitionIndex,
}

impl ElectionsView for ImageElections {
    fn last_unclean(&self, participants: &Participants) -> UncleanElections {
        let Some(context) = self.context.upgrade() else { return UncleanElections::new() };
        let image = context.metadata.image();
        let of_groups = participants.groups.iter().filter_map(|group| {
            let topic = image.topics.get(&GroupKind::topic())?.id;
            Some(TopicPartition { topic, partition: index_of::<GroupKind>(group.as_str()) })
        });
        let own = image.topics.get(&TransactionKind::topic());
        let own = own.map(|topic| TopicPartition { topic: topic.id, partition: self.coordinator });
        let elections = participants.partitions.iter().copied().chain(of_groups).chain(own).filter_map(|at| {
            let (_, topic) = image.topics.by_id(at.topic)?;
            Some((at, topic.partitions.get(at.partition.0 as usize)?.unclean?))
        });
        elections.collect()
    }
}

impl TransactionKind {
    /// The coordinators give the markers of ended transactions to this sender.
    pub fn new(context: &Arc<Context>, markers: Arc<dyn MarkerSender>) -> Self {
        Self { context: Arc::downgrade(context), markers, known: KnownPartitions::default() }
    }
}

impl Kind for TransactionKind {
    type Machine = TransactionCoordinator;
    type Step<T> = TransactionStep<T>;
    type Watched = TransactionalId;
    type Effects = (Vec<WriteMarkers>, TransactionCounts);
    type Call = TransactionCall;
    type Error = TransactionError;

    const NAME: &'static str = "transactions";
    const PARTITIONS: u32 = limits::TRANSACTION_STATE_PARTITIONS;
    const FOLLOWS_TOPICS: bool = false;

    fn topic() -> TopicName {
        TopicName::new("__transaction_state").expect("a valid name")
    }

    fn machine(&self, partition: PartitionIndex, epoch: LeaderEpoch) -> TransactionCoordinator {
        let mut machine = TransactionCoordinator::new(TransactionOptions {
            partition,
            coordinator_epoch: epoch.0,
            id_expiration_ms: limits::TRANSACTIONAL_ID_EXPIRATION_MS,
            execute_response_ms: limits::EXECUTE_ANSWER_MS,
            marker_retry_ms: limits::MARKER_RETRY_MS,
        });
        machine.watch_elections(Arc::new(ImageElections { context: self.context.clone(), coordinator: partition }));
        machine.watch_processors(Arc::new(ImageProcessors(self.context.clone())));
        machine
    }

    fn replay(machine: &mut TransactionCoordinator, stored: Stored<'_>) -> Result<(), String> {
        match stored {
            Stored::Record { transaction: None, key, value } => machine.replay(key, value),
            Stored::Record { .. } | Stored::Marker { .. } => {
                Err("the state of transactions is never part of a transaction".to_owned())
            }
        }
    }

    fn loaded(machine: &mut TransactionCoordinator, now: Now) -> TransactionStep<()> {
        machine.loaded(now)
    }

    fn next_due(machine: &TransactionCoordinator) -> Option<Tick> {
        machine.next_due()
    }

    fn tick(machine: &mut TransactionCoordinator, now: Now, _: &Catalog) -> TransactionStep<()> {
        machine.tick(now)
    }

    fn follow_metadata(set: &Arc<ShardSet<Self>>) {
        set.step_loaded(|machine, now, _| machine.follow_elections(now));
    }

    fn parts<T>(step: TransactionStep<T>) -> StepParts<T, Self> {
        let TransactionStep { result: answer, records, markers, completed, counts } = step;
        StepParts {
            result: answer,
            entry: (!records.is_empty()).then_some(Entry::Records(records)),
            producer: markers.first().map(|markers| markers.transaction.producer_id),
            news: completed,
            effects: (markers, counts),
        }
    }

    fn start_effects(shard: &ShardContext<'_, Self>, (markers, counts): Self::Effects) {
        let counters = &shard.set().context().counters;
        counters.transactions_begun.add(counts.begun);
        counters.transactions_committed.add(counts.committed);
        counters.transactions_aborted.add(counts.aborted);
        counters.transactions_timed_out.add(counts.timed_out);
        for markers in markers {
            shard.set().kind().known.remove(markers.transaction);
            send_markers(shard, markers);
        }
    }
}

/// Sends markers when the outcome is durable, and gives the results to the machine.
fn send_markers(shard: &ShardContext<'_, TransactionKind>, markers: WriteMarkers) {
    let set = Arc::downgrade(shard.set());
    let receipt = shard.receipt();
    let machine = shard.machine_ref();
    shard.spawn(async move {
        // If it is not durable, the coordinator is loaded again, and continues with the state in its log.
        if receipt.durable().await.is_err() {
            return;
        }
        let Some(sender) = set.upgrade().map(|set| set.kind().markers.clone()) else { return };
        let transaction = markers.transaction;
        let keeps_id = markers.producer_epoch < ProducerEpoch(i16::MAX);
        let sending = sender.send(markers);
        drop(sender);
        let Sent { written, failed } = sending.await;
        if !written.is_empty() {
            // The end of the transaction follows from its outcome and its markers, which are durable. But a new
            // producer id is only in the record of this step.
            let storing = if keeps_id { Storing::Later } else { Storing::Now };
            machine.step(storing, |machine, now, _| machine.markers_written(now, transaction, &written)).await;
        }
        if !failed.is_empty() {
            machine.step(Storing::Now, |machine, now, _| machine.markers_failed(now, transaction, &failed)).await;
        }
    });
}
