//! A broker whose clock is controlled by the test.

use std::sync::Arc;

use levada_engine::EngineOptions;
use levada_model::{ManualClock, Timestamp};
use levada_node::NodeOptions;

use crate::contract::Contract;
use crate::harness::Harness;

/// A node with its clock.
pub(crate) struct Timed {
    pub(crate) harness: Harness,
    clock: Arc<ManualClock>,
}

impl Timed {
    pub(crate) async fn start(change: impl FnOnce(&mut NodeOptions)) -> Self {
        let clock = Arc::new(ManualClock::at(Timestamp(1_700_000_000_000)));
        let own = Arc::clone(&clock);
        let open = move |options| Ok(EngineOptions { clock: own, ..options });
        let mut harness = Harness::start_with(Arc::new(Contract::load()), change, open).await;
        harness.node.opened().await.expect("it opens");
        Self { harness, clock }
    }

    /// Advances the clock, and lets the coordinators run their pending work.
    pub(crate) async fn advance(&self, millis: i64) {
        self.clock.advance(millis);
        self.harness.node.engine().expect("it is open").run_maintenance().await;
    }
}
