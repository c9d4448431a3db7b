//! Requests about consumer groups: those of a member, and those about a whole group and its committed offsets. The
//! server knows a member by its id only, so each request may use another connection.
//! [`GroupConsumer`](crate::GroupConsumer) combines them.

use std::collections::BTreeMap;

use levada_api::{
    CommitGroup, CommittedGroup, DeadLetters, ErrorCode, GroupDescription, GroupGap, GroupHeartbeat, GroupList,
    GroupOffset, GroupOffsets, GroupPartition, GroupPlace, GroupSummary, JoinGroup, JoinedGroup, MemberState,
    OffsetReset, ReadGroup, RejectRecords, SetGroupOffset, SetGroupOffsets, SetGroupOffsetsResult,
};
use levada_boxed::boxed;
use levada_model::CollectTree;
use levada_model::limits::CURSOR_CHARS_MAX;
use reqwest::{Method, RequestBuilder};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use crate::{Client, ClientError, Record};

/// How much a member reads at once. The server has a default for each field.
#[derive(Clone, Debug, Default)]
pub struct GroupQuery {
    /// The maximum number of records, of all partitions together.
    pub max_records: Option<u64>,
    /// The maximum size in bytes, of all partitions together. The first record is returned even if it is larger.
    pub max_bytes: Option<u64>,
    /// How long the server waits for a record or a change of the group, in milliseconds.
    pub wait_ms: Option<u64>,
}

impl GroupQuery {
    /// The defaults with this `wait_ms`.
    #[must_use]
    pub fn wait(wait_ms: u64) -> Self {
        Self { wait_ms: Some(wait_ms), ..Self::default() }
    }

    fn add_to(&self, request: RequestBuilder) -> RequestBuilder {
        let fields = [("max_records", self.max_records), ("max_bytes", self.max_bytes), ("wait_ms", self.wait_ms)];
        let query: Vec<_> = fields.into_iter().filter_map(|(name, value)| Some((name, value?))).collect();
        request.query(&query)
    }
}

/// The response to a member's fetch.
#[derive(Clone, Debug, Deserialize)]
pub struct GroupFetched {
    /// The records. Those of one partition are in order.
    pub records: Vec<GroupRecord>,
    /// Offsets whose records were lost.
    #[serde(default)]
    pub gaps: Vec<GroupGap>,
    /// Partitions whose position was reset, because its offset does not exist any more.
    #[serde(default)]
    pub resets: Vec<OffsetReset>,
    /// The positions after the records: for the next fetch, and to commit the records.
    pub cursor: String,
    /// The group's generation.
    pub generation: u32,
    /// The partitions that the member owns.
    pub assignment: Vec<GroupPartition>,
    /// The partitions that the member must give up. Its next fetch gives them up.
    pub revoked: Vec<GroupPartition>,
    /// When the group takes the revoked partitions away, in milliseconds since 1970.
    pub revoke_deadline_ms: Option<i64>,
    /// The member's state.
    pub state: MemberState,
}

/// A record with its topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupRecord {
    /// The topic.
    pub topic: String,
    /// The record. Its `wire` has the topic too.
    pub record: Record,
}

impl<'de> Deserialize<'de> for GroupRecord {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        struct WithTopic {
            topic: String,
        }
        let wire = Box::<RawValue>::deserialize(deserializer)?;
        let WithTopic { topic } = serde_json::from_str(wire.get()).map_err(D::Error::custom)?;
        Ok(Self { topic, record: Record::from_wire(wire.get()).map_err(D::Error::custom)? })
    }
}

/// Requests of a member.
impl Client {
    /// Joins a group as a new member. It does not wait for the other members.
    ///
    /// # Errors
    /// See [`ClientError`]; `topic-not-found` if a topic does not exist.
    pub async fn join_group(&self, group: &str, join: &JoinGroup) -> Result<JoinedGroup, ClientError> {
        let request = self.request(Method::POST, &["v1", "groups", group, "members"])?;
        self.send_for_json(request.json(join)).await
    }

    /// Reads records as a member, from its cursor on. An empty cursor means the committed offsets.
    ///
    /// # Errors
    /// See [`ClientError`]; `unknown-member` if the group has removed the member.
    #[boxed]
    pub async fn fetch_group(
        &self,
        group: &str,
        member: &str,
        cursor: &str,
        query: &GroupQuery,
    ) -> Result<GroupFetched, ClientError> {
        let request = match cursor.len() {
            0 => self.member_request(Method::GET, group, member, Some("records"))?,
            1..=CURSOR_CHARS_MAX => {
                self.member_request(Method::GET, group, member, Some("records"))?.query(&[("cursor", cursor)])
            }
            // It is too long for a URL.
            _ => {
                let body = ReadGroup { cursor: cursor.to_owned() };
                self.member_request(Method::POST, group, member, Some("records"))?.json(&body)
            }
        };
        self.send_for_json(query.add_to(request)).await
    }

