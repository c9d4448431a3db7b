//! Storing records: check, choose partitions, build batches, and append them.
//!
//! Not here: the permission to write (`calls`), and what a partition checks and how it appends (`levada_partition`, `levada_log`).

mod append;
mod batches;
mod checks;
mod kafka;
mod modules;
mod repeats;
mod schemas;
mod transaction;
mod types;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use levada_access::Quota;
use levada_engine_errors::ProduceError;
use levada_model::{Compression, Operation, Principal, Resource, Timestamp, TopicName, limits};
use levada_node_context::Context;
use levada_running_coordinators::Transactions;
use levada_threads::{CpuWork, run_for};
use levada_topic_catalog::{Topic, TopicState};

use crate::topics::{CreateTopic, TopicChanges};
use append::{append, key_reused, offset_mismatch, producer_of};
use checks::{check_disks, check_others, check_records, one_partition};
use repeats::{SearchError, StoredParts};

pub use append::Accepted;
pub(crate) use append::keyed_producer;
pub(crate) use checks::check_replicas;
pub use kafka::{AcceptedBatch, KAFKA_RECORD_ERRORS_MAX, KafkaBatch, StoredBatch};
pub use modules::choose_partitions;
#[cfg(test)]
pub(crate) use transaction::{TransactionErrors, add_partitions};
pub use types::{Acks, BatchesRequest, Idempotence, Placed, ProduceRecord, ProduceRequest, Produced};

/// An append counts as the work for so many more bytes. So thousands of small ones do not block a thread of the runtime.
const PARTITION_WORK_BYTES: usize = 1 << 10;

/// Stores records.
pub(crate) struct RecordWriter {
    context: Arc<Context>,
    topics: Arc<TopicChanges>,
    transactions: Arc<Transactions>,
    /// Whether the first produce to a topic creates it.
    pub(crate) auto_create_topics: bool,
    /// The partitions of such a topic.
    pub(crate) num_partitions: u32,
}

impl RecordWriter {
    pub(crate) fn new(
        topics: Arc<TopicChanges>,
        transactions: Arc<Transactions>,
        auto_create_topics: bool,
        num_partitions: u32,
    ) -> Self {
        Self { context: topics.context().clone(), topics, transactions, auto_create_topics, num_partitions }
    }

    /// Adds records to the queues of their partitions. Does not wait until they are stored.
    ///
    /// # Errors
    /// See [`ProduceError`]; nothing was stored then.
    pub(crate) async fn begin(
        &self,
        who: &Principal,
        topic: &TopicName,
        mut request: ProduceRequest,
    ) -> Result<Accepted, ProduceError> {
        if let Idempotence::Producer { id, .. } = request.once {
            self.context.producer_ids.learn(id).await?;
        }
        let topic = match self.writable_topic(who, topic).await? {
            Some(topic) => topic,
            None => {
                let state = self.future_topic();
                schemas::encode(&self.context, who, topic, &state.config, &mut request).await?;
                self.check(topic, &state, &request, self.context.directory.now())?;
                if let Idempotence::Transaction { transaction, .. } = &request.once {
                    transaction::check_open(&self.transactions, *transaction).await?;
                }
                if let Some(error) = offset_mismatch(request.expected_offset) {
                    return Ok(Accepted::rejected(&request, error));
                }
                self.create_topic(who, topic).await?
            }
        };
        self.begin_in(who, &topic, request).await
    }

    /// The same for this topic, and not for a later one of the same name. A processor has checked its quota of module time before
    /// its steps. If that counted again here, the steps could use it up for ever.
    ///
    /// # Errors
    /// See [`ProduceError`]; nothing was stored then.
    pub(crate) async fn produce_to(
        &self,
        who: &Principal,
        topic: &Arc<Topic>,
        request: ProduceRequest,
    ) -> Result<Accepted, ProduceError> {
        if topic.is_deleted() {
            return Err(ProduceError::NotFound(topic.name().clone()));
        }
        self.begin_in(who, topic, request).await
    }

    /// Stores records without the checks that come before the partitions' own, like a request that was checked long
    /// ago.
    ///
    /// # Errors
    /// [`ProduceError::NotFound`].
    #[cfg(feature = "sim")]
    pub(crate) async fn produce_unchecked(
        &self,
        who: &Principal,
        topic: &TopicName,
        request: ProduceRequest,
    ) -> Result<Produced, ProduceError> {
        let topic = self.context.catalog.get(topic).ok_or_else(|| ProduceError::NotFound(topic.clone()))?;
        let state = topic.state_full();
        let now = self.context.directory.now();
        let stored = StoredParts::default();
        let (request, partitions) = modules::place(&self.context, who, &topic, &state, request, &stored, now).await?;
        let producer = producer_of(who, &topic, &request.once);
        Ok(append(who.clone(), &state, request, &partitions, &stored, producer, now).produced().await)
    }

