//! The topic `__audit`, as `broker/docs/internals/formats/audit-topic.md` describes it.
//!
//! Every entry passes through the metadata, where it gets its number: with its command, or from the tally of a node.
//! The controller copies the entries to the topic, and then lets the metadata forget them.

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use levada_access_control::TallyKind;
use levada_log::{BatchBuilder, NewBatch, SequenceCheck};
use levada_metadata::Command;
use levada_model::limits::{AUDIT_RETENTION_MS, AUDIT_SUM_PERIOD_MS};
use levada_model::{Offset, PartitionIndex, Principal, Record, TopicName};
use levada_node_context::Context;
use levada_partition::{Isolation, NewAppend};
use levada_reads::PartitionReader;
use serde_json::json;
use tokio::time::{Instant, sleep_until, timeout};

use crate::topics::{CreateTopic, TopicChanges};

const DAY_MS: u64 = 24 * 60 * 60 * 1000;
/// The wait before a tally is proposed again.
const RETRY_WAIT: Duration = Duration::from_secs(1);
/// How long the maintenance and the close wait for the audit topic.
const FLUSH_WAIT_MAX: Duration = Duration::from_secs(2);
/// The maximum number of entries in one batch.
const BATCH_ENTRIES_MAX: usize = 1_000;

pub(crate) struct AuditTopic {
    context: Arc<Context>,
    topics: Arc<TopicChanges>,
    /// Held while a tally is proposed, so that a flush finds its entries in the metadata.
    proposing: tokio::sync::Mutex<()>,
    /// Held while entries are copied.
    copying: tokio::sync::Mutex<()>,
}

impl AuditTopic {
    pub(crate) fn new(topics: Arc<TopicChanges>) -> Self {
        Self { context: topics.context().clone(), topics, proposing: ().into(), copying: ().into() }
    }

    /// Proposes the tally of this node until the future is dropped: changes at once, and sums at the end of their
    /// period.
    pub(crate) async fn run(self: Arc<Self>) {
        let tally = &self.context.access.tally;
        loop {
            tally.wait_for(&TallyKind::ALL).await;
            let end = Instant::now() + Duration::from_millis(AUDIT_SUM_PERIOD_MS);
            while Instant::now() < end {
                tokio::select! {
                    biased;
                    () = sleep_until(end) => {}
                    () = tally.wait_for(&[TallyKind::Change]) => if !self.propose(TallyKind::Change).await {
                        sleep_until(Instant::now() + RETRY_WAIT).await;
                    },
                }
            }
            self.propose_all().await;
        }
    }

    /// Writes all entries that this node has, as far as that is possible soon.
    pub(crate) async fn flush(self: &Arc<Self>) {
        if !self.context.is_ready()
            || (!self.context.access.needs_login() && self.context.metadata.image().audit.is_unused())
        {
            return;
        }
        let this = self.clone();
        // In a task, so that the time-out loses no entry that was taken from the tally.
        let (done, is_done) = tokio::sync::oneshot::channel();
        self.context.spawn(async move {
            this.propose_all().await;
            _ = done.send(this.follow_image().await);
        });
        if !matches!(timeout(FLUSH_WAIT_MAX, is_done).await, Ok(Ok(true))) {
            tracing::debug!("the audit topic gets its entries later");
        }
    }

    /// Copies the entries of the metadata, if this node is the controller. Returns false if that must be repeated.
    pub(crate) async fn follow_image(self: Arc<Self>) -> bool {
        let _copying = self.copying.lock().await;
        while self.has_work() {
            if let Err(error) = self.copy().await {
                tracing::warn!(%error, "entries of the audit topic wait in the metadata");
                return self.context.is_closing() || self.context.directory.has_failed();
            }
        }
        true
    }

    fn has_work(&self) -> bool {
        let metadata = &self.context.metadata;
        !metadata.image().audit.entries.is_empty() && metadata.controller() == Some(metadata.node())
    }

    async fn propose_all(&self) {
        for kind in TallyKind::ALL {
            self.propose(kind).await;
        }
    }

    /// Returns false if the entries are still in the tally.
    async fn propose(&self, kind: TallyKind) -> bool {
        let _proposing = self.proposing.lock().await;
        let access = &self.context.access;
        let metadata = &self.context.metadata;
        let taken = access.tally.take(kind);
        if taken.is_empty() {
            return true;
        }
        // The command itself changes nothing.
        let command = Box::new(Command::ForgetAudit { before: 0 });
        let command = Command::Audited { entries: taken.iter().cloned().map(Arc::new).collect(), command };
        let is_stored = metadata.propose(command).await.is_ok();
        if !is_stored {
            access.tally.put_back(kind, taken);
        }
        is_stored
    }

    /// Appends the entries after the last one in the topic. The expected offset rejects a late append of an earlier
    /// controller.
    async fn copy(&self) -> Result<(), Box<dyn Error + Send + Sync>> {
        let context = &*self.context;
        let topic = self.topics.ensure_topic(&Principal::broker(), new_topic()).await?;
        let partition = topic.state().partition(PartitionIndex(0)).expect("every topic has partition 0").clone();
        partition.refresh().await?;
        let end = partition.high_watermark();
        let mut last = None;
        if end > partition.log_start() {
            let reader = PartitionReader::new(context, &topic, &partition, Isolation::ReadUncommitted);
            let key =
                reader.read(Offset(end.0 - 1), 1, 1).await?.records().flatten().last().and_then(|last| last.record.key);
            last = key.and_then(|key| str::from_utf8(&key).ok()?.parse::<u64>().ok());
        }
        context.metadata.catch_up().await?;
        let audit = context.metadata.image().audit.clone();
        // The topic is ahead only if a node was recovered from older metadata. Then the numbers repeat.
        let first = last.filter(|last| (audit.first..audit.end()).contains(last)).map_or(audit.first, |last| last + 1);
        let new = (audit.first..).zip(&audit.entries).skip_while(|(number, _)| *number < first).take(BATCH_ENTRIES_MAX);
        let mut batch = BatchBuilder::new(NewBatch::default(), 0);
        let mut before = first;
        for (number, entry) in new {
            let key = Some(number.to_string().into());
            let value = Some(serde_json::to_vec(entry)?.into());
            batch.push(context.directory.now(), &Record { key, value, headers: Vec::new() });
            before = number + 1;
        }
        if before > first {
            let append = NewAppend::new(vec![batch.finish().expect("it is not compressed")], SequenceCheck::Producer);
            partition.push(NewAppend { expected_offset: Some(end), ..append })?.result().await?;
        }
        context.metadata.propose(Command::ForgetAudit { before }).await?;
        Ok(())
    }
}

fn new_topic() -> CreateTopic {
    let config = BTreeMap::from([
        ("retention.ms".to_owned(), json!(AUDIT_RETENTION_MS)),
        ("segment.ms".to_owned(), json!(DAY_MS)),
    ]);
    CreateTopic { name: TopicName::new("__audit").expect("a valid name"), partitions: 1, config }
}
