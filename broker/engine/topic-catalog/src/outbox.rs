//! Appends on their way to the leader of a partition, wherever it is.
//!
//! The appends of one node reach a partition in their order, also over retries and elections. So only one group of them
//! is on its way to another node, and the next one forms meanwhile. A leader on this node gets each append at once. The
//! outbox then keeps a copy only of those that may be sent again.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use levada_engine_errors::{ClusterCause, ClusterError};
use levada_log::{BatchBuf, SequenceCheck};
use levada_model::{LeaderEpoch, MemoryBudget, Offset, PartitionIndex, ProducerEpoch, ProducerId, Sequence, limits};
use levada_partition::{AppendResult, AppendResults, NewAppend, Partition, PartitionError, PendingAppend};
use levada_threads::boxed;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout, timeout_at};

use crate::handle::{Leader, PartitionHandle, RETRY_BACKOFF, leader_deadline, may_retry};
use crate::messages::{Admission, Answer, AppendOptions, Query};
use crate::queued::{NodeProducer, Outbox, QueuedAppend};
use crate::routes::Routes;

/// More appends of one partition do not wait for a next one, because their producers will soon wait for them.
const WAITING_FOR_NEXT_MAX: usize = 8;
/// How long a rejection waits for the controller to confirm the leader.
const CONFIRM_WAIT: Duration = Duration::from_secs(5);

/// An append that this node has accepted. It is stored even if this is dropped.
pub struct AcceptedAppend {
    wait: Wait,
    /// A partition with several replicas, and its epoch before any leader got the append.
    replicated: Option<(Weak<PartitionHandle>, LeaderEpoch)>,
}

enum Wait {
    /// The append waits for a replica without followers, which always answers.
    Alone(PendingAppend),
    /// The append waits for the leader on this node. Without a controller, it could wait for a dead follower for ever.
    Leader {
        pending: PendingAppend,
        deadline: Instant,
        partition: PartitionIndex,
        batches: usize,
    },
    Outbox {
        results: oneshot::Receiver<AppendResults>,
        routes: Arc<Routes>,
        partition: PartitionIndex,
        batches: usize,
    },
}

impl Wait {
    async fn results(self) -> AppendResults {
        match self {
            Wait::Alone(pending) => pending.results().await,
            Wait::Leader { pending, deadline, partition, batches } => {
                let results = timeout_at(deadline, pending.results()).await;
                results.unwrap_or_else(|_| vec![Err(not_committed(partition).into()); batches])
            }
            Wait::Outbox { mut results, routes, partition, batches } => {
                let sent = routes.until_closed(&mut results).await.and_then(Result::ok);
                let sent = sent.or_else(|| results.try_recv().ok());
                sent.unwrap_or_else(|| vec![Err(PartitionError::Uncommitted(partition)); batches])
            }
        }
    }
}

impl AcceptedAppend {
    /// Waits for one result for each batch.
    #[boxed]
    pub async fn results(self) -> AppendResults {
        let mut results = self.wait.results().await;
        // A deposed leader lacks what the next one has stored, so its rejection of a sequence or an offset is not
        // final.
        if let Some((partition, epoch)) = self.replicated
            && let Some(first) = results.iter().position(|result| matches!(result, Err(PartitionError::Rejected(_))))
            && let Some(partition) = partition.upgrade()
            && !Box::pin(partition.confirm_epoch(epoch)).await
        {
            results[first..].fill(Err(ClusterError::leader_settling(partition.index()).into()));
        }
        results
    }

    /// Waits for the result of an append of one batch.
    #[boxed]
    pub async fn result(self) -> Result<AppendResult, PartitionError> {
        self.results().await.pop().expect("one result a batch")
    }
}

impl From<AppendResult> for AcceptedAppend {
    /// An append whose result is known.
    fn from(result: AppendResult) -> Self {
        Self { wait: Wait::Alone(result.into()), replicated: None }
    }
}

impl PartitionHandle {
    /// Gives an append to the leader, in whatever epoch. If the leader changes, it goes to the next one, unless that
    /// could store it twice. It makes none of the checks of a produce.
    ///
    /// # Errors
    /// When it is not accepted. Then nothing of it is stored.
    pub fn push(&self, append: NewAppend) -> Result<AcceptedAppend, PartitionError> {
        self.accept(append, Admission::Active, None)
    }

