//! The messages about records. Written by `broker/protocols/kafka/generate/messages.py`: do not edit.

pub mod produce {
    api!(Produce, key 0, versions 3..=13, flexible Some(9));
    structures! {
        Request {
            transactional_id: Option<String> [3..] null [3..],
            acks: i16 [0..],
            timeout_ms: i32 [0..],
            topic_data: Vec<TopicProduceData> [0..],
        }
        TopicProduceData {
            name: String [0..=12],
            topic_id: uuid::Uuid [13..],
            partition_data: Vec<PartitionProduceData> [0..],
        }
        PartitionProduceData {
            index: i32 [0..],
            records: Option<bytes::BytesMut> [0..] null [0..],
        }
        Response {
            responses: Vec<TopicProduceResponse> [0..],
            throttle_time_ms: i32 [1..],
            node_endpoints: Vec<NodeEndpoint> [10..] tag 0,
        }
        TopicProduceResponse {
            name: String [0..=12],
            topic_id: uuid::Uuid [13..],
            partition_responses: Vec<PartitionProduceResponse> [0..],
        }
        PartitionProduceResponse {
            index: i32 [0..],
            error_code: crate::ErrorCode [0..],
            base_offset: i64 [0..],
            log_append_time_ms: i64 [2..] = -1,
            log_start_offset: i64 [5..] = -1,
            record_errors: Vec<BatchIndexAndErrorMessage> [8..],
            error_message: Option<String> [8..] null [8..],
            current_leader: LeaderIdAndEpoch [10..] tag 0,
        }
        BatchIndexAndErrorMessage {
            batch_index: i32 [8..],
            batch_index_error_message: Option<String> [8..] null [8..],
        }
        LeaderIdAndEpoch {
            leader_id: i32 [10..] = -1,
            leader_epoch: i32 [10..] = -1,
        }
        NodeEndpoint {
            node_id: i32 [10..],
            host: String [10..],
            port: i32 [10..],
            rack: Option<String> [10..] null [10..],
        }
    }
}

pub mod fetch {
    api!(Fetch, key 1, versions 4..=18, flexible Some(12));
    structures! {
        Request {
            cluster_id: Option<String> [12..] null [12..] tag 0,
            replica_id: i32 [0..=14] = -1,
            replica_state: ReplicaState [15..] tag 1,
            max_wait_ms: i32 [0..],
            min_bytes: i32 [0..],
            max_bytes: i32 [3..] = 0x7fffffff,
            isolation_level: i8 [4..],
            session_id: i32 [7..],
            session_epoch: i32 [7..] = -1,
            topics: Vec<Topic> [0..],
            forgotten_topics_data: Vec<ForgottenTopic> [7..],
            rack_id: String [11..],
        }
        ReplicaState {
            replica_id: i32 [15..] = -1,
            replica_epoch: i64 [15..] = -1,
        }
        Topic {
            topic: String [0..=12],
            topic_id: uuid::Uuid [13..],
            partitions: Vec<Partition> [0..],
        }
        Partition {
            partition: i32 [0..],
            current_leader_epoch: i32 [9..] = -1,
            fetch_offset: i64 [0..],
            last_fetched_epoch: i32 [12..] = -1,
            log_start_offset: i64 [5..] = -1,
            partition_max_bytes: i32 [0..],
            replica_directory_id: uuid::Uuid [17..] tag 0,
            high_watermark: i64 [18..] tag 1 = 9223372036854775807,
        }
        ForgottenTopic {
            topic: String [7..=12],
            topic_id: uuid::Uuid [13..],
            partitions: Vec<i32> [7..],
        }
        Response {
            throttle_time_ms: i32 [1..],
            error_code: crate::ErrorCode [7..],
            session_id: i32 [7..],
            responses: Vec<FetchableTopicResponse> [0..],
            node_endpoints: Vec<NodeEndpoint> [16..] tag 0,
        }
        FetchableTopicResponse {
            topic: String [0..=12],
            topic_id: uuid::Uuid [13..],
            partitions: Vec<PartitionData> [0..],
        }
        PartitionData {
            partition_index: i32 [0..],
            error_code: crate::ErrorCode [0..],
            high_watermark: i64 [0..],
            last_stable_offset: i64 [4..] = -1,
            log_start_offset: i64 [5..] = -1,
            diverging_epoch: EpochEndOffset [12..] tag 0,
            current_leader: LeaderIdAndEpoch [12..] tag 1,
            snapshot_id: SnapshotId [12..] tag 2,
            aborted_transactions: Option<Vec<AbortedTransaction>> [4..] null [4..],
            preferred_read_replica: i32 [11..] = -1,
            records: crate::codec::Records [0..],
        }
        EpochEndOffset {
            epoch: i32 [12..] = -1,
            end_offset: i64 [12..] = -1,
        }
        LeaderIdAndEpoch {
            leader_id: i32 [12..] = -1,
            leader_epoch: i32 [12..] = -1,
        }
        SnapshotId {
            end_offset: i64 [0..] = -1,
            epoch: i32 [0..] = -1,
        }
        AbortedTransaction {
            producer_id: i64 [4..],
            first_offset: i64 [4..],
        }
        NodeEndpoint {
            node_id: i32 [16..],
            host: String [16..],
            port: i32 [16..],
            rack: Option<String> [16..] null [16..],
        }
    }
}

