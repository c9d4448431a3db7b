//! The measurements of live queries. Each has a new broker, so it also builds the indexes.

use std::time::Instant;

use super::pages::{OrderKind, Pages, record, start_broker};
use super::shops::{Shops, Source, TILES, TOP_PAGES, VISITORS, WRITES_A_SECOND, now_ms, ticks};
use super::{Size, postgres};
use crate::measuring::broker::Broker;
use crate::measuring::latency::{Percentiles, print_comparison};
use crate::measuring::samples::{Samples, measure_interleaved};
use crate::measuring::table;
use crate::viewers::queries::{fill, print};

/// A run pauses after a costly version, and the first one builds the indexes. A load begins so much later.
const SETTLING_SECONDS: usize = 5;
const POLLING: &str = "polling PostgreSQL each second";

/// How many dashboards a node keeps up to date, and whether a write then takes longer to reach its page.
pub(super) fn many_customers(size: Size) {
    let [many, few] = [10_000, 1_000].map(|count| {
        let count = size.of(count);
        Shops { count, hits: 100 * count, orders: 20 * count, products: size.of(20_000) }
    });
    let [(memory_kib, (cores, delays)), (_, (_, of_few))] = [many, few].map(|shops| {
        let (broker, _dir) = start_broker(shops, OrderKind::Table);
        let watched = watch_dashboards(&broker, shops, size);
        (broker.server.memory_kib("VmHWM:"), watched)
    });
    let (their_cores, their_delays) = postgres::measure(many, size.seconds);
    let what = format!("{} customers with five live tiles, {WRITES_A_SECOND} records/s", many.count);
    table::figure(&format!("{what}: most memory"), &format!("{} MiB", memory_kib >> 10));
    let theirs = format!("{POLLING} {their_cores:.2} cores");
    table::row(
        &format!("{what}: CPU time"),
        &format!("{cores:.2} cores"),
        &theirs,
        Samples::single(cores / their_cores),
    );
    let what = format!("{what}: from a write to the page");
    let delays = [delays];
    print_comparison(&what, &delays, &format!("{} customers", few.count), &[of_few]);
    print_comparison(&what, &delays, POLLING, &[their_delays]);
}

/// Serves the same dashboards from both servers, with each kind of join.
pub(super) fn beside_polling(size: Size) {
    let count = size.of(1_000);
    let shops = Shops { count, hits: 1_000 * count, orders: 100 * count, products: size.of(20_000) };
    let mut polled = Vec::new();
    let mut live = [(OrderKind::Table, "table", Vec::new()), (OrderKind::Stream, "stream", Vec::new())];
    for _ in 0..size.rounds {
        polled.push(postgres::measure(shops, size.seconds));
        for (orders, _, rounds) in &mut live {
            let (broker, _dir) = start_broker(shops, *orders);
            rounds.push(watch_dashboards(&broker, shops, size));
        }
    }
    let (their_cores, their_delays) = split(polled);
    for (_, kind, rounds) in live {
        let (cores, delays) = split(rounds);
        let what =
            format!("{count} dashboards over {} hits, orders in a {kind}, {WRITES_A_SECOND} records/s", shops.hits);
        let theirs = format!("{POLLING} {their_cores:.2} cores");
        table::row(&format!("{what}: CPU time"), &format!("{cores:.2} cores"), &theirs, cores.ratio_to(&their_cores));
        print_comparison(&format!("{what}: from a write to the page"), &delays, POLLING, &their_delays);
    }
}

/// Whether one scan serves all customers.
pub(super) fn opening(size: Size) {
    let shops = Shops { count: size.of(1_000), hits: size.of(1_000_000), ..Shops::default() };
    let [cpu_ms] = measure_interleaved(&[shops.count, 1], size.rounds, |pages| {
        let (broker, _dir) = start_broker(shops, OrderKind::Table);
        let before = broker.server.cpu_seconds();
        let _pages = Pages::open_live(&broker, *pages, &[VISITORS]);
        [(broker.server.cpu_seconds() - before) * 1e3]
    });
    let what = format!("{} customers open their last 15 minutes of {} hits: CPU time", shops.count, shops.hits);
    print(&what, &cpu_ms[0], "one customer", &cpu_ms[1]);
}

