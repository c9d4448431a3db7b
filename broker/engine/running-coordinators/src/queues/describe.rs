//! Descriptions and lists of queues: what the coordinator reports, with the lags, and without what the client may not
//! see.

use std::collections::BTreeSet;

use levada_api::{Queue, QueuePartition};
use levada_coordinator::{QueueLimit, QueuePartitionView, QueueView};
use levada_engine_errors::{GroupError, QueueError};
use levada_extension::TopicPartition;
use levada_model::{
    CollectTree, GroupName, Operation, Principal, QueueConfig, Resource, TopicName, dead_letter, ordered,
};
use levada_partition::Isolation;
use levada_threads::boxed;

use super::{Queues, topics_of};
use crate::groups::{first_of_all, page_of, refresh_soon};
use crate::queue_types::QueueReport;

impl Queues {
    /// The settings and the state of a queue.
    #[boxed]
    pub async fn describe(&self, who: &Principal, queue: &GroupName) -> Result<Queue, QueueError> {
        self.context.authorize(who, Operation::Describe, Resource::Group(queue))?;
        self.description(who, queue).await
    }

    /// The first `limit` queues after a name that `who` may see, in order.
    #[boxed]
    pub async fn page(
        &self,
        who: &Principal,
        after: Option<&GroupName>,
        limit: usize,
    ) -> Result<Vec<QueueReport>, GroupError> {
        let page = page_of(
            after.cloned(),
            limit,
            name_of,
            |queue| self.context.allows(who, Operation::Describe, Resource::Group(queue)),
            |after, count| async move {
                first_of_all(self.groups.shards().queues_after(after, count).await?, count, name_of).await
            },
        );
        page.await
    }

    /// Works like `page`, with the queues' lags and without their partitions.
    #[boxed]
    pub async fn list(
        &self,
        who: &Principal,
        after: Option<&GroupName>,
        limit: usize,
    ) -> Result<Vec<Queue>, GroupError> {
        let reports = self.page(who, after, limit).await?;
        self.refresh_ends(&reports).await;
        let queues = reports.into_iter().map(|report| self.describe_report(who, report));
        Ok(queues.map(|queue| Queue { partitions: Vec::new(), ..queue }).collect())
    }

    /// The queues whose coordinator is loaded on this node, from memory. The end of a partition of which the node has
    /// no replica can be as old as the previous call.
    pub fn stats(&self) -> Vec<Queue> {
        let shards = self.groups.shards();
        let views: Vec<_> = shards.read_loaded(|machine| machine.queues_after(None, usize::MAX)).flatten().collect();
        let partitions = views.iter().flat_map(|view| &view.partitions);
        partitions.filter_map(|part| self.context.partition_at(part.partition)).for_each(|partition| partition.watch());
        let broker = Principal::broker();
        views.into_iter().map(|view| self.describe_report(&broker, shards.kind().report(view))).collect()
    }

    pub(super) async fn description(&self, who: &Principal, queue: &GroupName) -> Result<Queue, QueueError> {
        let report = self.report(queue).await?;
        self.refresh_ends(std::slice::from_ref(&report)).await;
        Ok(self.describe_report(who, report))
    }

    pub(super) async fn refresh_ends(&self, reports: &[QueueReport]) {
        let partitions = reports.iter().flat_map(|report| &report.view.partitions);
        refresh_soon(partitions.filter_map(|part| self.context.partition_at(part.partition)).collect()).await;
    }

    /// The offsets of a partition that are not finished.
    pub(super) fn lag(&self, config: &QueueConfig, view: &QueuePartitionView) -> u64 {
        let isolation = if config.reads_committed { Isolation::ReadCommitted } else { Isolation::ReadUncommitted };
        view.open + self.context.partition_at(view.partition).map_or(0, |partition| partition.lag(view.next, isolation))
    }

    /// The offsets that retention has removed before the queue read them. The queue counts them at its next receive.
    fn removed_unread(&self, view: &QueuePartitionView) -> u64 {
        let partition = self.context.partition_at(view.partition);
        partition.map_or(0, |partition| partition.log_start().0.saturating_sub(view.next.0))
    }

    pub(super) fn sees(&self, who: &Principal, topic: &TopicName) -> bool {
        self.context.allows(who, Operation::Describe, Resource::Topic(topic))
    }

