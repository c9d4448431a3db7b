//! Storing records: check, choose partitions, build batches, and append them.
//!
//! Not here: the permission to write (`calls`), and what a partition checks and how it appends (`levada_partition`,
//! `levada_log`).

mod append;
mod batches;
mod checks;
mod kafka;
mod lasting_keys;
mod modules;
mod pass;
mod repeats;
mod schemas;
mod table_keys;
mod transaction;
mod types;

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};

use levada_access::Quota;
use levada_engine_errors::ProduceError;
use levada_model::{Operation, Principal, Resource, Timestamp, TopicName, limits};
use levada_node_context::Context;
use levada_running_coordinators::Transactions;
use levada_threads::{CpuWork, run_for};
use levada_topic_catalog::{Topic, TopicState};

use crate::topics::{CreateTopic, TopicChanges};
use append::{Producer, key_reused, offset_mismatch, producer_of};
use checks::{check_disks, check_records, one_partition};
use pass::{Next, Pass};
use repeats::{SearchError, StoredParts};

pub use append::Accepted;
pub(crate) use append::keyed_producer;
pub(crate) use checks::check_replicas;
pub use kafka::{AcceptedBatch, KAFKA_RECORD_ERRORS_MAX, KafkaBatch, StoredBatch};
pub(crate) use lasting_keys::{find_replay, has_key, has_lasting_key};
pub use table_keys::{TableKeys, WrittenKey};
#[cfg(test)]
pub(crate) use transaction::{TransactionErrors, add_partitions};
pub use types::{Acks, BatchesRequest, Idempotence, Placed, ProduceRecord, ProduceRequest, Produced};

pub(crate) struct RecordWriter {
    context: Arc<Context>,
    topics: Arc<TopicChanges>,
    transactions: Arc<Transactions>,
    /// Whether the first produce to a topic creates it.
    pub(crate) auto_create_topics: bool,
    /// The partitions of such a topic.
    pub(crate) num_partitions: u32,
    /// Set by the service for SQL.
    pub(crate) table_keys: OnceLock<Weak<dyn TableKeys>>,
}

impl RecordWriter {
    pub(crate) fn new(
        topics: Arc<TopicChanges>,
        transactions: Arc<Transactions>,
        auto_create_topics: bool,
        num_partitions: u32,
    ) -> Self {
        Self {
            context: topics.context().clone(),
            topics,
            transactions,
            auto_create_topics,
            num_partitions,
            table_keys: OnceLock::new(),
        }
    }

    /// Adds records to the queues of their partitions. Does not wait until they are stored.
    ///
    /// # Errors
    /// See [`ProduceError`]; nothing was stored then.
    pub(crate) async fn begin(
        &self,
        who: &Principal,
        topic: &TopicName,
        request: ProduceRequest,
    ) -> Result<Accepted, ProduceError> {
        if let Idempotence::Producer { id, .. } = request.once {
            self.context.producer_ids.learn(id).await?;
        }
        match self.known_writable_topic(who, topic)? {
            Some(topic) => self.begin_in(who, &topic, request).await,
            None => Box::pin(self.begin_in_unknown(who, topic, request)).await,
        }
    }

    /// Works like `begin`, for a topic that this node does not know yet, or that the request creates.
    async fn begin_in_unknown(
        &self,
        who: &Principal,
        topic: &TopicName,
        mut request: ProduceRequest,
    ) -> Result<Accepted, ProduceError> {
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

    /// Produces to exactly this topic, never to a later one of the same name. A processor has checked its quota of
    /// module time before its steps. If that counted again here, the steps could use it up for ever.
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
        self.context.metadata.image().check_unmirrored(topic.name())?;
        // After a failover the task may run elsewhere, and a repeat would store old results after newer ones.
        self.begin_in(who, topic, ProduceRequest { fails_in_doubt: true, ..request }).await
    }

