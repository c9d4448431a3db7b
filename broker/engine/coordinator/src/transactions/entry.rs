//! One transactional id, from the start of its transactions to their outcome. The meaning of producer epochs is in
//! `epochs`, the end of a transaction in `ending`, and the steps that a processor's id does not store in
//! `reservations`.
//!
//! Except for these steps, `record` is exactly what is stored, and survives a restart. Everything else is temporary:
//! whether an empty transaction has begun, which markers are missing, and the timer.

mod elections;
mod ending;
mod epochs;
mod kafka;
mod reservations;

use std::collections::BTreeSet;

use bytes::Bytes;
use levada_extension::TopicPartition;
use levada_model::{GroupName, ProducerEpoch, ProducerId, Tick, Timestamp, TransactionalId, limits};

use super::TransactionHandle;
use super::record::{Contents, Phase, TransactionRecord, encode_key};
use crate::timers::{after, after_stored};
use crate::{
    AddError, BeginError, BodyDigest, CoordinatorRecord, ElectionsView, ExecuteError, Executing, InitError, Now,
    Participants, ProcessorsView, Producer, Progress, TransactionCounts, TransactionOptions, TransactionOutcome,
    TransactionState, TransactionView, UncleanElections, WriteMarkers,
};
use ending::Fencing;
use epochs::EpochStatus;

#[derive(Clone, Debug)]
pub(super) struct Entry {
    id: TransactionalId,
    record: TransactionRecord,
    /// Whether the log has a record of the id.
    stored: bool,
    /// Whether the record differs from the one in the log.
    changed: bool,
    is_deleted: bool,
    /// The open transaction, even if it is empty.
    open_transaction: Option<Box<OpenTransaction>>,
    /// The participants without a marker, while a transaction is ending.
    missing_markers: Option<Box<MissingMarkers>>,
    /// When the open transaction times out, markers are sent again, or the id is deleted.
    due: Option<Tick>,
    /// Whether its present epoch may belong to an empty transaction of one request that began before the coordinator
    /// was loaded.
    may_have_begun: bool,
    /// Whether no outcome was decided since the load. Then the open or next transaction may be older than this
    /// coordinator.
    is_epoch_from_load: bool,
    /// The reserved participants that commits have used since unused ones were last dropped.
    used_reservations: Participants,
    /// The result of the last start since the coordinator was loaded.
    pub(super) last_start: Option<Producer>,
}

/// The participants of an ending transaction.
#[derive(Clone, Debug)]
struct MissingMarkers {
    /// Participants without a marker.
    all: Participants,
    /// The participants in `all` whose last marker could not be written.
    failed: Participants,
}

/// The part of an open transaction that is not in its record.
#[derive(Clone, Debug)]
struct OpenTransaction {
    started_at: Timestamp,
    timeout_ms: u64,
    /// The request that is the whole transaction.
    body: Option<BodyDigest>,
    /// Whether it began after the coordinator was loaded.
    began_here: bool,
}

/// What an event may use, and its effects.
pub(super) struct Context<'a> {
    pub(super) now: Now,
    pub(super) options: &'a TransactionOptions,
    pub(super) elections: Option<&'a dyn ElectionsView>,
    pub(super) processors: Option<&'a dyn ProcessorsView>,
    pub(super) markers: Vec<WriteMarkers>,
    /// Whether a transaction has ended completely.
    pub(super) completed: bool,
    pub(super) counts: TransactionCounts,
}

impl Entry {
    /// A new id without a record in the log.
    pub(super) fn new(id: TransactionalId, producer_id: ProducerId, timeout_ms: u64) -> Self {
        let record = TransactionRecord {
            producer: Producer { id: producer_id, epoch: ProducerEpoch(0) },
            timeout_ms,
            written_at: Timestamp(0),
            phase: Phase::Idle,
            last: None,
            successor: None,
            response: None,
            pairs: None,
            reserved: Participants::default(),
            elections: UncleanElections::new(),
        };
        Self { stored: false, may_have_begun: false, is_epoch_from_load: false, ..Self::replayed(id, record) }
    }

    /// An id that was read from the log.
    pub(super) fn replayed(id: TransactionalId, record: TransactionRecord) -> Self {
        Self {
            id,
            record,
            stored: true,
            changed: false,
            is_deleted: false,
            open_transaction: None,
            missing_markers: None,
            due: None,
            may_have_begun: true,
            is_epoch_from_load: true,
            used_reservations: Participants::default(),
            last_start: None,
        }
    }

