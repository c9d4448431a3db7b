//! Seeded runs of a queue on three nodes. Workers at random nodes acknowledge in all ways, or die with their locks.
//!
//! Not here: what must be true of their history (`deliveries`).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use levada_engine::{Acknowledge, Engine, Idempotence, ProduceRequest, QueueError, TransactionError};
use levada_harness::queues::{Job, Worker, accepting, extending, receiving, rejecting, releasing};
use levada_harness::{Cluster, all, create, eventually, me, name, pass, random_seed, record, request};
use levada_history::{Dice, Refusal};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::clients::RandomNodes;
use super::consumers::KEYED;
use super::deliveries::{Deliveries, End, QueueRules};
use super::faults::Faults;
use super::{Invariants, check_seeds, configure};
use crate::history::client::{Engines, of_group, of_transaction, offsets};
use crate::queues::{DELIVERIES, LOCK_MS, letters, stored};

const QUEUE: &str = "queue";
const PARTITIONS: u32 = 2;
const WORKERS: usize = 4;
/// Records without a key are among them.
const KEYS: [&str; 6] = ["a", "b", "c", "d", "", ""];
/// Shorter than many faults, so that workers lose their locks without notice.
const LOCK: Duration = Duration::from_millis(1_500);
const DELIVERIES_MAX: u32 = 4;

struct Load {
    nodes: RandomNodes,
    history: Mutex<Deliveries>,
    is_stopped: AtomicBool,
}

#[test]
fn a_queue_keeps_all_guarantees_under_faults_and_a_seed_replays() {
    check_seeds(|seed| Box::pin(run(seed)));
}

/// Returns all messages, and a summary as the last line.
async fn run(seed: u64) -> Vec<String> {
    let cluster = Arc::new(Cluster::start_with(3, |_, options| configure(options, 3)).await);
    let rules = QueueRules { lock: LOCK, deliveries_max: DELIVERIES_MAX, is_ordered: seed.is_multiple_of(2) };
    let load = Load::prepare(&cluster, rules).await;
    let invariants = Invariants::default();
    let faults = async {
        Faults::new(&cluster, &invariants).strike_and_heal(seed % 4 == 1).await;
        load.is_stopped.store(true, Ordering::Relaxed);
    };
    tokio::select! {
        biased;
        () = async { tokio::join!(faults, load.write()); load.wait_for_the_end().await } => {}
        _ = join_all((0..WORKERS).map(|_| load.work())) => {}
    }
    let summary = load.check().await;
    cluster.trace().iter().map(|message| format!("{message:?}")).chain([summary]).collect()
}

impl Load {
    async fn prepare(cluster: &Arc<Cluster>, rules: QueueRules) -> Self {
        let engine = cluster.node(1);
        create(&engine, KEYED, PARTITIONS, &[]).await;
        for topic in ["out", "keyed.dead-letter"] {
            create(&engine, topic, 1, &[]).await;
        }
        let lock_ms = LOCK.as_millis().to_string();
        let deliveries = DELIVERIES_MAX.to_string();
        let order = if rules.is_ordered { "key" } else { "none" };
        Worker::create(&engine, QUEUE, KEYED, &[(LOCK_MS, &lock_ms), (DELIVERIES, &deliveries), ("order", order)])
            .await;
        let history = Mutex::new(Deliveries::new(rules));
        Self { nodes: RandomNodes::new(cluster), history, is_stopped: AtomicBool::new(false) }
    }

    /// The value of a record is its key, a colon and a number of its own.
    async fn write(&self) {
        let mut dice = Dice::new(random_seed());
        let mut count = 0;
        while !self.is_stopped.load(Ordering::Relaxed) {
            let once = Idempotence::Key { key: count.to_string(), body_digest: [7; 32] };
            let records = (0..=dice.below(4)).map(|_| {
                let key = dice.pick(&KEYS);
                count += 1;
                record(key, &format!("{key}:{count}"))
            });
            let batch = &ProduceRequest { once, ..request(records.collect()) };
            let stored = self.nodes.until_answered(|engine| async move {
                offsets(engine.produce(&me(), &name(KEYED), batch.clone()).await)
            });
            stored.await.expect("the request is valid");
            pass(Duration::from_millis(400)).await;
        }
    }

