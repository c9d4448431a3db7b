//! The call by which a follower copies from a leader. Format: `broker/docs/internals/formats/replica-fetch.md`.

use levada_model::{PartitionIndex, TopicId};
use levada_partition::{FetchPosition, FetchReply, Fetcher, PartitionKey};
use levada_peers::PeerCall;
use serde::{Deserialize, Serialize};

/// A follower has two lanes to each leader, so that a large copy delays no acknowledgement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum LaneKind {
    InSync,
    CatchingUp,
}

/// Acknowledges what the follower has, and asks for more.
#[derive(Debug, Serialize, Deserialize)]
pub struct FetchCall {
    pub(crate) fetcher: Fetcher,
    pub(crate) lane: LaneKind,
    /// The serial of the previous fetch, if this one names only the partitions that got a reply to it. The others still
    /// wait.
    pub(crate) continues: Option<u64>,
    pub(crate) wait_ms_max: u64,
    pub(crate) bytes_max: usize,
    pub(crate) topics: Vec<(TopicId, Vec<(PartitionIndex, FetchPosition)>)>,
}

/// The replies, each with one raw part.
pub(crate) type FetchReplies = Vec<(PartitionKey, FetchReply)>;

impl PeerCall for FetchCall {
    const NAME: &'static str = "fetch";
    /// The response is `None` if the leader does not know the fetch that this one continues.
    type Response = Option<FetchReplies>;
}

impl FetchCall {
    pub(crate) fn push(&mut self, (topic, index): PartitionKey, position: FetchPosition) {
        match self.topics.last_mut() {
            Some((last, positions)) if *last == topic => positions.push((index, position)),
            _ => self.topics.push((topic, vec![(index, position)])),
        }
    }
}
