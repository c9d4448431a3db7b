//! The coordinator of one partition of `__transaction_state`: passes each event to its transactional id and collects
//! the effects.
//!
//! The file is long because all events share the ids, their producers and their timers.

mod kafka;

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use levada_extension::TopicPartition;
use levada_model::{GroupName, ProducerEpoch, ProducerId, Tick, TransactionalId, limits, ordered};

use super::TransactionHandle;
use super::entry::{Context, Entry};
use super::record::{StoredResponse, TransactionRecord, decode_key};
use crate::timers::{TICK_BYTES, Timers};
use crate::{
    AddError, BeginError, BodyDigest, CoordinatorRecord, ElectionsView, EndError, ExecuteError, Executing, InitError,
    Now, Participants, ProcessorsView, Producer, Progress, TRANSACTION_TIMEOUT_MS_CEILING, TransactionCounts,
    TransactionError, TransactionOptions, TransactionOutcome, TransactionStep, TransactionView,
};

/// One coordinator's share of the memory for stored responses.
const STORED_BYTES_MAX: usize = limits::EXECUTE_ANSWERS_BYTES_MAX / limits::TRANSACTION_STATE_PARTITIONS as usize;

/// The transactional ids of one partition of `__transaction_state`: their producers, transactions and timers.
#[derive(Clone, Debug)]
pub struct TransactionCoordinator {
    options: TransactionOptions,
    /// The entries are boxed, because the nodes of the map can be half empty.
    entries: BTreeMap<TransactionalId, Box<Entry>>,
    /// The transactional id that has, or last had, each producer id.
    producers: BTreeMap<ProducerId, TransactionalId>,
    due: Timers<TransactionalId>,
    responses: StoredResponses,
    /// Ids with an open or ending transaction.
    open: usize,
    elections: Option<Arc<dyn ElectionsView>>,
    processors: Option<Arc<dyn ProcessorsView>>,
}

impl TransactionCoordinator {
    /// A coordinator without any state.
    pub fn new(options: TransactionOptions) -> Self {
        Self {
            options,
            entries: BTreeMap::new(),
            producers: BTreeMap::new(),
            due: Timers::default(),
            responses: StoredResponses::default(),
            open: 0,
            elections: None,
            processors: None,
        }
    }

    /// Makes the ids of deleted processors expire early. Call it before the replay.
    pub fn watch_processors(&mut self, view: Arc<dyn ProcessorsView>) {
        self.processors = Some(view);
    }

    /// Prevents a transaction from committing after an unclean election of one of its participants.
    pub fn watch_elections(&mut self, view: Arc<dyn ElectionsView>) {
        self.elections = Some(view);
    }

    /// Makes the aborts of such transactions pending work, so that they do not block readers until their producers
    /// call.
    pub fn follow_elections(&mut self, now: Now) -> TransactionStep<()> {
        let open = self.entries.iter().filter(|(_, entry)| entry.is_open()).take(self.open);
        let affected = open.filter(|(_, entry)| entry.may_have_lost_records(self.elections.as_deref()));
        let ids: Vec<_> = affected.map(|(id, _)| id.clone()).collect();
        let mut all = TransactionStep::empty(());
        for id in ids {
            all.absorb(self.at(now, &id, |entry, ctx| entry.follow_elections(ctx)));
        }
        all
    }

    /// Applies one record of the partition. The caller passes them in order. An unreadable record changes nothing.
    ///
    /// # Errors
    /// A description of what is wrong with the record.
    pub fn replay(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), String> {
        let id = decode_key(key)?;
        match value.map(TransactionRecord::decode).transpose()? {
            Some(record) => drop(self.entries.insert(id.clone(), Box::new(Entry::replayed(id, record)))),
            None => drop(self.entries.remove(&id)),
        }
        Ok(())
    }

    /// Ends the replay: sends the markers of ending transactions again, and starts the timers of open ones with their
    /// remaining time. The step has no records.
    pub fn loaded(&mut self, now: Now) -> TransactionStep<()> {
        let mut ids: Vec<_> = self.entries.iter().map(|(id, entry)| (entry.written_at(), id.clone())).collect();
        ordered::sort(&mut ids);
        self.open = self.entries.values().filter(|entry| entry.is_open()).count();
        let mut all = TransactionStep::empty(());
        for (_, id) in ids {
            for producer_id in self.entries[&id].producer_ids() {
                self.producers.insert(producer_id, id.clone());
            }
            all.absorb(self.at(now, &id, |entry, ctx| entry.loaded(ctx)));
        }
        all
    }

