//! The cluster of release 358f7954 keeps its schemas, its queues with their webhook, and the state of its processors,
//! also in a backup.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use levada_access::ScramMechanism;
use levada_harness::Wait;
use serde_json::Value;

use super::{NO_MAINTENANCE, accept_early_queries, command, repeat_exchanges, store_flag, unpack, wait_for_rows};
use crate::cluster::nodes::Nodes;
use crate::program::{Server, levada};
use crate::queues::Endpoint;

const RELEASE: &str = "358f7954";
const FIXTURE: &str = "cluster-358f7954";
/// Less than the state of `visitors`.
const MEMORY: &str = "--streams-memory-bytes=4194304";
const WEBHOOK_KEY: &[u8] = b"only-for-this-old-cluster";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_cluster_opens_with_all_its_data_and_continues() {
    let mut endpoint = Endpoint::start().await;
    let mut nodes = unpack(FIXTURE);
    let flags = format!("{} {MEMORY} --webhook-allow={}", store_flag(&nodes), endpoint.address);
    nodes.flags = (1..=3).map(|node| (node, flags.clone())).collect();
    nodes.start_together(&[1, 2, 3]);
    nodes.wait_until_in_sync();
    repeat_exchanges(&nodes, RELEASE).await;

    let server = &nodes.at(2).server;
    continue_the_schemas(server);
    continue_the_queues(&nodes);
    continue_the_webhook(server, &mut endpoint).await;
    continue_the_processors(server).await;
}

/// The state file of node 1 has an earlier format.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_task_with_an_old_state_file_restores_its_whole_state() {
    let mut nodes = unpack(FIXTURE);
    let flags = format!("{} {MEMORY}", store_flag(&nodes));
    nodes.flags = (1..=3).map(|node| (node, flags.clone())).collect();
    nodes.start_together(&[1, 2, 3]);
    Wait::patient().until_ok(async || has_all_visitors(&nodes)).await;
    nodes.wait_until_in_sync();
    continue_the_processors(&nodes.at(1).server).await;
}

