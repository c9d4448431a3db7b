//! Records: produce, fetch, and readers of whole topics.

use std::pin::pin;

use levada_api::TopicVolume;
use levada_coordinator::TransactionHandle;
use levada_engine_errors::{ClusterError, FetchError, ProduceError, TransactionError};
use levada_membership::MetadataError;
use levada_model::dead_letter::RefusedRecord;
use levada_model::{
    Denied, Operation, PartitionIndex, Principal, ProducerEpoch, ProducerId, Resource, Timestamp, TopicName,
};
use levada_node_context::FIRST_EPOCH;
use levada_partition::{FenceError, Isolation};
use levada_reads::{
    FetchRequest, Fetched, TimeOffset, TopicReader, TopicStart, TopicsReader, TopicsStart, VolumeRequest, fetch,
    offsets_for_time, volume,
};
use levada_threads::boxed;

use crate::engine::Engine;
use crate::write::dead_letters::DeadLetterError;
use crate::write::produce::{Accepted, BatchesRequest, Idempotence, ProduceRequest, Produced};

impl Engine {
    /// Stores records. If the future is dropped, records that a partition has accepted are still stored.
    ///
    /// # Errors
    /// See [`ProduceError`]; nothing was stored then. Later errors are in [`Produced::records`].
    #[boxed]
    pub async fn produce(
        &self,
        who: &Principal,
        topic: &TopicName,
        mut request: ProduceRequest,
    ) -> Result<Produced, ProduceError> {
        let who = self.apply_ticket(who, topic, &mut request)?;
        self.authorize_produce(who, topic, transaction_of(&request)).await?;
        Ok(self.parts.writer.begin(who, topic, request).await?.produced().await)
    }

    /// Adds records to the queues of their partitions, without waiting until they are stored. A client that begins one
    /// produce after the other has them stored in this order in each partition, and can have many in progress.
    ///
    /// # Errors
    /// See [`ProduceError`]; nothing was stored then.
    #[boxed]
    pub async fn begin_produce(
        &self,
        who: &Principal,
        topic: &TopicName,
        mut request: ProduceRequest,
    ) -> Result<Accepted, ProduceError> {
        let who = self.apply_ticket(who, topic, &mut request)?;
        self.authorize_produce(who, topic, transaction_of(&request)).await?;
        self.parts.writer.begin(who, topic, request).await
    }

    /// Stores records without the checks that come before the partitions' own, like a request that was checked long
    /// ago: for tests of the partitions' checks.
    ///
    /// # Errors
    /// [`ProduceError::NotFound`].
    #[cfg(feature = "sim")]
    #[boxed]
    pub async fn produce_unchecked(
        &self,
        who: &Principal,
        topic: &TopicName,
        request: ProduceRequest,
    ) -> Result<Produced, ProduceError> {
        let topic = self.parts.context.catalog.get(topic).ok_or_else(|| ProduceError::NotFound(topic.clone()))?;
        self.parts.writer.produce_unchecked(who, &topic, request).await
    }

    /// Stores records that `topic` does not accept in its topic of dead letters, each with its reason. `who` needs the
    /// permission to write both topics. Of the kinds of `once`, only a key counts.
    #[boxed]
    pub async fn produce_dead_letters(
        &self,
        who: &Principal,
        topic: &TopicName,
        letters: Vec<RefusedRecord>,
        once: Idempotence,
    ) -> Result<Produced, DeadLetterError> {
        self.authorize_produce(who, topic, None).await?;
        self.parts.dead_letters.store_refused(who, topic, letters, once).await
    }

    /// Stores batches as they are, all in one partition. All are checked before the first is stored: CRC, counts,
    /// offsets, sizes, no control batches, and no other transaction than the request's. If the sequence of a later
    /// batch is refused, the earlier ones are stored, and the result says which.
    #[boxed]
    pub async fn produce_batches(
        &self,
        who: &Principal,
        topic: &TopicName,
        request: BatchesRequest,
    ) -> Result<Produced, ProduceError> {
        self.authorize_produce(who, topic, request.transaction).await?;
        self.parts.writer.produce_batches(who, topic, request).await
    }

    /// Assigns a producer id with epoch 0. Never returns the same id twice. A Kafka producer may increase the epoch.
    ///
    /// # Errors
    /// [`ProduceError::Closing`], [`ProduceError::Cluster`] without a quorum, or [`ProduceError::Fenced`] if the disk
    /// fails.
    #[boxed]
    pub async fn init_producer(&self, who: &Principal) -> Result<(ProducerId, ProducerEpoch), ProduceError> {
        self.assign_producer_id(who, self.parts.context.producer_ids.give()).await
    }

    /// Assigns a producer id whose epoch stays 0. No client can fence the producer with a higher epoch.
    ///
    /// # Errors
    /// As [`init_producer`](Self::init_producer).
    #[boxed]
    pub async fn init_producer_with_fixed_epoch(
        &self,
        who: &Principal,
    ) -> Result<(ProducerId, ProducerEpoch), ProduceError> {
        self.assign_producer_id(who, self.parts.context.producer_ids.give_with_fixed_epoch()).await
    }

