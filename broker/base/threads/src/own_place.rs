//! Keeps places for the first work of each principal or processor, which the further work of others cannot take.
//!
//! Not here: what the places are, and how many.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The right of one principal or processor to one of the kept places.
pub struct OwnPlace(Arc<Semaphore>);

/// A kept or a shared place, until this is dropped.
pub struct TakenPlace<P> {
    _place: P,
    _right: Option<OwnedSemaphorePermit>,
}

impl Default for OwnPlace {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(1)))
    }
}

impl OwnPlace {
    /// Waits for a kept place, if the holder has none, or else for a shared one.
    pub async fn take_or<P>(&self, kept: impl Future<Output = P>, shared: impl Future<Output = P>) -> TakenPlace<P> {
        let own = async {
            let right = self.0.clone().acquire_owned().await.ok();
            TakenPlace { _place: kept.await, _right: right }
        };
        tokio::select! {
            biased;
            place = own => place,
            place = shared => TakenPlace::shared(place),
        }
    }
}

impl<P> TakenPlace<P> {
    /// A place that was not kept for its holder.
    pub fn shared(place: P) -> Self {
        Self { _place: place, _right: None }
    }
}
