//! What a handler knows besides its request: the engine, the version, and the client.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use levada_engine::{Engine, TopicDescription, TopicError};
use levada_model::{
    GroupName, HeldBytes, MemberId, Operation, PartitionIndex, Principal, Resource, TopicId, TopicName, limits,
};
use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio::time::timeout;
use uuid::Uuid;

use crate::error_code::ErrorCode;
use crate::failure::Failure;
use crate::login::ClientLogin;
use crate::options::AdvertisedAddress;
use crate::share_session::ConnectionSessions;

/// How long a request waits for the newest metadata. Without a quorum, clients still need what this node knows.
const CATCH_UP_WAIT: Duration = Duration::from_secs(5);

/// One request that is being served.
pub(crate) struct Call<'a> {
    pub(crate) engine: &'a Engine,
    pub(crate) who: &'a Principal,
    /// The version of request and response.
    pub(crate) version: i16,
    /// The client id, which is empty if the client has none.
    pub(crate) client_id: String,
    pub(crate) session: &'a Session,
    /// The memory of the records in the response; it is freed when the client has received them.
    pub(crate) read_memory: Mutex<Option<HeldBytes>>,
    /// The result of [`catch_up`](Self::catch_up).
    pub(crate) caught_up: OnceCell<bool>,
}

/// The state that the requests of one connection share.
pub(crate) struct Session {
    /// The address of the client.
    pub(crate) peer: SocketAddr,
    pub(crate) login: ClientLogin,
    /// The id of this node.
    pub(crate) node_id: i32,
    /// The name of the endpoint at which the client has connected.
    pub(crate) endpoint: Option<String>,
    /// The address at which this client reaches this node.
    pub(crate) advertised: AdvertisedAddress,
    /// Member ids that JoinGroup has returned, and with which no member has joined yet (KIP-394).
    pub(crate) new_members: Mutex<VecDeque<(GroupName, MemberId)>>,
    /// Where the next Fetch begins to read in its list of partitions.
    pub(crate) first_partition: AtomicUsize,
    pub(crate) share: ConnectionSessions,
}

impl Call<'_> {
    /// Checks an operation for which the request makes no call of the engine.
    pub(crate) fn authorize(&self, operation: Operation, resource: Resource<'_>) -> Result<(), Failure> {
        Ok(self.engine.authorize(self.who, operation, resource)?)
    }

    /// Waits, once in a request, until this node has the changes that were made through other nodes. Returns whether it
    /// has.
    pub(crate) async fn catch_up(&self) -> bool {
        let confirmed = async { timeout(CATCH_UP_WAIT, self.engine.confirm_metadata()).await == Ok(Ok(())) };
        *self.caught_up.get_or_init(|| confirmed).await
    }

    /// Describes the topic that a request names. It is unknown only if the controller does not know it either.
    pub(crate) async fn describe_topic(&self, name: &str, id: Uuid) -> Result<TopicDescription, Failure> {
        match self.known_topic(name, id) {
            Err(Failure { code: ErrorCode::UNKNOWN_TOPIC_OR_PARTITION | ErrorCode::UNKNOWN_TOPIC_ID, .. }) => {}
            found => return found,
        }
        if !self.catch_up().await {
            let message = "this node does not know the topic, and cannot reach the controller";
            return Err(Failure::new(ErrorCode::LEADER_NOT_AVAILABLE, message));
        }
        self.known_topic(name, id)
    }

    fn known_topic(&self, name: &str, id: Uuid) -> Result<TopicDescription, Failure> {
        Ok(self.engine.describe_topic(self.who, &self.topic(name, id)?)?)
    }

    /// All topics that the client may see, by name.
    pub(crate) fn all_topics(&self) -> Vec<TopicDescription> {
        let page = self.engine.list_topics(self.who, None, usize::MAX);
        page.into_iter().flat_map(|page| page.topics).filter(|topic| !topic.internal).collect()
    }

    /// A field `authorized_operations`: a bit for each of Kafka's operations that the client may do (KIP-430).
    pub(crate) fn operations(&self, resource: Resource<'_>, is_requested: bool) -> i32 {
        use Operation::{Alter, Create, Delete, Describe, Read, Write};
        let bits: &[_] = match resource {
            _ if !is_requested => return i32::MIN,
            Resource::Topic(_) => &[
                (3, Read),
                (4, Write),
                (5, Create),
                (6, Delete),
                (7, Alter),
                (8, Describe),
                (10, Describe),
                (11, Alter),
            ],
            Resource::Group(_) => &[(3, Read), (6, Delete), (8, Describe)],
            _ => &[(5, Create), (7, Alter), (8, Describe), (10, Describe)],
        };
        let allowed = bits.iter().filter(|(_, operation)| self.engine.allows(self.who, *operation, resource));
        // Every client may be an idempotent producer.
        let idempotent_write = if resource == Resource::Cluster { 1 << 12 } else { 0 };
        allowed.fold(idempotent_write, |all, (bit, _)| all | 1 << bit)
    }

    /// The topic that a request names: by its id if it has no name. A topic with a valid name need not exist.
    pub(crate) fn topic(&self, name: &str, id: Uuid) -> Result<TopicName, Failure> {
        if !name.is_empty() || id.is_nil() {
            return topic_name(name);
        }
        self.name_of(self.who, id).ok_or_else(|| match self.name_of(&Principal::broker(), id) {
            // After the other code, a client that has lost its permission would retry. Nobody can guess an id.
            Some(_) => {
                let message = format!("{} may not describe the topic with the id {id}", self.who);
                Failure::new(ErrorCode::TOPIC_AUTHORIZATION_FAILED, message)
            }
            None => Failure::new(ErrorCode::UNKNOWN_TOPIC_ID, format!("no topic has the id {id}")),
        })
    }

    fn name_of(&self, who: &Principal, id: Uuid) -> Option<TopicName> {
        self.engine.topic_name(who, TopicId(id)).filter(|name| !name.is_internal())
    }
}

/// Checks the name of a topic. For Kafka clients the broker's own topics do not exist: their records have other
/// formats.
pub(crate) fn topic_name(name: &str) -> Result<TopicName, Failure> {
    let name = TopicName::new(name).map_err(|error| Failure::new(ErrorCode::INVALID_TOPIC_EXCEPTION, error))?;
    if name.is_internal() { Err(TopicError::NotFound(name).into()) } else { Ok(name) }
}

/// The partition with this number. A negative number becomes one that no topic has.
pub(crate) fn partition_index(number: i32) -> PartitionIndex {
    PartitionIndex(number.cast_unsigned())
}

/// How long a request may wait for records, or for space in a queue.
pub(crate) fn wait_time(requested_ms: i32) -> Duration {
    Duration::from_millis(u64::try_from(requested_ms).unwrap_or(0).min(limits::KAFKA_WAIT_MS_MAX))
}
