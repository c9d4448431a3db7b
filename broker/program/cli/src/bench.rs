//! `levada bench`: measures a broker, as Kafka's performance tools do. Producing uses the client's producer record by
//! record, as an application does, so that --linger-ms and --batch have their real effect. Not here: the numbers and
//! how they are printed (`report.rs`).

mod report;

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::Context as _;
use bytes::Bytes;
use clap::{Args, Subcommand, ValueEnum};
use levada_api::ErrorCode;
use levada_client::{Client, Delivery, FetchQuery, NewRecord, Producer, Record};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::Connection;
use crate::output::{Printer, counted};
use crate::produce::BatchArgs;
use crate::units::{self, within};
use report::{Meter, watch};

/// The maximum number of records of one connection that wait to be counted.
const DELIVERIES_WAITING_MAX: usize = 100_000;

#[derive(Debug, Subcommand)]
pub(crate) enum BenchCommand {
    /// Measure write throughput and latency.
    Produce(BenchProduce),
    /// Measure read throughput and latency.
    Consume(BenchConsume),
}

#[derive(Debug, Args)]
#[command(after_help = "Compare single records with batches, on one connection:
  levada bench produce --topic linger --create --records 2000 --linger-ms 0
  levada bench produce --topic linger --create --records 2000 --linger-ms 20

The latency of a record includes the time that it waits in the producer. The producer is idempotent: each request has an \
idempotency key, and is retried for 30 seconds.")]
pub(crate) struct BenchProduce {
    /// The topic to write to.
    #[arg(long, short, default_value = "bench")]
    topic: String,
    /// Create the topic if it does not exist, with --partitions and --durability.
    #[arg(long)]
    create: bool,
    /// Number of partitions of the new topic.
    #[arg(long, short, default_value_t = 1, requires = "create")]
    partitions: u32,
    /// When the new topic acknowledges a write.
    #[arg(long, value_enum, default_value_t, requires = "create")]
    durability: DurabilityArg,
    /// Stop after this many records. [default: 100000, without --seconds]
    #[arg(long, short = 'n', conflicts_with = "seconds", value_parser = clap::value_parser!(u64).range(1..))]
    records: Option<u64>,
    /// Stop after this many seconds, or after a duration such as `2m`.
    #[arg(long, value_parser = within(units::seconds, 1..=u64::from(u32::MAX)))]
    seconds: Option<u64>,
    /// Size of each record's value, such as `100` or `4KiB`.
    #[arg(long, value_name = "BYTES", default_value_t = 1024, value_parser = within(units::size_bytes, 2..=268_435_456))]
    record_size: u64,
    /// Number of connections. Each connection has its own producer, with one request in flight.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    connections: u32,
    #[command(flatten)]
    batching: BatchArgs,
}

/// The topic setting `durability`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
enum DurabilityArg {
    /// After the records have been written to disk with fsync.
    #[default]
    Fsync,
    /// When the records are in the operating system's page cache.
    PageCache,
}

#[derive(Debug, Args)]
#[command(
    after_help = "Each connection reads its partitions from the first offset, repeatedly if you pass --seconds. \
                  Latency is measured per request. The byte counts include keys and values."
)]
pub(crate) struct BenchConsume {
    /// The topic to read.
    #[arg(long, short, default_value = "bench")]
    topic: String,
    /// Stop after this many records. [default: all records, without --seconds]
    #[arg(long, short = 'n', conflicts_with = "seconds", value_parser = clap::value_parser!(u64).range(1..))]
    records: Option<u64>,
    /// Stop after this many seconds, or after a duration such as `2m`.
    #[arg(long, value_parser = within(units::seconds, 1..=u64::from(u32::MAX)))]
    seconds: Option<u64>,
    /// Maximum number of records in one request.
    #[arg(long, value_name = "RECORDS", default_value_t = 1_000, value_parser = clap::value_parser!(u64).range(1..=10_000))]
    batch: u64,
    /// Number of connections. With more connections than partitions, several connections read the same partition.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    connections: u32,
}

pub(crate) async fn run(command: BenchCommand, connection: &Connection, printer: Printer) -> anyhow::Result<ExitCode> {
    match command {
        BenchCommand::Produce(command) => produce(command, connection, printer).await,
        BenchCommand::Consume(command) => consume(command, connection, printer).await,
    }
}

