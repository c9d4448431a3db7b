//! The frames of a client. Not here: how they are read.

use std::fmt;

use bytes::Bytes;
use serde::Deserialize;

use crate::FrameId;
use crate::record_query::{AcksWord, IsolationWord};
use crate::{Acknowledge, GroupPlace, JoinGroup, NamedQuery, Problem, SqlRequest};

/// A frame of a client.
#[derive(Clone, Debug, PartialEq)]
pub enum ClientFrame {
    /// Begins a subscription.
    Subscribe(Box<Subscribe>),
    /// Subscribes to a query.
    Query {
        /// The subscription.
        id: FrameId,
        /// The query.
        request: Box<SqlRequest>,
    },
    /// Subscribes to a query that the socket's ticket names.
    NamedQuery {
        /// The subscription.
        id: FrameId,
        /// The query.
        request: Box<NamedQuery>,
    },
    /// Subscribes to a queue.
    Queue(FrameId, StreamQueue),
    /// Acknowledges records of a subscription's queue.
    Acknowledge(FrameId, Box<Acknowledge>),
    /// Grants credit to a subscription.
    Credit(FrameId, Credit),
    /// Commits all records that were delivered up to a cursor.
    Commit {
        /// The subscription.
        id: FrameId,
        /// The cursor.
        cursor: String,
    },
    /// Requests a version of a live query that reflects all earlier writes.
    Sync {
        /// The subscription.
        id: FrameId,
        /// Returned with `synced`.
        number: u64,
    },
    /// Ends a subscription.
    Unsubscribe {
        /// The subscription.
        id: FrameId,
    },
    /// Stores records.
    Produce(Produce),
    /// Requests a `pong`.
    Ping {
        /// Returned with the `pong`.
        id: Option<FrameId>,
    },
    /// Replaces the socket's credential with another one for the same principal.
    Authenticate(Authenticate),
}

/// A new credential for a socket.
#[derive(Clone, PartialEq, Eq)]
pub struct Authenticate {
    /// Returned with the response.
    pub id: Option<FrameId>,
    /// A token, a JWT or a ticket. The output of `Debug` omits it.
    pub token: String,
}

impl fmt::Debug for Authenticate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Authenticate").field("id", &self.id).finish_non_exhaustive()
    }
}

/// The description of a subscription.
#[derive(Clone, Debug, PartialEq)]
pub struct Subscribe {
    /// The subscription's id, chosen by the client.
    pub id: FrameId,
    /// What the subscription delivers.
    pub of: StreamOf,
    /// The isolation level.
    pub isolation: IsolationWord,
    /// The format of the subscription's records.
    pub form: StreamForm,
    /// The filter for the subscription's records.
    pub filter: Option<StreamFilter>,
    /// Whether the client wants `progress` frames.
    pub progress: bool,
}

/// A subscription to a queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamQueue {
    /// The queue.
    pub queue: String,
    /// How long records are locked, overriding the queue's setting.
    pub lock_ms: Option<u64>,
    /// The format of the records; never stored batches.
    pub form: StreamForm,
}

/// A filter of a subscription.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamFilter {
    /// `module:NAME` or `module:NAME@2`.
    pub module: String,
    /// The config of the module as JSON text.
    pub config: Option<String>,
}

/// What a subscription delivers.
#[derive(Clone, Debug, PartialEq)]
pub enum StreamOf {
    /// Records of topics.
    Topics {
        /// The topics, without duplicates.
        topics: Vec<String>,
        /// Where the subscription starts.
        start: StreamStart,
    },
    /// Records of the partitions of a group's member.
    Group {
        /// The group.
        group: String,
        /// How the member joins. Without topics, it reads the topics that the group already reads.
        join: Box<JoinGroup>,
        /// The member's position, if it was a member before.
        cursor: Option<String>,
    },
}

/// Where a subscription to topics starts.
#[derive(Clone, Debug, PartialEq)]
pub enum StreamStart {
    /// Not given.
    Default,
    /// `from`: this offset in every partition.
    At(u64),
    /// `from`: a keyword or a cursor.
    From(String),
    /// `cursor`.
    Cursor(String),
    /// `positions`: these offsets. Other partitions begin at their first offset.
    Positions(Vec<GroupPlace>),
}

/// The format of a subscription's records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StreamForm {
    /// Text frames of record objects.
    #[default]
    Json,
    /// Like `Json`, but with UTF-8 values as `value_text`, even if they are JSON.
    Text,
    /// Like `Json`, but with all values as `value_base64`.
    Base64,
    /// Binary frames of stored batches.
    Batches,
}

/// Additional credit. An absent number adds nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Credit {
    /// Number of records.
    pub records: Option<u64>,
    /// Number of bytes: of record objects in frames, or of stored batches.
    pub bytes: Option<u64>,
}

/// Records to store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Produce {
    /// The id of the request, returned with the response.
    pub id: FrameId,
    /// The topic.
    pub topic: String,
    /// When the response is sent.
    pub acks: AcksWord,
    /// As the header `Idempotency-Key`.
    pub idempotency_key: Option<String>,
    /// As the header `Expected-Offset`.
    pub expected_offset: Option<u64>,
    /// As the header `Transaction`.
    pub transaction: Option<String>,
    /// The list of records as JSON text, for [`parse_record_list`](crate::parse_record_list). It shares the memory of
    /// the frame.
    pub records: Bytes,
}

/// An invalid frame.
#[derive(Clone, Debug, PartialEq)]
pub struct BadFrame {
    /// The frame's `id`, if it can be read.
    pub id: Option<FrameId>,
    /// The error.
    pub problem: Problem,
}
