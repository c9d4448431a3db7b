//! The messages about transactions. Written by `broker/protocols/kafka/generate/messages.py`: do not edit.

pub mod init_producer_id {
    api!(InitProducerId, key 22, versions 0..=5, flexible Some(2));
    structures! {
        Request {
            transactional_id: Option<String> [0..] null [0..],
            transaction_timeout_ms: i32 [0..],
            producer_id: i64 [3..] = -1,
            producer_epoch: i16 [3..] = -1,
        }
        Response {
            throttle_time_ms: i32 [0..],
            error_code: crate::ErrorCode [0..],
            producer_id: i64 [0..] = -1,
            producer_epoch: i16 [0..],
        }
    }
}

pub mod add_partitions_to_txn {
    api!(AddPartitionsToTxn, key 24, versions 0..=3, flexible Some(3));
    structures! {
        Request {
            v3_and_below_transactional_id: String [0..=3],
            v3_and_below_producer_id: i64 [0..=3],
            v3_and_below_producer_epoch: i16 [0..=3],
            v3_and_below_topics: Vec<Topic> [0..=3],
        }
        Topic {
            name: String [0..],
            partitions: Vec<i32> [0..],
        }
        Response {
            throttle_time_ms: i32 [0..],
            results_by_topic_v3_and_below: Vec<TopicResult> [0..=3],
        }
        TopicResult {
            name: String [0..],
            results_by_partition: Vec<PartitionResult> [0..],
        }
        PartitionResult {
            partition_index: i32 [0..],
            partition_error_code: crate::ErrorCode [0..],
        }
    }
}

pub mod add_offsets_to_txn {
    api!(AddOffsetsToTxn, key 25, versions 0..=4, flexible Some(3));
    structures! {
        Request {
            transactional_id: String [0..],
            producer_id: i64 [0..],
            producer_epoch: i16 [0..],
            group_id: String [0..],
        }
        Response {
            throttle_time_ms: i32 [0..],
            error_code: crate::ErrorCode [0..],
        }
    }
}

pub mod end_txn {
    api!(EndTxn, key 26, versions 0..=5, flexible Some(3));
    structures! {
        Request {
            transactional_id: String [0..],
            producer_id: i64 [0..],
            producer_epoch: i16 [0..],
            committed: bool [0..],
        }
        Response {
            throttle_time_ms: i32 [0..],
            error_code: crate::ErrorCode [0..],
            producer_id: i64 [5..] = -1,
            producer_epoch: i16 [5..] = -1,
        }
    }
}

pub mod describe_producers {
    api!(DescribeProducers, key 61, versions 0..=0, flexible Some(0));
    structures! {
        Request {
            topics: Vec<TopicRequest> [0..],
        }
        TopicRequest {
            name: String [0..],
            partition_indexes: Vec<i32> [0..],
        }
        Response {
            throttle_time_ms: i32 [0..],
            topics: Vec<TopicResponse> [0..],
        }
        TopicResponse {
            name: String [0..],
            partitions: Vec<PartitionResponse> [0..],
        }
        PartitionResponse {
            partition_index: i32 [0..],
            error_code: crate::ErrorCode [0..],
            error_message: Option<String> [0..] null [0..],
            active_producers: Vec<ProducerState> [0..],
        }
        ProducerState {
            producer_id: i64 [0..],
            producer_epoch: i32 [0..],
            last_sequence: i32 [0..] = -1,
            last_timestamp: i64 [0..] = -1,
            coordinator_epoch: i32 [0..],
            current_txn_start_offset: i64 [0..] = -1,
        }
    }
}

pub mod describe_transactions {
    api!(DescribeTransactions, key 65, versions 0..=0, flexible Some(0));
    structures! {
        Request {
            transactional_ids: Vec<String> [0..],
        }
        Response {
            throttle_time_ms: i32 [0..],
            transaction_states: Vec<TransactionState> [0..],
        }
        TransactionState {
            error_code: crate::ErrorCode [0..],
            transactional_id: String [0..],
            transaction_state: String [0..],
            transaction_timeout_ms: i32 [0..],
            transaction_start_time_ms: i64 [0..],
            producer_id: i64 [0..],
            producer_epoch: i16 [0..],
            topics: Vec<TopicData> [0..],
        }
        TopicData {
            topic: String [0..],
            partitions: Vec<i32> [0..],
        }
    }
}

pub mod list_transactions {
    api!(ListTransactions, key 66, versions 0..=2, flexible Some(0));
    structures! {
        Request {
            state_filters: Vec<String> [0..],
            producer_id_filters: Vec<i64> [0..],
            duration_filter: i64 [1..] = -1,
            transactional_id_pattern: Option<String> [2..] null [2..],
        }
        Response {
            throttle_time_ms: i32 [0..],
            error_code: crate::ErrorCode [0..],
            unknown_state_filters: Vec<String> [0..],
            transaction_states: Vec<TransactionState> [0..],
        }
        TransactionState {
            transactional_id: String [0..],
            producer_id: i64 [0..],
            transaction_state: String [0..],
        }
    }
}
