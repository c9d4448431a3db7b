//! A member of a consumer group that keeps its cursor, retries after lost connections, and joins again after the group
//! has removed it.
//!
//! Not here: heartbeats between two fetches. A consumer that processes records for longer than the session time-out
//! must send them.

use levada_api::{CommittedGroup, ErrorCode, GroupHeartbeat, GroupPlace, JoinGroup, RejectRecords};
use tokio::time::Instant;

use crate::retry::Backoff;
use crate::{Client, ClientError, GroupFetched, GroupQuery};

/// A consumer in a group. If it is dropped without [`leave`](Self::leave), the other members get its partitions after
/// its session time-out.
#[derive(Debug)]
pub struct GroupConsumer {
    client: Client,
    group: String,
    join: JoinGroup,
    member: Option<Member>,
    backoff: Backoff,
    /// Whether it has joined once. Then lost connections are retried.
    has_joined: bool,
}

/// The id and the cursor, which are valid until the group removes the member.
#[derive(Debug)]
struct Member {
    id: String,
    /// The position after all returned records.
    cursor: String,
}

impl Client {
    /// A consumer in a group. The first [`next`](GroupConsumer::next) joins the group.
    #[must_use]
    pub fn group_consumer(&self, group: &str, join: JoinGroup) -> GroupConsumer {
        GroupConsumer {
            client: self.clone(),
            group: group.to_owned(),
            join,
            member: None,
            backoff: Backoff::default(),
            has_joined: false,
        }
    }
}

impl GroupConsumer {
    /// The id in the group. None before it has joined.
    #[must_use]
    pub fn member_id(&self) -> Option<&str> {
        self.member.as_ref().map(|member| member.id.as_str())
    }

    /// Reads the next records. If the group has removed this consumer, it joins again and continues at the committed
    /// offsets. Lost connections and retryable errors are retried without limit.
    ///
    /// # Errors
    /// If the first request fails, or the server reports an error that is not retryable (e.g. the topic does not exist,
    /// or another consumer uses the instance id).
    pub async fn next(&mut self, query: &GroupQuery) -> Result<GroupFetched, ClientError> {
        self.next_retrying_if(query, &mut |_| true).await
    }

    /// Like [`next`](Self::next), but `retries` gets each retryable error first. So the caller can show why it waits,
    /// or give up.
    ///
    /// # Errors
    /// Also the error for which `retries` returns false.
    pub async fn next_retrying_if(
        &mut self,
        query: &GroupQuery,
        retries: &mut (dyn FnMut(&ClientError) -> bool + Send),
    ) -> Result<GroupFetched, ClientError> {
        loop {
            match self.try_next(query).await {
                Ok(fetched) => {
                    self.backoff = Backoff::default();
                    return Ok(fetched);
                }
                Err(error) if is_unknown_member(&error) => self.member = None,
                Err(error) if self.has_joined && error.is_retryable() && retries(&error) => {
                    let pause = self.backoff.next_pause(error.retry_after());
                    tokio::time::sleep_until(Instant::now() + pause).await;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Commits all returned records.
    ///
    /// # Errors
    /// See [`ClientError`]. After `unknown-member` and `illegal-generation` [`next`](Self::next) still works, and the
    /// uncommitted records are delivered again, to this consumer or to another.
    pub async fn commit(&mut self) -> Result<CommittedGroup, ClientError> {
        let Some(member) = &self.member else { return Ok(CommittedGroup::default()) };
        let committed = self.client.commit_group_cursor(&self.group, &member.id, &member.cursor).await;
        self.check_membership(committed)
    }

    /// Commits some offsets. Each is the offset to read next.
    ///
    /// # Errors
    /// As [`commit`](Self::commit).
    pub async fn commit_offsets(&mut self, offsets: Vec<GroupPlace>) -> Result<CommittedGroup, ClientError> {
        let Some(member) = &self.member else { return Ok(CommittedGroup::default()) };
        let committed = self.client.commit_group_offsets(&self.group, &member.id, offsets).await;
        self.check_membership(committed)
    }

    /// Sends records to the dead letters of their topics, and returns the positions of the dead letters. It commits
    /// nothing.
    ///
    /// # Errors
    /// As [`commit`](Self::commit).
    pub async fn reject(&mut self, reject: &RejectRecords) -> Result<Vec<GroupPlace>, ClientError> {
        let Some(member) = &self.member else { return Ok(Vec::new()) };
        let rejected = self.client.reject_records(&self.group, &member.id, reject).await;
        self.check_membership(rejected)
    }

    /// Keeps the consumer in the group without reading. None before it has joined.
    ///
    /// # Errors
    /// As [`commit`](Self::commit).
    pub async fn heartbeat(&mut self) -> Result<Option<GroupHeartbeat>, ClientError> {
        let Some(member) = &self.member else { return Ok(None) };
        let heartbeat = self.client.heartbeat_group(&self.group, &member.id).await;
        self.check_membership(heartbeat.map(Some))
    }

    /// Leaves the group. The other members get its partitions at once.
    ///
    /// # Errors
    /// See [`ClientError`]. It succeeds if the group has removed the consumer before.
    pub async fn leave(mut self) -> Result<(), ClientError> {
        let Some(member) = self.member.take() else { return Ok(()) };
        match self.client.leave_group(&self.group, &member.id).await {
            Err(error) if is_unknown_member(&error) => Ok(()),
            left => left,
        }
    }

    async fn try_next(&mut self, query: &GroupQuery) -> Result<GroupFetched, ClientError> {
        if self.member.is_none() {
            let joined = self.client.join_group(&self.group, &self.join).await?;
            self.has_joined = true;
            self.member = Some(Member { id: joined.member_id, cursor: joined.cursor });
        }
        let member = self.member.as_mut().expect("it has joined");
        let fetched = self.client.fetch_group(&self.group, &member.id, &member.cursor, query).await?;
        member.cursor.clone_from(&fetched.cursor);
        Ok(fetched)
    }

    /// Removes the member id if the result says that the group does not know it any more.
    fn check_membership<T>(&mut self, result: Result<T, ClientError>) -> Result<T, ClientError> {
        if result.as_ref().is_err_and(is_unknown_member) {
            self.member = None;
        }
        result
    }
}

fn is_unknown_member(error: &ClientError) -> bool {
    error.has_code(ErrorCode::UnknownMember)
}
