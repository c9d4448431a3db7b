//! A panic in a task that the node needs is reported to the program, which stops.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use levada_engine::{Engine, EngineOptions};
use levada_harness::{Bench, START, until};
use levada_model::{Clock, Tick, Timestamp, Vital};

thread_local! {
    /// The tasks of a test run on its thread, so other tests do not see this.
    static IS_REPORTED: Cell<bool> = const { Cell::new(false) };
}

#[derive(Default)]
struct BreakableClock(AtomicBool);

impl Clock for BreakableClock {
    fn now(&self) -> Timestamp {
        assert!(!self.0.swap(false, Ordering::AcqRel), "a planted bug");
        START
    }

    fn tick(&self) -> Tick {
        Tick(0)
    }
}

#[tokio::test]
async fn a_panic_of_the_maintenance_is_reported() {
    Vital::on_panic(|| IS_REPORTED.set(true));
    let clock = Arc::new(BreakableClock::default());
    let maintenance_interval = Duration::from_millis(5);
    let options = EngineOptions { clock: clock.clone(), maintenance_interval, ..Bench::sim().0.options() };
    let _engine = Engine::open(options).expect("it opens");
    assert!(!IS_REPORTED.get());
    until("a panic is reported", async || {
        clock.0.store(true, Ordering::Release);
        IS_REPORTED.get()
    })
    .await;
    clock.0.store(false, Ordering::Release);
}