    /// When [`tick`](Self::tick) has pending work; `None` without timers.
    pub fn next_due(&self) -> Option<Tick> {
        self.due.next()
    }

    /// Does the pending work: aborts transactions after their time-out, sends markers again, and deletes unused ids. If
    /// this is much, some of it stays pending.
    pub fn tick(&mut self, now: Now) -> TransactionStep<()> {
        let mut all = TransactionStep::empty(());
        let mut size_bytes = 0;
        while size_bytes < TICK_BYTES
            && let Some(id) = self.due.pop(now.tick)
        {
            let step = self.at(now, &id, |entry, ctx| entry.tick(ctx));
            size_bytes += step.size_bytes();
            all.absorb(step);
        }
        all
    }

    /// Checks the request of a user's producer to start. `max` is the longest time-out that the operator allows.
    ///
    /// # Errors
    /// [`InitError::InvalidTimeout`] and [`InitError::ReservedId`].
    pub fn check_init(id: &TransactionalId, timeout_ms: u64, max: u64) -> Result<(), InitError> {
        let min = *limits::TRANSACTION_TIMEOUT_MS.start();
        if timeout_ms < min || timeout_ms > max {
            return Err(InitError::InvalidTimeout { min, max });
        }
        if id.is_internal() { Err(InitError::ReservedId) } else { Ok(()) }
    }

    /// A producer starts. This fences all earlier producers with its transactional id, and first aborts their open
    /// transaction.
    ///
    /// `spare` is an unused producer id. It is needed only if a call without it returned
    /// [`InitError::NeedsProducerId`]. Requests of users must pass [`check_init`](Self::check_init) first; the ids of
    /// processors are reserved.
    pub fn init(
        &mut self,
        now: Now,
        id: &TransactionalId,
        timeout_ms: u64,
        spare: Option<ProducerId>,
    ) -> TransactionStep<Result<Progress<Producer>, InitError>> {
        let max =
            if id.is_of_mirror() { limits::MIRROR_TRANSACTION_TIMEOUT_MS } else { TRANSACTION_TIMEOUT_MS_CEILING };
        // The producers of processors and mirrors start here, too, and their ids are reserved.
        if let Err(error) = Self::check_init(id, timeout_ms, max)
            && (error != InitError::ReservedId || id.is_of_requests())
        {
            return TransactionStep::empty(Err(error));
        }
        if self.entries.contains_key(id) {
            return self.at(now, id, |entry, ctx| entry.init(ctx, timeout_ms, spare));
        }
        let limit = limits::TRANSACTIONAL_IDS_MAX;
        if self.entries.len() >= limit {
            return TransactionStep::empty(Err(InitError::TooManyIds { limit }));
        }
        let Some(producer_id) = spare else { return TransactionStep::empty(Err(InitError::NeedsProducerId)) };
        self.create(id, producer_id, timeout_ms);
        self.at(now, id, |entry, ctx| Ok(Progress::Done(entry.start(ctx))))
    }

    /// What the last [`init`](Self::init) of this id returned. It is not stored: after a load there is none.
    pub fn last_start(&self, id: &TransactionalId) -> Option<Producer> {
        self.entries.get(id)?.last_start
    }

    /// A transaction begins. Nothing is stored before it has a partition or a group. A repeated call returns the same.
    pub fn begin(
        &mut self,
        now: Now,
        producer_id: ProducerId,
        producer_epoch: ProducerEpoch,
        spare: Option<ProducerId>,
    ) -> TransactionStep<Result<TransactionHandle, BeginError>> {
        // Transactions of one request begin with `execute` only.
        let Some(id) = self.producers.get(&producer_id).filter(|id| !id.is_of_requests()).cloned() else {
            return TransactionStep::empty(Err(BeginError::UnknownProducer));
        };
        let producer = Producer { id: producer_id, epoch: producer_epoch };
        self.at(now, &id, |entry, ctx| entry.begin(ctx, producer, spare))
    }