    fn describe_report(&self, who: &Principal, report: QueueReport) -> Queue {
        let QueueReport { mut view, mut letters_error, read_error, mut worker_wait } = report;
        // The sums include hidden topics. Otherwise a queue would seem to be finished.
        let lag = view.partitions.iter().map(|part| self.lag(&view.config, part)).sum();
        let locked = view.partitions.iter().map(|part| part.locked).sum();
        let delayed = view.partitions.iter().map(|part| part.delayed).sum();
        let unnoticed_losses: u64 = view.partitions.iter().map(|part| self.removed_unread(part)).sum();
        view.topic.take_if(|topic| !self.sees(who, topic));
        if view.topic.is_none() {
            worker_wait =
                worker_wait.map(|_| "the webhook waits; to see why, you need describe on its topic".to_owned());
        }
        let has_hidden_topics = view.partitions.iter().any(|partition| !self.sees(who, &partition.topic));
        view.partitions.retain(|partition| self.sees(who, &partition.topic));
        ordered::sort_by(&mut view.partitions, |a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
        let mut config = view.config.effective();
        let has_default_topics = view.config.dead_letter_topic.is_none()
            && !view.config.discards_dead()
            && self.context.metadata.image().nodes.is_upgraded();
        if has_default_topics {
            // The empty name would say that the queue discards dead letters, and several topics have no single name.
            config.remove(QueueConfig::DEAD_LETTER_TOPIC);
            let topics: BTreeSet<_> = topics_of(&view).collect_tree();
            if !has_hidden_topics
                && topics.len() == 1
                && let Some(Ok(name)) = topics.first().map(|topic| dead_letter::topic_of(topic))
            {
                config.insert(QueueConfig::DEAD_LETTER_TOPIC.to_owned(), name.as_str().into());
            }
        }
        if view.config.dead_letter_topic.as_ref().is_some_and(|topic| !self.sees(who, topic))
            || (has_default_topics && has_hidden_topics)
        {
            config.remove(QueueConfig::DEAD_LETTER_TOPIC);
            // An owner that has lost its permission must learn that.
            if **view.owner.as_ref().map_or(&view.creator, |owner| &owner.name) != *who.as_str() {
                letters_error =
                    letters_error.map(|_| "their topic does not accept them from the queue's owner".to_owned());
            }
        }
        let partitions = view.partitions.iter().map(|part| QueuePartition {
            topic: part.topic.to_string(),
            partition: part.partition.partition.0,
            start_offset: part.start.0,
            next_offset: part.next.0,
            lag: self.lag(&view.config, part),
            locked: part.locked,
            delayed: part.delayed,
        });
        let partitions: Vec<_> = partitions.collect();
        let mut waiting = self.waiting(&view, letters_error, read_error);
        if lag > 0 {
            waiting = waiting.or(worker_wait);
        }
        Queue {
            name: view.name.to_string(),
            topic: view.topic.as_ref().map(ToString::to_string),
            topics: topics_of(&view).collect_tree::<BTreeSet<_>>().into_iter().map(ToString::to_string).collect(),
            config,
            owner: view
                .owner
                .as_ref()
                .map(|owner| self.context.access.owner(&Principal::named(&owner.name)).to_string()),
            paused: view.is_paused,
            has_webhook: self.context.metadata.image().webhooks.contains_key(&view.name),
            members: view.members as u32,
            lag,
            locked,
            delayed,
            delayed_until: view.first_delay_end.map(|end| end.0),
            dead_letters: view.counts.dead_letters,
            discarded: view.counts.discarded,
            lost: view.counts.lost + unnoticed_losses,
            waiting: waiting.or_else(|| limit_text(&view)),
            partitions,
        }
    }

    /// Why records are not delivered, or dead ones not finished.
    fn waiting(
        &self,
        view: &QueueView,
        letters_error: Option<String>,
        read_error: Option<(TopicPartition, String)>,
    ) -> Option<String> {
        if view.is_paused {
            return Some("the queue is paused".to_owned());
        }
        if let Some(error) = letters_error
            && view.partitions.iter().any(|part| part.dead > 0)
        {
            return Some(format!("dead letters cannot be stored: {error}"));
        }
        if let Some(topic) = view.topic.as_ref().filter(|topic| self.context.catalog.get(topic).is_none()) {
            return Some(format!("there is no topic {topic}"));
        }
        let image = self.context.metadata.image();
        // Its lag counts only up to the last end that this node knows.
        if let Some(leaderless) = view.partitions.iter().find(|part| {
            self.context.partition_at(part.partition).is_some_and(|partition| {
                !partition.is_led_here() && partition.row().live_leader(&image.nodes).is_none()
            })
        }) {
            let index = leaderless.partition.partition;
            return Some(format!("partition {index} of {} has no leader, so the lag may be higher", leaderless.topic));
        }
        if let Some((at, error)) = read_error
            && let Some(failed) = view.partitions.iter().find(|part| part.partition == at)
        {
            return Some(format!("partition {} of {} cannot be read: {error}", at.partition, failed.topic));
        }
        None
    }
}

/// The limit that stops a partition.
fn limit_text(view: &QueueView) -> Option<String> {
    let (stopped, limit) = view.partitions.iter().find_map(|part| Some((part, part.limit?)))?;
    let reason = match limit {
        QueueLimit::Locks => {
            "has as many locked records as share.partition.max.record.locks and the limit of the queue allow"
        }
        QueueLimit::OpenRecords => "has as many open records as it may have until the upgrade of the cluster is final",
        QueueLimit::Memory => "opens no more records, because the memory for queues is full",
    };
    let delay_end = if limit == QueueLimit::Locks { None } else { view.first_delay_end };
    let delay = delay_end.map(|end| format!("; the first delay ends at {}", end.to_iso())).unwrap_or_default();
    Some(format!("partition {} of {} {reason}{delay}", stopped.partition.partition, stopped.topic))
}

fn name_of(report: &QueueReport) -> &GroupName {
    &report.view.name
}