    /// All records are loaded: continues unfinished transactions.
    pub(super) fn loaded(&mut self, ctx: &mut Context<'_>) {
        match &self.record.phase {
            Phase::Idle if self.has_unknown_participants() => self.become_idle(ctx),
            Phase::Idle => self.due = Some(after_stored(ctx.now, self.record.written_at, self.retention_ms(ctx))),
            Phase::Open(contents) => {
                let started_at = contents.started_at;
                let timeout_ms = self.record.timeout_ms;
                self.open_transaction =
                    Some(Box::new(OpenTransaction { started_at, timeout_ms, body: contents.body, began_here: false }));
                self.due = Some(after_stored(ctx.now, started_at, timeout_ms));
            }
            Phase::Ending { .. } => self.send_markers(ctx),
        }
        self.follow_elections(ctx);
    }

    /// Does the pending work.
    pub(super) fn tick(&mut self, ctx: &mut Context<'_>) {
        if self.abort_after_election(ctx) {
            return;
        }
        match &self.record.phase {
            Phase::Idle if self.open_transaction.is_none() && !self.has_unknown_participants() => self.expire(ctx),
            Phase::Idle | Phase::Open(_) => {
                ctx.counts.timed_out += u64::from(self.open_transaction.is_some());
                self.decide(ctx, TransactionOutcome::Abort, Fencing::KeepProducer);
            }
            Phase::Ending { .. } => self.resend_markers(ctx),
        }
    }

    /// A producer starts.
    pub(super) fn init(
        &mut self,
        ctx: &mut Context<'_>,
        timeout_ms: u64,
        spare: Option<ProducerId>,
    ) -> Result<Progress<Producer>, InitError> {
        match &self.record.phase {
            Phase::Idle if !self.has_unknown_participants() => {
                self.fence(spare).ok_or(InitError::NeedsProducerId)?;
                self.record.timeout_ms = timeout_ms;
                Ok(Progress::Done(self.start(ctx)))
            }
            Phase::Idle | Phase::Open(_) => {
                self.decide(ctx, TransactionOutcome::Abort, Fencing::FenceProducer);
                Ok(self.wait())
            }
            Phase::Ending { .. } => Ok(self.wait()),
        }
    }

    /// Gives the present epoch to a producer that starts.
    pub(super) fn start(&mut self, ctx: &mut Context<'_>) -> Producer {
        self.changed = true;
        self.is_epoch_from_load = false;
        self.end_reservations();
        self.become_idle(ctx);
        self.last_start = Some(self.record.producer);
        self.record.producer
    }

    pub(super) fn begin(
        &mut self,
        ctx: &mut Context<'_>,
        producer: Producer,
        spare: Option<ProducerId>,
    ) -> Result<TransactionHandle, BeginError> {
        match self.epoch_status(producer) {
            EpochStatus::Current => {}
            EpochStatus::Ended(outcome, next) if self.may_skip_epoch(outcome, next) => {}
            EpochStatus::Ending(_) => return Err(BeginError::ConcurrentTransactions),
            EpochStatus::Ended(..) | EpochStatus::Fenced => return Err(BeginError::ProducerFenced),
            EpochStatus::Unknown => return Err(BeginError::UnknownProducer),
        }
        self.reserve_successor(spare).ok_or(BeginError::NeedsProducerId)?;
        self.begin_transaction(ctx, self.record.timeout_ms, None);
        Ok(self.handle(ctx))
    }

    /// Begins a transaction of one request, unless an earlier one was done.
    pub(super) fn execute(
        &mut self,
        ctx: &mut Context<'_>,
        timeout_ms: u64,
        body: Option<BodyDigest>,
        spare: Option<ProducerId>,
    ) -> Result<Progress<Executing>, ExecuteError> {
        match self.executed(ctx, body)? {
            Progress::Wait(id) => return Ok(Progress::Wait(id)),
            Progress::Done(Some(response)) => return Ok(Progress::Done(Executing::Replayed(response))),
            Progress::Done(None) => {}
        }
        if self.is_epoch_unused() || self.may_have_begun {
            self.fence(spare).ok_or(ExecuteError::NeedsProducerId)?;
        }
        self.reserve_successor(spare).ok_or(ExecuteError::NeedsProducerId)?;
        self.may_have_begun = false;
        self.begin_transaction(ctx, timeout_ms, body);
        Ok(Progress::Done(Executing::Begun(self.handle(ctx))))
    }

