//! The frames of the server. `records` and `sql` frames are written elsewhere, around records and lines that are text
//! already.

use serde::Serialize;

use super::FrameId;
use crate::{GroupHeartbeat, GroupPlace, Placement, Problem, RefusedCommit, RefusedReceipt};

/// A frame of the server, except `records` and `sql`.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum ServerFrame {
    /// The first frame.
    Welcome {
        /// The server's name and version.
        server: &'static str,
        /// The node.
        node: u32,
        /// The limits of this WebSocket.
        limits: WsLimits,
    },
    /// A subscription has begun.
    Subscribed {
        /// The subscription.
        id: FrameId,
        /// The positions, ordered by topic and partition; empty for a member of a group, which gets its positions with
        /// its partitions.
        positions: Vec<GroupPlace>,
        /// True if exact positions were requested and all records after them still exist.
        resumed: bool,
        /// The cursor of these positions.
        cursor: String,
        /// What the subscription needs before records are sent: always credit, which begins at zero.
        waiting_for: &'static str,
        /// The member, if the subscription belongs to a group.
        #[serde(flatten)]
        member: Option<StreamMember>,
    },
    /// A subscription to a queue has begun. It has no positions, because the queue keeps them.
    #[serde(rename = "subscribed")]
    SubscribedToQueue {
        /// The subscription.
        id: FrameId,
        /// The queue.
        queue: String,
        /// Always `credit`, which begins at zero.
        waiting_for: &'static str,
    },
    /// The result of an acknowledgement.
    Acknowledged {
        /// The subscription.
        id: FrameId,
        /// The receipts that had no effect.
        refused: Vec<RefusedReceipt>,
    },
    /// The result of a commit.
    Committed {
        /// The subscription.
        id: FrameId,
        /// The committed offsets.
        committed: Vec<GroupPlace>,
        /// The partitions whose commit was rejected.
        refused: Vec<RefusedCommit>,
    },
    /// The partitions of a member have changed.
    Rebalance {
        /// The subscription.
        id: FrameId,
        /// The member's partitions and state.
        #[serde(flatten)]
        membership: GroupHeartbeat,
        /// The cursor after all delivered records, for a commit.
        cursor: String,
    },
    /// The result of a produce request.
    Produced {
        /// The id of the request.
        id: FrameId,
        /// The positions of the records, in order.
        records: Vec<Placement>,
    },
    /// The client has all records.
    CaughtUp {
        /// The subscription.
        id: FrameId,
        /// The cursor at the end.
        cursor: String,
    },
    /// The filter has dropped records, and none has passed since.
    Progress {
        /// The subscription.
        id: FrameId,
        /// The cursor after the dropped records.
        cursor: String,
        /// The number of offsets after the cursor.
        lag: u64,
        /// The number of records that the filter has dropped since the subscription began.
        dropped: u64,
    },
    /// Offsets were skipped.
    Gap(StreamGap),
    /// The last version of a live query reflects all writes that were acknowledged before a `sync` frame.
    Synced {
        /// The subscription.
        id: FrameId,
        /// The number of that `sync`.
        number: u64,
    },
    /// A subscription has ended as requested.
    Unsubscribed {
        /// The subscription.
        id: FrameId,
    },
    /// A request was rejected, a subscription has ended, or the socket's credential is no longer valid.
    Error {
        /// The subscription or request; null if it is unknown, and for an error about the credential.
        id: Option<FrameId>,
        /// The error.
        problem: Box<Problem>,
    },
    /// The server shuts down and will close the WebSocket.
    Goaway {
        /// The reason.
        reason: &'static str,
    },
    /// The socket's credential expires soon. The client can continue by sending `authenticate`.
    Expiring {
        /// The time until the credential expires. It is a duration, because the client's clock may be wrong.
        expires_in_ms: u64,
    },
    /// The socket continues with the credential of an `authenticate`.
    Authenticated {
        /// The id of the `authenticate`.
        #[serde(skip_serializing_if = "Option::is_none")]
        id: Option<FrameId>,
        /// The time until the new credential expires; null if it never does.
        expires_in_ms: Option<u64>,
    },
    /// The response to a `ping`.
    Pong {
        /// The id of the `ping`.
        #[serde(skip_serializing_if = "Option::is_none")]
        id: Option<FrameId>,
    },
}

/// The member of a group that belongs to a new subscription.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct StreamMember {
    /// The member's id.
    pub member_id: String,
    /// The member's partitions and state.
    #[serde(flatten)]
    pub membership: GroupHeartbeat,
}

/// Offsets that a subscription skips, because they cannot be read any more.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct StreamGap {
    /// The subscription.
    pub id: FrameId,
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: u32,
    /// The first missing offset; null if it is unknown.
    pub from: Option<u64>,
    /// The offset after the last missing one.
    pub to: u64,
    /// The reason.
    pub cause: SkipCause,
}

/// Why offsets are skipped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum SkipCause {
    /// The records were deleted.
    Removed,
    /// The records were damaged.
    Damaged,
    /// The group's committed offset has expired, so the member began at its start position.
    Expired,
    /// The group's committed offset was beyond the end, so the member began at its start position.
    BeyondEnd,
}

/// The limits of a WebSocket. The names end with the units.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct WsLimits {
    /// Maximum size of a client's message.
    pub max_message_bytes: usize,
    /// Maximum total size of the incomplete messages on all WebSockets. Messages of up to 64 KiB are always accepted.
    pub max_all_messages_bytes: usize,
    /// Maximum time from the first byte of a message to its last, while the server is reading.
    pub message_timeout_ms: u64,
    /// Maximum number of open subscriptions.
    pub max_subscriptions: usize,
    /// Maximum number of topics in a subscription.
    pub max_subscription_topics: usize,
    /// Maximum number of unanswered produce requests. At this limit, the server stops reading messages until it has
    /// sent some responses.
    pub max_inflight_produces: usize,
    /// Maximum total size of the unanswered produce requests and their responses. One request is always accepted.
    pub max_inflight_bytes: usize,
    /// Maximum total size of the responses that the client has not read. At this limit, the server stops reading
    /// messages.
    pub max_answer_bytes: usize,
    /// How often the server sends a ping. If the client misses two, the connection is closed.
    pub ping_interval_ms: u64,
    /// How long the client may read nothing before its subscriptions end.
    pub slow_reader_timeout_ms: u64,
}

impl ServerFrame {
    /// The frame as text.
    pub fn to_json(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("a frame is plain data")
    }
}