fn has_all_visitors(nodes: &Nodes) -> Result<(), String> {
    let printed = nodes.levada(1, "processor describe visitors --output=json");
    let processor: Value = serde_json::from_str(&printed.out).map_err(|_| printed.err.clone())?;
    if processor["tasks"][0]["state_entries"] == 3_000 { Ok(()) } else { Err(printed.out) }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_backup_restores_with_its_schemas_queues_and_state() {
    let nodes = unpack(FIXTURE);
    let store = store_flag(&nodes);
    let restored = nodes.path("restored");
    levada(&["store", "restore", &store, "--accept-loss", "--data-dir", restored.to_str().expect("text")]).ok();
    let server = Server::on(&restored, &[&store, NO_MAINTENANCE]);
    continue_the_schemas(&server);
    command(&server, "queue resume mailer").ok();
    assert_eq!(receive(&server, "mailer", 1), ["1 locked"], "it begins at its oldest unfinished record");
    for processor in ["saga", "largest", "running", "visitors"] {
        command(&server, &format!("processor resume {processor}")).ok();
    }
    continue_the_processors(&server).await;
}

fn continue_the_schemas(server: &Server) {
    server.pipe(&["produce", "donations"], r#"{"id":3,"amount":7}"#).ok();
    server.pipe(&["produce", "donations"], r#"{"id":4,"amount":"much"}"#).failed(1);
    server.pipe(&["produce", "parcels"], r#"{"id":8,"to":{"city":"Porto"}}"#).ok();
    assert_eq!(server.select("id, amount, note FROM donations"), ["1,12.50,", "2,0.05,Zürich", "3,7.00,"]);
    let parcels = command(server, "consume parcels").ok();
    assert!(
        parcels.contains(r#""to":{"city":"Funchal"}"#) && parcels.contains(r#""to":{"city":"Porto"}"#),
        "{parcels}"
    );

    // The subject is `FULL_TRANSITIVE`. The registry's own level would allow a version without `amount`.
    let only_id = r#"{"type":"record","name":"Donation","fields":[{"name":"id","type":"long"}]}"#;
    let error = server.pipe(&["schema", "register", "donations-value", "-", "--type=AVRO"], only_id).failed(1);
    assert!(error.contains("amount"), "{error}");
}

/// The delivery count and the value of each record that is ready.
fn receive(server: &Server, queue: &str, records_max: u32) -> Vec<String> {
    let printed = command(server, &format!("queue receive {queue} --max {records_max} --wait-ms 60000")).ok();
    printed.lines().map(|line| line.split_once(' ').expect("a receipt").1.to_owned()).collect()
}

/// The clock continues at the time of the fixture, so no lock and no delay has ended.
fn continue_the_queues(nodes: &Nodes) {
    let server = &nodes.at(3).server;
    assert_eq!(receive(server, "mailer", 10), ["2 retried", "1 ready"]);
    let receipt = std::fs::read_to_string(nodes.path("locked.receipt")).expect("it is in the fixture");
    // Unlike an accept, a release needs the lock.
    command(server, &format!("queue release mailer {receipt} --delay-ms 0")).ok();
    assert_eq!(receive(server, "mailer", 1), ["2 locked"]);

    // The keys `a` and `b` each wait for a delayed record.
    server.pipe(&["produce", "reminders", "--format=text", "--key-separator= "], "b behind\nc free\n").ok();
    assert_eq!(receive(server, "remind", 10), ["1 free"]);
}

/// No server has received the second record. A change of the URL keeps the steps and the secret.
async fn continue_the_webhook(server: &Server, endpoint: &mut Endpoint) {
    let set = format!("queue webhook set shipping http://{}/", endpoint.address);
    assert!(command(server, &set).failed(1).contains("the stored headers are for another server"));
    command(server, &format!("{set} --no-headers")).ok();
    let (headers, body) = endpoint.next().await;
    assert_eq!(body, r#"{"id":2}"#);
    let [id, time, signature] =
        ["webhook-id", "webhook-timestamp", "webhook-signature"].map(|name| headers[name].to_str().expect("text"));
    // Both standards use HMAC with SHA-256.
    let expected = ScramMechanism::Sha256.sign(WEBHOOK_KEY, format!("{id}.{time}.{body}").as_bytes());
    assert_eq!(signature, format!("v1,{}", BASE64_STANDARD.encode(expected)));
}

/// The sources are truncated, so only the state has their records.
async fn continue_the_processors(server: &Server) {
    server.pipe(&["produce", "bank"], r#"{"order":"D","at":"2024-03-31 09:00"}"#).ok();
    server.pipe(&["produce", "orders"], r#"{"id":"E","at":"2024-03-31 09:15"}"#).ok();
    let sales = "INSERT INTO sales VALUES (5, 'bo', 9, '2024-03-31T09:04:00Z'), (6, 'ana', 50, '2024-03-31T09:05:00Z')";
    server.pipe(&["sql"], sales).ok();
    let visits = [0, 1_500, 2_999, 3_000].map(|number| format!("{{\"visitor\":\"{number:04}{}\"}}\n", "x".repeat(996)));
    server.pipe(&["produce", "visits"], visits.concat()).ok();
    accept_early_queries(server, &["largest", "running", "visitors"]);
    for (query, expected) in [
        ("ROWKEY FROM paid ORDER BY 1", "A D"),
        ("ROWKEY FROM unpaid ORDER BY 1", "B C"),
        ("customer, id, place FROM largest ORDER BY 1, 3", "ana,3,1 ana,6,2 bo,5,1 bo,2,2"),
        ("id, so_far, earlier FROM running WHERE id > 4 ORDER BY 1", "5,17.00,8.00 6,179.50,10.00"),
        ("n, COUNT(*) FROM visitors GROUP BY n ORDER BY 1", "1,2998 2,3"),
    ] {
        wait_for_rows(server, query, expected).await;
    }
}
