//! The messages about offsets. Written by `broker/protocols/kafka/generate/messages.py`: do not edit.

pub mod offset_commit {
    api!(OffsetCommit, key 8, versions 2..=10, flexible Some(8));
    structures! {
        Request {
            group_id: String [0..],
            generation_id_or_member_epoch: i32 [1..] = -1,
            member_id: String [1..],
            group_instance_id: Option<String> [7..] null [7..],
            retention_time_ms: i64 [2..=4] = -1,
            topics: Vec<RequestTopic> [0..],
        }
        RequestTopic {
            name: String [0..=9],
            topic_id: uuid::Uuid [10..],
            partitions: Vec<RequestPartition> [0..],
        }
        RequestPartition {
            partition_index: i32 [0..],
            committed_offset: i64 [0..],
            committed_leader_epoch: i32 [6..] = -1,
            committed_metadata: Option<String> [0..] null [0..],
        }
        Response {
            throttle_time_ms: i32 [3..],
            topics: Vec<ResponseTopic> [0..],
        }
        ResponseTopic {
            name: String [0..=9],
            topic_id: uuid::Uuid [10..],
            partitions: Vec<ResponsePartition> [0..],
        }
        ResponsePartition {
            partition_index: i32 [0..],
            error_code: crate::ErrorCode [0..],
        }
    }
}

pub mod offset_fetch {
    api!(OffsetFetch, key 9, versions 1..=10, flexible Some(6));
    structures! {
        Request {
            group_id: String [0..=7],
            topics: Option<Vec<RequestTopic>> [0..=7] null [2..],
            groups: Vec<RequestGroup> [8..],
            require_stable: bool [7..],
        }
        RequestTopic {
            name: String [0..=7],
            partition_indexes: Vec<i32> [0..=7],
        }
        RequestGroup {
            group_id: String [8..],
            member_id: Option<String> [9..] null [9..],
            member_epoch: i32 [9..] = -1,
            topics: Option<Vec<RequestTopics>> [8..] null [8..],
        }
        RequestTopics {
            name: String [8..=9],
            topic_id: uuid::Uuid [10..],
            partition_indexes: Vec<i32> [8..],
        }
        Response {
            throttle_time_ms: i32 [3..],
            topics: Vec<ResponseTopic> [0..=7],
            error_code: crate::ErrorCode [2..=7],
            groups: Vec<ResponseGroup> [8..],
        }
        ResponseTopic {
            name: String [0..=7],
            partitions: Vec<ResponsePartition> [0..=7],
        }
        ResponsePartition {
            partition_index: i32 [0..=7],
            committed_offset: i64 [0..=7],
            committed_leader_epoch: i32 [5..=7] = -1,
            metadata: Option<String> [0..=7] null [0..],
            error_code: crate::ErrorCode [0..=7],
        }
        ResponseGroup {
            group_id: String [8..],
            topics: Vec<ResponseTopics> [8..],
            error_code: crate::ErrorCode [8..],
        }
        ResponseTopics {
            name: String [8..=9],
            topic_id: uuid::Uuid [10..],
            partitions: Vec<ResponsePartitions> [8..],
        }
        ResponsePartitions {
            partition_index: i32 [8..],
            committed_offset: i64 [8..],
            committed_leader_epoch: i32 [8..] = -1,
            metadata: Option<String> [8..] null [8..],
            error_code: crate::ErrorCode [8..],
        }
    }
}

pub mod offset_delete {
    api!(OffsetDelete, key 47, versions 0..=0, flexible None);
    structures! {
        Request {
            group_id: String [0..],
            topics: Vec<RequestTopic> [0..],
        }
        RequestTopic {
            name: String [0..],
            partitions: Vec<RequestPartition> [0..],
        }
        RequestPartition {
            partition_index: i32 [0..],
        }
        Response {
            error_code: crate::ErrorCode [0..],
            throttle_time_ms: i32 [0..],
            topics: Vec<ResponseTopic> [0..],
        }
        ResponseTopic {
            name: String [0..],
            partitions: Vec<ResponsePartition> [0..],
        }
        ResponsePartition {
            partition_index: i32 [0..],
            error_code: crate::ErrorCode [0..],
        }
    }
}

pub mod txn_offset_commit {
    api!(TxnOffsetCommit, key 28, versions 0..=5, flexible Some(3));
    structures! {
        Request {
            transactional_id: String [0..],
            group_id: String [0..],
            producer_id: i64 [0..],
            producer_epoch: i16 [0..],
            generation_id: i32 [3..] = -1,
            member_id: String [3..],
            group_instance_id: Option<String> [3..] null [3..],
            topics: Vec<RequestTopic> [0..],
        }
        RequestTopic {
            name: String [0..],
            partitions: Vec<RequestPartition> [0..],
        }
        RequestPartition {
            partition_index: i32 [0..],
            committed_offset: i64 [0..],
            committed_leader_epoch: i32 [2..] = -1,
            committed_metadata: Option<String> [0..] null [0..],
        }
        Response {
            throttle_time_ms: i32 [0..],
            topics: Vec<ResponseTopic> [0..],
        }
        ResponseTopic {
            name: String [0..],
            partitions: Vec<ResponsePartition> [0..],
        }
        ResponsePartition {
            partition_index: i32 [0..],
            error_code: crate::ErrorCode [0..],
        }
    }
}