    /// Adds partitions to a transaction. The records of this step must be durable before the first append to the
    /// partitions. Known and reserved partitions cause no record.
    pub fn add_partitions(
        &mut self,
        now: Now,
        transaction: TransactionHandle,
        partitions: &[TopicPartition],
    ) -> TransactionStep<Result<(), AddError>> {
        self.at_transaction(now, transaction, |entry, ctx, producer| entry.add_partitions(ctx, producer, partitions))
    }

    /// Adds a group to a transaction. The records of this step must be durable before offsets of the group are stored.
    pub fn add_offsets(
        &mut self,
        now: Now,
        transaction: TransactionHandle,
        group: &GroupName,
    ) -> TransactionStep<Result<(), AddError>> {
        self.at_transaction(now, transaction, |entry, ctx, producer| entry.add_offsets(ctx, producer, group))
    }

    /// Ends a transaction, for its producer or an operator. If something else has ended it, its producer learns this
    /// and can continue. A repeated call returns the same, until the next transaction has ended.
    pub fn end(
        &mut self,
        now: Now,
        transaction: TransactionHandle,
        outcome: TransactionOutcome,
    ) -> TransactionStep<Result<Progress<Producer>, EndError>> {
        self.at_transaction(now, transaction, |entry, ctx, producer| entry.end(ctx, producer, outcome, None))
    }

    /// Begins a transaction of one request. Its id is one of the broker's own
    /// ([`is_of_requests`](TransactionalId::is_of_requests)): a reused one, or, with `body`, the one derived from an
    /// `Idempotency-Key` and its principal. The call waits for an earlier request with the same key. It first aborts a
    /// transaction that was open before the coordinator was loaded.
    pub fn execute(
        &mut self,
        now: Now,
        id: &TransactionalId,
        timeout_ms: u64,
        body: Option<BodyDigest>,
        spare: Option<ProducerId>,
    ) -> TransactionStep<Result<Progress<Executing>, ExecuteError>> {
        assert!(id.is_of_requests(), "{id} is not an id for transactions of one request");
        if !self.entries.contains_key(id) {
            let limit = limits::TRANSACTIONAL_IDS_MAX;
            if self.entries.len() >= limit {
                return TransactionStep::empty(Err(ExecuteError::TooManyIds { limit }));
            }
            let Some(producer_id) = spare else { return TransactionStep::empty(Err(ExecuteError::NeedsProducerId)) };
            self.create(id, producer_id, timeout_ms);
        }
        self.at(now, id, |entry, ctx| entry.execute(ctx, timeout_ms, body, spare))
    }

    /// The stored response to the transaction that [`execute`](Self::execute) would begin; none if that transaction was
    /// not done. Waits for a request that is in progress.
    ///
    /// # Errors
    /// [`ExecuteError::KeyReused`].
    pub fn executed(
        &mut self,
        now: Now,
        id: &TransactionalId,
        body: BodyDigest,
    ) -> TransactionStep<Result<Progress<Option<Bytes>>, ExecuteError>> {
        if !self.entries.contains_key(id) {
            return TransactionStep::empty(Ok(Progress::Done(None)));
        }
        self.at(now, id, |entry, ctx| entry.executed(ctx, Some(body)))
    }

    /// Commits a transaction that [`execute`](Self::execute) began with this `body`, and stores the response.
    pub fn commit_execution(
        &mut self,
        now: Now,
        transaction: TransactionHandle,
        body: BodyDigest,
        response: Bytes,
    ) -> TransactionStep<Result<Progress<Producer>, EndError>> {
        let response = StoredResponse { body, bytes: response };
        self.at_transaction(now, transaction, |entry, ctx, producer| {
            entry.end(ctx, producer, TransactionOutcome::Commit, Some(response))
        })
    }

    /// Records that these participants have their markers. Does nothing if the transaction is not ending.
    pub fn markers_written(
        &mut self,
        now: Now,
        transaction: TransactionHandle,
        written: &Participants,
    ) -> TransactionStep<()> {
        self.at_markers(now, transaction, |entry, ctx, producer| entry.markers_written(ctx, producer, written))
    }

