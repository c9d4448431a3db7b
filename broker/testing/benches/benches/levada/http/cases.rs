//! The measurements. Each runs Levada and its baseline alternately, and prints one row.

use std::ops::Range;
use std::path::Path;
use std::time::{Duration, Instant};

use tokio::net::TcpStream;

use super::{bare, disk, sockets};
use crate::measuring::load::{self, Measurement, request};
use crate::measuring::process::Server;
use crate::measuring::samples::Samples;
use crate::measuring::table;

pub(crate) const JSON: (&str, &str) = ("Content-Type", "application/json");
pub(crate) const BATCH: (&str, &str) = ("Content-Type", "application/vnd.levada.record-batch");
/// Bytes of one record's value.
const VALUE_BYTES: usize = 1024;

pub(crate) struct Setting<'a> {
    /// An empty directory on the disk under test.
    pub(crate) dir: &'a Path,
    /// How long each load runs.
    pub(crate) duration: Duration,
    /// The number of rounds. Each round runs both sides, and the median counts.
    pub(crate) rounds: usize,
}

impl Setting<'_> {
    pub(crate) fn fresh(&self, name: &str) -> std::path::PathBuf {
        let dir = self.dir.join(name);
        if dir.exists() {
            std::fs::remove_dir_all(&dir).expect("the folder is ours");
        }
        std::fs::create_dir_all(&dir).expect("the disk takes it");
        dir
    }
}

