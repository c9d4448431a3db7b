//! The messages about configs. Written by `broker/protocols/kafka/generate/messages.py`: do not edit.

pub mod describe_configs {
    api!(DescribeConfigs, key 32, versions 1..=4, flexible Some(4));
    structures! {
        Request {
            resources: Vec<Resource> [0..],
            include_synonyms: bool [1..],
            include_documentation: bool [3..],
        }
        Resource {
            resource_type: i8 [0..],
            resource_name: String [0..],
            configuration_keys: Option<Vec<String>> [0..] null [0..],
        }
        Response {
            throttle_time_ms: i32 [0..],
            results: Vec<ResponseEntry> [0..],
        }
        ResponseEntry {
            error_code: crate::ErrorCode [0..],
            error_message: Option<String> [0..] null [0..],
            resource_type: i8 [0..],
            resource_name: String [0..],
            configs: Vec<ResourceResult> [0..],
        }
        ResourceResult {
            name: String [0..],
            value: Option<String> [0..] null [0..],
            read_only: bool [0..],
            config_source: i8 [1..] = -1,
            is_sensitive: bool [0..],
            synonyms: Vec<Synonym> [1..],
            config_type: i8 [3..],
            documentation: Option<String> [3..] null [0..],
        }
        Synonym {
            name: String [1..],
            value: Option<String> [1..] null [0..],
            source: i8 [1..],
        }
    }
}

pub mod alter_configs {
    api!(AlterConfigs, key 33, versions 0..=2, flexible Some(2));
    structures! {
        Request {
            resources: Vec<Resource> [0..],
            validate_only: bool [0..],
        }
        Resource {
            resource_type: i8 [0..],
            resource_name: String [0..],
            configs: Vec<AlterableConfig> [0..],
        }
        AlterableConfig {
            name: String [0..],
            value: Option<String> [0..] null [0..],
        }
        Response {
            throttle_time_ms: i32 [0..],
            responses: Vec<ResourceResponse> [0..],
        }
        ResourceResponse {
            error_code: crate::ErrorCode [0..],
            error_message: Option<String> [0..] null [0..],
            resource_type: i8 [0..],
            resource_name: String [0..],
        }
    }
}

pub mod incremental_alter_configs {
    api!(IncrementalAlterConfigs, key 44, versions 0..=1, flexible Some(1));
    structures! {
        Request {
            resources: Vec<AlterConfigsResource> [0..],
            validate_only: bool [0..],
        }
        AlterConfigsResource {
            resource_type: i8 [0..],
            resource_name: String [0..],
            configs: Vec<AlterableConfig> [0..],
        }
        AlterableConfig {
            name: String [0..],
            config_operation: i8 [0..],
            value: Option<String> [0..] null [0..],
        }
        Response {
            throttle_time_ms: i32 [0..],
            responses: Vec<AlterConfigsResourceResponse> [0..],
        }
        AlterConfigsResourceResponse {
            error_code: crate::ErrorCode [0..],
            error_message: Option<String> [0..] null [0..],
            resource_type: i8 [0..],
            resource_name: String [0..],
        }
    }
}

pub mod list_config_resources {
    api!(ListConfigResources, key 74, versions 0..=1, flexible Some(0));
    structures! {
        Request {
            resource_types: Vec<i8> [1..],
        }
        Response {
            throttle_time_ms: i32 [0..],
            error_code: crate::ErrorCode [0..],
            config_resources: Vec<ConfigResource> [0..],
        }
        ConfigResource {
            resource_name: String [0..],
            resource_type: i8 [1..] = 16,
        }
    }
}
