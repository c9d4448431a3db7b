//! The shutdown of the broker: it keeps all acknowledged records.

use std::sync::Arc;

use levada_client::{AcksWord, Client, NewRecord};
use rustix::process::Signal;
use tokio::sync::Semaphore;

use crate::program::Server;

/// Writes records one after another until the broker has ended. Returns the acknowledged ones with their positions.
async fn write_until_it_ends(url: &str, acked: Arc<Semaphore>) -> Vec<(u32, u64, String)> {
    let mut writers = tokio::task::JoinSet::new();
    for writer in 0..4_u64 {
        let client = Client::new(url).expect("a valid address");
        let acked = Arc::clone(&acked);
        writers.spawn(async move {
            let mut stored = Vec::new();
            for n in 0.. {
                let value = format!("{{\"writer\":{writer},\"n\":{n}}}");
                let record = NewRecord::json(value.clone()).expect("it is JSON");
                let Ok(response) = client.produce("t", &[record], AcksWord::All).await else { break };
                for place in response.records {
                    let levada_api::Placement::Placed(placed) = place else { continue };
                    stored.push((placed.partition, placed.offset.expect("acks=all returns it"), value.clone()));
                }
                acked.add_permits(1);
            }
            stored
        });
    }
    writers.join_all().await.into_iter().flatten().collect()
}

fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().expect("a runtime")
}

#[test]
fn sigterm_under_load_shuts_down_cleanly_and_keeps_acknowledged_records() {
    let server = Server::new(&[]);
    server.levada(&["topic", "create", "t", "--partitions", "2", "--config", "segment.bytes=16384"]).ok();
    let runtime = runtime();
    let acked = Arc::new(Semaphore::new(0));
    let url = server.url.clone();
    let stored = runtime.block_on(async {
        let counted = Arc::clone(&acked);
        let writing = tokio::spawn(async move { write_until_it_ends(&url, counted).await });
        acked.acquire_many(100).await.expect("it stays open").forget();
        server.running.signal(Signal::TERM);
        writing.await.expect("writers do not panic")
    });
    let (status, dir) = server.ended();
    assert!(status.success(), "{status}");
    let dir = dir.expect("it is its own");
    assert!(dir.path().join("clean-shutdown").exists());

    let server = Server::on(dir.path(), &[]);
    assert!(!dir.path().join("clean-shutdown").exists(), "a marker is used once");
    let client = Client::new(&server.url).expect("a valid address");
    for (partition, offset, value) in stored {
        let read = runtime.block_on(client.record_value("t", partition, offset)).expect("it was acknowledged");
        assert_eq!(read, value);
    }
}

#[test]
fn a_second_signal_stops_at_once() {
    let server = Server::new(&["--shutdown-timeout-ms", "600000"]);
    server.levada(&["topic", "create", "t"]).ok();
    // The shutdown waits for this request, whose body never ends.
    let mut request = std::net::TcpStream::connect(server.url.trim_start_matches("http://")).expect("it listens");
    let head = "POST /v1/topics/t/records HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Type: application/x-ndjson\r\nTransfer-Encoding: chunked\r\n\r\n1\r\n1\r\n";
    std::io::Write::write_all(&mut request, head.as_bytes()).expect("it is sent");
    let mut response = [0; 12];
    std::io::Read::read_exact(&mut request, &mut response).expect("it is answered at once, line by line");
    assert_eq!(&response, b"HTTP/1.1 200");
    server.running.signal(Signal::TERM);
    server.running.signal(Signal::INT);
    let (status, _dir) = server.ended();
    assert_eq!(status.code(), Some(1));
}
