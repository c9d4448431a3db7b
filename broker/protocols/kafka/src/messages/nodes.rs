//! The messages about nodes. Written by `broker/protocols/kafka/generate/messages.py`: do not edit.

pub mod api_versions {
    api!(ApiVersions, key 18, versions 0..=4, flexible Some(3));
    structures! {
        Request {
            client_software_name: String [3..],
            client_software_version: String [3..],
        }
        Response {
            error_code: crate::ErrorCode [0..],
            api_keys: Vec<ApiVersion> [0..],
            throttle_time_ms: i32 [1..],
            supported_features: Vec<SupportedFeatureKey> [3..] tag 0,
            finalized_features_epoch: i64 [3..] tag 1 = -1,
            finalized_features: Vec<FinalizedFeatureKey> [3..] tag 2,
            zk_migration_ready: bool [3..] tag 3,
        }
        ApiVersion {
            api_key: i16 [0..],
            min_version: i16 [0..],
            max_version: i16 [0..],
        }
        SupportedFeatureKey {
            name: String [3..],
            min_version: i16 [3..],
            max_version: i16 [3..],
        }
        FinalizedFeatureKey {
            name: String [3..],
            max_version_level: i16 [3..],
            min_version_level: i16 [3..],
        }
    }
}

pub mod describe_cluster {
    api!(DescribeCluster, key 60, versions 0..=2, flexible Some(0));
    structures! {
        Request {
            include_cluster_authorized_operations: bool [0..],
            endpoint_type: i8 [1..] = 1,
            include_fenced_brokers: bool [2..],
        }
        Response {
            throttle_time_ms: i32 [0..],
            error_code: crate::ErrorCode [0..],
            error_message: Option<String> [0..] null [0..],
            endpoint_type: i8 [1..] = 1,
            cluster_id: String [0..],
            controller_id: i32 [0..] = -1,
            brokers: Vec<Broker> [0..],
            cluster_authorized_operations: i32 [0..] = -2147483648,
        }
        Broker {
            broker_id: i32 [0..],
            host: String [0..],
            port: i32 [0..],
            rack: Option<String> [0..] null [0..],
            is_fenced: bool [2..],
        }
    }
}

pub mod describe_log_dirs {
    api!(DescribeLogDirs, key 35, versions 1..=5, flexible Some(2));
    structures! {
        Request {
            topics: Option<Vec<DescribableLogDirTopic>> [0..] null [0..],
        }
        DescribableLogDirTopic {
            topic: String [0..],
            partitions: Vec<i32> [0..],
        }
        Response {
            throttle_time_ms: i32 [0..],
            error_code: crate::ErrorCode [3..],
            results: Vec<ResponseEntry> [0..],
        }
        ResponseEntry {
            error_code: crate::ErrorCode [0..],
            log_dir: String [0..],
            topics: Vec<Topic> [0..],
            total_bytes: i64 [4..] = -1,
            usable_bytes: i64 [4..] = -1,
            is_cordoned: bool [5..],
        }
        Topic {
            name: String [0..],
            partitions: Vec<Partition> [0..],
        }
        Partition {
            partition_index: i32 [0..],
            partition_size: i64 [0..],
            offset_lag: i64 [0..],
            is_future_key: bool [0..],
        }
    }
}

pub mod find_coordinator {
    api!(FindCoordinator, key 10, versions 0..=6, flexible Some(3));
    structures! {
        Request {
            key: String [0..=3],
            key_type: i8 [1..],
            coordinator_keys: Vec<String> [4..],
        }
        Response {
            throttle_time_ms: i32 [1..],
            error_code: crate::ErrorCode [0..=3],
            error_message: Option<String> [1..=3] null [1..],
            node_id: i32 [0..=3],
            host: String [0..=3],
            port: i32 [0..=3],
            coordinators: Vec<Coordinator> [4..],
        }
        Coordinator {
            key: String [4..],
            node_id: i32 [4..],
            host: String [4..],
            port: i32 [4..],
            error_code: crate::ErrorCode [4..],
            error_message: Option<String> [4..] null [4..],
        }
    }
}