    /// Stores batches as they are, all in one partition. All are checked before the first is stored.
    pub(crate) async fn produce_batches(
        &self,
        who: &Principal,
        topic: &TopicName,
        request: BatchesRequest,
    ) -> Result<Produced, ProduceError> {
        let topic = match self.writable_topic(who, topic).await? {
            Some(topic) => topic,
            None => {
                self.context.storage_quotas.check(topic)?;
                let count = self.check_batches(who, &Arc::new(self.future_topic()), &request).await?;
                if let Some(error) = offset_mismatch(request.expected_offset) {
                    return Ok(Produced { records: vec![Err(error); count], duplicate: false });
                }
                self.create_topic(who, topic).await?
            }
        };
        self.append_batches(who, &topic, request).await
    }

    /// Encodes and checks records without storing them or creating a topic. Returns the number of partitions that they can go to.
    pub(crate) async fn check_request(
        &self,
        who: &Principal,
        topic: &TopicName,
        request: &mut ProduceRequest,
    ) -> Result<usize, ProduceError> {
        let found = self.writable_topic(who, topic).await?;
        let state = found.map_or_else(|| Arc::new(self.future_topic()), |topic| topic.state_full());
        schemas::encode(&self.context, who, topic, &state.config, request).await?;
        self.check(topic, &state, request, self.context.directory.now())?;
        Ok(state.active_count as usize)
    }

    /// As [`begin`](Self::begin), in a topic that exists.
    async fn begin_in(
        &self,
        who: &Principal,
        topic: &Arc<Topic>,
        mut request: ProduceRequest,
    ) -> Result<Accepted, ProduceError> {
        let producer = producer_of(who, topic, &request.once);
        let (state, now, stored, partitions) = loop {
            let state = topic.state_full();
            let now = self.context.directory.now();
            let encoded = schemas::encode(&self.context, who, topic.name(), &state.config, &mut request).await;
            let is_unencoded = encoded.is_err();
            let refusal = encoded.and_then(|()| self.check(topic.name(), &state, &request, now)).err();
            if refusal.is_some() && self.has_more_partitions(topic, &state, &request).await? {
                continue;
            }
            let mut stored = match StoredParts::find(&state, &request, producer, refusal.is_some()).await {
                Ok(stored) => stored,
                Err(SearchError::KeyReused) => return Ok(Accepted::rejected(&request, key_reused())),
                Err(SearchError::Cluster(error)) => return Err(error.into()),
            };
            let is_refused = refusal.is_some();
            let refusal = match refusal {
                Some(error) if stored.is_empty() => return Err(error),
                other => other,
            };
            request = stored.name_partitions(who, &state, request).await;
            if stored.has_unknown_rest() {
                schemas::check_keys_stay(&state.config, &request).map_err(|error| stored.wrap_error(error))?;
            }
            let (placed, mut partitions) =
                modules::place(&self.context, who, topic, &state, request, &stored, now).await?;
            stored.avoid_holders(&placed.records, &mut partitions, state.active_count);
            if is_refused {
                check_others(&state, &placed, &partitions, &stored, now)?;
            }
            if let Some(error) = refusal.filter(|_| is_unencoded)
                && !partitions.iter().all(|partition| stored.is_stored_in(*partition))
            {
                return Err(stored.wrap_error(error));
            }
            request = placed;
            let validated =
                modules::validate(&self.context, who, topic, &state, &mut request, (&partitions, &stored), now);
            if let Err(error) = validated.await {
                // The validator may have accepted an earlier attempt that is not committed yet.
                match StoredParts::find(&state, &request, producer, true).await {
                    Ok(later) if stored.lacks_part_of(&later) => continue,
                    Err(SearchError::Cluster(error)) => return Err(stored.wrap_error(error.into())),
                    Ok(_) | Err(SearchError::KeyReused) => return Err(stored.wrap_error(error)),
                }
            }
            // If the topic changed, another attempt with this key would look for this one in other partitions.
            if !matches!(request.once, Idempotence::Key { .. }) || state.image.version == topic.state().image.version {
                break (state, now, stored, partitions);
            }
        };
        let transaction = match &request.once {
            Idempotence::Transaction { transaction, .. } => {
                let others = partitions.iter().copied().filter(|partition| !stored.is_stored_in(*partition));
                let others = BTreeSet::from_iter(others);
                // If all records are stored, the transaction may have ended since.
                if others.is_empty() {
                    None
                } else {
                    Some(transaction::add_partitions(&self.transactions, topic, *transaction, others).await?)
                }
            }
            Idempotence::No | Idempotence::Key { .. } | Idempotence::Producer { .. } => None,
        };
        let part_bytes = if request.encoding.is_some() { append::part_bytes(&request) } else { Vec::new() };
        let work = if state.config.compression == Compression::None { CpuWork::Check } else { CpuWork::Parse };
        let record_bytes: usize = request.records.iter().map(|record| record.record.size_bytes()).sum();
        let bytes = record_bytes + partitions.len().min(state.partitions.len()) * PARTITION_WORK_BYTES;
        let owner = who.clone();
        let mut appended =
            run_for(who, work, bytes, move || append(owner, &state, request, &partitions, &stored, producer, now))
                .await;
        (appended.transaction, appended.part_bytes) = (transaction, part_bytes);
        Ok(Accepted::from(appended))
    }