    /// Keeps a member in its group without reading.
    ///
    /// # Errors
    /// As [`fetch_group`](Self::fetch_group).
    pub async fn heartbeat_group(&self, group: &str, member: &str) -> Result<GroupHeartbeat, ClientError> {
        self.send_for_json(self.member_request(Method::POST, group, member, Some("heartbeat"))?).await
    }

    /// Commits all records before a cursor.
    ///
    /// # Errors
    /// As [`fetch_group`](Self::fetch_group), and `illegal-generation` if no partition was committed.
    pub async fn commit_group_cursor(
        &self,
        group: &str,
        member: &str,
        cursor: &str,
    ) -> Result<CommittedGroup, ClientError> {
        self.commit_group(group, member, &CommitGroup::Cursor { cursor: cursor.to_owned() }).await
    }

    /// Commits offsets as a member. Each is the offset to read next.
    ///
    /// # Errors
    /// As [`commit_group_cursor`](Self::commit_group_cursor), and `invalid-offset` if one is after the end of its
    /// partition.
    pub async fn commit_group_offsets(
        &self,
        group: &str,
        member: &str,
        offsets: Vec<GroupPlace>,
    ) -> Result<CommittedGroup, ClientError> {
        self.commit_group(group, member, &CommitGroup::Offsets { offsets }).await
    }

    /// Sends records to the dead letters of their topics. Returns the positions of the dead letters, in order.
    ///
    /// # Errors
    /// As [`commit_group_cursor`](Self::commit_group_cursor).
    pub async fn reject_records(
        &self,
        group: &str,
        member: &str,
        reject: &RejectRecords,
    ) -> Result<Vec<GroupPlace>, ClientError> {
        let request = self.member_request(Method::POST, group, member, Some("reject"))?.json(reject);
        Ok(self.send_for_json::<DeadLetters>(request).await?.dead_letters)
    }

    /// Leaves a group. The other members get the member's partitions at once.
    ///
    /// # Errors
    /// As [`fetch_group`](Self::fetch_group).
    pub async fn leave_group(&self, group: &str, member: &str) -> Result<(), ClientError> {
        self.send(self.member_request(Method::DELETE, group, member, None)?).await.map(drop)
    }

    async fn commit_group(
        &self,
        group: &str,
        member: &str,
        commit: &CommitGroup,
    ) -> Result<CommittedGroup, ClientError> {
        let request = self.member_request(Method::POST, group, member, Some("commit"))?;
        self.send_for_json(request.json(commit)).await
    }

    fn member_request(
        &self,
        method: Method,
        group: &str,
        member: &str,
        action: Option<&str>,
    ) -> Result<RequestBuilder, ClientError> {
        let path = ["v1", "groups", group, "members", member].into_iter().chain(action);
        self.request(method, &path.collect::<Vec<_>>())
    }
}

/// Requests about a whole group.
impl Client {
    /// All groups in the order of their names.
    pub async fn groups(&self) -> Result<Vec<GroupSummary>, ClientError> {
        self.pages(&["v1", "groups"], |page: GroupList| (page.groups, page.next_cursor)).await
    }

    /// One group with its members and its lag.
    ///
    /// # Errors
    /// See [`ClientError`]; `group-not-found` if it has neither members nor committed offsets.
    pub async fn group(&self, group: &str) -> Result<GroupDescription, ClientError> {
        self.send_for_json(self.request(Method::GET, &["v1", "groups", group])?).await
    }

    /// Deletes a group with its committed offsets.
    ///
    /// # Errors
    /// See [`ClientError`]; `group-not-empty` while it has members.
    pub async fn delete_group(&self, group: &str) -> Result<(), ClientError> {
        self.send(self.request(Method::DELETE, &["v1", "groups", group])?).await.map(drop)
    }

    /// A group's committed offsets with their lag.
    pub async fn group_offsets(&self, group: &str) -> Result<Vec<GroupOffset>, ClientError> {
        let request = self.request(Method::GET, &["v1", "groups", group, "offsets"])?;
        Ok(self.send_for_json::<GroupOffsets>(request).await?.offsets)
    }

    /// A group's committed offsets by topic and partition. Empty if the group does not exist.
    pub async fn committed_offsets(&self, group: &str) -> Result<BTreeMap<(String, u32), u64>, ClientError> {
        match self.group_offsets(group).await {
            Ok(offsets) => Ok(offsets.into_iter().map(|o| ((o.topic, o.partition), o.committed)).collect_tree()),
            Err(error) if error.has_code(ErrorCode::GroupNotFound) => Ok(BTreeMap::new()),
            Err(error) => Err(error),
        }
    }

    /// Sets a group's committed offsets. With `dry_run` it only returns the offsets that it would set.
    pub async fn set_group_offsets(
        &self,
        group: &str,
        offsets: Vec<SetGroupOffset>,
        dry_run: bool,
    ) -> Result<Vec<GroupOffset>, ClientError> {
        let request = self.request(Method::PUT, &["v1", "groups", group, "offsets"])?;
        let request = request.json(&SetGroupOffsets { offsets, dry_run });
        Ok(self.send_for_json::<SetGroupOffsetsResult>(request).await?.offsets)
    }
}
