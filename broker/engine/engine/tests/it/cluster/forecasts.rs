//! Forecasts of lag at any node, and over the failover of a coordinator and of a leader. Each one must come true.

use std::time::Duration;

use levada_api::ForecastState;
use levada_engine::{AlterTopic, Engine, Forecast};
use levada_harness::processors::{called, put, spec};
use levada_harness::queues::Worker;
use levada_harness::{Calls, Cluster, Effect, create, eventually, me, name, pass, produce, record, simulate, to};
use levada_model::{GroupName, Rate};
use serde_json::json;
use tokio::time::Instant;

use super::groups::{coordinator, group_at, set_offset};
use crate::groups::{Member, fill, group};

const STEP: Duration = Duration::from_secs(2);
const WRITTEN_PER_SECOND: u64 = 5;

/// A producer of topic `in`, and a group that reads it. After a failover both make up for the lost time.
struct Load {
    begun: Instant,
    group: String,
    backlog: u64,
    written: u64,
    read_per_second: u64,
}

impl Load {
    /// The group's coordinator is not the leader of the topic.
    async fn begin(cluster: &Cluster, backlog: u64, read_per_second: u64) -> Self {
        let group = group_at(cluster, cluster.other_than(&[cluster.leader("in", 0).await])).await;
        if backlog > 0 {
            fill(&cluster.node(1), "in", 1, 0..backlog as u32).await;
        }
        // So the backlog is no part of the present rate.
        cluster.running().into_iter().for_each(|node| cluster.jump_clock(node, 60_000));
        Self { begun: Instant::now(), group, backlog, written: backlog, read_per_second }
    }

    fn seconds(&self) -> u64 {
        self.begun.elapsed().as_secs()
    }

    async fn run_until(&mut self, cluster: &Cluster, seconds: u64) {
        while self.seconds() < seconds {
            let engine = cluster.node(cluster.running()[0]);
            let end = self.backlog + WRITTEN_PER_SECOND * (self.seconds() + 1);
            fill(&engine, "in", 1, self.written as u32..end as u32).await;
            self.written = end;
            set_offset(&engine, &self.group, "in", end.min(self.read_per_second * self.seconds()))
                .await
                .expect("committed");
            pass(STEP).await;
        }
    }

    /// The forecast, which all nodes must give, and exactly one in its metrics.
    async fn forecast(&self, cluster: &Cluster) -> Forecast {
        let mut all = Vec::new();
        let mut reports = 0;
        for engine in cluster.running().into_iter().map(|node| cluster.node(node)) {
            all.push(forecast_of(&engine, &self.group).await);
            for (_, lag) in engine.group_lags().await {
                let offsets = engine.group_offsets(&me(), &group(&self.group)).await.expect("offsets");
                assert_eq!(lag.topics, [(name("in"), offsets[0].lag)]);
                all.push(lag.forecast);
                reports += 1;
            }
        }
        assert_eq!(reports, 1);
        let losses: Vec<_> =
            all.iter().map(|forecast| forecast.loss.as_ref().map_or(u64::MAX, |loss| loss.in_ms)).collect();
        for (other, loss_ms) in all.iter().zip(&losses) {
            assert_eq!((other.state, other.catch_up_ms), (all[0].state, all[0].catch_up_ms));
            assert!(loss_ms.abs_diff(losses[0]) < 500, "{all:?}");
        }
        all.remove(0)
    }
}

async fn forecast_of(engine: &Engine, of: &str) -> Forecast {
    engine.describe_group(&me(), &group(of)).await.expect("a group").forecast
}

#[test]
fn a_group_catches_up_when_the_forecast_says_also_after_failovers() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        create(&cluster.node(1), "in", 1, &[]).await;
        let mut load = Load::begin(&cluster, 1_100, 15).await;
        load.run_until(&cluster, 4).await;
        assert_eq!(load.forecast(&cluster).await.state, ForecastState::Measuring);
        let leader = cluster.leader("in", 0).await;
        let coordinator = coordinator(&cluster, &load.group).await;
        for (killed, seconds) in [(None, 24), (Some(coordinator), 0), (Some(leader), 84)] {
            killed.into_iter().for_each(|node| cluster.kill(node));
            cluster.in_sync().await;
            load.run_until(&cluster, seconds.max(load.seconds() + 1)).await;
            let forecast = load.forecast(&cluster).await;
            let caught_up_at = load.seconds() + forecast.catch_up_ms.expect("the rates are known") / 1_000;
            assert!(caught_up_at.abs_diff(110) <= 8 && forecast.loss.is_none(), "{forecast:?} at {}", load.seconds());
            if let Some(node) = killed {
                cluster.restart(node).await;
                cluster.in_sync().await;
            }
        }
        load.run_until(&cluster, 114).await;
        assert_eq!(load.forecast(&cluster).await, Forecast::KEEPS_UP);
    });
}

