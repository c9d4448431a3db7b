//! The memory of all dry runs together. Each one has limits for its input, its windows and its results, so a limit for their
//! number is a limit for their memory.

use levada_model::limits::{DRY_RUN_WAIT_MS_MAX, DRY_RUNS_AT_ONCE_MAX, DRY_RUNS_WAITING_MAX};
use std::sync::Arc;
use std::time::Duration;

use thiserror::Error;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use crate::processors::return_free_memory;

/// The permissions to run.
pub(crate) struct DryRunSlots {
    running: Arc<Semaphore>,
    waiting: Semaphore,
}

/// The permission for one dry run, until this is dropped.
pub(crate) struct DryRunSlot {
    _permit: OwnedSemaphorePermit,
}

/// Why a dry run does not begin.
#[derive(Debug, Error)]
#[error("too many dry runs and explanations are in progress: {DRY_RUNS_AT_ONCE_MAX} run at once; try again")]
pub(crate) struct DryRunsBusy;

impl DryRunSlots {
    pub(crate) fn new() -> Self {
        Self { running: Arc::new(Semaphore::new(DRY_RUNS_AT_ONCE_MAX)), waiting: Semaphore::new(DRY_RUNS_WAITING_MAX) }
    }

    /// Waits until a dry run may begin.
    ///
    /// # Errors
    /// If too many wait, or after [`DRY_RUN_WAIT_MS_MAX`].
    pub(crate) async fn acquire(&self) -> Result<DryRunSlot, DryRunsBusy> {
        let _place = self.waiting.try_acquire().map_err(|_| DryRunsBusy)?;
        let permit = timeout(Duration::from_millis(DRY_RUN_WAIT_MS_MAX), self.running.clone().acquire_owned()).await;
        Ok(DryRunSlot { _permit: permit.map_err(|_| DryRunsBusy)?.expect("it is never closed") })
    }
}

impl Drop for DryRunSlot {
    fn drop(&mut self) {
        return_free_memory();
    }
}
