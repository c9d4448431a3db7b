//! The task that takes the metric samples: the differences between two snapshots of the engine's counters.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join;
use levada_api::{BrokerSample, GroupSample, OmittedSamples, ProcessorSample, ProcessorState, Sample, TopicSample};
use levada_engine::{Activity, Engine, GroupActivity};
use levada_model::limits::{SAMPLE_ENTRIES_MAX, SAMPLE_INTERVAL_MS};
use levada_model::{CollectTree, ProcessorName, Vital, ordered};
use levada_processors::ProcessorProgress;
use tokio::time::{Instant, MissedTickBehavior, interval_at, timeout};

use super::cluster_sample::add_up;
use crate::backend::Backend;
use crate::other_nodes::{ReadSample, ask_others};
use crate::routes::groups::group_state;
use crate::sample_ring::OwnSample;
use crate::state::AppState;

const INTERVAL: Duration = Duration::from_millis(SAMPLE_INTERVAL_MS);

/// The counts of each processor since it started.
type ProcessorTotals = Arc<BTreeMap<ProcessorName, ProcessorSample>>;

/// All counters at one moment.
struct Snapshot {
    at: Instant,
    activity: Activity,
    processors: ProcessorTotals,
}

/// Adds a sample to the ring in each interval, also without subscribers: the first one wants to see the past. Never
/// returns.
pub(crate) async fn take_samples(state: AppState) {
    let _vital = Vital;
    let backend = state.opened_backend().await;
    let mut before = Snapshot::take(backend, &ProcessorTotals::default()).await;
    let mut ticks = interval_at(before.at + INTERVAL, INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let (now, others) = join(Snapshot::take(backend, &before.processors), ask_others(backend, &ReadSample)).await;
        let mut sample = sample(&state, &backend.engine, &before, &now);
        let own =
            OwnSample { interval_ms: sample.interval_ms, broker: sample.broker.clone(), topics: sample.topics.clone() };
        if !others.is_empty() {
            let others = others.into_iter().map(|(node, answer)| (node, answer.flatten()));
            let members = others.chain([(backend.engine.node_id().0, Some(own.clone()))]);
            sample.cluster = Some(add_up(members.collect_tree(), sample.interval_ms));
        }
        *state.samples.own.lock() = Some(own);
        state.samples.push(sample.time, &serde_json::to_string(&sample).expect("a sample is plain data"));
        before = now;
    }
}

impl Snapshot {
    /// The positions of processors wait for the disk. If it is slow, the `earlier` totals stay, and a later sample has
    /// the counts.
    async fn take(Backend { engine, processors, .. }: &Backend, earlier: &ProcessorTotals) -> Self {
        let activity = engine.activity().await;
        let at = Instant::now();
        let processors = match timeout(INTERVAL / 2, processors.sample()).await {
            Ok(Ok(all)) => Arc::new(
                all.iter().map(|progress| (progress.name.clone(), processor_totals(progress, earlier))).collect_tree(),
            ),
            Ok(Err(_)) | Err(_) => Arc::clone(earlier),
        };
        Self { at, activity, processors }
    }
}

fn sample(state: &AppState, engine: &Engine, before: &Snapshot, now: &Snapshot) -> Sample {
    let old = &before.activity;
    let new = &now.activity;
    let mut topics = topics(old, new);
    let mut groups = groups(old, new);
    let mut processors = processors(before, now);
    let broker = BrokerSample {
        records_in: topics.iter().map(|topic| topic.records_in).sum(),
        records_out: topics.iter().map(|topic| topic.records_out).sum(),
        bytes_in: new.appended_bytes - old.appended_bytes,
        bytes_out: new.read_bytes - old.read_bytes,
        records_rejected: new.records_rejected - old.records_rejected,
        dead_letters: new.dead_letters - old.dead_letters,
        write_p99_ms: new.append_latencies.p99_since(&old.append_latencies).map(millis),
        module_cpu_ms: millis(module_cpu(old, new)),
        module_memory_bytes: engine.module_usage().unwrap_or_default().memory_bytes,
        log_bytes: new.log_bytes,
        connections: state.metrics().connections().get().unsigned_abs(),
        transactions_open: new.transactions_open,
        topics: new.topics.len() as u64,
    };
    keep_highest(&mut groups, |group| (group.lag, group.committed, group.members));
    let omitted = OmittedSamples {
        topics: keep_highest(&mut topics, |topic| topic.records_in + topic.records_out),
        groups: new.group_count.saturating_sub(groups.len() as u64),
        processors: keep_highest(&mut processors, |sample| {
            (sample.state == ProcessorState::Failed, sample.lag, sample.records_in)
        }),
    };
    // Subscribers continue after a time, so it must grow even if the clock goes back.
    let time = engine.now().0.max(state.samples.newest_time() + 1);
    let interval_ms = u64::try_from((now.at - before.at).as_millis()).unwrap_or(u64::MAX).max(1);
    Sample { time, interval_ms, broker, topics, groups, processors, omitted, cluster: None }
}

