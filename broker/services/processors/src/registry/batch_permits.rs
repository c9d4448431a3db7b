//! How many batches the processors of a node work on at once. The limits bound their memory.
//!
//! A task keeps its permit while it waits for a module, which may loop. So processors without modules have a pool of
//! their own, and one batch of each processor with modules needs no permit that the further batches of others can take.

use std::sync::Arc;

use levada_engine::{Permit, PermitPool};
use levada_model::Principal;
use levada_model::limits::{PROCESSOR_BATCHES_AT_ONCE_MAX, PROCESSOR_BATCHES_EACH_MAX, PROCESSOR_FIRST_BATCHES_MAX};
use levada_threads::{OwnPermit, TakenPermit};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The pools of all processors.
pub(crate) struct BatchPools {
    without_modules: PermitPool,
    first: PermitPool,
    further: PermitPool,
}

/// The permits of one processor.
pub(crate) struct BatchPermits {
    who: Principal,
    all: Arc<Semaphore>,
    first: OwnPermit,
}

/// Allows the work on one batch, until it is dropped.
pub(crate) struct BatchPermit {
    _own: OwnedSemaphorePermit,
    _permit: TakenPermit<Permit>,
}

impl Default for BatchPools {
    fn default() -> Self {
        Self {
            without_modules: PermitPool::new(PROCESSOR_BATCHES_AT_ONCE_MAX, "batches of processors"),
            first: PermitPool::new(PROCESSOR_FIRST_BATCHES_MAX, "first batches of processors with modules"),
            further: PermitPool::new(PROCESSOR_BATCHES_AT_ONCE_MAX, "further batches of processors with modules"),
        }
    }
}

impl BatchPermits {
    pub(crate) fn new(who: Principal) -> Self {
        Self { who, all: Arc::new(Semaphore::new(PROCESSOR_BATCHES_EACH_MAX)), first: OwnPermit::default() }
    }

    /// Waits for a permit of this processor, and then for one of the node.
    pub(crate) async fn take(&self, pools: &BatchPools, has_modules: bool) -> BatchPermit {
        let own = self.all.clone().acquire_owned().await.expect("it is never closed");
        let permit = if has_modules {
            self.first.take_or(pools.first.take(&self.who), pools.further.take(&self.who)).await
        } else {
            TakenPermit::shared(pools.without_modules.take(&self.who).await)
        };
        BatchPermit { _own: own, _permit: permit }
    }

    /// A permit for a further batch, without a wait.
    pub(crate) fn try_take(&self, pools: &BatchPools, has_modules: bool) -> Option<BatchPermit> {
        let own = self.all.clone().try_acquire_owned().ok()?;
        let pool = if has_modules { &pools.further } else { &pools.without_modules };
        Some(BatchPermit { _own: own, _permit: TakenPermit::shared(pool.try_take(&self.who).ok()?) })
    }
}
