//! Records for Kafka's clients: one batch at a time in, batches of many partitions out, and lookups with leader epochs.

use levada_engine_errors::{FetchError, KafkaProduceError, KafkaReadError, ProduceError};
use levada_model::{HeldBytes, LeaderEpoch, Offset, Operation, Principal, Resource, TopicName};
use levada_partition::Isolation;
use levada_reads::{
    FoundOffset, KafkaFetch, KafkaFetched, LeaderPartition, OffsetQuery, PartitionAddress, kafka_fetch,
};
use levada_threads::boxed;

use crate::engine::Engine;
use crate::write::produce::{AcceptedBatch, KafkaBatch};

impl Engine {
    /// Adds a batch to the queue of its partition, without waiting until it is stored. Batches are stored in the order
    /// of these calls.
    ///
    /// # Errors
    /// See [`KafkaProduceError`]; nothing was stored then.
    #[boxed]
    pub async fn begin_kafka_batch(
        &self,
        who: &Principal,
        topic: &TopicName,
        batch: KafkaBatch<'_>,
    ) -> Result<AcceptedBatch, KafkaProduceError> {
        if let Some(transaction) = batch.transaction {
            self.authorize(who, Operation::Write, Resource::TransactionalId(&transaction.id))
                .map_err(|denied| ProduceError::Transaction(Box::new(denied.into())))?;
        }
        self.authorize(who, Operation::Write, Resource::Topic(topic)).map_err(ProduceError::from)?;
        self.parts.writer.begin_kafka_batch(who, topic, batch).await
    }

    /// Reads many partitions. Returns a result for each, in the order of the request, and their part of the memory for
    /// reads: keep it until the batches are sent. Each partition needs the permission to read its topic, until the
    /// response.
    #[boxed]
    pub async fn kafka_fetch(
        &self,
        who: &Principal,
        request: KafkaFetch,
    ) -> (Vec<Result<KafkaFetched, KafkaReadError>>, HeldBytes) {
        kafka_fetch(&self.parts.context, who, request).await
    }

    /// Finds an offset of a partition; none if no record matches.
    #[boxed]
    pub async fn find_offset(
        &self,
        who: &Principal,
        address: &PartitionAddress,
        query: OffsetQuery,
        isolation: Isolation,
    ) -> Result<Option<FoundOffset>, KafkaReadError> {
        self.authorize(who, Operation::Describe, Resource::Topic(&address.topic)).map_err(FetchError::from)?;
        Ok(LeaderPartition::find(&self.parts.context, address)?.find_offset(who, query, isolation).await?)
    }

    /// The newest leader epoch up to `epoch`, and the offset after its records; none if `epoch` has not begun.
    #[boxed]
    pub async fn end_of_epoch(
        &self,
        who: &Principal,
        address: &PartitionAddress,
        epoch: LeaderEpoch,
    ) -> Result<Option<(LeaderEpoch, Offset)>, KafkaReadError> {
        self.authorize(who, Operation::Describe, Resource::Topic(&address.topic)).map_err(FetchError::from)?;
        Ok(LeaderPartition::find(&self.parts.context, address)?.end_of_epoch(epoch).await?)
    }
}