    /// Records that these markers could not be written. They are sent again after a while.
    pub fn markers_failed(
        &mut self,
        now: Now,
        transaction: TransactionHandle,
        failed: &Participants,
    ) -> TransactionStep<()> {
        self.at_markers(now, transaction, |entry, ctx, producer| entry.markers_failed(ctx, producer, failed))
    }

    /// The transactional id of this producer, if the producer's previous transaction is still ending. A client may know
    /// its next producer from a response before a restart; it must wait for that end.
    pub fn awaited(&self, producer_id: ProducerId, producer_epoch: ProducerEpoch) -> Option<&TransactionalId> {
        let id = self.producers.get(&producer_id)?;
        self.entries[id].is_ending_before(Producer { id: producer_id, epoch: producer_epoch }).then_some(id)
    }

    /// Whether this producer id belongs to one of the transactional ids.
    pub fn knows_producer(&self, producer_id: ProducerId) -> bool {
        self.producers.contains_key(&producer_id)
    }

    /// The transactional id to which this producer id belongs.
    pub fn id_of_producer(&self, producer_id: ProducerId) -> Option<&TransactionalId> {
        self.producers.get(&producer_id)
    }

    /// Whether the broker itself uses this producer, for transactions of one request.
    pub fn is_internal(&self, producer_id: ProducerId) -> bool {
        self.id_of_producer(producer_id).is_some_and(TransactionalId::is_internal)
    }

    /// The number of ids with an open or ending transaction.
    pub fn open_count(&self) -> usize {
        self.open
    }

    /// The open or ending transaction of this id, with at most `partitions_max` of its partitions.
    pub fn transaction(&self, id: &TransactionalId, partitions_max: usize) -> Option<TransactionView> {
        self.entries.get(id)?.view(&self.options, partitions_max)
    }

