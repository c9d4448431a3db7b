//! Changes of committed offsets: OffsetCommit, TxnOffsetCommit and OffsetDelete.
//!
//! A partition that is wrong gets its own error. All others are stored together, and share one result.

use levada_engine::{KafkaCaller, KafkaCommit, TopicPartition};
use levada_model::{LeaderEpoch, Offset, Operation, TopicName, limits};
use uuid::Uuid;

use super::names::{caller, code_of, find_partition, group_name, learn_topic, pair, transaction};
use crate::call::Call;
use crate::error_code::ErrorCode;
use crate::failure::Failure;
use crate::failure::transactions::TransactionCodes;
use crate::messages::{offset_commit, offset_delete, txn_offset_commit};

/// The first version of TxnOffsetCommit that follows KIP-890.
const NEW_TRANSACTIONS_FROM: i16 = 5;

/// The valid offsets of a request.
#[derive(Default)]
struct Commits(Vec<KafkaCommit>);

pub(super) async fn offset_commit(call: &Call<'_>, mut request: offset_commit::Request) -> offset_commit::Response {
    let mut commits = Commits::default();
    let mut topics = Vec::new();
    for offset_commit::RequestTopic { name, topic_id, partitions } in std::mem::take(&mut request.topics) {
        let topic =
            learn_topic(call, Operation::Read, &name, topic_id, &partitions, |partition| partition.partition_index)
                .await;
        let partitions = partitions.into_iter().map(|partition| {
            let found = find_partition(call, Operation::Read, &topic, partition.partition_index);
            let error_code = commits.add(
                found,
                partition.committed_offset,
                partition.committed_leader_epoch,
                partition.committed_metadata,
            );
            offset_commit::ResponsePartition { partition_index: partition.partition_index, error_code }
        });
        topics.push(offset_commit::ResponseTopic { name, topic_id, partitions: partitions.collect() });
    }
    let code = code_of(&commit(call, &request, commits).await);
    let entries = topics.iter_mut().flat_map(|topic| &mut topic.partitions);
    let valid = entries.filter(|partition| partition.error_code == ErrorCode::NONE);
    valid.for_each(|partition| partition.error_code = code);
    offset_commit::Response { topics, ..Default::default() }
}

pub(super) async fn txn_offset_commit(
    call: &Call<'_>,
    mut request: txn_offset_commit::Request,
) -> txn_offset_commit::Response {
    let mut commits = Commits::default();
    let mut topics = Vec::new();
    for txn_offset_commit::RequestTopic { name, partitions } in std::mem::take(&mut request.topics) {
        let topic =
            learn_topic(call, Operation::Read, &name, Uuid::nil(), &partitions, |partition| partition.partition_index)
                .await;
        let partitions = partitions.into_iter().map(|partition| {
            let found = find_partition(call, Operation::Read, &topic, partition.partition_index);
            let error_code = commits.add(
                found,
                partition.committed_offset,
                partition.committed_leader_epoch,
                partition.committed_metadata,
            );
            txn_offset_commit::ResponsePartition { partition_index: partition.partition_index, error_code }
        });
        topics.push(txn_offset_commit::ResponseTopic { name, partitions: partitions.collect() });
    }
    let code = code_of(&commit_in_transaction(call, &request, commits).await);
    let entries = topics.iter_mut().flat_map(|topic| &mut topic.partitions);
    let valid = entries.filter(|partition| partition.error_code == ErrorCode::NONE);
    valid.for_each(|partition| partition.error_code = TransactionCodes::OFFSET_COMMIT.in_version(code, call.version));
    txn_offset_commit::Response { topics, ..Default::default() }
}

pub(super) async fn offset_delete(call: &Call<'_>, request: offset_delete::Request) -> offset_delete::Response {
    let mut existing = Vec::new();
    let mut topics = Vec::new();
    for offset_delete::RequestTopic { name, partitions } in request.topics {
        let topic =
            learn_topic(call, Operation::Read, &name, Uuid::nil(), &partitions, |partition| partition.partition_index)
                .await;
        let partitions = partitions.into_iter().map(|offset_delete::RequestPartition { partition_index }| {
            let found = find_partition(call, Operation::Read, &topic, partition_index);
            existing.extend(topic.as_ref().ok().cloned().zip(found.ok()));
            offset_delete::ResponsePartition { partition_index, error_code: found.err().unwrap_or_default() }
        });
        topics.push(offset_delete::ResponseTopic { name, partitions: partitions.collect() });
    }
    let deleted = delete(call, &request.group_id, &existing).await;
    let entries = topics.iter_mut().flat_map(|topic| &mut topic.partitions);
    let valid = entries.filter(|partition| partition.error_code == ErrorCode::NONE);
    for (index, partition) in valid.enumerate() {
        let is_kept = deleted.as_ref().is_ok_and(|deleted| !deleted[index]);
        partition.error_code = if is_kept { ErrorCode::GROUP_SUBSCRIBED_TO_TOPIC } else { code_of(&deleted) };
    }
    offset_delete::Response { error_code: code_of(&deleted), topics, ..Default::default() }
}

impl Commits {
    /// Adds an offset, or returns what is wrong with it. A negative offset means that the group has none.
    fn add(
        &mut self,
        partition: Result<TopicPartition, ErrorCode>,
        offset: i64,
        leader_epoch: i32,
        metadata: Option<String>,
    ) -> ErrorCode {
        let metadata = metadata.unwrap_or_default();
        match partition {
            Err(code) => code,
            Ok(_) if metadata.len() > limits::OFFSET_METADATA_BYTES_MAX => ErrorCode::OFFSET_METADATA_TOO_LARGE,
            Ok(partition) => {
                let offset = offset.try_into().ok().map(Offset);
                let leader_epoch = LeaderEpoch(leader_epoch.max(-1));
                self.0.push(KafkaCommit { partition, offset, leader_epoch, metadata });
                ErrorCode::NONE
            }
        }
    }
}

async fn commit(call: &Call<'_>, request: &offset_commit::Request, commits: Commits) -> Result<(), Failure> {
    let group = group_name(&request.group_id)?;
    // A consumer that assigns its partitions itself has no generation, but may have any member id.
    let generation = Some(request.generation_id_or_member_epoch).filter(|generation| *generation >= 0);
    let member =
        generation.map(|generation| caller(&request.member_id, request.group_instance_id.as_deref(), generation));
    Ok(call.engine.commit_kafka_offsets(call.who, &group, member.transpose()?.as_ref(), commits.0).await?)
}

async fn commit_in_transaction(
    call: &Call<'_>,
    request: &txn_offset_commit::Request,
    commits: Commits,
) -> Result<(), Failure> {
    let transaction = transaction(&request.transactional_id, call.version < NEW_TRANSACTIONS_FROM)?;
    let pair = pair(request.producer_id, request.producer_epoch);
    let group = group_name(&request.group_id)?;
    // A member that has lost its generation must be rejected, so only a request with neither is not checked.
    let is_member = request.generation_id >= 0 || !request.member_id.is_empty();
    let member: Option<KafkaCaller> = is_member
        .then(|| caller(&request.member_id, request.group_instance_id.as_deref(), request.generation_id))
        .transpose()?;
    Ok(call.engine.add_kafka_offsets(call.who, &transaction, pair, &group, member.as_ref(), commits.0).await?)
}

async fn delete(
    call: &Call<'_>,
    group: &str,
    partitions: &[(TopicName, TopicPartition)],
) -> Result<Vec<bool>, Failure> {
    Ok(call.engine.delete_group_offsets(call.who, &group_name(group)?, partitions).await?)
}