/// A request's body with this number of records.
pub(crate) fn records_json(count: usize) -> Vec<u8> {
    let filler = "x".repeat(VALUE_BYTES - 40);
    let records: Vec<_> = (0..count)
        .map(|i: usize| format!(r#"{{"key":"user-{i:05}","value":{{"n":1{i:07},"text":"{filler}"}}}}"#))
        .collect();
    format!(r#"{{"records":[{}]}}"#, records.join(",")).into_bytes()
}

/// A batch of `count` records of 1 KiB, as it goes over the wire.
pub(crate) fn batch(count: usize) -> Vec<u8> {
    let mut builder = levada_log::BatchBuilder::new(levada_log::NewBatch::default(), 0);
    let value = bytes::Bytes::from(vec![b'x'; VALUE_BYTES]);
    for _ in 0..count {
        let record = levada_model::Record { key: None, value: Some(value.clone()), headers: Vec::new() };
        builder.push(levada_model::Timestamp(1_700_000_000_000), &record);
    }
    let built = builder.finish().expect("nothing is compressed");
    built.stamp(levada_model::Offset(0), levada_model::LeaderEpoch(0)).bytes().to_vec()
}

pub(crate) fn create(server: &Server, topic: &str, partitions: u32, durability: &str) {
    let body = format!(
        r#"{{"name":"{topic}","partitions":{partitions},"config":{{"durability":"{durability}","retention.bytes":2147483648}}}}"#
    );
    once(server, &request("POST", "/v1/topics", &[JSON], body.as_bytes()));
}

/// Sends one request outside of any load; the body's size.
fn once(server: &Server, bytes: &[u8]) -> usize {
    exchange(server, bytes).1.len()
}

/// Sends one request outside of any load; the body, which is small.
pub(crate) fn ask(server: &Server, bytes: &[u8]) -> Vec<u8> {
    let (buffer, body) = exchange(server, bytes);
    buffer[body].to_vec()
}

fn exchange(server: &Server, bytes: &[u8]) -> (Vec<u8>, Range<usize>) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(async {
        let mut stream = TcpStream::connect(("127.0.0.1", server.port)).await.expect("it listens");
        tokio::io::AsyncWriteExt::write_all(&mut stream, bytes).await.expect("it reads");
        let mut buffer = vec![0; 1 << 20];
        let body = load::answer(&mut stream, &mut buffer).await.expect("it answers with 2xx");
        (buffer, body)
    })
}

/// Runs two loads alternately. Returns `figure` of each side, their ratio, and the processor time of each side.
pub(crate) fn compare_interleaved(
    setting: &Setting<'_>,
    mut ours: impl FnMut() -> Measurement,
    mut theirs: impl FnMut() -> Measurement,
    figure: impl Fn(&Measurement) -> f64,
) -> (Samples, Samples, Samples, [Samples; 2]) {
    compare(&(0..setting.rounds).map(|_| [ours(), theirs()]).collect::<Vec<_>>(), figure)
}

/// What [`compare_interleaved`] returns for these rounds.
pub(crate) fn compare(
    rounds: &[[Measurement; 2]],
    figure: impl Fn(&Measurement) -> f64,
) -> (Samples, Samples, Samples, [Samples; 2]) {
    let [ours, theirs] = [0, 1].map(|side| Samples::of(rounds, |round| figure(&round[side])));
    let ratio = ours.ratio_to(&theirs);
    (ours, theirs, ratio, [0, 1].map(|side| Samples::of(rounds, |round| round[side].server_cpu_us)))
}

/// One JSON record a request into `page-cache`, and its latency one by one.
pub(crate) fn json_one(setting: &Setting<'_>) {
    let levada = Server::levada(&setting.fresh("levada"));
    let bare = bare::start(&setting.fresh("bare"));
    create(&levada, "t", 1, "page-cache");
    let body = records_json(1);
    let ours = [request("POST", "/v1/topics/t/records", &[JSON], &body)];
    let theirs = [request("POST", "/json", &[JSON], &body)];
    for connections in [16, 64] {
        let (a, b, ratio, cpu) = compare_interleaved(
            setting,
            || load::run(&levada, &ours, connections, setting.duration),
            || load::run(&bare, &theirs, connections, setting.duration),
            Measurement::rate,
        );
        table::row(
            &format!("one 1 KiB JSON record a request, page-cache, {connections} connections"),
            &format!("{a:.0} requests/s, {:.1} µs CPU", cpu[0]),
            &format!("bare server {b:.0} requests/s, {:.1} µs CPU", cpu[1]),
            ratio,
        );
    }
    let (a, b, ratio, _) = compare_interleaved(
        setting,
        || load::run(&levada, &ours, 1, setting.duration),
        || load::run(&bare, &theirs, 1, setting.duration),
        |measured| measured.percentile_us(50.0),
    );
    table::row(
        "one 1 KiB JSON record a request, page-cache, one connection: p50",
        &format!("{a:.0} µs"),
        &format!("bare server {b:.0} µs"),
        ratio,
    );
    let stored = [request("POST", "/stored-json", &[JSON], &body)];
    let (a, b, ratio, cpu) = compare_interleaved(
        setting,
        || load::run(&bare, &stored, 16, setting.duration),
        || load::run(&bare, &theirs, 16, setting.duration),
        Measurement::rate,
    );
    table::row(
        "in the place of Levada, a bare server that also appends each body to a file, 16 connections",
        &format!("{a:.0} requests/s, {:.1} µs CPU", cpu[0]),
        &format!("bare server {b:.0} requests/s, {:.1} µs CPU", cpu[1]),
        ratio,
    );
}

/// A hundred JSON records a request: `page-cache` against two bare servers, and `fsync` against `page-cache` and plain
/// writes with syncs. Each round runs all loads.
pub(crate) fn json_hundred(setting: &Setting<'_>) {
    let levada = Server::levada(&setting.fresh("levada"));
    let bare = bare::start(&setting.fresh("bare"));
    create(&levada, "cache", 4, "page-cache");
    create(&levada, "sync", 4, "fsync");
    let body = records_json(100);
    let run = |server: &Server, path: &str| {
        let measured = load::run(server, &[request("POST", path, &[JSON], &body)], 16, setting.duration);
        measured.rate() * body.len() as f64 / 1e6
    };
    let rounds: Vec<_> = (0..setting.rounds)
        .map(|_| {
            let sync = run(&levada, "/v1/topics/sync/records");
            let plain = disk::plain_writes(setting.dir, body.len(), setting.duration) / 1e6;
            let parsed = run(&bare, "/json");
            let stored = run(&bare, "/stored-json");
            // The disk is still busy with the bytes of the bare server.
            let cache = run(&levada, "/v1/topics/cache/records");
            // A load with syncs would wait for all those bytes.
            rustix::fs::sync();
            [sync, plain, parsed, stored, cache]
        })
        .collect();
    let [sync, plain, parsed, stored, cache] = [0, 1, 2, 3, 4].map(|side| Samples::of(&rounds, |round| round[side]));
    for (durability, ours, baseline, theirs) in [
        ("page-cache", &cache, "bare server", &parsed),
        ("page-cache", &cache, "bare server that also appends each body to a file", &stored),
        ("fsync", &sync, "plain writes with fdatasync", &plain),
        ("fsync", &sync, "page-cache", &cache),
    ] {
        table::row(
            &format!("100 JSON records of 1 KiB a request, {durability}, 16 connections"),
            &format!("{ours:.0} MB/s ({})", ours.spread(0)),
            &format!("{baseline} {theirs:.0} MB/s"),
            ours.ratio_to(theirs),
        );
    }
}

/// Record batches in, and out of a warm page cache.
pub(crate) fn batches(setting: &Setting<'_>) {
    let bare_dir = setting.fresh("bare");
    let body = batch(100);
    let levada = Server::levada(&setting.fresh("levada"));
    create(&levada, "in", 1, "page-cache");
    create(&levada, "out", 1, "page-cache");
    let to = |topic: &str| request("POST", &format!("/v1/topics/{topic}/records?partition=0"), &[BATCH], &body);
    for _ in 0..400 {
        once(&levada, &to("out"));
    }
    let accept = ("Accept", "application/vnd.levada.record-batch");
    let mebibytes = 4;
    let path =
        format!("/v1/topics/out/partitions/0/records?offset=earliest&max_records=10000&max_bytes={}", mebibytes << 20);
    let out = [request("GET", &path, &[accept], b"")];
    let size = once(&levada, &out[0]);
    disk::fill(&bare_dir.join("out"), size);
    let bare = bare::start(&bare_dir);
    for connections in [1, 16] {
        let (a, b, ratio, cpu) = compare_interleaved(
            setting,
            || load::run(&levada, &[to("in")], connections, setting.duration),
            || load::run(&bare, &[request("POST", "/batches", &[BATCH], &body)], connections, setting.duration),
            |measured| measured.rate() * body.len() as f64 / 1e6,
        );
        table::row(
            &format!("record batches in (100 records of 1 KiB), page-cache, {connections} connections"),
            &format!("{a:.0} MB/s, {:.0} µs CPU", cpu[0]),
            &format!("bare server that checks the CRC and writes {b:.0} MB/s, {:.0} µs CPU", cpu[1]),
            ratio,
        );
    }
    for connections in [1, 16] {
        let (a, b, ratio, cpu) = compare_interleaved(
            setting,
            || load::run(&levada, &out, connections, setting.duration),
            || load::run(&bare, &[request("GET", "/out", &[], b"")], connections, setting.duration),
            |measured| measured.rate() * size as f64 / 1e6,
        );
        table::row(
            &format!("record batches out of the page cache, {mebibytes} MiB a request, {connections} connections"),
            &format!("{a:.0} MB/s, {:.0} µs CPU", cpu[0]),
            &format!("bare server that serves a file {b:.0} MB/s, {:.0} µs CPU", cpu[1]),
            ratio,
        );
    }
}

/// `fsync`, one record a request: against the disk's own fdatasync, and over 200 partitions.
pub(crate) fn fsync_one(setting: &Setting<'_>) {
    let levada = Server::levada(&setting.fresh("levada"));
    let bare = bare::start(&setting.fresh("bare"));
    create(&levada, "sync", 1, "fsync");
    create(&levada, "cache", 1, "page-cache");
    create(&levada, "many", 200, "fsync");
    let body = records_json(1);
    let to = |topic: &str| [request("POST", &format!("/v1/topics/{topic}/records"), &[JSON], &body)];
    let run = |topic: &str, connections| load::run(&levada, &to(topic), connections, setting.duration);
    let rounds: Vec<_> = (0..setting.rounds)
        .map(|_| {
            let floor = load::run(&bare, &[request("POST", "/json", &[JSON], &body)], 1, setting.duration);
            let sync_us = disk::sync_of_zeros_us(setting.dir, 1100, 1000);
            (sync_us, [floor, run("sync", 1), run("sync", 4), run("sync", 64), run("cache", 64)])
        })
        .collect();
    let sync_us = Samples::of(&rounds, |(sync_us, _)| *sync_us);
    let [floor, p50] = [0, 1].map(|side| Samples::of(&rounds, |(_, loads)| loads[side].percentile_us(50.0)));
    let above = Samples::of(&rounds, |(_, [floor, one, ..])| one.percentile_us(50.0) - floor.percentile_us(50.0));
    let [one, four, many, cache] = [1, 2, 3, 4].map(|side| Samples::of(&rounds, |(_, loads)| loads[side].rate()));
    table::row(
        "fsync, one record a request, one connection: p50 less the request's floor",
        &format!("{above:.0} µs (p50 {p50:.0} µs, floor {floor:.0} µs)"),
        &format!("fdatasync of zero-filled bytes {sync_us:.0} µs"),
        above.ratio_to(&sync_us),
    );
    table::row(
        "fsync, one record a request, 4 connections",
        &format!("{four:.0} requests/s"),
        &format!("one connection {one:.0} requests/s"),
        four.ratio_to(&one),
    );
    let us = format!("{many:.0} requests/s");
    let disk_bound = sync_us.map(|us| 1e6 / us);
    let against = format!("one fdatasync a record {disk_bound:.0}/s");
    let what = "fsync, one record a request, 64 connections";
    table::row(what, &us, &against, many.ratio_to(&disk_bound));
    table::row(what, &us, &format!("page-cache {cache:.0} requests/s"), many.ratio_to(&cache));
    let targeted: Vec<_> = (0..200)
        .map(|partition| {
            let pinned = body.strip_suffix(b"}]}").expect("our own body");
            let pinned = [pinned, format!(r#","partition":{partition}}}]}}"#).as_bytes()].concat();
            request("POST", "/v1/topics/many/records", &[JSON], &pinned)
        })
        .collect();
    for connections in [64, 200] {
        let rounds: Vec<_> = (0..setting.rounds)
            .map(|_| [load::run(&levada, &targeted, connections, setting.duration), run("sync", connections)])
            .collect();
        let (spread, together, ratio, _) = compare(&rounds, Measurement::rate);
        let [p50, p99] = [50.0, 99.0].map(|percent| Samples::of(&rounds, |[spread, _]| spread.percentile_us(percent)));
        table::row(
            &format!("fsync, one record a request, {connections} connections over as many partitions"),
            &format!("{spread:.0} requests/s, p50 {p50:.0} µs, p99 {p99:.0} µs"),
            &format!("one partition {together:.0} requests/s"),
            ratio,
        );
    }
}

/// Memory, start, recovery.
pub(crate) fn footprint(setting: &Setting<'_>) {
    let dir = setting.fresh("levada");
    let levada = Server::levada(&dir);
    table::figure("idle, empty: resident memory", &format!("{:.1} MiB", levada.resident_kib() as f64 / 1024.0));
    create(&levada, "thousand", 1000, "fsync");
    levada.stop();
    let mut starts: Vec<_> = (0..setting.rounds.max(5))
        .map(|_| {
            let levada = Server::levada(&dir);
            let seen = (levada.ready_seconds * 1e3, levada.resident_kib() as f64 / 1024.0);
            levada.stop();
            seen
        })
        .collect();
    starts.sort_by(|a, b| a.0.total_cmp(&b.0));
    let (ready_ms, resident) = starts[starts.len() / 2];
    table::figure("start to readyz with 1,000 partitions, clean", &format!("{ready_ms:.0} ms"));
    table::figure("idle with 1,000 partitions: resident memory", &format!("{resident:.1} MiB"));
    for mebibytes in [64, 1024] {
        let dir = setting.fresh("recovery");
        let levada = Server::levada(&dir);
        create(&levada, "t", 1, "fsync");
        let body = batch(1000);
        let bytes = request("POST", "/v1/topics/t/records?partition=0", &[BATCH], &body);
        for _ in 0..(mebibytes << 20) / body.len() {
            once(&levada, &bytes);
        }
        levada.kill();
        let levada = Server::levada(&dir);
        let what = format!("start to readyz after kill -9 with {mebibytes} MiB in one partition");
        table::figure(&what, &format!("{:.0} ms", levada.ready_seconds * 1e3));
        levada.stop();
    }
}

/// The cost of stalled and idle readers.
pub(crate) fn readers(setting: &Setting<'_>) {
    let levada = Server::levada(&setting.fresh("levada"));
    create(&levada, "t", 4, "page-cache");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let accept = ("Accept", "text/event-stream");
    let follow = |from: &str| request("GET", &format!("/v1/topics/t/records?from={from}"), &[accept], b"");
    let open = |bytes: Vec<u8>, count: usize| {
        runtime.block_on(async {
            let mut streams = Vec::new();
            for _ in 0..count {
                let mut stream = TcpStream::connect(("127.0.0.1", levada.port)).await.expect("it listens");
                tokio::io::AsyncWriteExt::write_all(&mut stream, &bytes).await.expect("it reads");
                let mut head = [0; 64];
                tokio::io::AsyncReadExt::read(&mut stream, &mut head).await.expect("it answers");
                assert!(head.starts_with(b"HTTP/1.1 200"), "{}", String::from_utf8_lossy(&head));
                streams.push(stream);
            }
            streams
        })
    };
    let before = levada.resident_kib();
    let idle = open(follow("latest"), 1000);
    let grown = levada.resident_kib().saturating_sub(before);
    table::figure("1,000 idle SSE readers: resident memory each", &format!("{:.1} KiB", grown as f64 / 1000.0));
    drop(idle);
    let body = records_json(100);
    for _ in 0..2000 {
        once(&levada, &request("POST", "/v1/topics/t/records", &[JSON], &body));
    }
    let before = levada.resident_kib();
    let stalled = open(follow("earliest"), 20);
    let until = Instant::now() + setting.duration;
    let mut most = 0;
    while Instant::now() < until {
        most = most.max(levada.resident_kib().saturating_sub(before));
        std::thread::yield_now();
    }
    table::figure(
        "20 SSE readers that stopped reading with 200 MB before them: resident memory each, at most",
        &format!("{:.0} KiB", most as f64 / 20.0),
    );
    drop(stalled);
}

/// Records out through WebSockets, as fast as they are read, against a bare server that sends the same messages.
pub(crate) fn ws_push(setting: &Setting<'_>) {
    let levada = Server::levada(&setting.fresh("levada"));
    let bare = bare::start(&setting.fresh("bare"));
    create(&levada, "t", 1, "page-cache");
    let body = records_json(100);
    for _ in 0..6_000 {
        once(&levada, &request("POST", "/v1/topics/t/records", &[JSON], &body));
    }
    let message = [sockets::one_message(&levada, "t")];
    let begin = sockets::begin("t", "earliest");
    for subscribers in [1, 10, 100] {
        let rounds: Vec<_> = (0..setting.rounds)
            .map(|_| {
                let ours = sockets::push(&levada, "/v1/ws", &begin, subscribers, setting.duration);
                [ours, sockets::push(&bare, "/ws", &message, subscribers, setting.duration)]
            })
            .collect();
        let rates = [0, 1].map(|side| Samples::of(&rounds, |round| round[side].megabytes_a_second));
        let cpu = [0, 1].map(|side| Samples::of(&rounds, |round| round[side].server_cpu_us));
        table::row(
            &format!("WebSocket push of 1 KiB records, {subscribers} subscribers"),
            &format!("{:.0} MB/s, {:.0} µs CPU a MB", rates[0], cpu[0]),
            &format!("bare server that sends from memory {:.0} MB/s, {:.0} µs CPU a MB", rates[1], cpu[1]),
            rates[0].ratio_to(&rates[1]),
        );
    }
}

/// Measures the time from a produce through one WebSocket to the push through others, at 1,000 records a second.
pub(crate) fn ws_latency(setting: &Setting<'_>) {
    let levada = Server::levada(&setting.fresh("levada"));
    for durability in ["page-cache", "fsync"] {
        create(&levada, durability, 1, durability);
        for subscribers in [1, 10] {
            let all = sockets::latencies_us(&levada, durability, subscribers, setting.duration);
            let at = |percent: usize| all[(all.len() - 1) * percent / 100];
            table::figure(
                &format!("produce to push at 1,000 records/s, {durability}, {subscribers} subscribers"),
                &format!("p50 {:.0} µs, p99 {:.0} µs ({} records)", at(50), at(99), all.len()),
            );
        }
    }
}

/// The cost of idle WebSockets: as many as the limit of open files allows, at most 10,000.
pub(crate) fn ws_idle(setting: &Setting<'_>) {
    /// Other files that each side needs.
    const SPARE: u64 = 100;
    let files = rustix::process::getrlimit(rustix::process::Resource::Nofile).maximum.unwrap_or(u64::MAX);
    // The server gives half of its files to connections.
    let count = usize::try_from((files / 2).min(10_000) - SPARE).expect("a small number");
    raise_file_limit();
    for (topic, what) in [(None, "idle WebSockets"), (Some("t"), "idle WebSockets with a subscription each")] {
        let levada = Server::levada(&setting.fresh("levada"));
        create(&levada, "t", 1, "page-cache");
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        let before = levada.resident_kib();
        let open = sockets::idle(&runtime, &levada, count, topic);
        let grown = levada.resident_kib().saturating_sub(before) as f64;
        table::figure(
            &format!("{count} {what}: resident memory each"),
            &format!(
                "{:.1} KiB; 10,000 would be {:.0} MiB",
                grown / count as f64,
                grown / count as f64 * 10_000.0 / 1024.0
            ),
        );
        drop(open);
    }
}

fn raise_file_limit() {
    let mut limit = rustix::process::getrlimit(rustix::process::Resource::Nofile);
    limit.current = limit.maximum;
    rustix::process::setrlimit(rustix::process::Resource::Nofile, limit).expect("up to the maximum is allowed");
}
