//! Queues, for a service that is their worker.

use levada_access::{Owner, Quota};
use levada_engine_errors::{ProduceError, TransactionError};
use levada_model::{GroupName, NodeId, Operation, Record, Resource, TopicName};
use levada_running_coordinators::{GroupKind, Kind, Queues, index_of};
use levada_threads::boxed;

use super::EngineHandle;
use crate::write::execute::{ExecuteRecord, ExecuteRequest, TransactionAccept};
use crate::write::produce::ProduceRecord;

impl EngineHandle {
    /// The queues. Their calls that take a principal check its permissions.
    pub fn queues(&self) -> &Queues {
        &self.queues
    }

    /// The node that coordinates the queue of this name, in this node's image.
    pub fn queue_coordinator(&self, queue: &GroupName) -> Option<NodeId> {
        let index = index_of::<GroupKind>(queue.as_str());
        self.context.metadata.image().topics.get(&GroupKind::topic())?.partitions.get(index.0 as usize)?.leader
    }

    /// Checks that a topic exists and has space. A worker asks before a job whose outputs are expensive.
    #[boxed]
    pub async fn check_output_topic(&self, name: &TopicName) -> Result<(), ProduceError> {
        let topic = self.context.find_topic(name).await?.ok_or_else(|| ProduceError::NotFound(name.clone()))?;
        self.image().check_unmirrored(name)?;
        self.context.storage_quotas.check(name)?;
        self.check_disks(&topic)
    }

    /// Stores the outputs of a job and accepts its record, in one transaction of the owner. It continues if the future
    /// is dropped. A repeated call stores nothing, because the record is finished.
    #[boxed]
    pub async fn accept_with_outputs(
        &self,
        owner: &Owner,
        accept: TransactionAccept,
        topic: &TopicName,
        outputs: &[Record],
    ) -> Result<(), TransactionError> {
        self.context.access.check(owner.principal(), Operation::Write, Resource::Topic(topic))?;
        let records = outputs.iter().map(|output| ExecuteRecord {
            topic: topic.clone(),
            record: ProduceRecord { record: output.clone(), timestamp: None, partition: None },
        });
        let request = ExecuteRequest { records: records.collect(), accept: Some(accept), ..ExecuteRequest::default() };
        self.executor.execute(owner.principal(), request).await?;
        self.context.access.write_meter(owner).charge(Quota::BytesIn, outputs.iter().map(Record::size_bytes).sum());
        Ok(())
    }
}