    /// Works like [`push`](Self::push), for a client without a producer. If another replica can become the leader,
    /// `build` gets the numbers of a producer of this node for its one batch. The append then always goes to the next
    /// leader, and is stored once.
    pub fn push_numbered(
        &self,
        build: impl FnOnce(Option<(ProducerId, ProducerEpoch, Sequence)>) -> NewAppend,
    ) -> Result<AcceptedAppend, PartitionError> {
        let is_replicated = self.view.read().is_replicated();
        let producer = is_replicated.then(|| self.outbox.lock().idle_producers.take());
        self.accept(build(producer.as_ref().map(NodeProducer::numbers)), Admission::Active, producer)
    }

    /// Works like [`push`](Self::push), for a producer that cannot know that a partition is retiring.
    pub fn push_also_if_retiring(&self, append: NewAppend) -> Result<AcceptedAppend, PartitionError> {
        self.accept(append, Admission::AlsoIfRetiring, None)
    }

    /// Works like [`push`](Self::push), for a request with an idempotency key whose partitions were chosen at this
    /// topic version. A later version may choose other partitions for a retry, and then the leader rejects the old
    /// choice.
    pub fn push_placed_at(&self, append: NewAppend, version: u64) -> Result<AcceptedAppend, PartitionError> {
        // The only replica, on this node, gets the append at once, and the caller has just checked the version.
        let is_direct = self.is_led_here() && !self.view.read().is_replicated();
        self.accept(append, if is_direct { Admission::Active } else { Admission::PlacedAt(version) }, None)
    }

    /// Gives an append to the leader on this node.
    pub(crate) fn push_to(
        &self,
        replica: &Arc<Partition>,
        append: NewAppend,
        admission: Admission,
    ) -> Result<PendingAppend, PartitionError> {
        match admission {
            Admission::Active => replica.push(append),
            Admission::AlsoIfRetiring => replica.push_also_if_retiring(append),
            Admission::PlacedAt(version) => {
                // Locked until the append is in the queue, where a search of the next version finds it.
                let view = self.view.read();
                if Some(version) >= view.placement_version {
                    replica.push(append)
                } else {
                    Err(PartitionError::PlacementChanged)
                }
            }
        }
    }

    /// Waits for all appends that this node or the leader has accepted. None if all have results.
    pub fn append_barrier(&self) -> Option<AcceptedAppend> {
        match self.leading() {
            Some(replica) if self.outbox.lock().count == 0 => replica
                .append_barrier()
                .map(|pending| AcceptedAppend { wait: self.wait_here(pending, 0), replicated: None }),
            _ => self.push(NewAppend::new(Vec::new(), SequenceCheck::Producer)).ok(),
        }
    }

    /// Appends that wait on this node.
    pub fn waiting_appends(&self) -> usize {
        let unsent = self.outbox.lock().unsent;
        unsent + self.leading().map_or(0, |replica| replica.waiting_appends())
    }

    /// Whether the next append is accepted, if it has at most half of the bytes that may wait.
    pub fn has_room(&self) -> bool {
        let has_room = self.has_room_for(&self.outbox.lock(), MemoryBudget::PartitionQueue.bytes() / 2);
        has_room && self.leading().is_none_or(|replica| replica.has_room())
    }

    fn has_room_for(&self, outbox: &Outbox, bytes: usize) -> bool {
        let fits = outbox.count < limits::PARTITION_QUEUE_APPENDS_MAX
            && outbox.size_bytes + bytes <= MemoryBudget::PartitionQueue.bytes();
        (fits || outbox.count == 0) && self.routes.queued_bytes.read(|all| *all < MemoryBudget::Forwarding.bytes())
    }

