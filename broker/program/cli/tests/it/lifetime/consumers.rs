//! The readers that remember what they have got: groups, a queue, a webhook, a copy of a table, and a page with a live
//! query.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use tokio::sync::watch;

use super::kafka::{self, Kafka};
use super::model::{Rows, sum_up};
use super::project::{QUEUE, WEBHOOK};
use super::readers::{ICEBERG, Reader, Seen};
use super::shop::Shop;
use super::site::{Login, Site, list, text};

const HTTP_GROUP: &str = "shop_billing";
const KAFKA_GROUP: &str = "shop_export";
/// The words by which a plan or a redrive names each consumer of the stored stream.
const NAMES: [&str; 5] = [HTTP_GROUP, KAFKA_GROUP, QUEUE, WEBHOOK, ICEBERG];

#[derive(Default)]
pub(super) struct Consumers {
    /// The records that each consumer has got, less the repeats of which the user was told.
    got: BTreeMap<&'static str, Vec<(String, i64)>>,
    webhook_ids: BTreeSet<String>,
    copy: TableCopy,
    /// The last version of the live query, while its connection is open.
    live: Option<watch::Receiver<Option<Seen>>>,
}

/// The rows that a consumer makes from the records of a table's topic.
#[derive(Default)]
pub(super) struct TableCopy {
    cursor: Option<String>,
    rows: Rows,
}

impl Consumers {
    pub(super) fn got(&mut self, name: &'static str) -> &mut Vec<(String, i64)> {
        self.got.entry(name).or_default()
    }

    /// The stream was rebuilt. Each consumer that the plan names expects all records again.
    pub(super) fn begin_again(&mut self, plan: &str) {
        self.got.retain(|name, _| !plan.contains(name) && *name != ICEBERG);
    }

    /// A record of the stream comes again. Each consumer that the text names skips it, except the one that has rejected
    /// it.
    pub(super) fn expect_repeat(&mut self, told: &str, rejecter: &str, record: &Value) {
        for name in NAMES.into_iter().filter(|name| *name != rejecter && told.contains(name)) {
            self.got(name).push((text(&record["id"]), -record["n"].as_i64().expect("a number")));
        }
    }

    fn add<'a>(&mut self, name: &'static str, reader: &Reader, values: impl IntoIterator<Item = &'a Value>) -> Seen {
        let got = self.got(name);
        got.extend(values.into_iter().map(|value| reader.entry(value)));
        Seen { rows: sum_up(got.clone()), warnings: Vec::new() }
    }
}

impl TableCopy {
    /// Partitions have no common order. So among the new records, the later time wins, and then a value wins over a
    /// tombstone.
    pub(super) fn catch_up(&mut self, site: &Site, reader: &Reader) -> Result<Rows, String> {
        let (records, cursor) = read_topic(site, reader.of, self.cursor.as_deref().unwrap_or("earliest"))?;
        self.cursor = Some(cursor);
        let last: BTreeMap<_, _> = records.iter().map(|record| (place_of(record), record)).collect();
        let mut last: Vec<_> = last.into_values().collect();
        last.sort_by_key(|record| (record["timestamp"].as_i64(), !record["value"].is_null()));
        for record in last {
            if record["value"].is_null() {
                self.rows.remove(&text(&record["key"]));
            } else {
                self.rows.insert(text(&record["key"]), reader.entry(&record["value"]).1);
            }
        }
        Ok(self.rows.clone())
    }
}

/// The records of a topic from a position to the end, and the next position.
pub(super) fn read_topic(site: &Site, topic: &str, from: &str) -> Result<(Vec<Value>, String), String> {
    let mut records = Vec::new();
    let mut cursor = from.to_owned();
    loop {
        let read = site.get(&format!("/v1/topics/{topic}/records?from={cursor}&max_records=10000&wait_ms=0"))?;
        records.extend_from_slice(list(&read["records"]));
        if read["cursor"] == cursor {
            return Ok((records, cursor));
        }
        cursor = text(&read["cursor"]);
    }
}

/// The partition and the key of a record.
pub(super) fn place_of(record: &Value) -> (Option<u64>, String) {
    (record["partition"].as_u64(), text(&record["key"]))
}

/// Reads by offset have no warnings, so the user has those of the topic's description.
pub(super) fn follow_table(shop: &mut Shop, reader: &Reader) -> Result<Seen, String> {
    let rows = shop.consumers.copy.catch_up(&shop.site, reader)?;
    let topic = shop.site.get(&format!("/v1/topics/{}", reader.of))?;
    Ok(Seen { rows, warnings: list(&topic["omissions"]).iter().map(text).collect() })
}