#[test]
fn retention_overtakes_a_group_when_the_forecast_says_also_under_a_new_leader() {
    for limit in [("retention.ms", json!(40_000)), ("retention.bytes", json!(5_000))] {
        simulate(1, async {
            let cluster = Cluster::start(3).await;
            create(&cluster.node(1), "in", 1, &[limit, ("segment.bytes", json!(2_048))]).await;
            let mut load = Load::begin(&cluster, 0, 0).await;
            load.run_until(&cluster, 24).await;
            let forecast = load.forecast(&cluster).await;
            assert_eq!((forecast.state, forecast.catch_up_ms), (ForecastState::Known, None));
            let lost_at = load.seconds() + forecast.loss.expect("a loss").in_ms / 1_000;
            cluster.stop(cluster.leader("in", 0).await).await;
            let leader = cluster.node(cluster.leader("in", 0).await);
            for (seconds, is_lost) in [(lost_at - 5, false), (lost_at + 5, true)] {
                assert!(load.forecast(&cluster).await.loss.is_some());
                load.run_until(&cluster, seconds).await;
                leader.run_maintenance().await;
                let offset = leader.group_offsets(&me(), &group(&load.group)).await.expect("offsets").remove(0);
                assert_eq!(offset.lag < load.written, is_lost, "at {seconds}");
            }
        });
    }
}

#[test]
fn compaction_is_no_loss() {
    simulate(1, async {
        let cluster = Cluster::start(1).await;
        let engine = cluster.node(1);
        for (topic, policy, is_lost) in [("a", "compact", false), ("b", "compact,delete", true)] {
            create(&engine, topic, 1, &[("cleanup.policy", json!(policy))]).await;
            produce(&engine, topic, vec![record("key", "1")]).await;
            set_offset(&engine, topic, topic, 0).await.expect("committed");
            assert_eq!(forecast_of(&engine, topic).await.loss.is_some(), is_lost, "{policy}");
        }
    });
}

#[test]
fn a_silent_leader_makes_the_forecast_unavailable_and_nothing_runs_unasked() {
    simulate(1, async {
        let cluster = Cluster::start(2).await;
        create(&cluster.node(1), "in", 1, &[]).await;
        let mut load = Load::begin(&cluster, 0, 0).await;
        load.run_until(&cluster, 4).await;
        assert_eq!(cluster.calls("read-outlooks"), 0);
        cluster.block(Calls::all().named("read-outlooks"), Effect::Lose);
        let asked = Instant::now();
        let engine = cluster.node(coordinator(&cluster, &load.group).await);
        assert_eq!(forecast_of(&engine, &load.group).await, Forecast::UNAVAILABLE);
        assert!(asked.elapsed() < STEP);
        let (_, lag) = engine.group_lags().await.remove(0);
        assert_eq!((lag.total(), lag.forecast), (load.written, Forecast::UNAVAILABLE));
        assert!(cluster.calls("read-outlooks") > 0);
    });
}

#[test]
fn a_processor_has_a_rate_and_one_node_reports_it_also_after_a_failover() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        let processor = called("p");
        create(&cluster.node(1), "in", 1, &[("retention.ms", json!(60_000)), ("segment.ms", json!(600_000))]).await;
        create(&cluster.node(1), "out", 1, &[]).await;
        put(&cluster.node(1), spec(Vec::new())).await;
        let mut load = Load::begin(&cluster, 0, 0).await;
        let own = GroupName::of_processor(&processor);
        load.run_until(&cluster, 24).await;
        let coordinator = coordinator(&cluster, own.as_str()).await;
        let readings = cluster.node(coordinator).processors.engine().groups().readings_here(&own).expect("positions");
        assert_eq!(
            readings[0].rate.map(Rate::per_ms).map(|rate| (rate * 1_000.0).round() as u64),
            Some(WRITTEN_PER_SECOND)
        );

        cluster.node(1).processors.pause_processor(&me(), &processor, true).await.expect("it pauses");
        let done = load.written;
        cluster.stop(coordinator).await;
        load.run_until(&cluster, 50).await;
        let mut reports = Vec::new();
        for node in cluster.running().into_iter().map(|node| cluster.node(node)) {
            let info = node.processors.processor(&me(), &processor).await.expect("a processor");
            let Forecast { state, catch_up_ms, loss, .. } = node.processors.processor_forecast(&info).await;
            assert_eq!((state, catch_up_ms), (ForecastState::Known, None));
            assert!((loss.expect("a loss").in_ms / 1_000 + load.seconds()).abs_diff(120) <= 2);
            reports.extend(node.processors.processor_lags().await.into_iter().map(|(name, lag)| (name, lag.total())));
        }
        assert_eq!(reports, [(processor.clone(), load.written - done)]);

        let node = cluster.node(cluster.running()[0]);
        node.processors.pause_processor(&me(), &processor, false).await.expect("it resumes");
        eventually("it keeps up", async || {
            let info = node.processors.processor(&me(), &processor).await.expect("a processor");
            node.processors.processor_forecast(&info).await == Forecast::KEEPS_UP
        })
        .await;
    });
}