    fn accept(
        &self,
        mut append: NewAppend,
        admission: Admission,
        producer: Option<NodeProducer>,
    ) -> Result<AcceptedAppend, PartitionError> {
        let mut outbox = self.outbox.lock();
        let (here, replicated) = {
            let view = self.view.read();
            let epoch = view.row.leader_epoch;
            (
                view.leading().map(|replica| (replica.clone(), epoch)),
                view.is_replicated().then(|| (self.this.clone(), epoch)),
            )
        };
        let is_replicated = replicated.is_some();
        // The next append mostly goes to another node, and the followers would wait too.
        append.waits_for_next &= !is_replicated;
        // A replica learns that it no longer leads before the row here changes.
        let here = here.filter(|(replica, epoch)| {
            outbox.is_all_in(*epoch) && (!is_replicated || replica.appends_in() == Some(*epoch))
        });
        let batches = append.batches.len();
        let is_idempotent = is_idempotent(&append);
        if let Some((replica, _)) = &here
            && !(is_replicated && is_idempotent)
        {
            drop(outbox);
            append.waits_for_next = append.waits_for_next && replica.waiting_appends() < WAITING_FOR_NEXT_MAX;
            let wait = self.wait_here(self.push_to(replica, append, admission)?, batches);
            return Ok(AcceptedAppend { wait, replicated });
        }
        if self.routes.is_closed() {
            return Err(PartitionError::Closing);
        }
        if !self.has_room_for(&outbox, append.batches.iter().map(|batch| batch.header().size_bytes).sum()) {
            if let Some(producer) = producer {
                outbox.idle_producers.put_back(producer);
            }
            return Err(PartitionError::Overloaded(self.index()));
        }
        let options = AppendOptions::of(&append, admission);
        let (bytes, pending) = match here {
            Some((replica, epoch)) => {
                (append.leader_epoch, outbox.local_epoch) = (Some(epoch), epoch);
                // After an error the task tries again, and decides whether the next leader should get it.
                (copy_of(&append.batches), self.push_to(&replica, append, admission).ok())
            }
            None if batches == 1 => (append.batches.remove(0).stamp(Offset(0), LeaderEpoch(0)).bytes().clone(), None),
            None => (copy_of(&append.batches), None),
        };
        let (reply, results) = oneshot::channel();
        let is_unsent = pending.is_none();
        let deadline = leader_deadline();
        let queued = QueuedAppend {
            options,
            bytes,
            batches,
            is_idempotent,
            producer,
            deadline,
            pending,
            is_unsent,
            doubt: None,
            reply,
        };
        self.enqueue(&mut outbox, queued);
        let wait = Wait::Outbox { results, routes: self.routes.clone(), partition: self.index(), batches };
        Ok(AcceptedAppend { wait, replicated })
    }

    fn wait_here(&self, pending: PendingAppend, batches: usize) -> Wait {
        if self.view.read().is_replicated() {
            Wait::Leader { pending, deadline: leader_deadline(), partition: self.index(), batches }
        } else {
            Wait::Alone(pending)
        }
    }

    /// Whether the controller confirms that the partition still has this epoch.
    async fn confirm_epoch(&self, epoch: LeaderEpoch) -> bool {
        let metadata = &self.routes.metadata;
        let caught_up = self.routes.until_closed(timeout(CONFIRM_WAIT, metadata.catch_up())).await;
        let image = metadata.image();
        let topic = image.topics.by_id(self.topic_id());
        let row = topic.and_then(|(_, topic)| topic.partitions.get(self.index().0 as usize));
        matches!(caught_up, Some(Ok(Ok(())))) && row.is_some_and(|row| row.leader_epoch == epoch)
    }

    fn enqueue(&self, outbox: &mut Outbox, queued: QueuedAppend) {
        self.routes.queued_bytes.modify(|bytes| *bytes += queued.bytes.len());
        outbox.size_bytes += queued.bytes.len();
        outbox.unsent += usize::from(queued.is_unsent);
        outbox.count += 1;
        outbox.waiting.push_back(queued);
        if outbox.count == 1
            && let Some(this) = self.this.upgrade()
        {
            self.routes.spawn(this.deliver());
        }
    }