pub mod list_offsets {
    api!(ListOffsets, key 2, versions 1..=11, flexible Some(6));
    structures! {
        Request {
            replica_id: i32 [0..],
            isolation_level: i8 [2..],
            topics: Vec<Topic> [0..],
            timeout_ms: i32 [10..],
        }
        Topic {
            name: String [0..],
            partitions: Vec<Partition> [0..],
        }
        Partition {
            partition_index: i32 [0..],
            current_leader_epoch: i32 [4..] = -1,
            timestamp: i64 [0..],
        }
        Response {
            throttle_time_ms: i32 [2..],
            topics: Vec<TopicResponse> [0..],
        }
        TopicResponse {
            name: String [0..],
            partitions: Vec<PartitionResponse> [0..],
        }
        PartitionResponse {
            partition_index: i32 [0..],
            error_code: crate::ErrorCode [0..],
            timestamp: i64 [1..] = -1,
            offset: i64 [1..] = -1,
            leader_epoch: i32 [4..] = -1,
        }
    }
}

pub mod offset_for_leader_epoch {
    api!(OffsetForLeaderEpoch, key 23, versions 2..=4, flexible Some(4));
    structures! {
        Request {
            replica_id: i32 [3..] = -2,
            topics: Vec<OffsetForLeaderTopic> [0..],
        }
        OffsetForLeaderTopic {
            topic: String [0..],
            partitions: Vec<OffsetForLeaderPartition> [0..],
        }
        OffsetForLeaderPartition {
            partition: i32 [0..],
            current_leader_epoch: i32 [2..] = -1,
            leader_epoch: i32 [0..],
        }
        Response {
            throttle_time_ms: i32 [2..],
            topics: Vec<OffsetForLeaderTopicResult> [0..],
        }
        OffsetForLeaderTopicResult {
            topic: String [0..],
            partitions: Vec<EpochEndOffset> [0..],
        }
        EpochEndOffset {
            error_code: crate::ErrorCode [0..],
            partition: i32 [0..],
            leader_epoch: i32 [1..] = -1,
            end_offset: i64 [0..] = -1,
        }
    }
}

pub mod delete_records {
    api!(DeleteRecords, key 21, versions 0..=2, flexible Some(2));
    structures! {
        Request {
            topics: Vec<Topic> [0..],
            timeout_ms: i32 [0..],
        }
        Topic {
            name: String [0..],
            partitions: Vec<Partition> [0..],
        }
        Partition {
            partition_index: i32 [0..],
            offset: i64 [0..],
        }
        Response {
            throttle_time_ms: i32 [0..],
            topics: Vec<TopicResult> [0..],
        }
        TopicResult {
            name: String [0..],
            partitions: Vec<PartitionResult> [0..],
        }
        PartitionResult {
            partition_index: i32 [0..],
            low_watermark: i64 [0..],
            error_code: crate::ErrorCode [0..],
        }
    }
}
