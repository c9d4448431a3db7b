//! Seeded runs in which half of the store's calls fail. Backups, sweeps and retention run, nodes crash, replicas move,
//! and operators truncate. Partition 0 also has unclean elections, and partition 1 has transactions. Node 1 has the
//! clients, and stays up.
//!
//! A soak: `LEVADA_SOAK=200`, from `LEVADA_FIRST_SEED` on.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use levada_backup::BackupOptions;
use levada_engine::{ClusterTiming, EngineOptions, Idempotence, ProduceRequest, TransactionOutcome};
use levada_harness::{Calls, Effect, eventually, me, name, p, pass, request, simulate, to, try_all};
use levada_history::Dice;
use levada_model::{NodeId, Offset, TransactionalId};
use levada_object_store::Faults;
use levada_replication::PlantedFault;
use levada_soak::is_soak;
use serde_json::json;
use tokio::sync::Mutex;
use tokio::time::timeout;

use super::invariants::Invariants;
use super::{SEGMENT_BYTES, create_on, elect_unclean, hold_back, replica, row, tier, value};
use crate::support::{Cluster, SECOND, Site, paths, seeds, set_backup_options, try_alter};

const CHECK_INTERVAL: Duration = Duration::from_millis(100);
const WRITE_INTERVAL: Duration = Duration::from_millis(400);

/// A rule that a run breaks on purpose.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Mistake {
    Planted(PlantedFault),
    /// A replica takes the start of an older row.
    OldTierFacts,
    /// A sweep deletes what the row does not reach, whatever its version.
    EagerSweep,
}

struct Run {
    site: Site,
    mistake: Option<Mistake>,
    invariants: Mutex<Invariants>,
    /// The values that must stay, by partition and offset.
    acknowledged: RefCell<BTreeMap<(u32, u64), String>>,
    dead: RefCell<BTreeSet<u32>>,
    is_stopped: Cell<bool>,
}

#[test]
#[expect(clippy::print_stderr, reason = "the progress of a soak, and the seed of a panic")]
fn the_tier_keeps_its_invariants_while_half_of_the_calls_of_the_store_fail() {
    for seed in seeds() {
        eprintln!("seed {seed}");
        eprintln!("{}", run_seed(seed, None).unwrap_or_else(|broken| panic!("{broken}")));
    }
}

#[test]
fn such_runs_find_a_mistake_against_each_invariant() {
    let mistakes = [
        (Mistake::Planted(PlantedFault::ShortLogLeads), "O1"),
        (Mistake::Planted(PlantedFault::UnstoredRemoved), "O1"),
        (Mistake::OldTierFacts, "O2"),
        (Mistake::EagerSweep, "O3"),
        (Mistake::Planted(PlantedFault::UnstableUploaded), "O4"),
    ];
    // The last one needs several runs.
    for (mistake, invariant) in mistakes.into_iter().take(if is_soak() { 5 } else { 4 }) {
        let broken = (0..10).find_map(|seed| run_seed(seed, Some(mistake)).err());
        assert!(broken.as_ref().is_some_and(|broken| broken.contains(invariant)), "{mistake:?}: {broken:?}");
    }
}

/// Returns a summary, or the invariant that is broken.
fn run_seed(seed: u64, mistake: Option<Mistake>) -> Result<String, String> {
    PlantedFault::plant(if let Some(Mistake::Planted(fault)) = mistake { Some(fault) } else { None });
    simulate(seed, run(seed, mistake))
}

async fn run(seed: u64, mistake: Option<Mistake>) -> Result<String, String> {
    set_backup_options(BackupOptions { backup_interval: Duration::from_secs(4), backup_keep: Duration::from_secs(8) });
    let site = Site::start_with(3, |_, options| configure(options)).await;
    create_on(&site, &[&[2, 3], &[3, 2]], &[("local.retention.bytes", json!(SEGMENT_BYTES))]).await;
    let (invariants, acknowledged, dead, is_stopped) = Default::default();
    let run = Run { site, mistake, invariants, acknowledged, dead, is_stopped };
    let work = async {
        tokio::join!(run.write_records(), run.write_transactions(), run.strike_and_heal(Dice::new(seed)));
        let batch_count = run.invariants.lock().await.batch_count();
        run.check_records().await;
        Ok(format!("{} records, {batch_count} batches uploaded during the faults", run.acknowledged.borrow().len()))
    };
    tokio::select! {
        biased;
        broken = run.watch() => Err(broken),
        summary = work => summary,
    }
}