async fn produce(command: BenchProduce, connection: &Connection, mut printer: Printer) -> anyhow::Result<ExitCode> {
    if command.create {
        create_topic(&command, &connection.client().await?).await?;
    }
    let record = NewRecord::json(random_value(command.record_size)).context("the value is JSON")?;
    let records = command.records.or(command.seconds.is_none().then_some(100_000));
    let deadline = command.seconds.map(|seconds| Instant::now() + Duration::from_secs(seconds));
    let meter = Meter::new();
    let mut workers = JoinSet::new();
    for number in 0..command.connections {
        // Each client has its own connections.
        let producer = Producer::new(connection.client().await?, &command.topic, command.batching.options());
        let share = records.map(|records| share(records, command.connections, number));
        workers.spawn(send_records(producer, record.clone(), command.record_size, share, deadline, meter.clone()));
    }
    watch(join(workers), &meter, "sent", &mut printer).await?;
    Ok(ExitCode::SUCCESS)
}

async fn join(mut workers: JoinSet<anyhow::Result<()>>) -> anyhow::Result<()> {
    while let Some(worker) = workers.join_next().await {
        worker.context("a connection's task has panicked")??;
    }
    Ok(())
}

async fn create_topic(command: &BenchProduce, client: &Client) -> anyhow::Result<()> {
    let durability = match command.durability {
        DurabilityArg::Fsync => "fsync",
        DurabilityArg::PageCache => "page-cache",
    };
    let config = BTreeMap::from([("durability".to_owned(), durability.into())]);
    match client.create_topic(&command.topic, command.partitions, config).await {
        Err(error) if error.has_code(ErrorCode::TopicExists) => {
            let topic = client.topic(&command.topic).await?;
            let found = &topic.effective_config["durability"];
            let partitions = topic.partition_count;
            anyhow::ensure!(
                found == durability && partitions == command.partitions,
                "topic {} exists with durability {found} and {}; choose another one with --topic",
                command.topic,
                counted(partitions.into(), "partition")
            );
            Ok(())
        }
        result => result.map(drop).map_err(Into::into),
    }
}

/// Sends a record until the maximum or the deadline. It stops after the first record that is not stored.
async fn send_records(
    producer: Producer,
    record: NewRecord,
    record_bytes: u64,
    records: Option<u64>,
    deadline: Option<Instant>,
    meter: Meter,
) -> anyhow::Result<()> {
    let (sent, deliveries) = mpsc::channel(DELIVERIES_WAITING_MAX);
    let counting = tokio::spawn(count_deliveries(deliveries, record_bytes, meter.clone()));
    let mut left = records.unwrap_or(u64::MAX);
    while left > 0 && deadline.is_none_or(|deadline| Instant::now() < deadline) {
        left -= 1;
        let start = Instant::now();
        let delivery = producer.send(record.clone()).await;
        if sent.send((start, delivery)).await.is_err() {
            break;
        }
    }
    drop(sent);
    meter.add_requests(producer.close().await.requests);
    counting.await.context("the counting task has panicked")?
}

async fn count_deliveries(
    mut deliveries: mpsc::Receiver<(Instant, Delivery)>,
    record_bytes: u64,
    meter: Meter,
) -> anyhow::Result<()> {
    while let Some((start, delivery)) = deliveries.recv().await {
        match delivery.result().await {
            Ok(_) => meter.add_records(1, record_bytes, start.elapsed()),
            Err(error) => {
                meter.add_failure();
                return Err(error).context("a record was not stored");
            }
        }
    }
    Ok(())
}

/// A JSON string of this many bytes, including its quotes. Its letters are random, so that compression has little
/// effect.
fn random_value(bytes: u64) -> String {
    let mut state = 0x2545_f491_u32;
    let letters = (2..bytes).map(|_| {
        state ^= state << 13;
        state ^= state >> 17;
        state ^= state << 5;
        char::from(b'a' + u8::try_from(state % 26).expect("below 26"))
    });
    format!("\"{}\"", letters.collect::<String>())
}

/// How many of the records this connection sends.
fn share(records: u64, connections: u32, connection: u32) -> u64 {
    let connections = u64::from(connections);
    let connection = u64::from(connection);
    records / connections + u64::from(connection < records % connections)
}