    /// The stored response to a transaction of one request; none if it was not done. Waits for a request that is in
    /// progress, and aborts a transaction that a restart left open.
    pub(super) fn executed(
        &mut self,
        ctx: &mut Context<'_>,
        body: Option<BodyDigest>,
    ) -> Result<Progress<Option<Bytes>>, ExecuteError> {
        let of = match (&self.record.response, &self.open_transaction) {
            (Some(response), _) => Some(Some(response.body)),
            (None, Some(begun)) if begun.began_here && !self.may_have_begun => Some(begun.body),
            // The same request gives up a transaction that a restart left open. Another request with the key is
            // rejected.
            (None, Some(begun)) => begun.body.filter(|of| Some(*of) != body).map(Some),
            (None, None) => None,
        };
        if of.is_some_and(|of| of != body) {
            return Err(ExecuteError::KeyReused);
        }
        match (&self.record.phase, &self.record.response) {
            (Phase::Idle, Some(response)) => Ok(Progress::Done(Some(response.bytes.clone()))),
            (Phase::Ending { .. }, _) => Ok(self.wait()),
            (Phase::Idle | Phase::Open(_), _) if of.is_some() => Ok(self.wait()),
            (Phase::Open(_), _) => {
                self.decide(ctx, TransactionOutcome::Abort, Fencing::FenceProducer);
                Ok(self.wait())
            }
            (Phase::Idle, None) => Ok(Progress::Done(None)),
        }
    }

    /// Adds partitions to a transaction.
    pub(super) fn add_partitions(
        &mut self,
        ctx: &mut Context<'_>,
        producer: Producer,
        partitions: &[TopicPartition],
    ) -> Result<(), AddError> {
        self.check_open(producer)?;
        let old = self.contents().map(|contents| &contents.participants.partitions);
        let mut new: BTreeSet<_> = partitions.iter().copied().collect();
        new.retain(|partition| !old.is_some_and(|old| old.contains(partition)));
        let limit = limits::TRANSACTION_PARTITIONS_MAX;
        if old.map_or(0, BTreeSet::len) + new.len() > limit {
            return Err(AddError::TooManyPartitions { limit });
        }
        if !new.is_empty() {
            self.add_participants(ctx, &Participants { partitions: new, groups: BTreeSet::new() });
        }
        Ok(())
    }

    /// Adds a group to a transaction.
    pub(super) fn add_offsets(
        &mut self,
        ctx: &mut Context<'_>,
        producer: Producer,
        group: &GroupName,
    ) -> Result<(), AddError> {
        self.check_open(producer)?;
        let old = self.contents().map(|contents| &contents.participants.groups);
        if old.is_some_and(|old| old.contains(group)) {
            return Ok(());
        }
        let limit = limits::TRANSACTION_GROUPS_MAX;
        if old.map_or(0, BTreeSet::len) == limit {
            return Err(AddError::TooManyGroups { limit });
        }
        self.add_participants(ctx, &Participants { partitions: BTreeSet::new(), groups: [group.clone()].into() });
        Ok(())
    }

    /// Deletes the id with its stored response.
    pub(super) fn delete(&mut self) {
        self.is_deleted = true;
    }

    pub(super) fn is_deleted(&self) -> bool {
        self.is_deleted
    }

    /// When the id has pending work.
    pub(super) fn next_due(&self) -> Option<Tick> {
        self.due
    }

    /// The producer ids that belong to this id.
    pub(super) fn producer_ids(&self) -> BTreeSet<ProducerId> {
        let last = self.record.last.map(|last| last.transaction.id);
        last.into_iter().chain([self.record.producer.id]).collect()
    }

    /// Returns when the entry's record was written.
    pub(super) fn written_at(&self) -> Timestamp {
        self.record.written_at
    }

    /// The memory of the id while it has no transaction, if it is one of the broker's own for requests.
    pub(super) fn stored_bytes(&self) -> Option<usize> {
        let is_stored = self.id.is_of_requests()
            && self.record.phase == Phase::Idle
            && self.open_transaction.is_none()
            && !self.is_deleted;
        let response = self.record.response.as_ref().map_or(0, |response| response.bytes.len());
        is_stored.then_some(limits::EXECUTE_ENTRY_BYTES + response)
    }

    /// The open or ending transaction, with the first of its partitions.
    pub(super) fn view(&self, options: &TransactionOptions, partitions_max: usize) -> Option<TransactionView> {
        let contents = self.contents();
        let all = contents.map(|contents| &contents.participants);
        let started_at = contents.map(|contents| contents.started_at);
        let ending = match &self.record.phase {
            Phase::Ending { outcome, .. } => Some(*outcome),
            Phase::Idle | Phase::Open(_) => None,
        };
        Some(TransactionView {
            transactional_id: self.id.clone(),
            transaction: self.handle_of(options),
            state: ending.map_or(TransactionState::Ongoing, TransactionState::Prepared),
            started_at: started_at.or(self.open_transaction.as_ref().map(|begun| begun.started_at))?,
            timeout_ms: self.open_transaction.as_ref().map_or(self.record.timeout_ms, |begun| begun.timeout_ms),
            participants: Participants {
                partitions: all.iter().flat_map(|all| &all.partitions).take(partitions_max).copied().collect(),
                groups: all.map(|all| all.groups.clone()).unwrap_or_default(),
            },
            partition_count: all.map_or(0, |all| all.partitions.len()),
            markers_missing: ending
                .map(|_| self.missing_markers.as_ref().map_or(0, |missing_markers| missing_markers.all.len())),
        })
    }

