//! An engine under load that restarts at once after a kill, a shutdown or a power cut.

use std::future::Future;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use levada_engine::{Engine, EngineOptions, GroupOptions};
use levada_harness::{Bench, START};
use levada_history::{Event, History, Refusal};
use levada_log::{CrashPlan, PlantedFaults, SimStorage};
use levada_model::Timestamp;
use levada_threads::WatchedValue;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::client::Engines;

#[derive(Clone, Debug)]
pub(crate) enum End {
    /// Like kill -9: written data remains.
    Kill,
    /// A power cut: unsynced data is lost or torn.
    PowerCut(CrashPlan),
    /// A clean shutdown.
    Close,
}

/// An engine on a simulated disk.
pub(crate) struct Node {
    bench: Bench,
    faults: PlantedFaults,
    disk: Mutex<SimStorage>,
    since: Instant,
    /// The running engine with its sequence number; none while it is down.
    running: WatchedValue<Option<(usize, Engine)>>,
    next: AtomicUsize,
}

impl Node {
    pub(crate) fn start(faults: PlantedFaults) -> Self {
        let (bench, disk) = Bench::sim();
        let node = Self {
            bench,
            faults,
            disk: Mutex::new(disk),
            since: Instant::now(),
            running: WatchedValue::default(),
            next: AtomicUsize::new(0),
        };
        node.open();
        node
    }

    fn open(&self) {
        let bench = self.bench.with(self.disk.lock().clone());
        let groups = GroupOptions {
            initial_rebalance_delay: Duration::ZERO,
            rebalance_interval: Duration::ZERO,
            ..GroupOptions::default()
        };
        let options = EngineOptions { groups, ..bench.options() };
        let engine = Engine::open_with_faults(options, self.faults).expect("the engine opens");
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        self.running.modify(|running| *running = Some((number, engine)));
    }

    /// Waits for a running engine.
    pub(crate) async fn engine(&self) -> Engine {
        self.numbered().await.1
    }

    async fn numbered(&self) -> (usize, Engine) {
        self.running.wait_for(Option::clone).await
    }

    /// Stops the engine and opens another one on its disk. Running requests get no response.
    pub(crate) async fn restart(&self, end: End, history: &History) {
        let (_, engine) = self.running.modify(Option::take).expect("it runs");
        history.note(Event::Down(match end {
            End::Kill => "killed",
            End::PowerCut(_) => "robbed of its power",
            End::Close => "closed",
        }));
        let disk = self.disk.lock().clone();
        let left = match end {
            End::Kill => disk.restart(),
            End::PowerCut(plan) => disk.crash(&plan),
            End::Close => {
                engine.close().await.expect("the disk works");
                // A copy, so that clients of the old engine cannot change it.
                disk.restart()
            }
        };
        *self.disk.lock() = left;
        self.open();
        history.note(Event::Up);
    }

    /// Advances the engine's clock by the elapsed time.
    pub(crate) fn keep_time(&self) {
        let passed = i64::try_from(self.since.elapsed().as_millis()).expect("a short test");
        self.bench.clock.set(Timestamp(START.0 + passed));
    }
}

impl Engines for Node {
    const READ_WAIT: Duration = Duration::from_millis(5);
    const IS_CLUSTER: bool = false;

    /// Calls the running engine. A result that arrives after the engine has stopped is discarded.
    fn ask<'a, T, F>(&'a self, work: impl FnOnce(Engine) -> F + Send + 'a) -> BoxFuture<'a, Result<T, Refusal>>
    where
        T: Send + 'a,
        F: Future<Output = Result<T, Refusal>> + Send + 'a,
    {
        Box::pin(async move {
            let (number, engine) = self.numbered().await;
            let answer = work(engine).await;
            if answer.is_err() {
                // The client retries at once. Other tasks run before that, also on one thread.
                tokio::task::yield_now().await;
            }
            let is_running =
                self.running.read(|running| running.as_ref().is_some_and(|(running, _)| *running == number));
            if is_running { answer } else { Err(Refusal::Unknown) }
        })
    }
}