    /// Runs until the outbox is empty.
    async fn deliver(self: Arc<Self>) {
        let mut backoff = RETRY_BACKOFF;
        loop {
            let leader = self.view.read().leader();
            let mut group = self.take_group(leader);
            let is_late_result = group[0].pending.is_some();
            let outcomes = match self.try_group(leader, &mut group).await {
                Ok(results) => results.into_iter().map(Ok).collect(),
                Err(error) => vec![Err(error); group.len()],
            };
            let mut retried = Vec::new();
            for (mut queued, outcome) in group.into_iter().zip(outcomes) {
                match Self::final_results(&mut queued, outcome) {
                    Some(results) => {
                        if self.finish(queued, results) {
                            return;
                        }
                    }
                    None => retried.push(queued),
                }
            }
            if retried.is_empty() {
                backoff.reset();
                continue;
            }
            self.outbox.lock().put_back(retried);
            if !is_late_result || leader.is_none_or(|leader| leader.is_here) {
                self.wait_for_retry(leader, &mut backoff, leader_deadline()).await;
            }
        }
    }

    /// Removes the appends of the next try: one that a leader on this node has, or those that fit into a call.
    fn take_group(&self, leader: Option<Leader>) -> Vec<QueuedAppend> {
        let mut outbox = self.outbox.lock();
        if let Some(Leader { epoch, is_here: true, .. }) = leader {
            if outbox.waiting[0].is_unsent {
                self.push_waiting_here(&mut outbox, epoch);
            }
            return outbox.waiting.drain(..1).collect();
        }
        let mut bytes = 0;
        let fitting = outbox.waiting.iter().take_while(|queued| {
            bytes += queued.bytes.len();
            queued.is_unsent && bytes <= limits::FORWARD_CALL_BYTES_MAX
        });
        let count = fitting.count().max(1);
        outbox.waiting.drain(..count).collect()
    }

    /// Gives the appends at the front to the leader on this node, up to the first that it rejects.
    fn push_waiting_here(&self, outbox: &mut Outbox, epoch: LeaderEpoch) {
        // Appends that still wait for a result of an earlier epoch must not be overtaken.
        if outbox.unsent == outbox.count {
            outbox.local_epoch = epoch;
        }
        for queued in outbox.waiting.iter_mut().take_while(|queued| queued.is_unsent) {
            let Ok(pending) = self.push_here(queued.options, &queued.bytes, epoch) else { return };
            (queued.pending, queued.is_unsent) = (Some(pending), false);
            outbox.unsent -= 1;
        }
    }

    fn push_here(
        &self,
        options: AppendOptions,
        bytes: &Bytes,
        epoch: LeaderEpoch,
    ) -> Result<PendingAppend, PartitionError> {
        let replica = self.leading().ok_or_else(|| ClusterError::leader_moved(self.index()))?;
        check_compared(&replica)?;
        self.push_to(&replica, options.append(bytes, epoch).expect("these bytes were batches"), options.admission)
    }

    /// The results of each append, or one error for all.
    async fn try_group(
        &self,
        leader: Option<Leader>,
        group: &mut [QueuedAppend],
    ) -> Result<Vec<AppendResults>, PartitionError> {
        let first = &mut group[0];
        let pending = match (first.pending.take(), leader) {
            (Some(pending), _) => pending,
            (None, _) if self.has_ended() => return Err(self.end_error()),
            (None, None) => return Err(ClusterError::no_leader(self.index()).into()),
            (None, Some(leader)) if leader.is_here => self.push_here(first.options, &first.bytes, leader.epoch)?,
            (None, Some(leader)) => return Ok(self.forward(leader, group).await?),
        };
        let results = timeout_at(first.deadline, pending.results()).await;
        Ok(vec![results.map_err(|_| not_committed(self.index()))?])
    }

    async fn forward(&self, leader: Leader, group: &[QueuedAppend]) -> Result<Vec<AppendResults>, ClusterError> {
        let (options, parts) = group.iter().map(|queued| (queued.options, queued.bytes.clone())).unzip();
        let (answer, _) = tokio::select! {
            biased;
            reply = self.ask_node(leader.node, leader.epoch, Query::Append(options), parts) => reply?,
            error = self.replaced(leader) => return Err(error),
        };
        match answer {
            Ok(Answer::Appended(results))
                if results.iter().map(Vec::len).eq(group.iter().map(|append| append.batches)) =>
            {
                Ok(results)
            }
            _ => Err(ClusterError::unreachable(leader.node, &"its answer does not fit the appends").or_possible(true)),
        }
    }

