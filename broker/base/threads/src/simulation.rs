//! The one seam between an engine and what differs from run to run: threads, the clock and random numbers.
//!
//! On a thread with a [`Simulation`], blocking work, the log threads and the cleaner are tasks of the thread's tokio
//! runtime, in which time can be paused, and random ids follow from a seed. So several engines run on one thread, and
//! the same seed gives the same run.
//!
//! As tokio's clock, a simulation belongs to its thread and not to an engine: code deep within an engine needs no
//! parameter for it, and all engines of a simulation have one order of events.

use std::cell::Cell;
use std::marker::PhantomData;

use levada_model::SplitMix;
use uuid::Uuid;

thread_local! {
    /// The state of the random numbers; none while the thread simulates nothing.
    static RANDOM: Cell<Option<SplitMix>> = const { Cell::new(None) };
}

/// Simulates on the current thread until this is dropped. Engines must be opened and called within one current-thread
/// runtime of tokio.
#[derive(Debug)]
pub struct Simulation {
    /// Keeps the simulation on its thread.
    _thread: PhantomData<*const ()>,
}

impl Simulation {
    /// Begins a simulation whose random ids follow from the seed.
    ///
    /// # Panics
    /// If the thread has one already.
    pub fn begin(seed: u64) -> Self {
        assert!(!is_simulated(), "a thread has one simulation at a time");
        RANDOM.set(Some(SplitMix::new(seed)));
        Self { _thread: PhantomData }
    }
}

impl Drop for Simulation {
    fn drop(&mut self) {
        RANDOM.set(None);
    }
}

/// Whether the current thread simulates. Then no work may be given to other threads.
pub fn is_simulated() -> bool {
    RANDOM.get().is_some()
}

/// A random id (version 4).
pub fn random_id() -> Uuid {
    let Some(mut random) = RANDOM.get() else { return Uuid::new_v4() };
    let first = random.draw();
    let second = random.draw();
    RANDOM.set(Some(random));
    uuid::Builder::from_random_bytes((u128::from(first) << 64 | u128::from(second)).to_be_bytes()).into_uuid()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(seed: u64) -> [Uuid; 2] {
        let _simulation = Simulation::begin(seed);
        [random_id(), random_id()]
    }

    #[test]
    fn random_ids_follow_from_the_seed_while_the_thread_simulates() {
        assert_eq!(ids(1), ids(1));
        assert_ne!(ids(1), ids(2));
        assert_eq!(ids(1)[0].get_version_num(), 4);
        assert_ne!(random_id(), random_id());
    }
}