#[test]
fn each_node_knows_the_lag_of_a_group_without_a_commit_and_none_is_sure_without_a_leader() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        create(&cluster.node(1), "in", 1, &[("replication.factor", json!(1))]).await;
        fill(&cluster.node(1), "in", 1, 0..100).await;
        let leader = cluster.leader("in", 0).await;
        let of = group_at(&cluster, cluster.other_than(&[leader])).await;
        Member::join(&cluster.node(1), &of, &["in"]).await;
        pass(Duration::from_secs(21)).await;
        for engine in cluster.running().into_iter().map(|node| cluster.node(node)) {
            let described = engine.describe_group(&me(), &group(&of)).await.expect("a group");
            let Forecast { state, catch_up_ms, .. } = described.forecast;
            assert_eq!((described.uncommitted[0].lag, state, catch_up_ms), (100, ForecastState::Known, None));
        }
        cluster.stop(leader).await;
        for engine in cluster.running().into_iter().map(|node| cluster.node(node)) {
            assert_eq!(forecast_of(&engine, &of).await, Forecast::UNAVAILABLE);
        }
    });
}

#[test]
fn a_paused_processor_has_a_lag_in_a_partition_that_is_added_later() {
    simulate(1, async {
        let cluster = Cluster::start(1).await;
        let node = cluster.node(1);
        create(&node, "in", 1, &[]).await;
        create(&node, "out", 1, &[]).await;
        put(&node, spec(Vec::new())).await;
        node.processors.pause_processor(&me(), &called("p"), true).await.expect("it pauses");
        let change = AlterTopic { partitions: Some(2), ..AlterTopic::default() };
        node.alter_topic(&me(), &name("in"), change).await.expect("altered");
        produce(&node, "in", vec![to(1, "a"), to(1, "b")]).await;
        pass(Duration::from_secs(21)).await;
        let (_, lag) = node.processors.processor_lags().await.pop().expect("it has metrics");
        assert_eq!((lag.total(), lag.forecast.state, lag.forecast.catch_up_ms), (2, ForecastState::Known, None));
    });
}

#[test]
fn each_replica_stays_close_to_a_size_limit_below_the_segment_size() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        create(&cluster.node(1), "in", 1, &[("retention.bytes", json!(20_000))]).await;
        for _ in 0..10 {
            for _ in 0..12 {
                produce(&cluster.node(1), "in", vec![record("", &"x".repeat(1_000))]).await;
            }
            for node in cluster.running() {
                cluster.node(node).run_maintenance().await;
            }
        }
        eventually("each replica has removed its old segments", async || {
            cluster.running().into_iter().all(|node| (10_000..60_000).contains(&cluster.node(node).stats().log_bytes))
        })
        .await;
    });
}

#[test]
fn a_queue_says_that_its_lag_lacks_a_partition_without_a_leader() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        create(&cluster.node(1), "in", 1, &[("replication.factor", json!(1))]).await;
        let leader = cluster.leader("in", 0).await;
        let other = cluster.other_than(&[leader]);
        let queue = group_at(&cluster, other).await;
        Worker::create(&cluster.node(other), &queue, "in", &[]).await;
        cluster.stop(leader).await;
        eventually("the description names the partition", async || {
            let described = cluster.node(other).describe_queue(&me(), &group(&queue)).await;
            described.ok().and_then(|queue| queue.waiting).is_some_and(|text| text.contains("0 of in has no leader"))
        })
        .await;
    });
}
