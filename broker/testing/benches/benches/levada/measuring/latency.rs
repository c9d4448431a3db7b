//! A producer of single records at a fixed rate, and the percentiles of its latency.

use std::time::{Duration, Instant};

use levada_client::{AcksWord, Client, NewRecord};
use tokio::runtime::Runtime;

use super::broker::Broker;
use super::samples::Samples;
use super::table;

/// Latencies in milliseconds.
pub(crate) struct Percentiles {
    pub(crate) p50: f64,
    p99: f64,
}

impl Percentiles {
    pub(crate) fn of(mut times_ms: Vec<f64>) -> Self {
        times_ms.sort_by(f64::total_cmp);
        Self { p50: times_ms[times_ms.len() / 2], p99: times_ms[times_ms.len() * 99 / 100] }
    }
}

impl std::fmt::Display for Percentiles {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "p50 {:.2} ms, p99 {:.2} ms", self.p50, self.p99)
    }
}

/// Prints the median of each percentile, so that one stall of the machine does not decide. The ratio is that of p99.
pub(crate) fn print_comparison(what: &str, ours: &[Percentiles], baseline: &str, theirs: &[Percentiles]) {
    let p99 = [ours, theirs].map(|rounds| Samples::of(rounds, |round| round.p99));
    let p50 = [ours, theirs].map(|rounds| Samples::of(rounds, |round| round.p50));
    let [ours, theirs] = [0, 1].map(|side| format!("p50 {:.2} ms, p99 {:.2} ms", p50[side], p99[side]));
    table::row(what, &ours, &format!("{baseline} {theirs}"), p99[0].ratio_to(&p99[1]));
}

pub(crate) fn connect(broker: &Broker) -> (Runtime, Client) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    (runtime, Client::new(&format!("http://127.0.0.1:{}", broker.server.port)).expect("a valid address"))
}

/// Sends the values `{"n":0}`, `{"n":1}` and so on. Returns the start and the duration of each request. A request that
/// is late because of an earlier response counts from its planned time.
pub(crate) async fn produce(client: &Client, topic: &str, count: u64, period: Duration) -> Vec<(Instant, Duration)> {
    let mut ticks = tokio::time::interval(period);
    let mut requests = Vec::new();
    let mut answered = Instant::now();
    for n in 0..count {
        let planned = ticks.tick().await.into_std();
        let begun = if answered > planned { planned } else { Instant::now() };
        let record = NewRecord::text(format!(r#"{{"n":{n}}}"#));
        client.produce(topic, &[record], AcksWord::All).await.expect("it is stored");
        answered = Instant::now();
        requests.push((begun, answered - begun));
    }
    requests
}

pub(crate) fn to_ms(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1e3
}
