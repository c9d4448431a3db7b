//! The memory that the commits of all tables on a node share.
//!
//! A commit waits only while it has no memory, so commits never wait for each other in a circle.

use std::sync::Arc;

use levada_model::MemoryBudget;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The budget; clones share it.
#[derive(Clone)]
pub(crate) struct Memory(Arc<Semaphore>);

/// A part of the budget, until it is dropped.
pub(crate) struct Reservation(OwnedSemaphorePermit);

impl Memory {
    pub(crate) fn new() -> Self {
        Self(Arc::new(Semaphore::new(MemoryBudget::Tables.bytes())))
    }

    /// Waits for this many bytes, at most the whole budget. Tables get them in the order of their calls.
    pub(crate) async fn reserve(&self, bytes: usize) -> Reservation {
        let permit = self.0.clone().acquire_many_owned(permits(bytes)).await;
        Reservation(permit.expect("the semaphore is never closed"))
    }

    pub(crate) fn used_bytes(&self) -> usize {
        MemoryBudget::Tables.bytes() - self.0.available_permits()
    }
}

impl Reservation {
    /// Takes more if it is free, and no other table waits.
    pub(crate) fn try_grow(&mut self, bytes: usize) -> bool {
        self.0.semaphore().clone().try_acquire_many_owned(permits(bytes)).map(|more| self.0.merge(more)).is_ok()
    }
}

fn permits(bytes: usize) -> u32 {
    u32::try_from(bytes.min(MemoryBudget::Tables.bytes())).expect("the budget is below 4 GiB")
}
