//! How many batches the processors of a node work on at once. The limits bound their memory.
//!
//! A task keeps its permit while it waits for a module, which may loop. So processors without modules have places of their own, and
//! one batch of each processor with modules needs no place that the further batches of others can take.

use std::sync::Arc;

use levada_engine::{Place, Places};
use levada_model::Principal;
use levada_model::limits::{PROCESSOR_BATCHES_AT_ONCE_MAX, PROCESSOR_BATCHES_EACH_MAX, PROCESSOR_FIRST_BATCHES_MAX};
use levada_threads::{OwnPlace, TakenPlace};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The places of all processors.
pub(crate) struct BatchPlaces {
    without_modules: Places,
    first: Places,
    further: Places,
}

/// The permits of one processor.
pub(crate) struct BatchPermits {
    who: Principal,
    all: Arc<Semaphore>,
    first: OwnPlace,
}

/// Allows the work on one batch, until it is dropped.
pub(crate) struct BatchPermit {
    _own: OwnedSemaphorePermit,
    _place: TakenPlace<Place>,
}

impl Default for BatchPlaces {
    fn default() -> Self {
        Self {
            without_modules: Places::new(PROCESSOR_BATCHES_AT_ONCE_MAX, "batches of processors"),
            first: Places::new(PROCESSOR_FIRST_BATCHES_MAX, "first batches of processors with modules"),
            further: Places::new(PROCESSOR_BATCHES_AT_ONCE_MAX, "further batches of processors with modules"),
        }
    }
}

impl BatchPermits {
    pub(crate) fn new(who: Principal) -> Self {
        Self { who, all: Arc::new(Semaphore::new(PROCESSOR_BATCHES_EACH_MAX)), first: OwnPlace::default() }
    }

    /// Waits for a permit of this processor, and then for a place.
    pub(crate) async fn take(&self, places: &BatchPlaces, has_modules: bool) -> BatchPermit {
        let own = self.all.clone().acquire_owned().await.expect("it is never closed");
        let place = if has_modules {
            self.first.take_or(places.first.take(&self.who), places.further.take(&self.who)).await
        } else {
            TakenPlace::shared(places.without_modules.take(&self.who).await)
        };
        BatchPermit { _own: own, _place: place }
    }

    /// A permit for a further batch, without a wait.
    pub(crate) fn try_take(&self, places: &BatchPlaces, has_modules: bool) -> Option<BatchPermit> {
        let own = self.all.clone().try_acquire_owned().ok()?;
        let places = if has_modules { &places.further } else { &places.without_modules };
        Some(BatchPermit { _own: own, _place: TakenPlace::shared(places.try_take(&self.who).ok()?) })
    }
}