    /// Stores records without the checks that come before the partitions' own.
    pub(crate) async fn produce_unchecked(
        &self,
        who: &Principal,
        topic: &Topic,
        request: ProduceRequest,
    ) -> Result<Produced, ProduceError> {
        let state = topic.state_full();
        let now = self.context.directory.now();
        let stored = StoredParts::default();
        let (request, partitions) = modules::place(&self.context, who, topic, &state, request, &stored, now).await?;
        let producer = producer_of(who, topic, &request.once);
        let bytes = request.records.iter().map(|new| new.record.size_bytes()).sum();
        let owner = who.clone();
        let appended = run_for(who, CpuWork::Parse, bytes, move || {
            append::append(owner, &state, request, &partitions, &stored, producer, now)
        });
        Ok(appended.await.produced().await)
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

    /// Encodes and checks records without storing them or creating a topic. Returns the number of partitions that they
    /// can go to.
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

    /// Checks records with the topic's settings, schemas and validator, for a caller that stores them in several steps.
    pub(crate) async fn rehearse(
        &self,
        who: &Principal,
        name: &TopicName,
        mut request: ProduceRequest,
    ) -> Result<(), ProduceError> {
        let Some(topic) = self.writable_topic(who, name).await? else {
            return self.check_request(who, name, &mut request).await.map(drop);
        };
        let pass = Pass::new(self, who, &topic, producer_of(who, &topic, &Idempotence::No));
        let refusal = pass.encode(&mut request).await.err();
        pass.check_as_new(request, refusal).await.map(drop)
    }

    /// Works like [`begin`](Self::begin), for a topic that exists.
    async fn begin_in(
        &self,
        who: &Principal,
        topic: &Arc<Topic>,
        request: ProduceRequest,
    ) -> Result<Accepted, ProduceError> {
        let producer = producer_of(who, topic, &request.once);
        let pass = Pass::new(self, who, topic, producer);
        if pass.needs_only_partitions(&request) {
            let placement = pass.place_built_in(request);
            return pass.append(placement).await;
        }
        Box::pin(self.begin_in_steps(who, topic, producer, request)).await
    }

    /// A refusal waits for the placement, because a repeated request gets its first result whatever has changed since.
    async fn begin_in_steps(
        &self,
        who: &Principal,
        topic: &Arc<Topic>,
        producer: Producer,
        mut request: ProduceRequest,
    ) -> Result<Accepted, ProduceError> {
        loop {
            let pass = Pass::new(self, who, topic, producer);
            let refusal = pass.encode(&mut request).await.err();
            if refusal.is_some() && pass.has_more_partitions(&request).await? {
                continue;
            }
            let stored = match pass.find_repeats(&request, refusal.as_ref()).await {
                Ok(stored) => stored,
                Err(SearchError::KeyReused) => {
                    if request.checks_repeats {
                        request = Box::pin(pass.check_as_new(request, refusal)).await?;
                    }
                    return Ok(Accepted::rejected(&request, key_reused()));
                }
                Err(SearchError::Cluster(error)) => return Err(error.into()),
            };
            let mut placement = pass.place(request, stored, refusal).await?;
            match pass.validate(&mut placement).await? {
                Next::Append => return pass.append(placement).await,
                Next::AnotherPass => request = placement.request,
            }
        }
    }

    /// The topic, unless its modules have no time left for `who`; `None` if this node does not know it.
    fn known_writable_topic(&self, who: &Principal, name: &TopicName) -> Result<Option<Arc<Topic>>, ProduceError> {
        if name.is_internal() {
            return Err(ProduceError::Internal(name.clone()));
        }
        self.context.metadata.image().check_unmirrored(name)?;
        let topic = self.context.catalog.get(name);
        if topic.as_ref().is_some_and(|topic| topic.state().has_modules()) {
            self.context.access.meter(who).check(Quota::ModuleMs)?;
        }
        Ok(topic)
    }

    /// The topic; none if it does not exist, producing creates it, and `who` may create it.
    pub(super) async fn writable_topic(
        &self,
        who: &Principal,
        name: &TopicName,
    ) -> Result<Option<Arc<Topic>>, ProduceError> {
        let topic = match self.known_writable_topic(who, name)? {
            None => self.context.find_topic(name).await?,
            known => known,
        };
        if topic.is_some() {
            // This node may have learned of the topic only now.
            self.context.metadata.image().check_unmirrored(name)?;
            return Ok(topic);
        }
        if !self.auto_create_topics {
            return Err(ProduceError::NotFound(name.clone()));
        }
        self.context.authorize(who, Operation::Create, Resource::Topic(name))?;
        Ok(None)
    }

    fn future_topic(&self) -> TopicState {
        TopicState::to_be(self.num_partitions)
    }

    /// Creates the topic for a request that was checked against the topic's future settings, so that a refused request
    /// creates none.
    async fn create_topic(&self, who: &Principal, name: &TopicName) -> Result<Arc<Topic>, ProduceError> {
        let new = CreateTopic { name: name.clone(), partitions: self.num_partitions, config: BTreeMap::new() };
        let topic = self.topics.ensure_topic(who, new).await.map_err(ProduceError::AutoCreate)?;
        // A mirror may have created it first.
        self.context.metadata.image().check_unmirrored(name)?;
        Ok(topic)
    }

    /// Runs all checks that come before those of the partitions.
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
        let wrong = check_records(state, request, now);
        if wrong.is_empty() { Ok(()) } else { Err(ProduceError::Records(wrong)) }
    }
}
