//! Keeps permits for the first work of each principal or processor, which the further work of others cannot take.
//!
//! Not here: what the permits are, and how many.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The right of one principal or processor to one of the kept permits.
pub struct OwnPermit(Arc<Semaphore>);

/// A kept or a shared permit, until this is dropped.
pub struct TakenPermit<P> {
    _permit: P,
    _right: Option<OwnedSemaphorePermit>,
}

impl Default for OwnPermit {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(1)))
    }
}

impl OwnPermit {
    /// Waits for a kept permit, if the holder has none, or else for a shared one.
    pub async fn take_or<P>(&self, kept: impl Future<Output = P>, shared: impl Future<Output = P>) -> TakenPermit<P> {
        let own = async {
            let right = self.0.clone().acquire_owned().await.ok();
            TakenPermit { _permit: kept.await, _right: right }
        };
        tokio::select! {
            biased;
            permit = own => permit,
            permit = shared => TakenPermit::shared(permit),
        }
    }
}

impl<P> TakenPermit<P> {
    /// A permit that was not kept for its holder.
    pub fn shared(permit: P) -> Self {
        Self { _permit: permit, _right: None }
    }
}