pub(super) fn read_as_http_group(shop: &mut Shop, reader: &Reader) -> Result<Seen, String> {
    let site = &shop.site;
    let members = format!("/v1/groups/{HTTP_GROUP}/members");
    let join = json!({ "topics": [reader.of], "instance_id": "only", "session_timeout_ms": 600_000 });
    let member = text(&site.try_call(Login::Shop, &format!("POST {members}"), join)?["member_id"]);
    loop {
        let read = site.get(&format!("{members}/{member}/records?max_records=10000&wait_ms=20"))?;
        site.try_call(Login::Shop, &format!("POST {members}/{member}/commit"), json!({ "cursor": read["cursor"] }))?;
        let records = list(&read["records"]);
        let seen = shop.consumers.add(HTTP_GROUP, reader, records.iter().map(|record| &record["value"]));
        if records.is_empty() && read["state"] == "stable" {
            site.try_call(Login::Shop, &format!("DELETE {members}/{member}"), Value::Null)?;
            return Ok(seen);
        }
    }
}

pub(super) fn read_as_kafka_group(shop: &mut Shop, reader: &Reader) -> Result<Seen, String> {
    let values = kafka::consume(Kafka { site: &shop.site, login: Login::Shop }, KAFKA_GROUP, reader.of);
    Ok(shop.consumers.add(KAFKA_GROUP, reader, &values))
}

pub(super) fn work_off_queue(shop: &mut Shop, reader: &Reader) -> Result<Seen, String> {
    loop {
        let jobs = receive(&shop.site, 1000)?;
        let seen = shop.consumers.add(QUEUE, reader, jobs.iter().map(|job| &job["value"]));
        if jobs.is_empty() {
            return check_finished(&shop.site, QUEUE).map(|()| seen);
        }
        let receipts: Vec<_> = jobs.iter().map(|job| &job["receipt"]).collect();
        let line = format!("POST /v1/queues/{QUEUE}/acknowledge");
        shop.site.try_call(Login::Shop, &line, json!({ "accept": receipts }))?;
    }
}

/// Takes jobs of the queue. No lock expires before a slow test has finished its job.
pub(super) fn receive(site: &Site, max_records: usize) -> Result<Vec<Value>, String> {
    let request = json!({ "max_records": max_records, "wait_ms": 20, "lock_ms": 600_000 });
    let received = site.try_call(Login::Shop, &format!("POST /v1/queues/{QUEUE}/receive"), request)?;
    Ok(list(&received["records"]).to_vec())
}

/// The receiver skips a request whose id it knows, as the manual advises.
pub(super) fn take_webhook_requests(shop: &mut Shop, reader: &Reader) -> Result<Seen, String> {
    check_finished(&shop.site, WEBHOOK)?;
    let mut values = Vec::new();
    while let Some((headers, body)) = shop.site.endpoint.try_next() {
        if shop.consumers.webhook_ids.insert(headers["webhook-id"].to_str().expect("text").to_owned()) {
            values.push(serde_json::from_str(&body).expect("JSON"));
        }
    }
    Ok(shop.consumers.add(WEBHOOK, reader, &values))
}

fn check_finished(site: &Site, queue: &str) -> Result<(), String> {
    let queue = site.get(&format!("/v1/queues/{queue}"))?;
    if queue["lag"] == 0 { Ok(()) } else { Err(format!("the queue has open records: {}", queue["waiting"])) }
}

/// The page keeps its connection over all events. If the connection ends, the page gets a new ticket.
pub(super) fn watch_live(shop: &mut Shop, reader: &Reader) -> Result<Seen, String> {
    if let Some(versions) = shop.consumers.live.as_ref().filter(|versions| versions.has_changed().is_ok()) {
        return versions.borrow().clone().ok_or("the query has no version".to_owned());
    }
    let site = &shop.site;
    let sql = format!("LIVE SELECT {} FROM {}", reader.columns.join(", "), reader.of);
    let scope = json!({ "subject": "page", "queries": { "rows": { "sql": sql } } });
    let ticket = text(&site.try_call(Login::Shop, "POST /v1/tickets", scope)?["ticket"]);
    let request = site.http.get(site.url(&format!("/v1/sql?name=rows&interval_ms=100&ticket={ticket}")));
    let (sender, versions) = watch::channel(None);
    site.runtime.spawn(collect_versions(request.header("accept", "application/x-ndjson"), *reader, sender));
    shop.consumers.live = Some(versions);
    Err("the page connects".to_owned())
}

async fn collect_versions(
    request: reqwest::RequestBuilder,
    reader: Reader,
    versions: watch::Sender<Option<Seen>>,
) -> reqwest::Result<()> {
    let mut response = request.send().await?.error_for_status()?;
    let mut rows = BTreeMap::new();
    let mut unread = String::new();
    while let Some(chunk) = response.chunk().await? {
        unread.push_str(&String::from_utf8_lossy(&chunk));
        while let Some((line, rest)) = unread.split_once('\n') {
            let line: Value = serde_json::from_str(line).expect("JSON");
            unread = rest.to_owned();
            match line["type"].as_str() {
                Some("columns") => rows.clear(),
                Some("row") => drop(rows.insert(text(&line["key"]), reader.entry(&line["row"]))),
                Some("delete") => drop(rows.remove(&text(&line["key"]))),
                Some("caught_up") => {
                    let warnings = list(&line["warnings"]).iter().map(text).collect();
                    versions.send_replace(Some(Seen { rows: sum_up(rows.values().cloned()), warnings }));
                }
                _ => {}
            }
        }
    }
    Ok(())
}