    /// Whether the request names a partition that `state` lacks, and the topic has got more partitions since.
    async fn has_more_partitions(
        &self,
        topic: &Topic,
        state: &TopicState,
        request: &ProduceRequest,
    ) -> Result<bool, ProduceError> {
        let Some(last) = request.records.iter().filter_map(|record| record.partition).max() else { return Ok(false) };
        self.context.learn_partition(topic, last).await?;
        Ok(topic.state().active_count > state.active_count)
    }

    /// The topic, unless its modules have no time left for `who`; none if this node does not know it.
    fn known_writable_topic(&self, who: &Principal, name: &TopicName) -> Result<Option<Arc<Topic>>, ProduceError> {
        if name.is_internal() {
            return Err(ProduceError::Internal(name.clone()));
        }
        let topic = self.context.catalog.get(name);
        if topic.as_ref().is_some_and(|topic| topic.state().has_modules()) {
            self.context.access.meter(who).check(Quota::ModuleMs)?;
        }
        Ok(topic)
    }

    /// The topic; none if it does not exist, producing creates it, and `who` may create it.
    async fn writable_topic(&self, who: &Principal, name: &TopicName) -> Result<Option<Arc<Topic>>, ProduceError> {
        let topic = match self.known_writable_topic(who, name)? {
            None => self.context.find_topic(name).await?,
            known => known,
        };
        if topic.is_some() {
            return Ok(topic);
        }
        if !self.auto_create_topics {
            return Err(ProduceError::NotFound(name.clone()));
        }
        self.context.authorize(who, Operation::Create, Resource::Topic(name))?;
        Ok(None)
    }

    fn future_topic(&self) -> TopicState {
        TopicState::to_be(self.num_partitions, &self.context.metadata.image())
    }

    /// Creates the topic for a request that was checked against the topic's future settings, so that a refused request
    /// creates none.
    async fn create_topic(&self, who: &Principal, name: &TopicName) -> Result<Arc<Topic>, ProduceError> {
        let new = CreateTopic { name: name.clone(), partitions: self.num_partitions, config: BTreeMap::new() };
        self.topics.ensure_topic(who, new).await.map_err(ProduceError::AutoCreate)
    }

    /// All checks before those of the partitions.
    fn check(
        &self,
        topic: &TopicName,
        state: &TopicState,
        request: &ProduceRequest,
        now: Timestamp,
    ) -> Result<(), ProduceError> {
        self.context.storage_quotas.check(topic)?;
        check_disks(&self.context.disks, state, &request.records)?;
        check_replicas(state, request.acks)?;
        if request.records.is_empty() {
            return Err(ProduceError::Empty);
        }
        if request.records.len() > limits::REQUEST_RECORDS_MAX {
            return Err(ProduceError::TooManyRecords);
        }
        match &request.once {
            Idempotence::Producer { id, epoch, .. } => {
                one_partition(&request.records, "a producer sequence")?;
                if !self.context.producer_ids.was_given(*id, *epoch) {
                    return Err(ProduceError::UnknownProducer(*id, *epoch));
                }
            }
            Idempotence::Transaction { sequence, .. } => {
                transaction::check_acks(request.acks)?;
                if sequence.is_some() {
                    one_partition(&request.records, "a producer sequence")?;
                }
            }
            Idempotence::No | Idempotence::Key { .. } => {}
        }
        // A topic with one partition needs no name for it.
        if request.expected_offset.is_some() && state.active_count > 1 {
            one_partition(&request.records, "an expected offset")?;
        }
        let wrong = check_records(state, &request.records, now);
        if wrong.is_empty() { Ok(()) } else { Err(ProduceError::Records(wrong)) }
    }
}
