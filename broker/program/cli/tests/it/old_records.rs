//! How much of its files the broker reads for records that it has neither written nor checked lately.

use std::fs::{self, OpenOptions};
use std::os::unix::fs::FileExt as _;

use levada_client::NewRecord;
use serde_json::Value;
use tempfile::TempDir;

use crate::program::{Server, http_client};

const LARGE_BYTES: usize = 100_000;
/// An index step, and room for headers.
const SLACK_BYTES: usize = (64 + 8) << 10;

/// A restarted broker whose topic `t` has one batch for each record, with values of these sizes. The segment is open.
fn restarted(sizes: &[usize]) -> (Server, TempDir) {
    // Some temporary folders cannot read without waiting.
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a directory");
    let server = Server::on(dir.path(), &[]);
    server.levada(&["topic", "create", "t", "--partitions", "1"]).ok();
    for size in sizes {
        server.store("t", &[NewRecord::text("x".repeat(*size))]);
    }
    assert!(server.terminate().0.success());
    let server = Server::on(dir.path(), &[]);
    get(&server, "topics/t/partitions/0/records/0");
    (server, dir)
}

fn get(server: &Server, path: &str) -> Value {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let body = runtime.block_on(async {
        let response = http_client().get(format!("{}/v1/{path}", server.url)).send().await.expect("a response");
        response.error_for_status().expect("a success").bytes().await.expect("a body")
    });
    serde_json::from_slice(&body).expect("it is JSON")
}

/// The bytes that the broker reads from files during the work.
fn bytes_read(server: &Server, work: impl FnOnce()) -> usize {
    let before = total_bytes_read(server);
    work();
    total_bytes_read(server) - before
}

fn total_bytes_read(server: &Server) -> usize {
    let counts = fs::read_to_string(format!("/proc/{}/io", server.running.pid())).expect("it runs");
    counts.lines().find_map(|line| line.strip_prefix("rchar: ")?.parse().ok()).expect("a count")
}

#[test]
fn one_record_costs_its_batch_and_an_index_step() {
    let sizes: Vec<_> = (0..50).map(|offset| if offset % 25 < 17 { 5_000 } else { LARGE_BYTES }).collect();
    let (server, _dir) = restarted(&sizes);
    for (offset, size) in sizes.iter().enumerate() {
        for query in [format!("/{offset}"), format!("?offset={offset}&max_records=1")] {
            let path = format!("topics/t/partitions/0/records{query}");
            // The least of several tries leaves out the reads of other work.
            let tries = (0..3).map(|_| bytes_read(&server, || drop(get(&server, &path))));
            let bytes = tries.min().expect("there are tries");
            assert!((*size..size + SLACK_BYTES).contains(&bytes), "{path} has read {bytes} bytes for {size}");
        }
    }
}

#[test]
fn a_queue_reads_only_the_batches_that_it_delivers_and_never_delivers_damage() {
    let (server, dir) = restarted(&[LARGE_BYTES; 20]);
    let id = get(&server, "topics/t")["id"].as_str().expect("an id").to_owned();
    let segment = dir.path().join("log").join(id).join("0").join(format!("{:020}.log", 0));
    let file = OpenOptions::new().write(true).open(segment).expect("it exists");
    file.write_all_at(b"y", LARGE_BYTES as u64 * 3 / 2).expect("the second record is damaged");
    server.levada(&["queue", "create", "q", "--topic", "t"]).ok();

    for offset in [0, 2] {
        let mut printed = String::new();
        let bytes = bytes_read(&server, || printed = server.levada(&["queue", "receive", "q"]).ok());
        assert!(printed.starts_with(&format!("0-{offset}-1-")) && !printed.contains('y'), "{printed:.80}");
        assert!(bytes < 10 * LARGE_BYTES, "offset {offset} has cost {bytes} bytes");
    }
    assert_eq!(get(&server, "queues/q")["lost"], 1);
}
