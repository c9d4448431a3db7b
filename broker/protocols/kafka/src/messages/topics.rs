//! The messages about topics. Written by `broker/protocols/kafka/generate/messages.py`: do not edit.

pub mod metadata {
    api!(Metadata, key 3, versions 0..=13, flexible Some(9));
    structures! {
        Request {
            topics: Option<Vec<RequestTopic>> [0..] null [1..],
            allow_auto_topic_creation: bool [4..] = true,
            include_cluster_authorized_operations: bool [8..=10],
            include_topic_authorized_operations: bool [8..],
        }
        RequestTopic {
            topic_id: uuid::Uuid [10..],
            name: Option<String> [0..] null [10..],
        }
        Response {
            throttle_time_ms: i32 [3..],
            brokers: Vec<ResponseBroker> [0..],
            cluster_id: Option<String> [2..] null [2..],
            controller_id: i32 [1..] = -1,
            topics: Vec<ResponseTopic> [0..],
            cluster_authorized_operations: i32 [8..=10] = -2147483648,
            error_code: crate::ErrorCode [13..],
        }
        ResponseBroker {
            node_id: i32 [0..],
            host: String [0..],
            port: i32 [0..],
            rack: Option<String> [1..] null [1..],
        }
        ResponseTopic {
            error_code: crate::ErrorCode [0..],
            name: Option<String> [0..] null [12..],
            topic_id: uuid::Uuid [10..],
            is_internal: bool [1..],
            partitions: Vec<ResponsePartition> [0..],
            topic_authorized_operations: i32 [8..] = -2147483648,
        }
        ResponsePartition {
            error_code: crate::ErrorCode [0..],
            partition_index: i32 [0..],
            leader_id: i32 [0..],
            leader_epoch: i32 [7..] = -1,
            replica_nodes: Vec<i32> [0..],
            isr_nodes: Vec<i32> [0..],
            offline_replicas: Vec<i32> [5..],
        }
    }
}

pub mod describe_topic_partitions {
    api!(DescribeTopicPartitions, key 75, versions 0..=0, flexible Some(0));
    structures! {
        Request {
            topics: Vec<TopicRequest> [0..],
            response_partition_limit: i32 [0..] = 2000,
            cursor: Option<Cursor> [0..] null [0..],
        }
        TopicRequest {
            name: String [0..],
        }
        Cursor {
            topic_name: String [0..],
            partition_index: i32 [0..],
        }
        Response {
            throttle_time_ms: i32 [0..],
            topics: Vec<ResponseTopic> [0..],
            next_cursor: Option<Cursor> [0..] null [0..],
        }
        ResponseTopic {
            error_code: crate::ErrorCode [0..],
            name: Option<String> [0..] null [0..],
            topic_id: uuid::Uuid [0..],
            is_internal: bool [0..],
            partitions: Vec<ResponsePartition> [0..],
            topic_authorized_operations: i32 [0..] = -2147483648,
        }
        ResponsePartition {
            error_code: crate::ErrorCode [0..],
            partition_index: i32 [0..],
            leader_id: i32 [0..],
            leader_epoch: i32 [0..] = -1,
            replica_nodes: Vec<i32> [0..],
            isr_nodes: Vec<i32> [0..],
            eligible_leader_replicas: Option<Vec<i32>> [0..] null [0..],
            last_known_elr: Option<Vec<i32>> [0..] null [0..],
            offline_replicas: Vec<i32> [0..],
        }
    }
}

pub mod create_topics {
    api!(CreateTopics, key 19, versions 2..=7, flexible Some(5));
    structures! {
        Request {
            topics: Vec<CreatableTopic> [0..],
            timeout_ms: i32 [0..] = 60000,
            validate_only: bool [1..],
        }
        CreatableTopic {
            name: String [0..],
            num_partitions: i32 [0..],
            replication_factor: i16 [0..],
            assignments: Vec<CreatableReplicaAssignment> [0..],
            configs: Vec<CreatableTopicConfig> [0..],
        }
        CreatableReplicaAssignment {
            partition_index: i32 [0..],
            broker_ids: Vec<i32> [0..],
        }
        CreatableTopicConfig {
            name: String [0..],
            value: Option<String> [0..] null [0..],
        }
        Response {
            throttle_time_ms: i32 [2..],
            topics: Vec<CreatableTopicResult> [0..],
        }
        CreatableTopicResult {
            name: String [0..],
            topic_id: uuid::Uuid [7..],
            error_code: crate::ErrorCode [0..],
            error_message: Option<String> [1..] null [0..],
            topic_config_error_code: crate::ErrorCode [5..] tag 0,
            num_partitions: i32 [5..] = -1,
            replication_factor: i16 [5..] = -1,
            configs: Option<Vec<CreatableTopicConfigs>> [5..] null [5..],
        }
        CreatableTopicConfigs {
            name: String [5..],
            value: Option<String> [5..] null [5..],
            read_only: bool [5..],
            config_source: i8 [5..] = -1,
            is_sensitive: bool [5..],
        }
    }
}

pub mod delete_topics {
    api!(DeleteTopics, key 20, versions 1..=6, flexible Some(4));
    structures! {
        Request {
            topics: Vec<DeleteTopicState> [6..],
            topic_names: Vec<String> [0..=5],
            timeout_ms: i32 [0..],
        }
        DeleteTopicState {
            name: Option<String> [6..] null [6..],
            topic_id: uuid::Uuid [6..],
        }
        Response {
            throttle_time_ms: i32 [1..],
            responses: Vec<DeletableTopicResult> [0..],
        }
        DeletableTopicResult {
            name: Option<String> [0..] null [6..],
            topic_id: uuid::Uuid [6..],
            error_code: crate::ErrorCode [0..],
            error_message: Option<String> [5..] null [5..],
        }
    }
}

pub mod create_partitions {
    api!(CreatePartitions, key 37, versions 0..=3, flexible Some(2));
    structures! {
        Request {
            topics: Vec<Topic> [0..],
            timeout_ms: i32 [0..],
            validate_only: bool [0..],
        }
        Topic {
            name: String [0..],
            count: i32 [0..],
            assignments: Option<Vec<Assignment>> [0..] null [0..],
        }
        Assignment {
            broker_ids: Vec<i32> [0..],
        }
        Response {
            throttle_time_ms: i32 [0..],
            results: Vec<TopicResult> [0..],
        }
        TopicResult {
            name: String [0..],
            error_code: crate::ErrorCode [0..],
            error_message: Option<String> [0..] null [0..],
        }
    }
}
