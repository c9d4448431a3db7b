//! Latencies with SQL, at a fixed rate of single records. Each measurement has a thousandth of the setting's records.

use std::time::{Duration, Instant};

use levada_api::{SqlLine, SqlRequest};
use levada_client::Client;
use serde_json::Value;

use super::cases::{self, Setting};
use super::sql;
use crate::measuring::latency::{Percentiles, connect, print_comparison, produce, to_ms};
use crate::measuring::samples::Samples;
use crate::measuring::table;

const PERIOD: Duration = Duration::from_millis(4);
/// After this time without records, a task commits the next one at once.
const SILENCE: Duration = Duration::from_millis(150);
const HEAVY_QUERY: &str =
    "SELECT shop, COUNT(*) AS n, COUNT(DISTINCT customer) AS customers FROM orders GROUP BY shop ORDER BY n";

/// Measures the time from the start of a produce until a push query has delivered its row. The ratio is that of p50.
pub(crate) fn push(setting: &Setting<'_>) {
    let broker = cases::start(setting.dir);
    let (runtime, client) = connect(&broker);
    let count = setting.records / 1000;
    sql::run(&broker, "CREATE STREAM direct (n BIGINT)");
    let latency = runtime.block_on(push_latency(&client, "direct", "direct", count, PERIOD));
    table::figure("SQL: from a produce to its pushed row, 250 records/s", &latency.to_string());
    let [steady, single] =
        [("steady", count, PERIOD), ("single", count.div_ceil(25), SILENCE)].map(|(topic, count, period)| {
            let counts = format!("{topic}_counts");
            sql::run(&broker, &format!("CREATE STREAM {topic} (n BIGINT)"));
            sql::run(
                &broker,
                &format!("CREATE TABLE {counts} AS SELECT n, COUNT(*) AS records FROM {topic} GROUP BY n"),
            );
            runtime.block_on(push_latency(&client, topic, &counts, count, period))
        });
    let what = "SQL: from a produce to its pushed row, through a persistent aggregate";
    table::row(
        what,
        &steady.to_string(),
        &format!("a single record {single}"),
        Samples::single(steady.p50 / single.p50),
    );
}

/// What a query that always computes costs a producer. The ratio is that of p99.
pub(crate) fn beside(setting: &Setting<'_>) {
    let broker = sql::with_orders(setting).broker;
    let (runtime, client) = connect(&broker);
    cases::create(&broker, "other", 1);
    let count = setting.records / 1000;
    let mut alone = Vec::new();
    let mut beside = Vec::new();
    runtime.block_on(async {
        for _ in 0..setting.rounds {
            // This run checks a result, and gives the query that the last round has dropped time to end.
            run_heavy_query(&client, setting.records).await;
            alone.push(produce_latency(&client, count).await);
            tokio::select! {
                latency = produce_latency(&client, count) => beside.push(latency),
                () = async { loop { run_heavy_query(&client, setting.records).await } } => unreachable!(),
            }
        }
    });
    print_comparison("SQL: produce beside a heavy bounded query, 250 records/s", &beside, "alone", &alone);
}

async fn push_latency(client: &Client, topic: &str, source: &str, count: u64, period: Duration) -> Percentiles {
    let request = SqlRequest::new(format!("SELECT n FROM {source} EMIT CHANGES"));
    let mut lines = client.sql(&request).await.expect("the query starts");
    let (requests, arrivals) = tokio::join!(produce(client, topic, count, period), async {
        let mut arrivals = Vec::new();
        while (arrivals.len() as u64) < count {
            if let SqlLine::Row { row, .. } = lines.next().await.expect("no problem").expect("no end") {
                assert_eq!(row.get(), format!(r#"{{"n":{}}}"#, arrivals.len()), "each row comes once, in order");
                arrivals.push(Instant::now());
            }
        }
        arrivals
    });
    Percentiles::of(requests.iter().zip(arrivals).map(|((begun, _), arrived)| to_ms(arrived - *begun)).collect())
}

async fn produce_latency(client: &Client, count: u64) -> Percentiles {
    Percentiles::of(produce(client, "other", count, PERIOD).await.into_iter().map(|(_, took)| to_ms(took)).collect())
}

async fn run_heavy_query(client: &Client, records: u64) {
    let mut lines = client.sql(&SqlRequest::new(HEAVY_QUERY)).await.expect("the query starts");
    let mut counted = 0;
    while let Some(line) = lines.next().await.expect("no problem") {
        if let SqlLine::Row { row, .. } = line {
            counted += serde_json::from_str::<Value>(row.get()).expect("JSON")["n"].as_u64().expect("a count");
        }
    }
    assert_eq!(counted, records);
}
