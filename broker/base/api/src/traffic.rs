//! The traffic of topics: when their records were written, and who reads them.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The volume of a topic over time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TopicVolume {
    /// The start of the first bucket, in milliseconds since 1970.
    pub from: i64,
    /// The end of the last bucket (exclusive).
    pub to: i64,
    /// The length of a bucket. The last one may be shorter.
    pub bucket_ms: u64,
    /// The number of offsets in each bucket, summed over all partitions.
    pub counts: Vec<u64>,
}

/// Readers of topics.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ReaderList {
    /// At most 10,000 readers, ordered by topic, kind and name. A reader of several topics is listed once per topic.
    pub readers: Vec<Reader>,
    /// Number of readers that were left out of the list.
    pub omitted: u64,
    /// The nodes whose WebSockets and event streams are missing from the list, because they are down or slow.
    #[serde(default)]
    pub missing_nodes: Vec<u32>,
}

/// A reader of one topic.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
pub struct Reader {
    /// The topic.
    pub topic: String,
    /// The kind of reader.
    pub kind: ReaderKind,
    /// The name of the group or processor, or else the client's `User-Agent`.
    pub name: String,
    /// Groups and processors: the lag in this topic. A processor's lag can be null while a node is missing.
    #[schema(required = true)]
    pub lag: Option<u64>,
    /// Groups: the number of members that read this topic.
    #[schema(required = true)]
    pub members: Option<u64>,
    /// WebSockets and event streams: when the reader started, in milliseconds since 1970.
    #[schema(required = true)]
    pub since: Option<i64>,
    /// WebSockets and event streams: the module that filters its records, as `NAME` or `NAME@VERSION`.
    #[schema(required = true)]
    pub filter: Option<String>,
    /// WebSockets and event streams: the node to which the client is connected.
    #[serde(default)]
    #[schema(required = true)]
    pub node: Option<u32>,
    /// WebSockets and event streams: the principal of the client.
    #[serde(default)]
    pub principal: Option<String>,
    /// Whether the reader is a one-time or push query in SQL.
    #[serde(default)]
    pub query: bool,
}

/// A kind of reader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ReaderKind {
    /// A consumer group with a member or a committed offset for the topic.
    Group,
    /// A processor.
    Processor,
    /// A WebSocket subscription without a group.
    Websocket,
    /// An event stream, or a query whose result is sent over HTTP in another format.
    EventStream,
}