    /// Whether it has an open or ending transaction.
    pub(super) fn is_open(&self) -> bool {
        !self.is_deleted && (self.open_transaction.is_some() || self.record.phase != Phase::Idle)
    }

    /// Returns the entry's record, if it differs from the one in the log.
    pub(super) fn take_record(&mut self, now: Timestamp) -> Option<CoordinatorRecord> {
        if self.is_deleted {
            return self.stored.then(|| CoordinatorRecord { key: encode_key(&self.id), value: None });
        }
        if !std::mem::take(&mut self.changed) {
            return None;
        }
        self.stored = true;
        self.record.written_at = now;
        self.stored_record()
    }

    /// Returns the entry's record as it is in the log, except for the steps that reservations do not store.
    pub(super) fn stored_record(&self) -> Option<CoordinatorRecord> {
        self.stored.then(|| CoordinatorRecord { key: encode_key(&self.id), value: Some(self.record.encode()) })
    }

    /// Begins a transaction, unless one is open.
    fn begin_transaction(&mut self, ctx: &mut Context<'_>, timeout_ms: u64, body: Option<BodyDigest>) {
        if self.open_transaction.is_none() {
            self.open_transaction =
                Some(Box::new(OpenTransaction { started_at: ctx.now.time.latest, timeout_ms, body, began_here: true }));
            self.due = Some(after(ctx.now.tick, timeout_ms));
            ctx.counts.begun += 1;
        }
    }

    /// The participants of the open transaction, to add more.
    fn open_participants(&mut self, ctx: &mut Context<'_>) -> &mut Participants {
        self.begin_transaction(ctx, self.record.timeout_ms, None);
        let begun = self.open_transaction.as_ref().expect("it has begun");
        if self.record.phase == Phase::Idle {
            self.record.timeout_ms = begun.timeout_ms;
            let OpenTransaction { started_at, body, .. } = **begun;
            let contents = Contents { started_at, body, participants: Participants::default() };
            self.record.phase = Phase::Open(Box::new(contents));
        }
        let Phase::Open(contents) = &mut self.record.phase else {
            panic!("participants are only added to open transactions")
        };
        &mut contents.participants
    }

    /// The id has no transaction now: its retention time starts, or the time-out of a transaction that it may have.
    fn become_idle(&mut self, ctx: &Context<'_>) {
        self.open_transaction = None;
        let wait_ms = if self.has_unknown_participants() { self.record.timeout_ms } else { self.retention_ms(ctx) };
        self.due = Some(after(ctx.now.tick, wait_ms));
    }

    fn retention_ms(&self, ctx: &Context<'_>) -> u64 {
        if self.id.is_of_requests() {
            ctx.options.execute_response_ms
        } else if self.id.processor().is_some() && ctx.processors.is_some() {
            limits::DELETED_PROCESSOR_ID_MS
        } else {
            ctx.options.id_expiration_ms
        }
    }

    /// The retention time of an idle id is over. It starts again while the id's processor exists, until the id expires
    /// as others do.
    fn expire(&mut self, ctx: &Context<'_>) {
        let has_processor = self.id.processor().zip(ctx.processors).is_some_and(|(name, all)| all.exists(name));
        let expires_at = after_stored(ctx.now, self.record.written_at, ctx.options.id_expiration_ms);
        if has_processor && expires_at > ctx.now.tick {
            self.become_idle(ctx);
        } else {
            self.is_deleted = true;
        }
    }

    fn contents(&self) -> Option<&Contents> {
        match &self.record.phase {
            Phase::Idle => None,
            Phase::Open(contents) | Phase::Ending { contents, .. } => Some(contents),
        }
    }

    fn handle(&self, ctx: &Context<'_>) -> TransactionHandle {
        self.handle_of(ctx.options)
    }

    fn handle_of(&self, options: &TransactionOptions) -> TransactionHandle {
        let Producer { id, epoch } = self.record.producer;
        TransactionHandle { coordinator: options.partition, producer_id: id, producer_epoch: epoch }
    }

    fn wait<T>(&self) -> Progress<T> {
        Progress::Wait(self.id.clone())
    }
}
