//! The queue of the demo, with a worker that pretends to check each report. So the queue always has something to show:
//! locked records, and delayed retries. The worker rejects nothing, so all dead letters of the demo's topic are the
//! user's own.

use std::time::Duration;

use levada_api::{Acknowledge, ErrorCode, PutQueue, Receive};
use levada_client::{Client, ClientError, ReceivedRecord};
use levada_model::json::read_tree;
use tokio::time::{Instant, sleep_until};
use tracing::{info, warn};

use super::TOPIC;

const QUEUE: &str = "reports";
/// How long the worker keeps its records locked. It also pauses so long after an error.
const WORK_TIME: Duration = Duration::from_secs(2);
/// The report of an earthquake from this magnitude on succeeds only with its last attempt.
const STRONG_MAGNITUDE: f64 = 4.0;
const STRONG_ATTEMPTS: u32 = 3;
/// The delay of a retry. The feed has about one strong earthquake in this time.
const RETRY_DELAY_MS: u64 = 5_000;

/// Creates the queue, and works until a user deletes it.
pub(super) async fn run(client: &Client) {
    if let Err(error) = create(client).await {
        return warn!(%error, "the demo cannot create its queue");
    }
    loop {
        let Err(error) = work(client).await else { continue };
        if error.has_code(ErrorCode::QueueNotFound) {
            return;
        }
        warn!(%error, "the worker of the demo waits after an error");
        sleep_until(Instant::now() + WORK_TIME).await;
    }
}

/// A queue that exists does not change, because a user may have edited it.
async fn create(client: &Client) -> Result<(), ClientError> {
    if !client.queues().await?.iter().any(|queue| queue.name == QUEUE) {
        let config = [("retry.backoff.ms".to_owned(), RETRY_DELAY_MS.into())].into();
        client.put_queue(QUEUE, &PutQueue { topic: TOPIC.to_owned(), config, ..PutQueue::default() }).await?;
        info!(queue = QUEUE, "created the queue of the demo");
    }
    Ok(())
}

async fn work(client: &Client) -> Result<(), ClientError> {
    let receive = Receive { max_records: Some(50), wait_ms: Some(30_000), ..Receive::default() };
    let records = client.receive(QUEUE, &receive).await?.records;
    sleep_until(Instant::now() + WORK_TIME).await;
    if records.is_empty() {
        return Ok(());
    }
    let mut results = Acknowledge::default();
    for ReceivedRecord { receipt, delivery_count, record } in records {
        let report = read_tree(record.readable_value().unwrap_or_default()).unwrap_or_default();
        if report["magnitude"].as_f64() >= Some(STRONG_MAGNITUDE) && delivery_count < STRONG_ATTEMPTS {
            results.release.push(receipt);
        } else {
            results.accept.push(receipt);
        }
    }
    client.acknowledge(QUEUE, &results).await.map(drop)
}
