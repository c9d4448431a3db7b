//! The messages about groups. Written by `broker/protocols/kafka/generate/messages.py`: do not edit.

pub mod join_group {
    api!(JoinGroup, key 11, versions 0..=9, flexible Some(6));
    structures! {
        Request {
            group_id: String [0..],
            session_timeout_ms: i32 [0..],
            rebalance_timeout_ms: i32 [1..] = -1,
            member_id: String [0..],
            group_instance_id: Option<String> [5..] null [5..],
            protocol_type: String [0..],
            protocols: Vec<RequestProtocol> [0..],
            reason: Option<String> [8..] null [8..],
        }
        RequestProtocol {
            name: String [0..],
            metadata: bytes::Bytes [0..],
        }
        Response {
            throttle_time_ms: i32 [2..],
            error_code: crate::ErrorCode [0..],
            generation_id: i32 [0..] = -1,
            protocol_type: Option<String> [7..] null [7..],
            protocol_name: Option<String> [0..] null [7..],
            leader: String [0..],
            skip_assignment: bool [9..],
            member_id: String [0..],
            members: Vec<ResponseMember> [0..],
        }
        ResponseMember {
            member_id: String [0..],
            group_instance_id: Option<String> [5..] null [5..],
            metadata: bytes::Bytes [0..],
        }
    }
}

pub mod sync_group {
    api!(SyncGroup, key 14, versions 0..=5, flexible Some(4));
    structures! {
        Request {
            group_id: String [0..],
            generation_id: i32 [0..],
            member_id: String [0..],
            group_instance_id: Option<String> [3..] null [3..],
            protocol_type: Option<String> [5..] null [5..],
            protocol_name: Option<String> [5..] null [5..],
            assignments: Vec<RequestAssignment> [0..],
        }
        RequestAssignment {
            member_id: String [0..],
            assignment: bytes::Bytes [0..],
        }
        Response {
            throttle_time_ms: i32 [1..],
            error_code: crate::ErrorCode [0..],
            protocol_type: Option<String> [5..] null [5..],
            protocol_name: Option<String> [5..] null [5..],
            assignment: bytes::Bytes [0..],
        }
    }
}

pub mod heartbeat {
    api!(Heartbeat, key 12, versions 0..=4, flexible Some(4));
    structures! {
        Request {
            group_id: String [0..],
            generation_id: i32 [0..],
            member_id: String [0..],
            group_instance_id: Option<String> [3..] null [3..],
        }
        Response {
            throttle_time_ms: i32 [1..],
            error_code: crate::ErrorCode [0..],
        }
    }
}

pub mod leave_group {
    api!(LeaveGroup, key 13, versions 0..=5, flexible Some(4));
    structures! {
        Request {
            group_id: String [0..],
            member_id: String [0..=2],
            members: Vec<MemberIdentity> [3..],
        }
        MemberIdentity {
            member_id: String [3..],
            group_instance_id: Option<String> [3..] null [3..],
            reason: Option<String> [5..] null [5..],
        }
        Response {
            throttle_time_ms: i32 [1..],
            error_code: crate::ErrorCode [0..],
            members: Vec<MemberResponse> [3..],
        }
        MemberResponse {
            member_id: String [3..],
            group_instance_id: Option<String> [3..] null [3..],
            error_code: crate::ErrorCode [3..],
        }
    }
}

pub mod describe_groups {
    api!(DescribeGroups, key 15, versions 0..=6, flexible Some(5));
    structures! {
        Request {
            groups: Vec<String> [0..],
            include_authorized_operations: bool [3..],
        }
        Response {
            throttle_time_ms: i32 [1..],
            groups: Vec<DescribedGroup> [0..],
        }
        DescribedGroup {
            error_code: crate::ErrorCode [0..],
            error_message: Option<String> [6..] null [6..],
            group_id: String [0..],
            group_state: String [0..],
            protocol_type: String [0..],
            protocol_data: String [0..],
            members: Vec<DescribedGroupMember> [0..],
            authorized_operations: i32 [3..] = -2147483648,
        }
        DescribedGroupMember {
            member_id: String [0..],
            group_instance_id: Option<String> [4..] null [4..],
            client_id: String [0..],
            client_host: String [0..],
            member_metadata: bytes::Bytes [0..],
            member_assignment: bytes::Bytes [0..],
        }
    }
}