    /// A produce that creates its topic also needs that permission. The topic's own modules need none.
    async fn authorize_produce(
        &self,
        who: &Principal,
        topic: &TopicName,
        transaction: Option<TransactionHandle>,
    ) -> Result<(), ProduceError> {
        self.authorize(who, Operation::Write, Resource::Topic(topic))?;
        let Some(transaction) = transaction else { return Ok(()) };
        self.authorize_transaction(who, transaction).await.map_err(|error| match error {
            TransactionError::Denied(denied) => denied.into(),
            error => ProduceError::Transaction(Box::new(error)),
        })
    }

    async fn assign_producer_id(
        &self,
        who: &Principal,
        give: impl Future<Output = Result<ProducerId, MetadataError>>,
    ) -> Result<(ProducerId, ProducerEpoch), ProduceError> {
        self.check_own_login(who, Operation::Write)?;
        if self.parts.context.is_closing() {
            return Err(ProduceError::Closing);
        }
        let id = give.await.map_err(|error| match error {
            // An id that is taken and not used has no effect.
            MetadataError::Cluster(error) => ClusterError { possible: false, ..error }.into(),
            error => ProduceError::Fenced(FenceError::new(error)),
        })?;
        Ok((id, FIRST_EPOCH))
    }

    /// Reads a partition; waits at most `request.wait` for the first record, and only while `who` may read it.
    #[boxed]
    pub async fn fetch(
        &self,
        who: &Principal,
        topic: &TopicName,
        partition: PartitionIndex,
        request: FetchRequest,
    ) -> Result<Fetched, FetchError> {
        let context = &self.parts.context;
        let request = &FetchRequest { max_bytes: context.access.meter(who).limit_read(request.max_bytes), ..request };
        let memory = &context.directory.reads().of(who);
        let check = &|| self.authorize_fetch(who, topic, request);
        check()?;
        let read = context
            .read_topic(topic, |topic| async move { fetch(context, memory, &topic, partition, request.clone()).await });
        context.access.while_allowed(who, check, pin!(read)).await?
    }

    fn authorize_fetch(&self, who: &Principal, topic: &TopicName, request: &FetchRequest) -> Result<(), Denied> {
        self.authorize(who, Operation::Read, Resource::Topic(topic))?;
        request
            .filter
            .iter()
            .try_for_each(|filter| self.authorize(who, Operation::Read, Resource::Module(&filter.module.name)))
    }

    /// The offsets of a time, in every partition.
    #[boxed]
    pub async fn offsets_for_time(
        &self,
        who: &Principal,
        topic: &TopicName,
        time: Timestamp,
    ) -> Result<Vec<TimeOffset>, FetchError> {
        self.authorize(who, Operation::Describe, Resource::Topic(topic))?;
        self.parts.context.read_topic(topic, |topic| async move { offsets_for_time(who, &topic, time).await }).await
    }

    /// The number of offsets of a topic in equal periods of time.
    #[boxed]
    pub async fn volume(
        &self,
        who: &Principal,
        topic: &TopicName,
        request: VolumeRequest,
    ) -> Result<TopicVolume, FetchError> {
        self.authorize(who, Operation::Read, Resource::Topic(topic))?;
        let context = &self.parts.context;
        let memory = &context.directory.reads().of(who);
        context
            .read_topic(topic, |topic| async move { volume(context, memory, &topic, request, self.now()).await })
            .await
    }

    /// A reader of all partitions.
    ///
    /// # Errors
    /// See [`FetchError`]; also when a position is beyond its partition's end. A position below the log start is no
    /// error: the reader returns a gap, and continues after it.
    #[boxed]
    pub async fn topic_reader(
        &self,
        who: &Principal,
        topic: &TopicName,
        start: TopicStart,
        isolation: Isolation,
    ) -> Result<TopicReader, FetchError> {
        self.authorize(who, Operation::Read, Resource::Topic(topic))?;
        let context = &self.parts.context;
        context.read_topic(topic, |topic| TopicReader::new(context, who, topic, start.clone(), isolation)).await
    }

    /// A reader of all partitions of several topics, each named once.
    ///
    /// # Errors
    /// As [`topic_reader`](Self::topic_reader); also when the start names a partition that does not exist.
    #[boxed]
    pub async fn topics_reader(
        &self,
        who: &Principal,
        topics: &[TopicName],
        start: TopicsStart,
        isolation: Isolation,
    ) -> Result<TopicsReader, FetchError> {
        let context = &self.parts.context;
        context.authorize_topics(who, Operation::Read, topics)?;
        context
            .read_topics(topics, |found| TopicsReader::new(context, who, found.to_vec(), start.clone(), isolation))
            .await
    }
}

fn transaction_of(request: &ProduceRequest) -> Option<TransactionHandle> {
    if let Idempotence::Transaction { transaction, .. } = request.once { Some(transaction) } else { None }
}
