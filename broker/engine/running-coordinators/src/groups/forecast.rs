//! The lag of a group or a processor, with its forecast. The coordinator has the offsets and their rates, and the
//! leaders add the rest. So each node gives the same answer, and nothing runs while no client asks.
//!
//! Not here: what a leader does (`outlooks`).

use std::collections::BTreeMap;
use std::iter::repeat_n;
use std::time::Duration;

use levada_api::ForecastState;
use levada_coordinator::{CatchUp, Coordinator, Outlook, Reading, ReadingOrigin};
use levada_model::{GroupName, NodeId, PartitionIndex, TopicName};
use levada_partition::Isolation;
use levada_threads::{boxed, join_all};
use tokio::time::timeout;

use super::Groups;
use super::outlooks::ReadOutlooks;

/// How long a forecast waits for the coordinator, and then for the leaders.
const ANSWER_WAIT: Duration = Duration::from_secs(1);
/// The maximum number of readings in one call to a leader.
const CALL_READINGS_MAX: usize = 10_000;

/// The lag of a group or a processor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lag {
    /// The lag in each topic, by name.
    pub topics: Vec<(TopicName, u64)>,
    /// The part of the lag that is in partitions without a committed offset.
    pub uncommitted: u64,
    pub forecast: Forecast,
}

/// What becomes of a lag, if the reader and the producers keep their rates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Forecast {
    /// Whether a missing time means never.
    pub state: ForecastState,
    /// When the lag is gone in all partitions; 0 if the reader keeps up. Only a known forecast has it.
    pub catch_up_ms: Option<u64>,
    /// The first loss among the partitions whose leaders have answered, and in which the reader's position is known.
    pub loss: Option<Loss>,
    /// Whether it is unavailable because the reader has no commit, and its start is not known.
    pub lacks_start: bool,
}

/// Retention removes records that a reader has not read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loss {
    /// The loss happens at the first maintenance after this many milliseconds.
    pub in_ms: u64,
    pub topic: TopicName,
    pub partition: PartitionIndex,
}

impl Lag {
    /// The lag in all topics.
    pub fn total(&self) -> u64 {
        self.topics.iter().map(|(_, lag)| lag).sum()
    }
}

impl Forecast {
    /// The forecast of a reader without lag.
    pub const KEEPS_UP: Self =
        Self { state: ForecastState::Known, catch_up_ms: Some(0), loss: None, lacks_start: false };
    /// Nothing is known.
    pub const UNAVAILABLE: Self =
        Self { state: ForecastState::Unavailable, catch_up_ms: None, loss: None, lacks_start: false };
}

impl Groups {
    /// The forecast of a group. `complete` gets the readings of its commits. It removes those that do not count, and
    /// adds those of the partitions without a commit.
    #[boxed]
    pub async fn forecast(&self, group: &GroupName, complete: &(dyn Fn(&mut Vec<Reading>) + Sync)) -> Forecast {
        let readings = timeout(ANSWER_WAIT, self.readings(group)).await;
        let Ok(Some(mut readings)) = readings else { return Forecast::UNAVAILABLE };
        complete(&mut readings);
        self.lags(&[readings]).await.pop().expect("each reader has a lag").forecast
    }

    /// The groups that read a partition and whose coordinator is on this node, without the broker's own.
    #[boxed]
    pub async fn lags_here(&self) -> Vec<(GroupName, Lag)> {
        let summaries: Vec<_> = self.shards.read_loaded(Coordinator::groups).flatten().collect();
        let mut names = Vec::new();
        let mut readers = Vec::new();
        // Those of all groups, so that their searches share one deadline.
        let mut uncommitted = Vec::new();
        let mut reader_indexes = Vec::new();
        for summary in summaries.into_iter().filter(|summary| !summary.group.is_internal()) {
            let Some(readings) = self.readings_here(&summary.group) else { continue };
            let mut partitions = self.uncommitted_here(&summary.group);
            if !readings.is_empty() || !partitions.is_empty() {
                reader_indexes.extend(repeat_n(readers.len(), partitions.len()));
                uncommitted.append(&mut partitions);
                names.push(summary.group);
                readers.push(readings);
            }
        }
        for (index, reading) in reader_indexes.into_iter().zip(self.find_starts(&uncommitted).await) {
            readers[index].push(reading);
        }
        names.into_iter().zip(self.lags(&readers).await).collect()
    }

    /// The readings of a group's commits; `None` unless its coordinator is loaded on this node.
    pub fn readings_here(&self, group: &GroupName) -> Option<Vec<Reading>> {
        let now = self.context.directory.time_range().latest;
        self.shards.by_key(group.as_str())?.read_loaded(|machine| machine.readings(group, now))
    }