pub mod list_groups {
    api!(ListGroups, key 16, versions 0..=5, flexible Some(3));
    structures! {
        Request {
            states_filter: Vec<String> [4..],
            types_filter: Vec<String> [5..],
        }
        Response {
            throttle_time_ms: i32 [1..],
            error_code: crate::ErrorCode [0..],
            groups: Vec<ListedGroup> [0..],
        }
        ListedGroup {
            group_id: String [0..],
            protocol_type: String [0..],
            group_state: String [4..],
            group_type: String [5..],
        }
    }
}

pub mod delete_groups {
    api!(DeleteGroups, key 42, versions 0..=2, flexible Some(2));
    structures! {
        Request {
            groups_names: Vec<String> [0..],
        }
        Response {
            throttle_time_ms: i32 [0..],
            results: Vec<DeletableGroupResult> [0..],
        }
        DeletableGroupResult {
            group_id: String [0..],
            error_code: crate::ErrorCode [0..],
        }
    }
}

pub mod consumer_group_heartbeat {
    api!(ConsumerGroupHeartbeat, key 68, versions 0..=1, flexible Some(0));
    structures! {
        Request {
            group_id: String [0..],
            member_id: String [0..],
            member_epoch: i32 [0..],
            instance_id: Option<String> [0..] null [0..],
            rack_id: Option<String> [0..] null [0..],
            rebalance_timeout_ms: i32 [0..] = -1,
            subscribed_topic_names: Option<Vec<String>> [0..] null [0..],
            subscribed_topic_regex: Option<String> [1..] null [1..],
            server_assignor: Option<String> [0..] null [0..],
            topic_partitions: Option<Vec<TopicPartitions>> [0..] null [0..],
        }
        TopicPartitions {
            topic_id: uuid::Uuid [0..],
            partitions: Vec<i32> [0..],
        }
        Response {
            throttle_time_ms: i32 [0..],
            error_code: crate::ErrorCode [0..],
            error_message: Option<String> [0..] null [0..],
            member_id: Option<String> [0..] null [0..],
            member_epoch: i32 [0..],
            heartbeat_interval_ms: i32 [0..],
            assignment: Option<Assignment> [0..] null [0..],
        }
        Assignment {
            topic_partitions: Vec<TopicPartitions> [0..],
        }
    }
}

pub mod consumer_group_describe {
    api!(ConsumerGroupDescribe, key 69, versions 0..=1, flexible Some(0));
    structures! {
        Request {
            group_ids: Vec<String> [0..],
            include_authorized_operations: bool [0..],
        }
        Response {
            throttle_time_ms: i32 [0..],
            groups: Vec<DescribedGroup> [0..],
        }
        DescribedGroup {
            error_code: crate::ErrorCode [0..],
            error_message: Option<String> [0..] null [0..],
            group_id: String [0..],
            group_state: String [0..],
            group_epoch: i32 [0..],
            assignment_epoch: i32 [0..],
            assignor_name: String [0..],
            members: Vec<Member> [0..],
            authorized_operations: i32 [0..] = -2147483648,
        }
        Member {
            member_id: String [0..],
            instance_id: Option<String> [0..] null [0..],
            rack_id: Option<String> [0..] null [0..],
            member_epoch: i32 [0..],
            client_id: String [0..],
            client_host: String [0..],
            subscribed_topic_names: Vec<String> [0..],
            subscribed_topic_regex: Option<String> [0..] null [0..],
            assignment: Assignment [0..],
            target_assignment: Assignment [0..],
            member_type: i8 [1..] = -1,
        }
        Assignment {
            topic_partitions: Vec<TopicPartitions> [0..],
        }
        TopicPartitions {
            topic_id: uuid::Uuid [0..],
            topic_name: String [0..],
            partitions: Vec<i32> [0..],
        }
    }
}

pub mod consumer_protocol_subscription {
    structures! {
        Subscription {
            topics: Vec<String> [0..],
            user_data: Option<bytes::Bytes> [0..] null [0..],
            owned_partitions: Vec<TopicPartition> [1..],
            generation_id: i32 [2..] = -1,
            rack_id: Option<String> [3..] null [3..],
        }
        TopicPartition {
            topic: String [1..],
            partitions: Vec<i32> [1..],
        }
    }
}

pub mod consumer_protocol_assignment {
    structures! {
        Assignment {
            assigned_partitions: Vec<TopicPartition> [0..],
            user_data: Option<bytes::Bytes> [0..] null [0..],
        }
        TopicPartition {
            topic: String [0..],
            partitions: Vec<i32> [0..],
        }
    }
}