/// The topics that were not idle.
fn topics(old: &Activity, new: &Activity) -> Vec<TopicSample> {
    let samples = new.topics.changes(&old.topics).filter_map(|(_, old, topic)| {
        let topic = topic?;
        let records_in = topic.records_in.saturating_sub(old.map_or(0, |old| old.records_in));
        let records_out = topic.records_out.saturating_sub(old.map_or(0, |old| old.records_out));
        let bytes_in = topic.bytes_in.saturating_sub(old.map_or(0, |old| old.bytes_in));
        let is_idle = records_in == 0 && records_out == 0 && bytes_in == 0;
        (!is_idle).then(|| TopicSample { topic: topic.name.to_string(), records_in, records_out, bytes_in })
    });
    samples.collect()
}

fn groups(old: &Activity, new: &Activity) -> Vec<GroupSample> {
    let samples = new.groups.iter().map(|(name, group)| GroupSample {
        group: name.to_string(),
        state: group_state(group.state),
        members: group.members,
        lag: group.lag(),
        committed: old.groups.get(name).map_or(0, |old| committed_since(old, group)),
    });
    samples.collect()
}

fn committed_since(old: &GroupActivity, new: &GroupActivity) -> u64 {
    let topics = new.topics.iter().filter_map(|(name, new)| Some((&old.topics.get(name)?.committed, &new.committed)));
    let moves = topics.flat_map(|(old, new)| {
        new.iter().filter_map(|(partition, offset)| offset.0.checked_sub(old.get(partition)?.0))
    });
    moves.sum()
}

fn processors(before: &Snapshot, now: &Snapshot) -> Vec<ProcessorSample> {
    let samples = now.processors.iter().map(|(name, new)| match before.processors.get(name) {
        Some(old) => ProcessorSample {
            records_in: new.records_in.saturating_sub(old.records_in),
            records_out: new.records_out.saturating_sub(old.records_out),
            errors: new.errors.saturating_sub(old.errors),
            ..new.clone()
        },
        None => new.clone(),
    });
    samples.collect()
}

fn processor_totals(progress: &ProcessorProgress, earlier: &ProcessorTotals) -> ProcessorSample {
    let state = match progress.state {
        levada_processors::ProcessorState::Running => ProcessorState::Running,
        levada_processors::ProcessorState::Paused => ProcessorState::Paused,
        levada_processors::ProcessorState::Failed { .. } => ProcessorState::Failed,
    };
    // It has no tasks while its positions are loaded. Zeros would make the next sample count everything again.
    if progress.tasks.is_empty()
        && let Some(earlier) = earlier.get(&progress.name)
    {
        return ProcessorSample { state, ..earlier.clone() };
    }
    ProcessorSample {
        processor: progress.name.to_string(),
        state,
        lag: progress.tasks.iter().map(|task| task.lag).sum(),
        records_in: progress.records_in,
        records_out: progress.tasks.iter().map(|task| task.records_out).sum(),
        errors: progress.tasks.iter().map(|task| task.errors).sum(),
    }
}

fn module_cpu(old: &Activity, new: &Activity) -> Duration {
    let versions = new.module_cpu.iter();
    versions.map(|(digest, cpu)| cpu.saturating_sub(old.module_cpu.get(digest).copied().unwrap_or_default())).sum()
}

/// Keeps as many entries as a sample may have, highest rank first. Returns the number of the others.
fn keep_highest<T, R: Ord>(entries: &mut Vec<T>, rank: impl Fn(&T) -> R) -> u64 {
    ordered::sort_by_key(entries, |entry| Reverse(rank(entry)));
    entries.drain(SAMPLE_ENTRIES_MAX.min(entries.len())..).count() as u64
}

fn millis(duration: Duration) -> f64 {
    duration.as_micros() as f64 / 1_000.0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_thousands_of_entries_the_highest_are_kept() {
        let mut entries: Vec<u32> = (0..5_000).collect();
        assert_eq!(keep_highest(&mut entries, |entry| *entry), 4_900);
        assert!(entries.into_iter().eq((4_900..5_000).rev()));
    }
}