/// Short times, so that a short run has deaths and elections.
fn configure(options: &mut EngineOptions) {
    options.maintenance_interval = Duration::from_secs(2);
    options.cluster.timing =
        ClusterTiming { session_ms: 2_000, replica_lag_ms: 2_500, contact_ms: 1_000, ..ClusterTiming::default() };
}

impl Run {
    async fn watch(&self) -> String {
        loop {
            if let Err(broken) = self.invariants.lock().await.check(&self.site).await {
                return broken;
            }
            match self.mistake {
                Some(Mistake::OldTierFacts) => self.lower_starts(),
                Some(Mistake::EagerSweep) => self.sweep_eagerly().await,
                _ => (),
            }
            pass(CHECK_INTERVAL).await;
        }
    }

    fn lower_starts(&self) {
        for (_, replica) in self.site.running().into_iter().flat_map(|node| self.site.node(node).local_replicas()) {
            let mut facts = replica.tier();
            facts.stored.iter_mut().for_each(|stored| stored.start = Offset(0));
            replica.set_tier(facts);
        }
    }

    async fn sweep_eagerly(&self) {
        let Some(manifest) = row(&self.site).manifest else { return };
        let reached = tier(&self.site).reach(&manifest).await.unwrap_or_default();
        for path in paths(&self.site, "/0/") {
            if !reached.iter().any(|(key, _)| path.ends_with(key)) {
                self.site.bucket.remove(&path);
            }
        }
    }

    /// The offset of a record, if it is acknowledged.
    async fn write(&self, partition: u32, value: &str, once: Idempotence) -> Option<u64> {
        pass(WRITE_INTERVAL).await;
        let request = ProduceRequest { once, ..request(vec![to(partition, value)]) };
        let produced = self.site.node(1).produce(&me(), &name("t"), request).await.ok()?;
        Some(produced.records[0].as_ref().ok()?.offset?.0)
    }

    async fn write_records(&self) {
        for value in (0..).map(value).take_while(|_| !self.is_stopped.get()) {
            if let Some(offset) = self.write(0, &value, Idempotence::No).await {
                self.acknowledged.borrow_mut().insert((0, offset), value);
            }
        }
    }

    /// Ends after a transaction that has no error, so that none stays open.
    async fn write_transactions(&self) {
        for number in 0.. {
            let outcome = if number % 3 == 1 { TransactionOutcome::Abort } else { TransactionOutcome::Commit };
            let ended = self.write_transaction(&value(format!("{outcome:?} {number}")), outcome).await;
            self.invariants.lock().await.set_open(p(1), None);
            if ended.is_some() && self.is_stopped.get() {
                return;
            }
            pass(WRITE_INTERVAL).await;
        }
    }

    async fn write_transaction(&self, value: &str, outcome: TransactionOutcome) -> Option<()> {
        let node = self.site.node(1);
        let id = TransactionalId::new("p").expect("an id");
        let producer = node.init_transactional_producer(&me(), &id, 600_000).await.ok()?;
        let transaction = node.begin_transaction(&me(), producer.id, producer.epoch).await.ok()?;
        let mut offsets = Vec::new();
        for _ in 0..4 {
            offsets.push(self.write(1, value, Idempotence::Transaction { transaction, sequence: None }).await?);
            self.invariants.lock().await.set_open(p(1), Some(Offset(offsets[0])));
        }
        // Long enough for an upload that must not happen.
        pass(SECOND).await;
        self.invariants.lock().await.set_open(p(1), None);
        node.end_transaction(&me(), transaction, outcome).await.ok()?;
        if outcome == TransactionOutcome::Commit {
            self.acknowledged.borrow_mut().extend(offsets.into_iter().map(|offset| ((1, offset), value.to_owned())));
        }
        Some(())
    }

    async fn strike_and_heal(&self, mut dice: Dice) {
        let latency = Duration::from_millis(20);
        let jitter = Duration::from_millis(200);
        // Until the store has something.
        eventually("a record is uploaded", async || row(&self.site).end > Offset(0)).await;
        self.site.bucket.set_faults(Faults {
            fail_percent: 30,
            lose_percent: 30,
            latency,
            jitter,
            ..Faults::default()
        });
        for _ in 0..if is_soak() || self.mistake.is_some() { 8 } else { 3 } {
            self.strike(&mut dice).await;
            pass(Duration::from_millis(dice.below(5_000) as u64)).await;
            if dice.falls(70) {
                self.repair();
                pass(Duration::from_millis(dice.below(5_000) as u64)).await;
            }
        }
        self.repair();
        self.site.bucket.set_faults(Faults::default());
        self.site.in_sync().await;
        self.is_stopped.set(true);
    }

