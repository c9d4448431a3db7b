//! Maintenance at every interval: segments roll by age, retention removes segments, and segments are synced so that
//! recovery stays short. The journal is erased, empty retiring partitions are dropped, and copies that were kept aside
//! are removed.

use std::sync::Arc;
use std::time::Duration;

use levada_log::Journal;
use levada_partition::LogDirectory;
use levada_running_coordinators::Groups;
use levada_threads::run_blocking;
use tokio::time::{self, Instant, MissedTickBehavior, sleep_until};

use crate::background::tier::LocalRetention;
use crate::topics::{TopicChanges, apply_retention, remove_old_aside};

/// How often the broker checks a full disk for space.
const FULL_DISK_INTERVAL: Duration = Duration::from_secs(1);
/// One in this many runs is a full run.
const FULL_RUN_PERIOD: u32 = 30;

/// Which logs a maintenance run fsyncs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Depth {
    Full,
    /// Skips durable logs that keep getting a few appends. Their maintenance would need more fsyncs than the appends.
    Light,
}

/// Runs the maintenance at every interval, until the future is dropped.
pub(crate) async fn run_regularly(
    topics: Arc<TopicChanges>,
    groups: Arc<Groups>,
    local: Arc<LocalRetention>,
    interval: Duration,
) {
    let mut ticks = time::interval(interval);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    // The first tick comes at once, and the logs were just opened.
    ticks.tick().await;
    for number in (1..=FULL_RUN_PERIOD).cycle() {
        tokio::select! {
            biased;
            _ = ticks.tick() => {}
            () = full_disk_due(&topics.context().directory) => {}
        }
        let context = topics.context();
        // A replica that starts needs a recent high watermark in its checkpoint.
        let is_light = number < FULL_RUN_PERIOD && context.is_alone() && !context.directory.is_full();
        run(&topics, &groups, &local, if is_light { Depth::Light } else { Depth::Full }).await;
    }
}

/// Reports the end of each hang of the disk, until the future is dropped.
pub(crate) async fn follow_hangs(topics: Arc<TopicChanges>) {
    loop {
        topics.context().directory.wait_until_hang_ends().await;
        topics.note_disk_returned();
    }
}

/// Runs the maintenance of all topics once.
pub(crate) async fn run(topics: &Arc<TopicChanges>, groups: &Groups, local: &Arc<LocalRetention>, depth: Depth) {
    topics.context().access.maintain();
    topics.refresh_queue_holds(groups).await;
    topics.maintain_full_disk().await;
    let changes = topics.clone();
    run_blocking(move || maintain_logs(&changes, depth)).await;
    local.apply().await;
    apply_retention(topics).await;
    let retiring: Vec<_> =
        topics.context().catalog.topics().iter().filter(|topic| topic.state().has_retiring()).cloned().collect();
    for topic in retiring {
        if let Ok(_changes) = topics.begin_change().await
            && let Err(error) = topics.reconcile(topic.name()).await
        {
            tracing::warn!(topic = %topic.name(), %error, "the topic does not match its metadata");
        }
    }
}

/// Returns when a full disk must be checked again.
async fn full_disk_due(directory: &LogDirectory) {
    if !directory.is_full() {
        directory.wait_until_full().await;
    }
    sleep_until(Instant::now() + FULL_DISK_INTERVAL).await;
}

/// Runs one round of maintenance on the logs. Blocks the thread.
fn maintain_logs(topics: &TopicChanges, depth: Depth) {
    let context = topics.context();
    if context.directory.fenced().is_none() {
        context.save_time(false);
    }
    if let Err(error) = remove_old_aside(&context.directory) {
        tracing::warn!(%error, "a copy that was kept aside is removed later");
    }
    let now = context.directory.deletion_range();
    let image = context.metadata.image();
    let stored = image.stored.keys().filter_map(|id| image.topics.by_id(*id));
    stored.for_each(|(name, _)| context.catalog.follow_tiers(&image, name));
    let states: Vec<_> = context.catalog.topics().iter().map(|topic| topic.state_full()).collect();
    let mut are_all_synced = true;
    for partition in states.iter().flat_map(|state| state.replicas()) {
        if context.is_closing() || context.directory.fenced().is_some() {
            return;
        }
        partition.maintain_cache();
        let (topic, index) = partition.key();
        let kept_from = topics.kept_from(&image, topic, index);
        let maintained = if depth == Depth::Light && partition.postpone_maintenance(now) {
            are_all_synced = false;
            partition.retain(now, kept_from)
        } else {
            partition.maintain(now, kept_from).map(drop)
        };
        match maintained {
            // Until the next round, other logs may close files.
            Err(error) if error.is_out_of_files() => {
                tracing::warn!(path = %partition.path().display(), %error, "the maintenance of a log is postponed");
            }
            Err(error) => drop(context.directory.fence(&error)),
            Ok(()) => (),
        }
    }
    // Otherwise the journal would sync the segments whose maintenance is postponed.
    context.directory.empty_journal(if are_all_synced { Journal::erase } else { Journal::empty_if_full });
}