    /// Runs for ever.
    async fn work(&self) {
        let mut dice = Dice::new(random_seed());
        loop {
            let max_records = 1 + dice.below(4);
            let jobs = self.nodes.until_answered(|engine| self.receive(engine, max_records)).await.expect("a receive");
            for jobs in jobs.chunks(1 + dice.below(3)) {
                if dice.falls(15) {
                    self.extend(jobs).await;
                }
                if dice.falls(8) {
                    pass(LOCK).await;
                }
                match dice.below(20) {
                    0..7 => self.end(jobs, End::Accept, accepting(jobs)).await,
                    7..13 => self.copy(jobs).await,
                    // Without a delay, because the clocks jump by minutes.
                    13..17 => self.end(jobs, End::Release, releasing(jobs, Some(0))).await,
                    17 => self.end(jobs, End::Reject, rejecting(jobs)).await,
                    // The worker dies with all its locks.
                    _ => break,
                }
            }
        }
    }

    async fn receive(&self, engine: Engine, max_records: usize) -> Result<Vec<Job>, Refusal> {
        let requested = Instant::now();
        let received = Worker::new(&engine, QUEUE).try_receive(receiving(max_records, RandomNodes::READ_WAIT)).await;
        let jobs = received.map_err(|error| of_queue(&error))?;
        self.history.lock().add(&jobs, requested);
        Ok(jobs)
    }

    async fn extend(&self, jobs: &[Job]) {
        let requested = Instant::now();
        let extended = self.acknowledge(jobs, extending(jobs, None)).await;
        self.history.lock().extend(&extended, requested);
    }

    async fn end(&self, jobs: &[Job], end: End, request: Acknowledge) {
        self.history.lock().begin_end(jobs, end);
        let confirmed = self.acknowledge(jobs, request).await;
        self.history.lock().confirm_end(jobs, &confirmed);
    }

    /// Returns the jobs that were not refused.
    async fn acknowledge(&self, jobs: &[Job], request: Acknowledge) -> Vec<Job> {
        let request = &request;
        let answered = self.nodes.until_answered(|engine| async move {
            match Worker::new(&engine, QUEUE).acknowledge(request.clone()).await {
                Ok(refused) | Err(QueueError::LockLost { refused }) => Ok(refused),
                Err(error) => Err(of_queue(&error)),
            }
        });
        let refused = answered.await.expect("an acknowledgement");
        jobs.iter()
            .filter(|job| refused.iter().all(|refusal| refusal.receipt != job.receipt.to_string()))
            .cloned()
            .collect()
    }

    async fn copy(&self, jobs: &[Job]) {
        self.history.lock().begin_end(jobs, End::Copy);
        let key = &jobs[0].receipt.to_string();
        let answered = self.nodes.until_answered(|engine| async move {
            match Worker::new(&engine, QUEUE).copy(jobs, "out", Some(key)).await {
                Ok(_) => Ok(jobs),
                Err(TransactionError::Queue(QueueError::LockLost { .. })) => Ok(&[][..]),
                Err(TransactionError::Queue(error)) => Err(of_queue(&error)),
                Err(error) => Err(of_transaction(&error)),
            }
        });
        let confirmed = answered.await.expect("a transaction");
        self.history.lock().confirm_end(jobs, confirmed);
    }

    async fn wait_for_the_end(&self) {
        let worker = Worker::new(&self.any_node(), QUEUE);
        eventually("all records are finished", async || {
            let described = worker.engine.describe_queue(&me(), &worker.queue).await;
            described.is_ok_and(|queue| queue.lag == 0) && self.history.lock().is_answered()
        })
        .await;
    }

    /// Returns a summary.
    async fn check(&self) -> String {
        let engine = self.any_node();
        let mut records = Vec::new();
        for partition in 0..PARTITIONS {
            records.push(all(&engine, KEYED, partition, 0).await);
        }
        // The transaction of a dead node keeps readers from later outputs until it times out.
        eventually("no transaction is open", async || {
            engine
                .transactions(&me(), None, 100)
                .await
                .is_ok_and(|open| open.unread == 0 && open.transactions.is_empty())
        })
        .await;
        let outputs = stored(&engine, "out").await;
        let letters = letters(&engine, "keyed.dead-letter").await;
        let queue = Worker::new(&engine, QUEUE).describe().await;
        assert_eq!((queue.dead_letters, queue.lost, queue.discarded), (letters.len() as u64, 0, 0));
        self.history.lock().check(&records, outputs, &letters)
    }

    fn any_node(&self) -> Engine {
        self.nodes.cluster.node(self.nodes.cluster.other_than(&[])).engine
    }
}

fn of_queue(error: &QueueError) -> Refusal {
    match error {
        QueueError::Group(error) => of_group(error),
        QueueError::Read(_) => Refusal::Later,
        other => Refusal::Wrong(format!("{other:?}")),
    }
}
