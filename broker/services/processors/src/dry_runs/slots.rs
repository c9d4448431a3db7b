//! The memory of all dry runs together. Each one has limits for its input, its windows and its results, so a limit for
//! their number is a limit for their memory.

use std::time::Duration;

use levada_engine::{Permit, PermitPool};
use levada_model::Principal;
use levada_model::limits::{DRY_RUN_WAIT_MS_MAX, DRY_RUNS_AT_ONCE_MAX, DRY_RUNS_WAITING_MAX};
use thiserror::Error;
use tokio::time::timeout;

/// The permissions to run.
pub(crate) struct DryRunSlots {
    running: PermitPool,
    waiting: PermitPool,
}

/// Why a dry run does not begin.
#[derive(Debug, Error)]
#[error("too many dry runs and explanations are in progress: {DRY_RUNS_AT_ONCE_MAX} run at once; try again")]
pub(crate) struct DryRunsBusy;

impl DryRunSlots {
    pub(crate) fn new() -> Self {
        Self {
            running: PermitPool::new(DRY_RUNS_AT_ONCE_MAX, "dry runs"),
            waiting: PermitPool::new(DRY_RUNS_WAITING_MAX, "waiting dry runs"),
        }
    }

    /// Waits until a dry run may begin. It may run until the permit is dropped.
    ///
    /// # Errors
    /// If too many wait, or after [`DRY_RUN_WAIT_MS_MAX`].
    pub(crate) async fn acquire(&self, who: &Principal) -> Result<Permit, DryRunsBusy> {
        let _waiting = self.waiting.try_take(who).map_err(|_| DryRunsBusy)?;
        let permit = timeout(Duration::from_millis(DRY_RUN_WAIT_MS_MAX), self.running.take(who)).await;
        permit.map_err(|_| DryRunsBusy)
    }
}
