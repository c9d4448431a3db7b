//! Runs a test in simulated time.

use std::cell::Cell;
use std::sync::Once;
use std::time::Duration;
use std::{fmt, panic};

use levada_threads::Simulation;
use tokio::runtime::Builder;
use tokio::time::{Instant, sleep_until, timeout};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::FormatTime;

/// The simulated time after which a test has hung.
const TEST_TIME_MAX: Duration = Duration::from_secs(30 * 60);

thread_local! {
    static HAS_PANICKED: Cell<bool> = const { Cell::new(false) };
}

struct SimulatedTime(Instant);

impl FormatTime for SimulatedTime {
    fn format_time(&self, output: &mut Writer<'_>) -> fmt::Result {
        write!(output, "{:8.3}", self.0.elapsed().as_secs_f64())
    }
}

/// Runs a test in a simulation. Time moves only when all tasks wait. The same seed gives the same run.
pub fn simulate<T>(seed: u64, test: impl Future<Output = T>) -> T {
    simulate_within(seed, TEST_TIME_MAX, test)
}

/// Like [`simulate`], for a test that needs more simulated time.
pub fn simulate_within<T>(seed: u64, time_max: Duration, test: impl Future<Output = T>) -> T {
    let _simulation = Simulation::begin(seed);
    let runtime = Builder::new_current_thread().enable_time().start_paused(true).build().expect("a runtime");
    let begun = runtime.block_on(async { Instant::now() });
    let _log = EnvFilter::try_from_env("LEVADA_LOG").ok().map(|filter| {
        let log = tracing_subscriber::fmt().with_env_filter(filter).with_timer(SimulatedTime(begun));
        tracing::subscriber::set_default(log.with_ansi(false).with_test_writer().finish())
    });
    let test = Box::pin(test);
    notice_panics();
    let output = runtime.block_on(async { timeout(time_max, test).await.expect("the test ends") });
    assert!(!HAS_PANICKED.get(), "a task has panicked");
    output
}

/// The runtime catches the panic of a task, and the other nodes could hide its effect.
fn notice_panics() {
    static INSTALLED: Once = Once::new();
    INSTALLED.call_once(|| {
        let report = panic::take_hook();
        panic::set_hook(Box::new(move |panic| {
            HAS_PANICKED.set(true);
            report(panic);
        }));
    });
    HAS_PANICKED.set(false);
}

pub async fn pass(duration: Duration) {
    sleep_until(Instant::now() + duration).await;
}