    /// Returns at most `limit` ids with an open or ending transaction, in order, after `after`.
    pub fn open_ids(&self, after: Option<&TransactionalId>, limit: usize) -> Vec<TransactionalId> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let entries = self.entries.range::<TransactionalId, _>((from, Bound::Unbounded));
        entries.filter(|(_, entry)| entry.is_open()).map(|(id, _)| id.clone()).take(limit).collect()
    }

    /// Records with the whole state: what compaction leaves of the records of all steps.
    /// An id with reserved participants can be ahead of its last record.
    pub fn records(&self) -> Vec<CoordinatorRecord> {
        self.entries.values().filter_map(|entry| entry.stored_record()).collect()
    }

    fn create(&mut self, id: &TransactionalId, producer_id: ProducerId, timeout_ms: u64) {
        self.entries.insert(id.clone(), Box::new(Entry::new(id.clone(), producer_id, timeout_ms)));
        self.producers.insert(producer_id, id.clone());
    }

    /// Applies an event to a transaction, if its producer is known.
    fn at_transaction<T, E: From<TransactionError>>(
        &mut self,
        now: Now,
        transaction: TransactionHandle,
        event: impl FnOnce(&mut Entry, &mut Context<'_>, Producer) -> Result<T, E>,
    ) -> TransactionStep<Result<T, E>> {
        match self.owner(transaction) {
            Some((id, producer)) => self.at(now, &id, |entry, ctx| event(entry, ctx, producer)),
            None => TransactionStep::empty(Err(TransactionError::UnknownTransaction.into())),
        }
    }

    fn at_markers(
        &mut self,
        now: Now,
        transaction: TransactionHandle,
        event: impl FnOnce(&mut Entry, &mut Context<'_>, Producer),
    ) -> TransactionStep<()> {
        match self.owner(transaction) {
            Some((id, producer)) => self.at(now, &id, |entry, ctx| event(entry, ctx, producer)),
            None => TransactionStep::empty(()),
        }
    }

    fn owner(&self, transaction: TransactionHandle) -> Option<(TransactionalId, Producer)> {
        let TransactionHandle { coordinator, producer_id, producer_epoch } = transaction;
        if coordinator != self.options.partition {
            return None;
        }
        let id = self.producers.get(&producer_id)?;
        Some((id.clone(), Producer { id: producer_id, epoch: producer_epoch }))
    }

    /// Applies an event to an existing id and collects the effects.
    fn at<T>(
        &mut self,
        now: Now,
        id: &TransactionalId,
        event: impl FnOnce(&mut Entry, &mut Context<'_>) -> T,
    ) -> TransactionStep<T> {
        let entry = self.entries.get_mut(id).expect("the caller has checked");
        let before = entry.producer_ids();
        let was_open = entry.is_open();
        let counts = TransactionCounts::default();
        let options = &self.options;
        let elections = self.elections.as_deref();
        let processors = self.processors.as_deref();
        let mut ctx = Context { now, options, elections, processors, markers: Vec::new(), completed: false, counts };
        let result = event(entry, &mut ctx);
        let mut step = TransactionStep {
            result,
            records: Vec::new(),
            markers: ctx.markers,
            completed: ctx.completed.then(|| id.clone()).into_iter().collect(),
            counts: ctx.counts,
        };
        self.open = self.open + usize::from(entry.is_open()) - usize::from(was_open);
        let after = entry.producer_ids();
        for gone in before.difference(&after) {
            self.producers.remove(gone);
        }
        for new in after.difference(&before) {
            self.producers.insert(*new, id.clone());
        }
        self.store_change(now, id, &mut step.records);
        while let Some(oldest) = self.responses.excess(STORED_BYTES_MAX) {
            self.entries.get_mut(&oldest).expect("stored responses belong to ids").delete();
            self.store_change(now, &oldest, &mut step.records);
        }
        step
    }

    /// Stores the change of an id and sets its timer.
    fn store_change(&mut self, now: Now, id: &TransactionalId, records: &mut Vec<CoordinatorRecord>) {
        let entry = self.entries.get_mut(id).expect("the caller has checked");
        records.extend(entry.take_record(now.time.latest));
        let due = if entry.is_deleted() { None } else { entry.next_due() };
        self.due.set(id, due);
        self.responses.set(id, entry.stored_bytes());
        if entry.is_deleted() {
            for producer_id in entry.producer_ids() {
                self.producers.remove(&producer_id);
            }
            self.entries.remove(id);
        }
    }
}

impl<T> TransactionStep<T> {
    /// A result without effects.
    pub fn empty(result: T) -> Self {
        let counts = TransactionCounts::default();
        Self { result, records: Vec::new(), markers: Vec::new(), completed: Vec::new(), counts }
    }

    /// The approximate size of the effects. A marker's participants count as much as the record that names them.
    fn size_bytes(&self) -> usize {
        let markers = self.markers.iter().map(|markers| markers.participants.size_bytes());
        self.records.iter().map(CoordinatorRecord::size_bytes).chain(markers).sum()
    }

    /// Adds the effects of a later step.
    fn absorb(&mut self, later: TransactionStep<()>) {
        self.records.extend(later.records);
        self.markers.extend(later.markers);
        self.completed.extend(later.completed);
        self.counts += later.counts;
    }
}

/// Ids in the order in which their last transactions ended.
#[derive(Clone, Debug, Default)]
pub(super) struct StoredResponses {
    by_age: BTreeMap<u64, TransactionalId>,
    /// The key of each id in that order, and its size.
    positions: BTreeMap<TransactionalId, (u64, usize)>,
    next: u64,
    bytes: usize,
}

impl StoredResponses {
    /// Adds `id` as the newest, unless it is there with this size; none removes it.
    pub(super) fn set(&mut self, id: &TransactionalId, bytes: Option<usize>) {
        if bytes == self.positions.get(id).map(|(_, bytes)| *bytes) {
            return;
        }
        if let Some((position, bytes)) = self.positions.remove(id) {
            self.by_age.remove(&position);
            self.bytes -= bytes;
        }
        if let Some(bytes) = bytes {
            self.positions.insert(id.clone(), (self.next, bytes));
            self.by_age.insert(self.next, id.clone());
            self.next += 1;
            self.bytes += bytes;
        }
    }

    /// The oldest id if all together use more than `bytes_max`. The newest id always stays.
    pub(super) fn excess(&self, bytes_max: usize) -> Option<TransactionalId> {
        let oldest = self.by_age.first_key_value().map(|(_, id)| id)?;
        (self.bytes > bytes_max && self.by_age.len() > 1).then(|| oldest.clone())
    }
}
