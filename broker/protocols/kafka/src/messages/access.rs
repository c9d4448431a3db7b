//! The messages about access. Written by `broker/protocols/kafka/generate/messages.py`: do not edit.

pub mod sasl_handshake {
    api!(SaslHandshake, key 17, versions 0..=1, flexible None);
    structures! {
        Request {
            mechanism: String [0..],
        }
        Response {
            error_code: crate::ErrorCode [0..],
            mechanisms: Vec<String> [0..],
        }
    }
}

pub mod sasl_authenticate {
    api!(SaslAuthenticate, key 36, versions 0..=2, flexible Some(2));
    structures! {
        Request {
            auth_bytes: bytes::Bytes [0..],
        }
        Response {
            error_code: crate::ErrorCode [0..],
            error_message: Option<String> [0..] null [0..],
            auth_bytes: bytes::Bytes [0..],
            session_lifetime_ms: i64 [1..],
        }
    }
}

pub mod describe_acls {
    api!(DescribeAcls, key 29, versions 1..=3, flexible Some(2));
    structures! {
        Request {
            resource_type_filter: i8 [0..],
            resource_name_filter: Option<String> [0..] null [0..],
            pattern_type_filter: i8 [1..] = 3,
            principal_filter: Option<String> [0..] null [0..],
            host_filter: Option<String> [0..] null [0..],
            operation: i8 [0..],
            permission_type: i8 [0..],
        }
        Response {
            throttle_time_ms: i32 [0..],
            error_code: crate::ErrorCode [0..],
            error_message: Option<String> [0..] null [0..],
            resources: Vec<Resource> [0..],
        }
        Resource {
            resource_type: i8 [0..],
            resource_name: String [0..],
            pattern_type: i8 [1..] = 3,
            acls: Vec<AclDescription> [0..],
        }
        AclDescription {
            principal: String [0..],
            host: String [0..],
            operation: i8 [0..],
            permission_type: i8 [0..],
        }
    }
}

pub mod create_acls {
    api!(CreateAcls, key 30, versions 1..=3, flexible Some(2));
    structures! {
        Request {
            creations: Vec<AclCreation> [0..],
        }
        AclCreation {
            resource_type: i8 [0..],
            resource_name: String [0..],
            resource_pattern_type: i8 [1..] = 3,
            principal: String [0..],
            host: String [0..],
            operation: i8 [0..],
            permission_type: i8 [0..],
        }
        Response {
            throttle_time_ms: i32 [0..],
            results: Vec<AclCreationResult> [0..],
        }
        AclCreationResult {
            error_code: crate::ErrorCode [0..],
            error_message: Option<String> [0..] null [0..],
        }
    }
}

pub mod delete_acls {
    api!(DeleteAcls, key 31, versions 1..=3, flexible Some(2));
    structures! {
        Request {
            filters: Vec<Filter> [0..],
        }
        Filter {
            resource_type_filter: i8 [0..],
            resource_name_filter: Option<String> [0..] null [0..],
            pattern_type_filter: i8 [1..] = 3,
            principal_filter: Option<String> [0..] null [0..],
            host_filter: Option<String> [0..] null [0..],
            operation: i8 [0..],
            permission_type: i8 [0..],
        }
        Response {
            throttle_time_ms: i32 [0..],
            filter_results: Vec<FilterResult> [0..],
        }
        FilterResult {
            error_code: crate::ErrorCode [0..],
            error_message: Option<String> [0..] null [0..],
            matching_acls: Vec<MatchingAcl> [0..],
        }
        MatchingAcl {
            error_code: crate::ErrorCode [0..],
            error_message: Option<String> [0..] null [0..],
            resource_type: i8 [0..],
            resource_name: String [0..],
            pattern_type: i8 [1..] = 3,
            principal: String [0..],
            host: String [0..],
            operation: i8 [0..],
            permission_type: i8 [0..],
        }
    }
}

pub mod describe_user_scram_credentials {
    api!(DescribeUserScramCredentials, key 50, versions 0..=0, flexible Some(0));
    structures! {
        Request {
            users: Option<Vec<UserName>> [0..] null [0..],
        }
        UserName {
            name: String [0..],
        }
        Response {
            throttle_time_ms: i32 [0..],
            error_code: crate::ErrorCode [0..],
            error_message: Option<String> [0..] null [0..],
            results: Vec<ResponseEntry> [0..],
        }
        ResponseEntry {
            user: String [0..],
            error_code: crate::ErrorCode [0..],
            error_message: Option<String> [0..] null [0..],
            credential_infos: Vec<CredentialInfo> [0..],
        }
        CredentialInfo {
            mechanism: i8 [0..],
            iterations: i32 [0..],
        }
    }
}

pub mod alter_user_scram_credentials {
    api!(AlterUserScramCredentials, key 51, versions 0..=0, flexible Some(0));
    structures! {
        Request {
            deletions: Vec<ScramCredentialDeletion> [0..],
            upsertions: Vec<ScramCredentialUpsertion> [0..],
        }
        ScramCredentialDeletion {
            name: String [0..],
            mechanism: i8 [0..],
        }
        ScramCredentialUpsertion {
            name: String [0..],
            mechanism: i8 [0..],
            iterations: i32 [0..],
            salt: bytes::Bytes [0..],
            salted_password: bytes::Bytes [0..],
        }
        Response {
            throttle_time_ms: i32 [0..],
            results: Vec<ResponseEntry> [0..],
        }
        ResponseEntry {
            user: String [0..],
            error_code: crate::ErrorCode [0..],
            error_message: Option<String> [0..] null [0..],
        }
    }
}

pub mod describe_client_quotas {
    api!(DescribeClientQuotas, key 48, versions 0..=1, flexible Some(1));
    structures! {
        Request {
            components: Vec<ComponentData> [0..],
            strict: bool [0..],
        }
        ComponentData {
            entity_type: String [0..],
            match_type: i8 [0..],
            r#match: Option<String> [0..] null [0..],
        }
        Response {
            throttle_time_ms: i32 [0..],
            error_code: crate::ErrorCode [0..],
            error_message: Option<String> [0..] null [0..],
            entries: Option<Vec<EntryData>> [0..] null [0..],
        }
        EntryData {
            entity: Vec<EntityData> [0..],
            values: Vec<ValueData> [0..],
        }
        EntityData {
            entity_type: String [0..],
            entity_name: Option<String> [0..] null [0..],
        }
        ValueData {
            key: String [0..],
            value: crate::codec::Float [0..],
        }
    }
}

pub mod alter_client_quotas {
    api!(AlterClientQuotas, key 49, versions 0..=1, flexible Some(1));
    structures! {
        Request {
            entries: Vec<EntryData> [0..],
            validate_only: bool [0..],
        }
        EntryData {
            entity: Vec<EntityData> [0..],
            ops: Vec<OpData> [0..],
        }
        EntityData {
            entity_type: String [0..],
            entity_name: Option<String> [0..] null [0..],
        }
        OpData {
            key: String [0..],
            value: crate::codec::Float [0..],
            remove: bool [0..],
        }
        Response {
            throttle_time_ms: i32 [0..],
            entries: Vec<ResponseEntryData> [0..],
        }
        ResponseEntryData {
            error_code: crate::ErrorCode [0..],
            error_message: Option<String> [0..] null [0..],
            entity: Vec<EntityData> [0..],
        }
    }
}
