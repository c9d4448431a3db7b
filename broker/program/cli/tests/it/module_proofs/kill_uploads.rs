//! Repeated kill -9 during uploads of modules: an acknowledged upload is stored, another one is stored completely or
//! not at all, the active version works, and no compiler process continues.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::{Duration, Instant};

use levada_client::Client;
use levada_fixtures::stamp;
use levada_history::Dice;
use levada_soak::{quick_or_full, soak};
use rustix::process::Signal;
use serde_json::json;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::broker::Broker;
use super::report;
use crate::program::{PATIENCE, Server, pause_between_checks, seed};

/// One for each kind of moment. The quick form has the first half of them.
const KILLS: u64 = 6;
/// Much shorter than the write of a module's file.
const FOLDER_PAUSE: Duration = Duration::from_micros(250);

#[derive(Clone, Debug)]
struct Upload {
    name: String,
    stamp: u32,
    activate: bool,
}

/// The acknowledged versions of a module with the stamps in their code, and the active version.
#[derive(Clone, Debug, Default)]
struct KnownVersions {
    stamps: BTreeMap<u32, u32>,
    active: u32,
}

/// When the broker is killed.
#[derive(Clone, Copy, Debug)]
enum Moment {
    /// After this time, or after the response.
    After(Duration),
    /// After this part of the body, in percent.
    Sent(usize),
    /// At most this time after the whole request was sent.
    Unread(Duration),
    /// When a new file is in this folder of the data directory, or after the response.
    New(&'static str),
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_kill_9_an_upload_is_stored_completely_or_not_at_all() {
    let seed = seed();
    let mut dice = Dice::new(seed);
    let dir = TempDir::new().expect("a temporary directory");
    let mut broker = Broker::of(Server::on(dir.path(), &[]));
    broker.topic("stored", 1, json!({})).await;
    broker.produce("stored", "1").await.expect("it is stored");
    let mut modules = BTreeMap::new();
    let begun = Instant::now();
    broker.put("m", stamp(0)).await;
    let mut longest = begun.elapsed();
    modules.insert("m".to_owned(), KnownVersions { stamps: BTreeMap::from([(1, 0)]), active: 1 });
    let mut acknowledged = 0;
    let mut unknown = 0;
    let mut stored = 0;
    for kill in 1..=quick_or_full(KILLS / 2, KILLS) * soak() {
        let number = u32::try_from(kill).expect("small");
        let name = if dice.falls(30) { format!("new-{kill}") } else { "m".to_owned() };
        let upload = Upload { name, stamp: number, activate: dice.falls(50) };
        let moment = match kill % 6 {
            0 => Moment::Sent(dice.below(100)),
            1 => Moment::New("compiled-modules"),
            2 => Moment::New("modules"),
            3 | 4 => Moment::Unread(longest * u32::try_from(60 + dice.below(100)).expect("small") / 100),
            _ => Moment::After(longest * u32::try_from(dice.below(100)).expect("small") / 100),
        };
        let begun = Instant::now();
        let is_acknowledged = killed(&broker.server, &upload, moment).await;
        if is_acknowledged {
            longest = longest.max(begun.elapsed());
        }
        drop(broker);
        broker = Broker::of(Server::on(dir.path(), &[]));
        let context = format!("seed {seed}, kill {kill}, {moment:?}, {upload:?}");
        let is_there = check(&broker, &modules, &upload, is_acknowledged, &context).await;
        kept(
            dir.path(),
            modules.values().map(|known| known.stamps.len()).sum::<usize>() + usize::from(is_there),
            &context,
        );
        unknown += u32::from(!is_acknowledged);
        acknowledged += u32::from(is_acknowledged);
        stored += u32::from(!is_acknowledged && is_there);
        // The same upload again. It is a new version only if the first was not stored.
        let again = broker.client.put_module(&upload.name, stamp(upload.stamp).into(), upload.activate).await;
        let (put, is_new) = again.unwrap_or_else(|error| panic!("{context}: {error}"));
        assert_eq!(is_new, !is_there, "{context}");
        let known = modules.entry(upload.name.clone()).or_default();
        known.stamps.insert(put.version, upload.stamp);
        known.active = put.active_version;
    }
    report(&format!("{acknowledged} acknowledged before the kill; of {unknown} others, {stored} are stored"));
}

/// Uploads, and kills the broker. Returns whether the upload was acknowledged.
async fn killed(server: &Server, upload: &Upload, moment: Moment) -> bool {
    let wasm = stamp(upload.stamp);
    match moment {
        Moment::After(time) => {
            let client = Client::new(&server.url).expect("a valid address");
            let put = client.put_module(&upload.name, wasm.into(), upload.activate);
            let response = tokio::time::timeout(time, put).await;
            server.running.signal(Signal::KILL);
            response.is_ok_and(|response| response.expect("a valid module").1)
        }
        Moment::New(folder) => {
            let client = Client::new(&server.url).expect("a valid address");
            let name = upload.name.clone();
            let activate = upload.activate;
            let before = names(&server.dir.join(folder));
            let put = tokio::spawn(async move { client.put_module(&name, wasm.into(), activate).await });
            while !put.is_finished() && names(&server.dir.join(folder)) == before {
                #[expect(clippy::disallowed_methods, reason = "the broker does not report its files")]
                std::thread::sleep(FOLDER_PAUSE);
            }
            server.running.signal(Signal::KILL);
            // The response may have arrived before the kill.
            put.await.expect("no panic").is_ok()
        }
        Moment::Sent(hundredths) => {
            let _connection = send(server, upload, wasm.len() * hundredths / 100).await;
            server.running.signal(Signal::KILL);
            false
        }
        Moment::Unread(time) => {
            let mut connection = send(server, upload, wasm.len()).await;
            // The first byte of the response only ends the wait.
            let response = tokio::time::timeout(time, connection.read_u8()).await;
            drop(response);
            server.running.signal(Signal::KILL);
            false
        }
    }
}

/// Sends the headers of an upload, and this many bytes of its body.
async fn send(server: &Server, upload: &Upload, bytes: usize) -> TcpStream {
    let Upload { name, activate, stamp: number } = upload;
    let wasm = stamp(*number);
    let head = format!(
        "PUT /v1/modules/{name}?activate={activate} HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Type: \
         application/wasm\r\nContent-Length: {}\r\n\r\n",
        wasm.len()
    );
    let mut connection = TcpStream::connect(("127.0.0.1", server.port())).await.expect("it listens");
    connection.write_all(&[head.as_bytes(), &wasm[..bytes]].concat()).await.expect("it is sent");
    connection
}

/// Checks that all acknowledged versions are stored, and at most the last upload more. Returns whether the last upload
/// is stored.
async fn check(
    broker: &Broker,
    modules: &BTreeMap<String, KnownVersions>,
    upload: &Upload,
    acknowledged: bool,
    context: &str,
) -> bool {
    let mut is_there = false;
    let listed = broker.client.modules().await.expect("a list");
    let names: BTreeSet<_> = listed.iter().map(|module| module.name.clone()).collect();
    assert!(modules.keys().all(|name| names.contains(name)), "{context}: {names:?}");
    for module in listed {
        let known = modules.get(&module.name).cloned().unwrap_or_default();
        let mut stamps = known.stamps;
        let mut active = known.active;
        if module.name == upload.name && module.versions.len() > stamps.len() {
            is_there = true;
            let version = stamps.keys().max().map_or(1, |last| last + 1);
            stamps.insert(version, upload.stamp);
            if upload.activate || version == 1 {
                active = version;
            }
        }
        assert_eq!(module.active_version, active, "{context}");
        let versions: Vec<_> = module.versions.iter().map(|version| version.version).collect();
        assert_eq!(versions, stamps.keys().copied().collect::<Vec<_>>(), "{context}");
        for (version, number) in &stamps {
            let wasm = broker.client.module_wasm(&module.name, *version).await.expect("its bytes are there");
            assert!(wasm == stamp(*number), "{context}: the bytes of version {version} of {}", module.name);
        }
        // The active version and the newest one work.
        let newest = stamps.keys().max().expect("it has versions");
        for (filter, version) in
            [(format!("module:{}", module.name), &active), (format!("module:{}@{newest}", module.name), newest)]
        {
            let values =
                broker.filtered("stored", &filter).await.unwrap_or_else(|problem| panic!("{context}: {problem:?}"));
            assert_eq!(values, [format!("{{\"version\":{},\"value\":1}}", stamps[version])], "{context}");
        }
    }
    assert!(!acknowledged || is_there, "{context}: it was acknowledged");
    is_there
}

/// Checks the number of module files and of folders with compiled modules. There must be no other files.
fn kept(data_dir: &Path, count: usize, context: &str) {
    let blobs = names(&data_dir.join("modules"));
    assert_eq!(blobs.len(), count, "{context}: {blobs:?}");
    assert!(blobs.iter().all(|name| name.ends_with(".wasm")), "{context}: {blobs:?}");
    let made = names(&data_dir.join("compiled-modules"));
    let blobs: BTreeSet<_> = blobs.iter().map(|name| name.trim_end_matches(".wasm").to_owned()).collect();
    assert_eq!(made, blobs, "{context}: compiled modules");
}

fn names(folder: &Path) -> BTreeSet<String> {
    let entries = std::fs::read_dir(folder).expect("it is there").map(|entry| entry.expect("an entry"));
    entries.map(|entry| entry.file_name().into_string().expect("text")).collect()
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_compiler_ends_with_a_killed_broker() {
    use rustix::process::{Pid, kill_process};

    let dir = TempDir::new().expect("a temporary directory");
    let server = Server::on(dir.path(), &[]);
    let pid = server.running.pid();
    let client = Client::new(&server.url).expect("a valid address");
    let upload = tokio::spawn(async move {
        for number in 0.. {
            if client.put_module("m", stamp(number).into(), true).await.is_err() {
                return;
            }
        }
    });
    let begun = Instant::now();
    // A stopped process does not end by itself.
    let compiler = loop {
        let mut found = children(pid).into_iter().filter_map(Pid::from_raw);
        let stopped = found.find(|child| {
            is_limited(*child) && kill_process(*child, Signal::STOP).is_ok() && state(*child) == Some('T')
        });
        if let Some(stopped) = stopped {
            break stopped;
        }
        assert!(begun.elapsed() < PATIENCE && !upload.is_finished(), "a compiler comes");
    };
    server.running.signal(Signal::KILL);
    let begun = Instant::now();
    while state(compiler).is_some_and(|state| state != 'Z') {
        if begun.elapsed() > PATIENCE {
            kill_process(compiler, Signal::KILL).expect("it is there");
            panic!("the compiler outlives its server");
        }
        pause_between_checks().await;
    }
    upload.await.expect("no panic");
}

/// The child processes of a process.
#[cfg(target_os = "linux")]
fn children(pid: u32) -> Vec<i32> {
    let tasks = std::fs::read_dir(format!("/proc/{pid}/task")).expect("it runs");
    let texts = tasks
        .filter_map(Result::ok)
        .map(|task: std::fs::DirEntry| std::fs::read_to_string(task.path().join("children")).unwrap_or_default())
        .collect::<Vec<_>>()
        .join(" ");
    texts.split_whitespace().map(|pid| pid.parse().expect("a number")).collect()
}

/// Whether a compiler has set its limits. Since then it ends with its broker.
#[cfg(target_os = "linux")]
fn is_limited(pid: rustix::process::Pid) -> bool {
    let limits = std::fs::read_to_string(format!("/proc/{}/limits", pid.as_raw_nonzero())).unwrap_or_default();
    limits.lines().any(|line| line.starts_with("Max cpu time") && !line.contains("unlimited"))
}

/// The state of a process, as a letter. None if it does not exist.
#[cfg(target_os = "linux")]
fn state(pid: rustix::process::Pid) -> Option<char> {
    let stat = std::fs::read_to_string(format!("/proc/{}/stat", pid.as_raw_nonzero())).ok()?;
    stat.rsplit(") ").next()?.chars().next()
}