async fn consume(command: BenchConsume, connection: &Connection, mut printer: Printer) -> anyhow::Result<ExitCode> {
    let topic = connection.client().await?.topic(&command.topic).await?;
    let partitions: Vec<u32> = topic.partitions.iter().map(|partition| partition.partition).collect();
    let limit = ReadLimit {
        deadline: command.seconds.map(|seconds| Instant::now() + Duration::from_secs(seconds)),
        left: Arc::new(AtomicU64::new(command.records.unwrap_or(u64::MAX))),
    };
    let meter = Meter::new();
    let mut workers = JoinSet::new();
    let connections = command.connections as usize;
    for number in 0..connections {
        let mut own: Vec<u32> = partitions.iter().copied().skip(number).step_by(connections).collect();
        if own.is_empty() {
            own.extend(partitions.get(number % partitions.len().max(1)));
        }
        let reader = Reader {
            client: connection.client().await?,
            topic: command.topic.clone(),
            batch: command.batch,
            limit: limit.clone(),
            meter: meter.clone(),
        };
        workers.spawn(async move { reader.read(&own).await });
    }
    watch(join(workers), &meter, "read", &mut printer).await?;
    Ok(ExitCode::SUCCESS)
}

/// When all connections stop reading.
#[derive(Clone, Debug)]
struct ReadLimit {
    deadline: Option<Instant>,
    left: Arc<AtomicU64>,
}

impl ReadLimit {
    fn is_reached(&self) -> bool {
        self.left.load(Ordering::Relaxed) == 0 || self.deadline.is_some_and(|deadline| Instant::now() >= deadline)
    }

    /// Counts records. Returns how many of them are below the maximum.
    fn count(&self, records: u64) -> u64 {
        let before =
            self.left.try_update(Ordering::Relaxed, Ordering::Relaxed, |left| Some(left.saturating_sub(records)));
        before.unwrap_or_else(|left| left).min(records)
    }
}

struct Reader {
    client: Client,
    topic: String,
    batch: u64,
    limit: ReadLimit,
    meter: Meter,
}

impl Reader {
    async fn read(&self, partitions: &[u32]) -> anyhow::Result<()> {
        loop {
            let mut records = 0;
            for partition in partitions {
                records += self.read_partition(*partition).await?;
            }
            // Only with --seconds are the partitions read again.
            if self.limit.deadline.is_none() || records == 0 || self.limit.is_reached() {
                return Ok(());
            }
        }
    }

    async fn read_partition(&self, partition: u32) -> anyhow::Result<u64> {
        let mut offset = "earliest".to_owned();
        let mut total = 0;
        while !self.limit.is_reached() {
            let query = FetchQuery { max_records: Some(self.batch), ..FetchQuery::from_offset(&offset) };
            let start = Instant::now();
            let fetched = self.client.fetch(&self.topic, partition, &query).await?;
            let latency = start.elapsed();
            let count = self.limit.count(fetched.records.len() as u64);
            let counted = &fetched.records[..usize::try_from(count).expect("at most the number of records")];
            self.meter.add_records(count, counted.iter().map(size_bytes).sum(), latency);
            self.meter.add_requests(1);
            total += count;
            if fetched.next_offset >= fetched.last_stable_offset {
                break;
            }
            offset = fetched.next_offset.to_string();
        }
        Ok(total)
    }
}

fn size_bytes(record: &Record) -> u64 {
    [&record.key, &record.value].into_iter().flatten().map(|bytes: &Bytes| bytes.len() as u64).sum()
}

#[cfg(test)]
mod tests {
    use super::{random_value, share};

    #[test]
    fn the_shares_of_all_connections_are_all_records() {
        assert_eq!((0..7).map(|connection| share(100, 7, connection)).sum::<u64>(), 100);
        assert_eq!((0..7).map(|connection| share(3, 7, connection)).max(), Some(1));
    }

    #[test]
    fn a_random_value_is_a_json_string_of_the_given_size() {
        for bytes in [2, 3, 1024] {
            let value = random_value(bytes);
            assert_eq!(value.len() as u64, bytes);
            assert!(serde_json::from_str::<String>(&value).is_ok());
        }
    }
}
