//! What both servers get: the records of the shops, the five tiles of a dashboard, and the writes whose delay is
//! measured.
//!
//! Hits and orders are numbered, and go to the shops in turn. So the total and the newest order on a page say which
//! writes it shows.

use std::collections::{HashMap, VecDeque};
use std::sync::{Condvar, Mutex};
use std::time::{Duration, Instant};

use levada_model::{Clock, SystemClock};

use crate::measuring::latency::{Percentiles, to_ms};

pub(super) const VISITORS: &str =
    "SELECT COUNT(DISTINCT visitor) AS visitors FROM hits WHERE shop = ? AND ts > NOW() - INTERVAL '15' MINUTE";
pub(super) const TOP_PAGES: &str = "SELECT page, COUNT(*) AS n FROM hits \
    WHERE shop = ? AND ts > NOW() - INTERVAL '15' MINUTE GROUP BY page ORDER BY n DESC, page LIMIT 20";
pub(super) const TILES: [&str; 5] = [
    VISITORS,
    "SELECT DATE_TRUNC('minute', ts) AS start, COUNT(*) AS n FROM hits \
     WHERE shop = ? AND ts > NOW() - INTERVAL '20' MINUTE GROUP BY DATE_TRUNC('minute', ts) ORDER BY start",
    TOP_PAGES,
    "SELECT COUNT(*) AS total FROM hits WHERE shop = ?",
    "SELECT o.id AS newest, p.name, o.amount FROM orders o JOIN products p ON o.product = p.id \
     WHERE o.shop = ? ORDER BY o.id DESC LIMIT 20",
];
pub(super) const WRITES_A_SECOND: u64 = 50;
/// In the history, each shop has one hit in this time. With 1,000 shops, that is the rate of the writes.
const HIT_PERIOD_MS: u64 = 25_000;

/// The stored records before a measurement.
#[derive(Clone, Copy, Default)]
pub(super) struct Shops {
    pub(super) count: u64,
    pub(super) hits: u64,
    pub(super) orders: u64,
    pub(super) products: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Source {
    Products,
    Orders,
    Hits,
}

/// The time from each write until the page of its shop shows it.
#[derive(Default)]
pub(super) struct Delays {
    state: Mutex<DelayState>,
    shown: Condvar,
}

#[derive(Default)]
struct DelayState {
    /// The pending writes by shop and column: the value that shows each write, and its planned time.
    waiting: HashMap<(u64, String), VecDeque<(u64, Instant)>>,
    times_ms: Vec<f64>,
}

impl Source {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Products => "products",
            Self::Orders => "orders",
            Self::Hits => "hits",
        }
    }
}

impl Shops {
    pub(super) fn history(self) -> [(Source, u64); 3] {
        [(Source::Products, self.products), (Source::Orders, self.orders), (Source::Hits, self.hits)]
    }

    /// The JSON of a record. The hits of the history end at `now_ms`, and a later hit has that time.
    pub(super) fn row(self, source: Source, n: u64, now_ms: i64) -> String {
        let shop = n % self.count;
        match source {
            Source::Products => format!(r#"{{"id":{n},"name":"product {n}"}}"#),
            Source::Orders => {
                let product = (n * 7_919 + n / self.count) % self.products;
                format!(r#"{{"id":{n},"shop":{shop},"product":{product},"amount":{}}}"#, n % 97)
            }
            Source::Hits => {
                let age_ms = self.hits.saturating_sub(n) * HIT_PERIOD_MS / self.count;
                let ts = levada_model::Timestamp(now_ms - age_ms as i64).to_iso();
                let [page, visitor] = [23, 101].map(|kinds| n / self.count % kinds);
                format!(r#"{{"shop":{shop},"page":"/page/{page}","visitor":{visitor},"ts":"{ts}"}}"#)
            }
        }
    }

    /// Writes four hits for each order, and waits until the pages show all of them.
    pub(super) fn write(self, seconds: u64, delays: &Delays, store: &mut dyn FnMut(Source, u64)) -> Percentiles {
        let count = seconds * WRITES_A_SECOND;
        for (index, planned) in (0..count).zip(ticks(Instant::now(), WRITES_A_SECOND)) {
            let hit = self.hits + index - index / 5;
            let order = self.orders + index / 5;
            let (source, n, column, value) = match index % 5 {
                4 => (Source::Orders, order, "newest", order),
                _ => (Source::Hits, hit, "total", hit / self.count + 1),
            };
            let key = (n % self.count, column.to_owned());
            delays.state.lock().expect("no thread panics").waiting.entry(key).or_default().push_back((value, planned));
            store(source, n);
        }
        let state = delays.state.lock().expect("no thread panics");
        let waited = delays
            .shown
            .wait_timeout_while(state, Duration::from_secs(60), |state| state.times_ms.len() < count as usize);
        let (state, wait) = waited.expect("no thread panics");
        assert!(!wait.timed_out(), "the pages show only {} of {count} writes", state.times_ms.len());
        Percentiles::of(state.times_ms.clone())
    }
}

impl Delays {
    /// Notes a number that the page of a shop shows.
    pub(super) fn note(&self, shop: u64, column: &str, value: u64) {
        if !matches!(column, "total" | "newest") {
            return;
        }
        let DelayState { waiting, times_ms } = &mut *self.state.lock().expect("no thread panics");
        let Some(writes) = waiting.get_mut(&(shop, column.to_owned())) else { return };
        while let Some((_, planned)) = writes.pop_front_if(|(shown_by, _)| *shown_by <= value) {
            times_ms.push(to_ms(planned.elapsed()));
            self.shown.notify_one();
        }
    }
}

/// Waits for each of so many times a second, and returns it. Work that is late counts from its planned time.
#[expect(clippy::disallowed_methods, reason = "the pause is the rate of the load")]
pub(crate) fn ticks(start: Instant, rate: u64) -> impl Iterator<Item = Instant> {
    let times = (0..).map(move |index| start + Duration::from_secs(index) / rate as u32);
    times.inspect(|planned| std::thread::sleep(planned.saturating_duration_since(Instant::now())))
}

pub(super) fn now_ms() -> i64 {
    SystemClock.now().0
}