/// The last minute is full from the start, so as many records leave it as enter. Both queries send their rows ten times
/// a second.
pub(super) fn sliding_count(size: Size) {
    const REQUESTS_A_SECOND: u64 = 100;
    let rate = size.of(10_000);
    let batch = rate / REQUESTS_A_SECOND;
    let shops = Shops { count: 1, ..Shops::default() };
    let queries = [
        "LIVE SELECT page, COUNT(*) AS n FROM hits WHERE ts > NOW() - INTERVAL '1' MINUTE GROUP BY page",
        "SELECT page, COUNT(*) AS n FROM hits GROUP BY page EMIT CHANGES",
    ];
    let [cpu_ms, versions] = measure_interleaved(&queries, size.rounds, |sql| {
        let (broker, _dir) = start_broker(shops, OrderKind::Table);
        let start_ms = now_ms() - 60_000;
        fill(&broker, "hits", 60 * rate, |n| record(shops, Source::Hits, n, start_ms + (n * 1_000 / rate) as i64));
        let pages = Pages::open(&broker, 1, &[(*sql).to_owned()], Some(100));
        // The first version reads the whole minute, and the pause after it would save CPU time.
        write_hits(&broker, &pages, shops, [REQUESTS_A_SECOND, batch], Size { seconds: 20, ..size });
        write_hits(&broker, &pages, shops, [REQUESTS_A_SECOND, batch], size).map(|figure| figure / size.seconds as f64)
    });
    let what = format!("a live count by page of the last minute, {rate} records/s");
    let baseline = "EMIT CHANGES without the condition";
    print(&format!("{what}: CPU time of a second, with the writes"), &cpu_ms[0], baseline, &cpu_ms[1]);
    // A run that is too slow saves CPU time with fewer versions.
    table::figure(&format!("{what}: versions a second, of at most 10"), &format!("{:.1}", versions[0]));
}

/// Whether the records outside of a range cost anything.
pub(super) fn long_history(size: Size) {
    let count = size.of(1_000);
    // These hits are those of the last 15 minutes.
    let recent = 36 * count;
    let [cpu_us] = measure_interleaved(&[11 * recent, recent], size.rounds, |hits| {
        let shops = Shops { count, hits: *hits, ..Shops::default() };
        let (broker, _dir) = start_broker(shops, OrderKind::Table);
        let pages = Pages::open_live(&broker, count, &[TOP_PAGES]);
        settle();
        let [cpu_ms, versions] = write_hits(&broker, &pages, shops, [WRITES_A_SECOND, 1], size);
        [cpu_ms * 1e3 / versions]
    });
    let what = "top pages of 15 minutes, with ten times as many older hits: CPU time for a version, with the writes";
    let theirs = format!("without older hits {:.0} µs", cpu_us[1]);
    table::row(what, &format!("{:.0} µs", cpu_us[0]), &theirs, cpu_us[0].ratio_to(&cpu_us[1]));
}

/// The cores that the broker uses while all pages are open, and the delays of the writes.
fn watch_dashboards(broker: &Broker, shops: Shops, size: Size) -> (f64, Percentiles) {
    let pages = Pages::open_live(broker, shops.count, &TILES);
    settle();
    let before = broker.server.cpu_seconds();
    let began = Instant::now();
    let delays = shops.write(size.seconds, &pages.seen.delays, &mut |source, n| {
        fill(broker, source.name(), 1, |_| record(shops, source, n, now_ms()));
    });
    ((broker.server.cpu_seconds() - before) / began.elapsed().as_secs_f64(), delays)
}

/// Sends `rate` requests a second with `batch` hits each. Returns the broker's CPU time in milliseconds, and the pages'
/// new versions.
fn write_hits(broker: &Broker, pages: &Pages, shops: Shops, [rate, batch]: [u64; 2], size: Size) -> [f64; 2] {
    pages.seen.take_versions();
    let before = broker.server.cpu_seconds();
    for (request, _) in (0..size.seconds * rate).zip(ticks(Instant::now(), rate)) {
        fill(broker, "hits", batch, |n| record(shops, Source::Hits, shops.hits + request * batch + n, now_ms()));
    }
    [(broker.server.cpu_seconds() - before) * 1e3, pages.seen.take_versions() as f64]
}

fn settle() {
    ticks(Instant::now(), 1).nth(SETTLING_SECONDS);
}

fn split(rounds: Vec<(f64, Percentiles)>) -> (Samples, Vec<Percentiles>) {
    (Samples::of(&rounds, |(cores, _)| *cores), rounds.into_iter().map(|(_, delays)| delays).collect())
}