    /// The lag of each reader, with one call to each leader. Deleted partitions do not count.
    #[boxed]
    pub async fn lags(&self, readers: &[Vec<Reading>]) -> Vec<Lag> {
        let all: Vec<_> = readers.iter().flatten().copied().collect();
        let mut outlooks = self.outlooks(&all).await.into_iter();
        readers.iter().map(|readings| self.lag_of(readings, &mut outlooks)).collect()
    }

    async fn readings(&self, group: &GroupName) -> Option<Vec<Reading>> {
        let readings = self.coordinator(group).await.ok()??.readings(group.clone()).await.ok()?;
        self.context.learn_partitions(&readings, |reading| reading.at).await.ok()?;
        Some(readings)
    }

    /// Returns the outlook of each reading.
    async fn outlooks(&self, readings: &[Reading]) -> Vec<Option<Outlook>> {
        let mut by_leader: BTreeMap<NodeId, Vec<usize>> = BTreeMap::new();
        for (index, reading) in readings.iter().enumerate() {
            if let Some(leader) = self.context.partition_at(reading.at).and_then(|partition| partition.leader()) {
                by_leader.entry(leader).or_default().push(index);
            }
        }
        by_leader.values_mut().for_each(|indexes| indexes.sort_unstable_by_key(|index| readings[*index].at));
        let mut calls = Vec::new();
        for (leader, indexes) in &by_leader {
            for indexes in indexes.chunks(CALL_READINGS_MAX) {
                let call = ReadOutlooks(indexes.iter().map(|index| readings[*index]).collect());
                calls.push(async move { (indexes, self.ask_leader(*leader, call).await) });
            }
        }
        let mut outlooks = vec![None; readings.len()];
        for (indexes, answers) in join_all(calls).await {
            indexes.iter().zip(answers).for_each(|(index, answer)| outlooks[*index] = answer);
        }
        outlooks
    }

    /// Asks a leader for its outlooks. The result is empty if the leader does not answer.
    async fn ask_leader(&self, leader: NodeId, call: ReadOutlooks) -> Vec<Option<Outlook>> {
        if leader == self.context.node() {
            self.serve_outlooks(call).await
        } else {
            self.context.ask(leader, &call, ANSWER_WAIT).await.unwrap_or_default()
        }
    }

    /// Takes the outlooks of one reader. Without one, the lag counts up to the last end that this node knows.
    fn lag_of(&self, readings: &[Reading], outlooks: &mut dyn Iterator<Item = Option<Outlook>>) -> Lag {
        let catalog = self.context.catalog.topics();
        let mut topics = BTreeMap::<TopicName, u64>::new();
        let mut catch_up = Some(CatchUp::KEEPS_UP);
        let mut loss = None::<Loss>;
        let mut uncommitted = 0;
        let mut lacks_start = false;
        for (Reading { at, next, origin, .. }, outlook) in readings.iter().zip(outlooks) {
            let Some(topic) = catalog.by_id(at.topic) else { continue };
            let Some(partition) = topic.state().partition(at.partition).cloned() else { continue };
            let lag = outlook.map_or_else(|| partition.lag(*next, Isolation::ReadCommitted), |outlook| outlook.lag);
            *topics.entry(topic.name().clone()).or_default() += lag;
            if *origin != ReadingOrigin::Commit {
                uncommitted += lag;
            }
            // The start makes no difference in a partition without records.
            if *origin == ReadingOrigin::UnknownStart && outlook.is_some() && lag > 0 {
                lacks_start = true;
                continue;
            }
            catch_up = catch_up.zip(outlook).map(|(others, outlook)| others.max(outlook.catch_up));
            if let Some(in_ms) = outlook.and_then(|outlook| outlook.loss_in_ms)
                && loss.as_ref().is_none_or(|first| in_ms < first.in_ms)
            {
                loss = Some(Loss { in_ms, topic: topic.name().clone(), partition: at.partition });
            }
        }
        let known = Forecast { loss, ..Forecast::KEEPS_UP };
        let forecast = match catch_up {
            None => Forecast { loss: known.loss, ..Forecast::UNAVAILABLE },
            // No other partition can improve this.
            Some(CatchUp::Never) => Forecast { catch_up_ms: None, ..known },
            Some(_) if lacks_start || topics.is_empty() => {
                Forecast { loss: known.loss, lacks_start: true, ..Forecast::UNAVAILABLE }
            }
            Some(CatchUp::Measuring) => Forecast { state: ForecastState::Measuring, catch_up_ms: None, ..known },
            Some(CatchUp::In(ms)) => Forecast { catch_up_ms: Some(ms), ..known },
        };
        Lag { topics: topics.into_iter().collect(), uncommitted, forecast }
    }
}