    async fn strike(&self, dice: &mut Dice) {
        let site = &self.site;
        let node = 2 + dice.below(2) as u32;
        let partition = dice.below(2) as u32;
        let kind = match self.mistake {
            Some(Mistake::OldTierFacts) => 8,
            Some(Mistake::Planted(PlantedFault::ShortLogLeads)) => 12,
            _ => dice.below(14),
        };
        match kind {
            0 => self.end(node, Cluster::kill),
            1 => self.end(node, Cluster::tearing_power_cut),
            2 => {
                site.disk(node).fail_after(dice.below(30) as u64);
                pass(Duration::from_secs(2)).await;
                self.end(node, Cluster::tearing_power_cut);
            }
            3 => site.pause(node),
            4 => site.isolate(node),
            // Its image stays old, while its records do not.
            5 => drop(site.block(Calls::all().to(node).named("quorum-raft"), Effect::Hold)),
            6 | 7 => self.move_to(partition, &[1, node]).await,
            8 | 9 => {
                let mut known = self.acknowledged.borrow().keys().copied().collect::<Vec<_>>();
                known.retain(|(index, _)| *index == partition);
                let before = known.get(dice.below(known.len() + 1)).map_or(0, |(_, offset)| *offset);
                drop(site.node(1).truncate_topic(&me(), &name("t"), vec![(p(partition), Offset(before))]).await);
            }
            // Not all the time: its commands would make nearly all slow uploads fail.
            10 | 11 => {
                for bytes in [json!(8 * SEGMENT_BYTES), json!(-1)] {
                    drop(try_alter(&site.node(1), "t", &[("retention.bytes", bytes)]).await);
                    pass(3 * SECOND).await;
                }
            }
            _ => self.lose_leader(5 - node, node).await,
        }
    }

    async fn move_to(&self, partition: u32, nodes: &[u32]) {
        let replicas: Vec<_> = nodes.iter().copied().map(NodeId).collect();
        drop(self.site.node(1).reassign_partition(&me(), &name("t"), p(partition), Some(&replicas)).await);
    }

    /// An unclean election of a follower that has fallen behind. It may lose only what the store lacks.
    async fn lose_leader(&self, one: u32, other: u32) {
        let site = &self.site;
        self.repair();
        site.in_sync().await;
        eventually("the two nodes have the partition", async || {
            self.move_to(0, &[one, other]).await;
            site.in_sync().await;
            site.replicas(1, "t", 0).row.replicas == [one, other].map(NodeId)
        })
        .await;
        let leader = site.leader("t", 0).await;
        hold_back(site, one + other - leader).await;
        let follower_end = replica(site, one + other - leader).log_end();
        // Usually until the store has more than the follower.
        _ = timeout(Duration::from_secs(20), eventually("an upload", async || row(site).end > follower_end)).await;
        self.end(leader, Cluster::kill);
        site.heal();
        eventually("it has no leader", async || site.replicas(1, "t", 0).leader.is_none()).await;
        let end = row(site).end.0;
        self.acknowledged.borrow_mut().retain(|(partition, offset), _| *partition != 0 || *offset < end);
        elect_unclean(site).await;
    }

    fn end(&self, node: u32, how: fn(&Cluster, u32)) {
        how(&self.site, node);
        self.dead.borrow_mut().insert(node);
    }

    fn repair(&self) {
        self.site.heal();
        self.dead.take().into_iter().for_each(|node| drop(self.site.launch(node)));
    }

    /// Uploads continue, and each node returns all acknowledged records from the log start on, and no aborted one.
    async fn check_records(&self) {
        let site = &self.site;
        eventually("all is uploaded", async || {
            site.node(1).backup_service.back_up(&me(), None).await.is_ok_and(|made| made.behind.is_empty())
        })
        .await;
        pass(Duration::from_secs(5)).await;
        for (node, partition) in [1, 2, 3].into_iter().flat_map(|node| [(node, 0), (node, 1)]) {
            let described = site.node(node).inspect_topic(&me(), &name("t")).await.expect("the topic exists");
            let start = described.partitions[partition as usize].log_start_offset.0;
            let found = try_all(&site.node(node), "t", partition, start).await.expect("it is read");
            assert!(found.iter().all(|(_, value)| !value.starts_with("Abort")), "node {node} shows an aborted record");
            for (&(_, offset), value) in self.acknowledged.borrow().range((partition, start)..(partition + 1, 0)) {
                assert!(found.contains(&(offset, value.clone())), "node {node} lacks {partition}/{offset}");
            }
        }
    }
}
