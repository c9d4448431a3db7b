//! The share sessions of a node (KIP-932): the partitions that each member fetches, and the id of its locks.
//!
//! A request finds its session by queue and member id, on any connection of the same principal. The connection that has
//! opened a session matters only because its end closes the session.
//!
//! Not here: which records are locked. Only the coordinator of the queue knows that.

use std::cmp::max;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use levada_engine::{Engine, TopicPartition, new_lock_id};
use levada_model::{GroupName, LockId, MemberId, Principal, limits};
use parking_lot::Mutex;
use tokio::sync::SetOnce;

use crate::error_code::ErrorCode;
use crate::failure::{Failure, invalid};

/// The epoch of the request that opens a session.
pub(crate) const OPENING_EPOCH: i32 = 0;
/// The epoch of the request that closes a session.
pub(crate) const CLOSING_EPOCH: i32 = -1;

/// What identifies a session. With the principal in it, no other principal can use, replace or close the session.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct SessionKey {
    pub(crate) queue: GroupName,
    pub(crate) member: MemberId,
    pub(crate) principal: Principal,
}

/// What a request changes in the partitions of its session.
#[derive(Default)]
pub(crate) struct PartitionChanges {
    pub(crate) added: BTreeSet<TopicPartition>,
    /// The partitions to remove, after the others are added.
    pub(crate) removed: BTreeSet<TopicPartition>,
}

/// A session as one request sees it.
#[derive(Clone)]
pub(crate) struct ShareSession {
    locks: Arc<MemberLocks>,
    /// The partitions, which need not exist: a client names each only once, maybe before this node knows its topic.
    pub(crate) partitions: Arc<BTreeSet<TopicPartition>>,
    ended: Arc<SetOnce<()>>,
}

/// The open sessions of all connections.
#[derive(Clone, Default)]
pub(crate) struct ShareSessions(Arc<Mutex<HashMap<SessionKey, OpenSession>>>);

/// How a connection reaches the sessions. Those that it has opened end when it is dropped.
pub(crate) struct ConnectionSessions {
    all: ShareSessions,
    /// Each with its `ended`, because another connection may have opened a later session with the same key.
    opened: Mutex<Vec<(SessionKey, Arc<SetOnce<()>>)>>,
}

/// A session ends when this is dropped.
struct OpenSession {
    session: ShareSession,
    next_epoch: i32,
}

/// The locks of a member expire when it has no session, and no request in progress.
struct MemberLocks {
    engine: Engine,
    queue: GroupName,
    /// The lock id that all fetches share, so the session needs no list of its records.
    id: LockId,
}

impl ShareSession {
    pub(crate) fn lock(&self) -> LockId {
        self.locks.id
    }

    /// Returns the error for a fetch that still waits when its session is closed or replaced.
    pub(crate) async fn until_ended(&self) -> Failure {
        self.ended.wait().await;
        Failure::new(ErrorCode::SHARE_SESSION_NOT_FOUND, "the share session has ended; open one with epoch 0")
    }
}

impl ConnectionSessions {
    pub(crate) fn new(all: &ShareSessions) -> Self {
        Self { all: all.clone(), opened: Mutex::default() }
    }

    /// Opens, continues or closes the session of a request. After an error, the session is as it was.
    pub(crate) fn enter(
        &self,
        engine: &Engine,
        key: SessionKey,
        epoch: i32,
        changes: &PartitionChanges,
    ) -> Result<ShareSession, Failure> {
        if epoch == OPENING_EPOCH {
            return self.open(engine, key, changes.apply(&Arc::default())?);
        }
        let mut all = self.all.0.lock();
        let Some(open) = all.get_mut(&key) else {
            let SessionKey { queue, member, .. } = key;
            let message =
                format!("member {member} of {queue} has no share session at this node; open one with epoch 0");
            return Err(Failure::new(ErrorCode::SHARE_SESSION_NOT_FOUND, message));
        };
        if epoch == CLOSING_EPOCH {
            let session = open.session.clone();
            all.remove(&key);
            return Ok(session);
        }
        if epoch != open.next_epoch {
            let message = format!("invalid epoch {epoch} of the share session: expected {}", open.next_epoch);
            return Err(Failure::new(ErrorCode::INVALID_SHARE_SESSION_EPOCH, message));
        }
        open.session.partitions = changes.apply(&open.session.partitions)?;
        open.next_epoch = max(epoch.wrapping_add(1), 1);
        Ok(open.session.clone())
    }

    /// The new session has the locks of the one that it replaces.
    fn open(
        &self,
        engine: &Engine,
        key: SessionKey,
        partitions: Arc<BTreeSet<TopicPartition>>,
    ) -> Result<ShareSession, Failure> {
        let mut opened = self.opened.lock();
        opened.retain(|(other, ended)| *other != key && !ended.initialized());
        if opened.len() >= limits::KAFKA_SHARE_SESSIONS_MAX {
            let message = format!("this connection has {} share sessions; use another connection", opened.len());
            return Err(Failure::new(ErrorCode::SHARE_SESSION_LIMIT_REACHED, message));
        }
        let mut all = self.all.0.lock();
        let locks = match all.get(&key) {
            Some(replaced) => replaced.session.locks.clone(),
            None => Arc::new(MemberLocks { engine: engine.clone(), queue: key.queue.clone(), id: new_lock_id() }),
        };
        let session = ShareSession { locks, partitions, ended: Arc::default() };
        opened.push((key.clone(), session.ended.clone()));
        all.insert(key, OpenSession { session: session.clone(), next_epoch: 1 });
        Ok(session)
    }
}

impl PartitionChanges {
    fn apply(&self, old: &Arc<BTreeSet<TopicPartition>>) -> Result<Arc<BTreeSet<TopicPartition>>, Failure> {
        if self.added.is_subset(old) && self.removed.is_empty() {
            return Ok(old.clone());
        }
        let new: BTreeSet<_> =
            old.union(&self.added).filter(|partition| !self.removed.contains(partition)).copied().collect();
        if new.len() > limits::PARTITIONS_MAX as usize {
            let message =
                format!("the share session has {} partitions: expected at most {}", new.len(), limits::PARTITIONS_MAX);
            return Err(invalid(message));
        }
        Ok(Arc::new(new))
    }
}

impl Drop for ConnectionSessions {
    fn drop(&mut self) {
        for (key, ended) in self.opened.get_mut().drain(..) {
            let mut all = self.all.0.lock();
            if !ended.initialized() {
                all.remove(&key);
            }
        }
    }
}

impl Drop for OpenSession {
    fn drop(&mut self) {
        _ = self.session.ended.set(());
    }
}

impl Drop for MemberLocks {
    fn drop(&mut self) {
        self.engine.expire_locks_later(&self.queue, self.id);
    }
}
