//! The lag of a group or a processor, with its forecast. The coordinator has the offsets and their rates, and the
//! leaders add the rest. So each node gives the same answer, and nothing runs while no client asks.
//!
//! Not here: what a leader does (`outlooks`).

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use levada_api::ForecastState;
use levada_coordinator::{CatchUp, Coordinator, Outlook, Reading};
use levada_model::{Feature, GroupName, NodeId, PartitionIndex, TopicName};
use levada_partition::Isolation;
use levada_threads::boxed;
use tokio::time::timeout;

use super::Groups;
use super::outlooks::ReadOutlooks;

/// How long a forecast waits for the coordinator, and then for the leaders.
const ANSWER_WAIT: Duration = Duration::from_secs(1);
/// Most readings in one call to a leader.
const CALL_READINGS_MAX: usize = 10_000;

/// The lag of a group or a processor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lag {
    /// The lag in each topic, by name.
    pub topics: Vec<(TopicName, u64)>,
    pub forecast: Forecast,
}

/// What becomes of a lag, if the reader and the producers keep their rates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Forecast {
    /// Whether a missing time means never.
    pub state: ForecastState,
    /// When the lag is gone in all partitions; 0 if the reader keeps up. Only a known forecast has it.
    pub catch_up_ms: Option<u64>,
    /// The first loss among the partitions whose leaders have answered.
    pub loss: Option<Loss>,
}

/// Retention removes records that a reader has not read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loss {
    /// At the first maintenance after so many milliseconds.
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
    /// Of a reader without lag.
    pub const KEEPS_UP: Self = Self { state: ForecastState::Known, catch_up_ms: Some(0), loss: None };
    /// Nothing is known.
    pub const UNAVAILABLE: Self = Self { state: ForecastState::Unavailable, catch_up_ms: None, loss: None };
}

impl Groups {
    /// The forecast of a group. `select` may change each reading, and returns whether it counts.
    #[boxed]
    pub async fn forecast(&self, group: &GroupName, select: &(dyn Fn(&mut Reading) -> bool + Sync)) -> Forecast {
        let readings = timeout(ANSWER_WAIT, self.readings(group)).await;
        let Ok(Some(mut readings)) = readings else { return Forecast::UNAVAILABLE };
        readings.retain_mut(select);
        self.lags(&[readings]).await.pop().expect("each reader has a lag").forecast
    }

    /// The groups with committed offsets whose coordinator is on this node, without the broker's own.
    #[boxed]
    pub async fn lags_here(&self) -> Vec<(GroupName, Lag)> {
        let names = self.shards.read_loaded(Coordinator::groups).flatten().map(|summary| summary.group);
        let (names, readings): (Vec<_>, Vec<_>) = names
            .filter(|name| !name.is_internal())
            .filter_map(|name| self.readings_here(&name).map(|readings| (name, readings)))
            .unzip();
        names.into_iter().zip(self.lags(&readings).await).collect()
    }

    /// None unless the group's coordinator is loaded on this node, and has offsets of it.
    pub fn readings_here(&self, group: &GroupName) -> Option<Vec<Reading>> {
        let now = self.context.directory.time_range().latest;
        let readings = self.shards.by_key(group.as_str())?.read_loaded(|machine| machine.readings(group, now));
        readings.filter(|readings| !readings.is_empty())
    }

    /// The lag of each reader, with one call to each leader. Deleted partitions do not count.
    #[boxed]
    pub async fn lags(&self, readers: &[Vec<Reading>]) -> Vec<Lag> {
        let all: Vec<_> = readers.iter().flatten().copied().collect();
        let mut outlooks = self.outlooks(&all).await.into_iter();
        readers.iter().map(|readings| self.lag_of(readings, &mut outlooks)).collect()
    }

    async fn readings(&self, group: &GroupName) -> Option<Vec<Reading>> {
        if !self.has_forecasts() {
            return None;
        }
        let readings = self.coordinator(group).await.ok()??.readings(group.clone()).await.ok()?;
        self.context.learn_partitions(&readings, |reading| reading.at).await.ok()?;
        Some(readings)
    }

    /// One for each reading.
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

    /// Empty if it does not answer.
    async fn ask_leader(&self, leader: NodeId, call: ReadOutlooks) -> Vec<Option<Outlook>> {
        if leader == self.context.node() {
            self.serve_outlooks(call).await
        } else if self.has_forecasts() {
            self.context.ask(leader, &call, ANSWER_WAIT).await.unwrap_or_default()
        } else {
            Vec::new()
        }
    }

    fn has_forecasts(&self) -> bool {
        self.context.metadata.image().nodes.has(Feature::NodeReports)
    }

    /// Takes the outlooks of one reader. Without one, the lag counts up to the last end that this node knows.
    fn lag_of(&self, readings: &[Reading], outlooks: &mut dyn Iterator<Item = Option<Outlook>>) -> Lag {
        let catalog = self.context.catalog.topics();
        let mut topics = BTreeMap::<TopicName, u64>::new();
        let mut catch_up = Some(CatchUp::KEEPS_UP);
        let mut loss = None::<Loss>;
        for (Reading { at, next, .. }, outlook) in readings.iter().zip(outlooks) {
            let Some(topic) = catalog.by_id(at.topic) else { continue };
            let Some(partition) = topic.state().partition(at.partition).cloned() else { continue };
            *topics.entry(topic.name().clone()).or_default() +=
                outlook.map_or_else(|| partition.lag(*next, Isolation::ReadCommitted), |outlook| outlook.lag);
            catch_up = catch_up.zip(outlook).map(|(others, outlook)| others.max(outlook.catch_up));
            if let Some(in_ms) = outlook.and_then(|outlook| outlook.loss_in_ms)
                && loss.as_ref().is_none_or(|first| in_ms < first.in_ms)
            {
                loss = Some(Loss { in_ms, topic: topic.name().clone(), partition: at.partition });
            }
        }
        let (state, catch_up_ms) = match catch_up {
            Some(CatchUp::In(ms)) => (ForecastState::Known, Some(ms)),
            Some(CatchUp::Never) => (ForecastState::Known, None),
            Some(CatchUp::Measuring) => (ForecastState::Measuring, None),
            None => (ForecastState::Unavailable, None),
        };
        Lag { topics: topics.into_iter().collect(), forecast: Forecast { state, catch_up_ms, loss } }
    }
}
