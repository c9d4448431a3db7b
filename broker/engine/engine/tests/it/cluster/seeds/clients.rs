//! Clients that send each request to a random node, also to one that is cut off.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use levada_engine::Engine;
use levada_harness::{Cluster, pass, random_seed};
use levada_history::{Dice, Refusal};
use parking_lot::Mutex;
use tokio::time::timeout;

use crate::history::client::Engines;

/// The longest pause before a request. It decides how much work a run has.
const PAUSE_MS_MAX: usize = 400;
/// Then a client tries another node, while its first try may still be on its way.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_millis(1_500);

pub(super) struct RandomNodes {
    pub(super) cluster: Arc<Cluster>,
    dice: Mutex<Dice>,
}

impl RandomNodes {
    pub(super) fn new(cluster: &Arc<Cluster>) -> Self {
        Self { cluster: cluster.clone(), dice: Mutex::new(Dice::new(random_seed())) }
    }

    /// Sends a request until it has a final result.
    pub(super) async fn until_answered<T: Send, F>(&self, work: impl Fn(Engine) -> F + Sync) -> Result<T, Refusal>
    where
        F: Future<Output = Result<T, Refusal>> + Send,
    {
        loop {
            match timeout(REQUEST_TIMEOUT, self.ask(&work)).await {
                Err(_) | Ok(Err(Refusal::Unknown | Refusal::Later)) => {}
                Ok(result) => return result,
            }
        }
    }

    /// Half of the requests follow the one before at once, and so reach nodes that do not know of it yet.
    fn draw_pause(&self) -> Duration {
        let mut dice = self.dice.lock();
        Duration::from_millis(if dice.falls(50) { 0 } else { dice.below(PAUSE_MS_MAX) as u64 })
    }
}

impl Engines for RandomNodes {
    const READ_WAIT: Duration = Duration::from_millis(300);
    const IS_CLUSTER: bool = true;

    fn ask<'a, T, F>(&'a self, work: impl FnOnce(Engine) -> F + Send + 'a) -> BoxFuture<'a, Result<T, Refusal>>
    where
        T: Send + 'a,
        F: Future<Output = Result<T, Refusal>> + Send + 'a,
    {
        Box::pin(async move {
            pass(self.draw_pause()).await;
            let running = self.cluster.running();
            if running.is_empty() {
                return Err(Refusal::Later);
            }
            let node = *self.dice.lock().pick(&running);
            let process = self.cluster.process(node).expect("it runs");
            let result =
                process.run(Box::pin(work(self.cluster.node(node).engine))).await.unwrap_or(Err(Refusal::Unknown));
            result.inspect_err(
                |refusal| tracing::debug!(target: "sim", node, ?refusal, call = std::any::type_name::<F>()),
            )
        })
    }
}
