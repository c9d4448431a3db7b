//! The messages about replicas. Written by `broker/protocols/kafka/generate/messages.py`: do not edit.

pub mod elect_leaders {
    api!(ElectLeaders, key 43, versions 0..=2, flexible Some(2));
    structures! {
        Request {
            election_type: i8 [1..],
            topic_partitions: Option<Vec<TopicPartitions>> [0..] null [0..],
            timeout_ms: i32 [0..] = 60000,
        }
        TopicPartitions {
            topic: String [0..],
            partitions: Vec<i32> [0..],
        }
        Response {
            throttle_time_ms: i32 [0..],
            error_code: crate::ErrorCode [1..],
            replica_election_results: Vec<ReplicaElectionResult> [0..],
        }
        ReplicaElectionResult {
            topic: String [0..],
            partition_result: Vec<PartitionResult> [0..],
        }
        PartitionResult {
            partition_id: i32 [0..],
            error_code: crate::ErrorCode [0..],
            error_message: Option<String> [0..] null [0..],
        }
    }
}

pub mod alter_partition_reassignments {
    api!(AlterPartitionReassignments, key 45, versions 0..=1, flexible Some(0));
    structures! {
        Request {
            timeout_ms: i32 [0..] = 60000,
            allow_replication_factor_change: bool [1..] = true,
            topics: Vec<ReassignableTopic> [0..],
        }
        ReassignableTopic {
            name: String [0..],
            partitions: Vec<ReassignablePartition> [0..],
        }
        ReassignablePartition {
            partition_index: i32 [0..],
            replicas: Option<Vec<i32>> [0..] null [0..],
        }
        Response {
            throttle_time_ms: i32 [0..],
            allow_replication_factor_change: bool [1..] = true,
            error_code: crate::ErrorCode [0..],
            error_message: Option<String> [0..] null [0..],
            responses: Vec<ReassignableTopicResponse> [0..],
        }
        ReassignableTopicResponse {
            name: String [0..],
            partitions: Vec<ReassignablePartitionResponse> [0..],
        }
        ReassignablePartitionResponse {
            partition_index: i32 [0..],
            error_code: crate::ErrorCode [0..],
            error_message: Option<String> [0..] null [0..],
        }
    }
}

pub mod list_partition_reassignments {
    api!(ListPartitionReassignments, key 46, versions 0..=0, flexible Some(0));
    structures! {
        Request {
            timeout_ms: i32 [0..] = 60000,
            topics: Option<Vec<Topics>> [0..] null [0..],
        }
        Topics {
            name: String [0..],
            partition_indexes: Vec<i32> [0..],
        }
        Response {
            throttle_time_ms: i32 [0..],
            error_code: crate::ErrorCode [0..],
            error_message: Option<String> [0..] null [0..],
            topics: Vec<OngoingTopicReassignment> [0..],
        }
        OngoingTopicReassignment {
            name: String [0..],
            partitions: Vec<OngoingPartitionReassignment> [0..],
        }
        OngoingPartitionReassignment {
            partition_index: i32 [0..],
            replicas: Vec<i32> [0..],
            adding_replicas: Vec<i32> [0..],
            removing_replicas: Vec<i32> [0..],
        }
    }
}
