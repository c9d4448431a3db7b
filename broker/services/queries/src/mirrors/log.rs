//! Finds the newest commit record of a mirror, once for all readers of a node. Not here: which record a computation
//! needs (`commits`).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use levada_engine::{FetchError, Isolation, PartitionHandle, Topic};
use levada_model::limits::{LEADER_WAIT_MS, READ_BYTES_DEFAULT};
use levada_model::{Backoff, Offset, PartitionIndex, Principal};
use levada_processors::{ProcessorService, ReadSize};
use levada_threads::{CpuWork, boxed, run_for};
use tokio::sync::{Mutex as AsyncMutex, Notify};
use tokio::time::{Instant, timeout};

use super::record::CommitRecord;
use crate::error::QueryCause;
use crate::reader::Reader;

const READ_SIZE: ReadSize = ReadSize { records: 1_024, bytes: READ_BYTES_DEFAULT };
/// The waits between two questions to a leader on another node.
const MARKER_BACKOFF: Backoff = Backoff::new(Duration::from_millis(1), Duration::from_millis(25));
/// How long an answer of another node is recent enough for a warning.
pub(super) const RECENT: Duration = Duration::from_secs(1);
/// How long a warning waits for another node.
pub(super) const ANSWER_WAIT: Duration = Duration::from_secs(2);

/// The internal topic of one mirror.
pub(super) struct CommitLog {
    processors: Arc<ProcessorService>,
    pub(super) topic: Arc<Topic>,
    /// The newest record before the position of the reader.
    known: AsyncMutex<Option<(Reader, Option<Arc<CommitRecord>>)>>,
    recent: AsyncMutex<Recent>,
    /// The last cause of a delay that the mirror has named, with its time.
    pub(super) delay: AsyncMutex<Option<(Instant, String)>>,
}

/// The state of [`CommitLog::recent`].
#[derive(Default)]
struct Recent {
    asked_at: Option<Instant>,
    has_leader: bool,
    commit: Option<Arc<CommitRecord>>,
}

impl CommitLog {
    pub(super) fn new(processors: Arc<ProcessorService>, topic: Arc<Topic>) -> Self {
        Self {
            processors,
            topic,
            known: AsyncMutex::default(),
            recent: AsyncMutex::default(),
            delay: AsyncMutex::default(),
        }
    }

    /// The newest record. If a transaction is ending and that record is not enough, it waits for the end. So the result
    /// is enough, or else no table had a marker of a later commit before the call.
    pub(super) async fn newest(
        &self,
        is_enough: &(dyn Fn(&CommitRecord) -> bool + Sync),
    ) -> Result<Option<Arc<CommitRecord>>, QueryCause> {
        let partition = only_partition(&self.topic)?;
        partition.refresh().await?;
        let end = partition.high_watermark();
        if partition.last_stable_offset() < end {
            if let Some(commit) = self.read(&partition).await?.filter(|commit| is_enough(commit)) {
                return Ok(Some(commit));
            }
            until_stable(&self.topic, end).await?;
        }
        self.read(&partition).await
    }

    /// The newest record of a moment ago. Without a leader, it is the last one that was found, whose age shows that.
    pub(super) async fn recent(&self) -> Option<Arc<CommitRecord>> {
        let mut recent = self.recent.lock().await;
        let partition = only_partition(&self.topic).ok()?;
        if recent.asked_at.is_none_or(|at| at.elapsed() >= RECENT) {
            recent.has_leader = partition.try_refresh().await.is_ok();
            recent.asked_at = Some(Instant::now());
        }
        if recent.has_leader {
            match timeout(ANSWER_WAIT, self.read(&partition)).await {
                Ok(Ok(commit)) => recent.commit = commit,
                Ok(Err(_)) | Err(_) => recent.has_leader = false,
            }
        }
        recent.commit.clone()
    }

    /// The newest record before the last stable offset that this node knows.
    async fn read(&self, partition: &Arc<PartitionHandle>) -> Result<Option<Arc<CommitRecord>>, QueryCause> {
        let mut known = self.known.lock().await;
        known.take_if(|(reader, _)| reader.is_unclean() || !Arc::ptr_eq(&reader.partition, partition));
        let (reader, commit) = known.get_or_insert_with(|| (Reader::new(&self.topic, partition, Offset(0)), None));
        if reader.next < partition.last_stable_offset() {
            let (value, end) = last_value(&self.processors, &self.topic, reader.next, CommitRecord::KEY).await?;
            if let Some(value) = value {
                let who = Principal::broker();
                let parsed = run_for(&who, CpuWork::Parse, value.len(), move || CommitRecord::parse(&value)).await;
                *commit = Some(Arc::new(parsed.map_err(|error| {
                    QueryCause::MirrorNotReady(format!("a commit record of the mirror is invalid: {error}"))
                })?));
            }
            reader.skip_to(end);
        }
        Ok(commit.clone())
    }
}

/// Returns the only partition of a mirror's topic.
pub(crate) fn only_partition(topic: &Topic) -> Result<Arc<PartitionHandle>, FetchError> {
    match topic.state().partition(PartitionIndex(0)) {
        Some(partition) if !topic.is_deleted() => Ok(partition.clone()),
        _ => Err(FetchError::NotFound(topic.name().clone())),
    }
}

/// Waits until the transactions before an offset have their markers in a topic of a mirror.
#[boxed]
pub(crate) async fn until_stable(topic: &Topic, end: Offset) -> Result<(), QueryCause> {
    let partition = only_partition(topic)?;
    let deadline = Instant::now() + Duration::from_millis(LEADER_WAIT_MS);
    let woken = Arc::new(Notify::new());
    let mut backoff = MARKER_BACKOFF;
    while partition.last_stable_offset() < end {
        if Instant::now() >= deadline {
            return Err(QueryCause::MirrorNotReady("a transaction of the mirror has not ended: try again".to_owned()));
        }
        let lists = [topic.watchers(), topic.readers()];
        let _waiters = lists.map(|list| list.register(Isolation::ReadCommitted, Offset(0), &woken));
        partition.refresh().await?;
        if partition.last_stable_offset() < end {
            let _ = timeout(backoff.next_wait(), woken.notified()).await;
        }
    }
    Ok(())
}

/// The last committed value of a key from an offset on, and the end of the search. It reads from the end, because the
/// topic may have many records that are not compacted yet.
#[boxed]
pub(super) async fn last_value(
    processors: &ProcessorService,
    topic: &Arc<Topic>,
    mut start: Offset,
    key: &[u8],
) -> Result<(Option<Bytes>, Offset), QueryCause> {
    let partition = only_partition(topic)?;
    loop {
        let stable = partition.last_stable_offset();
        let mut end = stable;
        // A record and its marker.
        let mut step = 2;
        while end > start {
            let from = Offset(end.0.saturating_sub(step)).max(start);
            let mut reader = Reader::new(topic, &partition, from);
            let mut found = None;
            while reader.next < end {
                let batch = reader.read(processors, &Principal::broker(), end, READ_SIZE).await?.batch;
                let last = batch.records().flatten().filter(|record| record.key == Some(key)).last();
                found = last.map(|record| record.value.map(Bytes::copy_from_slice)).or(found);
            }
            if let Some(value) = found {
                return Ok((value, stable));
            }
            end = from;
            step *= 2;
        }
        // Compaction may have removed it for a later record.
        partition.refresh().await?;
        if partition.last_stable_offset() <= stable {
            return Ok((None, stable));
        }
        start = stable;
    }
}