    /// The results for the producer; none if the append gets another try.
    fn final_results(
        queued: &mut QueuedAppend,
        outcome: Result<AppendResults, PartitionError>,
    ) -> Option<AppendResults> {
        let error = match &outcome {
            Ok(results) => results.iter().find_map(|result| result.as_ref().err()),
            Err(error) => Some(error),
        };
        let is_partly_stored = outcome.as_ref().is_ok_and(|results| results.iter().any(Result::is_ok));
        let cause = match error {
            Some(PartitionError::Cluster(cause)) => Some(cause.clone().or_possible(is_partly_stored)),
            _ => None,
        };
        if let Some(cause) =
            cause.filter(|cause| may_retry(cause, queued.is_idempotent) && Instant::now() < queued.deadline)
        {
            queued.doubt = Some(cause).filter(|cause| cause.possible).or(queued.doubt.take());
            return None;
        }
        let mut results = outcome.unwrap_or_else(|error| vec![Err(error); queued.batches]);
        // A refusal of this try must not deny what an earlier one may have stored.
        if let Some(doubt) = &queued.doubt {
            for error in results.iter_mut().filter_map(|result| result.as_mut().err()) {
                *error = match &*error {
                    PartitionError::Cluster(last) => last.clone().or_possible(true).into(),
                    _ => doubt.clone().into(),
                };
            }
        }
        Some(results)
    }

    /// Sends the results. Returns whether the outbox is empty: then the next append starts another task.
    fn finish(&self, queued: QueuedAppend, mut results: AppendResults) -> bool {
        let mut outbox = self.outbox.lock();
        outbox.size_bytes -= queued.bytes.len();
        outbox.unsent -= usize::from(queued.is_unsent);
        outbox.count -= 1;
        if let Some(producer) = queued.producer {
            outbox.idle_producers.put_back(producer);
            // The client has sent it only once.
            results.iter_mut().flatten().for_each(|result| result.duplicate = false);
        }
        // The client may have disconnected.
        drop(queued.reply.send(results));
        self.routes.queued_bytes.modify(|bytes| *bytes -= queued.bytes.len());
        outbox.count == 0
    }

    fn end_error(&self) -> PartitionError {
        if self.routes.metadata.image().topics.by_id(self.topic_id()).is_some() {
            PartitionError::Retiring(self.index())
        } else {
            PartitionError::TopicDeleted
        }
    }
}

impl Outbox {
    /// Whether the leader on this node got all appends in this epoch.
    fn is_all_in(&self, epoch: LeaderEpoch) -> bool {
        self.count == 0 || (self.unsent == 0 && self.local_epoch == epoch)
    }

    fn put_back(&mut self, retried: Vec<QueuedAppend>) {
        for mut queued in retried.into_iter().rev() {
            self.unsent += usize::from(!std::mem::replace(&mut queued.is_unsent, true));
            self.waiting.push_front(queued);
        }
    }
}

/// Checks that a leader does not compare its log any more. Else it could reject an append, and store a later one before
/// the retry.
pub(crate) fn check_compared(replica: &Partition) -> Result<(), ClusterError> {
    if replica.is_comparing() { Err(ClusterError::leader_settling(replica.index())) } else { Ok(()) }
}

fn is_idempotent(append: &NewAppend) -> bool {
    append.check != SequenceCheck::Assigned && append.batches.iter().all(|batch| batch.header().producer_id.is_some())
}

fn copy_of(batches: &[BatchBuf]) -> Bytes {
    batches.iter().map(BatchBuf::bytes).collect::<Vec<_>>().concat().into()
}

fn not_committed(partition: PartitionIndex) -> ClusterError {
    let message = format!(
        "the in-sync replicas of partition {partition} did not copy the records in time; they may be stored; \
         `levada cluster describe` shows which nodes are missing"
    );
    ClusterError::new(ClusterCause::NotEnoughReplicas, message).or_possible(true)
}
