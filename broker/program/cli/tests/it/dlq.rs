//! `levada dlq`, with dead letters that the tests write and with those of a real consumer.

use levada_api::{GroupPlace, JoinGroup, RejectRecords};
use levada_client::{Client, GroupRecord, NewRecord};
use serde_json::{Value, json};

use crate::group_support::{Member, describe};
use crate::program::{Running, Server};

const TOPIC: &str = "orders.dead-letter";

/// Writes a dead letter of `orders` with the headers that the broker adds.
fn write_letter(server: &Server, key: &str, value: &str, headers: &[&str]) {
    let headers = [&["error=no such customer", "original_topic=orders", "original_partition=1"], headers].concat();
    let flags: Vec<_> = headers.iter().flat_map(|header| ["--header", header]).collect();
    server.pipe(&[&["produce", TOPIC, "--key-separator", "|"], &flags[..]].concat(), format!("{key}|{value}\n")).ok();
}

fn server() -> Server {
    let server = Server::new(&[]);
    server.levada(&["topic", "create", "orders", "--partitions", "3"]).ok();
    server
}

fn redrive(server: &Server, args: &[&str]) -> Vec<Value> {
    let args = [&["dlq", "redrive", TOPIC, "--yes", "--output", "json"], args].concat();
    server.levada(&args).json().as_array().expect("a list").clone()
}

/// The records of a topic as JSON.
fn records(server: &Server, topic: &str) -> Vec<Value> {
    server.levada(&["consume", topic, "--output", "json"]).json().as_array().expect("a list").clone()
}

#[test]
fn topics_are_listed_by_their_name_or_by_their_records() {
    let server = server();
    assert_eq!(server.levada(&["dlq", "list"]).ok(), "no topic has dead letters\n");
    write_letter(&server, "k", "1", &["original_offset=7"]);
    write_letter(&server, "k", "2", &["original_offset=8"]);
    server.levada(&["topic", "create", "quiet.dead-letter"]).ok();
    server.pipe(&["produce", "morgue", "--header", "original_topic=payments"], "1\n").ok();
    let text = server.levada(&["dlq", "list"]).ok();
    let rows: Vec<Vec<_>> = text.lines().map(|line| line.split_whitespace().collect()).collect();
    assert_eq!(
        rows.iter().skip(1).map(|row| row[..4].to_vec()).collect::<Vec<_>>(),
        [["morgue", "1", "1", "1"], [TOPIC, "1", "2", "2"], ["quiet.dead-letter", "1", "0", "0"],]
    );
    assert!(text.contains("orders 1:8") && text.contains("no such customer"), "{text}");
    redrive(&server, &["--max", "1"]);
    let list = server.levada(&["dlq", "list", "--output", "json"]).json();
    assert_eq!((&list[1]["records"], &list[1]["to_redrive"]), (&2.into(), &1.into()));
    assert_eq!((&list[1]["newest"]["original_topic"], &list[2]["newest"]), (&"orders".into(), &Value::Null));
}

#[test]
fn transaction_markers_are_not_counted() {
    let server = server();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(async {
        let client = Client::new(&server.url).expect("a valid address");
        let mut producer = client.transactional_producer("burier", None).await.expect("it starts");
        let mut open = producer.begin().await.expect("it begins");
        let headers = vec![("original_topic".to_owned(), Some("orders".into()))];
        let letter = NewRecord { headers, ..NewRecord::text("1") };
        open.produce(TOPIC, &[letter]).await.expect("it is stored");
        open.commit().await.expect("it is committed");
    });
    let list = server.levada(&["dlq", "list", "--output", "json"]).json();
    assert_eq!((&list[0]["records"], &list[0]["to_redrive"]), (&1.into(), &1.into()));
    assert_eq!(list[0]["newest"]["original_topic"], "orders");
}

#[test]
fn a_dead_letter_is_shown_with_its_origin_error_and_record() {
    let server = server();
    write_letter(&server, "user-7", "{\"n\":1}", &["original_offset=7", "attempts=3"]);
    server.pipe(&["produce", TOPIC], "2\n").ok();
    let text = server.levada(&["dlq", "show", TOPIC]).ok();
    let lines: Vec<Vec<_>> = text.lines().map(|line| line.split_whitespace().collect()).collect();
    assert_eq!(lines[0][0], "0:0");
    assert_eq!(lines[1], ["from", "orders", "1:7"]);
    assert_eq!(lines[2], ["error", "no", "such", "customer"]);
    assert_eq!((&lines[3][..], &lines[4][..]), (&["attempts", "3"][..], &["key", "\"user-7\""][..]));
    assert_eq!(lines[5], ["value", "{\"n\":1}"]);
    assert_eq!(lines[7], ["from", "unknown:", "it", "has", "no", "original_topic"]);
    let list = server.levada(&["dlq", "show", TOPIC, "--max", "1", "--output", "json"]).json();
    assert_eq!(list.as_array().map(Vec::len), Some(1));
    assert_eq!((&list[0]["original_offset"], &list[0]["attempts"]), (&7.into(), &3.into()));
    assert_eq!(list[0]["record"]["value"], json!({ "n": 1 }));
}

#[test]
fn consume_prints_each_dead_letter_as_a_warning() {
    let server = server();
    write_letter(&server, "k", "1", &["original_offset=7", "attempts=3"]);
    let log = Running::start(&mut server.command(&["dlq", "consume", TOPIC]));
    let line = log.line();
    let expected = "WARN dead letter of orders 1:7 error=\"no such customer\" attempts=3 at=0:0 key=\"k\" value=1";
    assert!(line.ends_with(expected), "{line}");
    let json = Running::start(&mut server.command(&["dlq", "consume", TOPIC, "--output", "ndjson"]));
    write_letter(&server, "k", "2", &["original_offset=8"]);
    assert!(log.line().contains("orders 1:8"));
    let lines: Vec<Value> = (0..2).map(|_| serde_json::from_str(&json.line()).expect("JSON")).collect();
    assert_eq!((&lines[1]["severity"], &lines[1]["original_offset"]), (&"WARN".into(), &8.into()));
}

#[test]
fn a_dead_letter_is_sent_back_once_and_unchanged() {
    let server = server();
    server.pipe(&["produce", "orders", "--key-separator", "|"], "user-7|{\"n\":0}\n").ok();
    let partition = records(&server, "orders")[0]["partition"].clone();
    write_letter(&server, "user-7", "{\"n\": 1.0}", &["original_offset=7", "trace=abc"]);
    let sent = redrive(&server, &["--dry-run"]);
    assert_eq!((sent[0]["outcome"].as_str(), sent[0]["to"].as_str()), (Some("would-be-sent"), Some("orders")));
    assert_eq!(records(&server, "orders").len(), 1, "nothing was sent");

    let sent = redrive(&server, &[]);
    let offset = json!(1);
    assert_eq!((&sent[0]["to_partition"], &sent[0]["to_offset"]), (&partition, &offset), "where its key belongs");
    let back = records(&server, "orders")[1].clone();
    assert_eq!((&back["key"], &back["partition"], &back["offset"]), (&"user-7".into(), &partition, &offset));
    assert_eq!(back["headers"], json!([["trace", "abc"], ["redrive_count", "1"]]));
    let raw = server.levada(&["consume", "orders", "--from", "tail:1"]).ok();
    assert!(raw.contains("{\"n\": 1.0}"), "{raw}");

    assert_eq!(redrive(&server, &[]), Vec::<Value>::new(), "its progress is committed");
    write_letter(&server, "user-7", "2", &["original_offset=8"]);
    let sent = redrive(&server, &[]);
    assert_eq!((sent.len(), &sent[0]["offset"]), (1, &1.into()), "only what is new");
}

#[test]
fn a_dead_letter_is_stored_once_even_if_the_progress_was_lost() {
    let server = server();
    write_letter(&server, "k", "1", &["original_offset=7"]);
    server.pipe(&["produce", TOPIC, "--header", "original_topic=orders"], "2\n").ok();
    let mut first = redrive(&server, &[]);
    // As after a kill before the progress was committed.
    reset_redrive_group(&server);
    for line in &mut first {
        assert_eq!(line["outcome"], "sent");
        line["outcome"] = "sent-already".into();
    }
    assert_eq!(redrive(&server, &["--max", "1"]), first, "at the same positions, and --max does not count them");
    assert_eq!(records(&server, "orders").len(), 2);
    reset_redrive_group(&server);
    write_letter(&server, "k", "3", &["original_offset=9"]);
    let printed = server.levada(&["dlq", "redrive", TOPIC, "--yes"]);
    assert!(printed.err.contains("1 sent back, 2 already sent before, 0 skipped, 0 rejected"), "{printed:?}");
    let text = printed.ok();
    let lines: Vec<_> = text.lines().collect();
    assert!(
        lines[0].starts_with("0:0 was already sent to orders ") && lines[2].starts_with("0:2 sent back to orders ")
    );
}

fn reset_redrive_group(server: &Server) {
    server.levada(&["group", "reset", &format!("redrive.{TOPIC}"), "--topic", TOPIC, "--to", "earliest"]).ok();
}

#[test]
fn a_dead_letter_is_sent_back_with_its_original_timestamp() {
    let server = server();
    write_letter(&server, "k", "1", &["original_offset=7", "original_timestamp=1600000000000"]);
    assert!(server.levada(&["dlq", "show", TOPIC]).ok().contains("2020-09-13T12:26:40"));
    redrive(&server, &[]);
    let back = records(&server, "orders")[0].clone();
    assert_eq!(
        (&back["timestamp"], &back["headers"]),
        (&1_600_000_000_000_i64.into(), &json!([["redrive_count", "1"]]))
    );
}

/// The committed offsets and the idempotency keys of earlier runs may have expired.
#[test]
fn old_dead_letters_without_committed_offsets_need_from() {
    let server = server();
    server.levada(&["topic", "create", TOPIC, "--partitions", "2"]).ok();
    let headers = vec![("original_topic".to_owned(), Some("orders".into()))];
    let old = NewRecord { headers, timestamp: Some(1_600_000_000_000), partition: Some(1), ..NewRecord::text("old") };
    server.store(TOPIC, &[old]);
    for args in [&["dlq", "redrive", TOPIC][..], &["dlq", "redrive", TOPIC, "--dry-run"]] {
        let error = server.levada(args).failed(1);
        assert!(error.contains("no committed offsets for partition 1") && error.contains("--from"), "{error}");
    }
    assert_eq!(records(&server, "orders").len(), 0, "nothing was sent");
    let dry = redrive(&server, &["--from", "earliest", "--dry-run"]);
    assert_eq!(dry.len(), 1);
    assert_eq!(redrive(&server, &["--from", "latest", "--dry-run"]), Vec::<Value>::new());
    assert_eq!(redrive(&server, &["--from", "earliest"]).len(), 1);
    assert_eq!(redrive(&server, &[]), Vec::<Value>::new(), "now its progress is committed");
}

#[test]
fn dead_letters_that_would_return_for_ever_are_skipped() {
    let server = server();
    write_letter(&server, "k", "1", &["redrive_count=3"]);
    server.pipe(&["produce", TOPIC, "--header", &format!("original_topic={TOPIC}")], "2\n").ok();
    server.pipe(&["produce", TOPIC], "3\n").ok();
    write_letter(&server, "k", "4", &["redrive_count=2"]);
    let text = server.levada(&["dlq", "redrive", TOPIC, "--yes"]);
    assert!(text.err.contains("1 sent back, 3 skipped, 0 rejected"), "{text:?}");
    let text = text.ok();
    let lines: Vec<_> = text.lines().collect();
    assert_eq!(
        lines[..3],
        [
            "0:0 skipped: it was already sent back 3 times",
            "0:1 skipped: it comes from this topic itself",
            "0:2 skipped: it has no original_topic",
        ]
    );
    assert!(lines[3].starts_with("0:3 sent back to orders ") && lines[3].ends_with("(redrive 3)"), "{text}");
    let error = server.levada(&["dlq", "redrive", TOPIC, "--to", TOPIC]).failed(2);
    assert!(error.contains("itself"), "{error}");
}

#[test]
fn to_and_max_choose_the_topic_and_the_number() {
    let server = server();
    server.levada(&["topic", "create", "fixed"]).ok();
    for value in ["1", "2", "3"] {
        write_letter(&server, "k", value, &[]);
    }
    assert_eq!(redrive(&server, &["--to", "fixed", "--max", "2"]).len(), 2);
    assert_eq!(server.levada(&["consume", "fixed"]).ok(), "1\n2\n");
    assert_eq!(redrive(&server, &["--to", "fixed"]).len(), 1);
    assert_eq!(server.levada(&["consume", "fixed"]).ok(), "1\n2\n3\n");
    assert_eq!(server.levada(&["consume", "orders"]).ok(), "");
}

#[test]
fn a_dead_letter_that_names_a_foreign_topic_is_skipped_with_the_remedy() {
    let server = server();
    server.levada(&["topic", "create", "other"]).ok();
    server.pipe(&["produce", TOPIC, "--header", "original_topic=other"], "1\n").ok();
    let printed = server.levada(&["dlq", "redrive", TOPIC]).ok();
    assert!(printed.starts_with("0:0 skipped: ") && printed.contains("name other as the target"), "{printed}");
    assert_eq!(server.levada(&["consume", "other"]).ok(), "");
}

#[test]
fn a_rejected_dead_letter_stops_its_partition() {
    let server = server();
    server.levada(&["topic", "delete", "orders"]).ok();
    write_letter(&server, "k", "1", &[]);
    let printed = server.levada(&["dlq", "redrive", TOPIC]);
    assert!(
        printed.out.starts_with("0:0 rejected by orders: ") && printed.out.contains("topic-not-found"),
        "{printed:?}"
    );
    printed.failed(1);
    assert!(server.levada(&["consume", "orders"]).failed(1).contains("topic-not-found"), "it was not created again");
    server.levada(&["topic", "create", "orders"]).ok();
    assert_eq!(redrive(&server, &[]).len(), 1);
}

#[test]
fn rate_limits_the_speed() {
    let server = server();
    for _ in 0..4 {
        write_letter(&server, "k", "1", &[]);
    }
    assert_eq!(redrive(&server, &["--rate", "20/s"]).len(), 4);
    let times: Vec<_> = records(&server, "orders").iter().map(|record| record["timestamp"].as_i64()).collect();
    let first = times[0].expect("a time");
    let last = times[3].expect("a time");
    assert!(last - first >= 100, "three pauses of 50 ms, less the latency of the first request: {times:?}");
    server.levada(&["dlq", "redrive", TOPIC, "--rate", "0/s"]).failed(2);
}

#[test]
fn an_unknown_topic_is_an_error() {
    let server = Server::new(&["--auto-create-topics=false"]);
    for args in [&["dlq", "show", "nope"][..], &["dlq", "consume", "nope"], &["dlq", "redrive", "nope"]] {
        assert!(server.levada(args).failed(1).contains("topic-not-found"), "{args:?}");
    }
}

/// Attempts of the consumer for each record.
const ATTEMPTS: u32 = 3;

/// A consumer of `orders`.
struct Shop {
    member: Member,
    handler: fn(&str) -> Result<(), &'static str>,
    processed: Vec<String>,
    tries: u32,
}

impl Shop {
    fn open(server: &Server, handler: fn(&str) -> Result<(), &'static str>) -> Self {
        let member = Member::join(server, "shop", JoinGroup::new(vec!["orders".into()]));
        Self { member, handler, processed: Vec::new(), tries: 0 }
    }

    /// Reads until so many records were processed or rejected.
    fn work(&mut self, count: usize) {
        let mut done = 0;
        while done < count {
            let fetched = self.member.fetch(1_000);
            for record in &fetched.records {
                self.process(record);
            }
            done += fetched.records.len();
            self.member.commit();
        }
    }

    fn process(&mut self, record: &GroupRecord) {
        let value = std::str::from_utf8(record.record.value.as_deref().expect("a value")).expect("text");
        let mut reason = "";
        for _ in 0..ATTEMPTS {
            self.tries += 1;
            match (self.handler)(value) {
                Ok(()) => return self.processed.push(value.to_owned()),
                Err(error) => reason = error,
            }
        }
        let place = GroupPlace {
            topic: record.topic.clone(),
            partition: record.record.partition,
            offset: record.record.offset,
        };
        let reason = reason.to_owned();
        self.member.reject(&RejectRecords { records: vec![place], reason, attempts: Some(ATTEMPTS) });
    }
}

fn broken(order: &str) -> Result<(), &'static str> {
    if order.contains("umlaut") { Err("unknown letter ü") } else { Ok(()) }
}

fn fixed(_: &str) -> Result<(), &'static str> {
    Ok(())
}

#[test]
fn a_record_that_always_fails_becomes_a_dead_letter_and_is_processed_after_a_redrive() {
    let server = Server::new(&[]);
    server.levada(&["topic", "create", "orders", "--partitions", "1"]).ok();
    let lines = "7|{\"n\":0}\n8|{\"n\":1,\"umlaut\":true}\n9|{\"n\":2}\n";
    server.pipe(&["produce", "orders", "--key-separator", "|", "--header", "trace=abc"], lines).ok();

    let mut shop = Shop::open(&server, broken);
    shop.work(3);
    assert_eq!(shop.processed, ["{\"n\":0}", "{\"n\":2}"]);
    assert_eq!(shop.tries, 1 + ATTEMPTS + 1);
    shop.member.leave();
    let offset = &describe(&server, "shop").offsets[0];
    assert_eq!((offset.committed, offset.lag), (3, 0), "the group continues");

    let letters = server.levada(&["dlq", "show", "orders.dead-letter", "--output", "json"]).json();
    let letter = &letters[0];
    assert_eq!(letters.as_array().map(Vec::len), Some(1));
    assert_eq!((&letter["original_topic"], &letter["original_partition"]), (&"orders".into(), &0.into()));
    assert_eq!((&letter["original_offset"], &letter["attempts"]), (&1.into(), &ATTEMPTS.into()));
    assert_eq!((&letter["error"], &letter["group"]), (&"unknown letter ü".into(), &"shop".into()));
    assert_eq!((&letter["record"]["key"], &letter["record"]["value"]["n"]), (&"8".into(), &1.into()));

    let log = Running::start(&mut server.command(&["dlq", "consume", "orders.dead-letter", "--group", "alerts"]));
    let line = log.line();
    let expected = "WARN dead letter of orders 0:1 error=\"unknown letter ü\" group=shop attempts=3";
    assert!(line.contains(expected) && line.ends_with("key=\"8\" value={\"n\":1,\"umlaut\":true}"), "{line}");

    let refused = server.levada(&["dlq", "redrive", "orders.dead-letter"]);
    assert!(refused.out.contains("a second time") && refused.out.contains("--yes"), "{refused:?}");
    refused.failed(1);
    server.levada(&["dlq", "redrive", "orders.dead-letter", "--to-queue", "--yes"]).failed(1);
    assert_eq!(records(&server, "orders").len(), 3);

    // The handler still fails, and the new dead letter counts the redrive.
    server.levada(&["dlq", "redrive", "orders.dead-letter", "--yes"]).ok();
    let mut shop = Shop::open(&server, broken);
    shop.work(1);
    shop.member.leave();
    assert!(log.line().contains("dead letter of orders 0:3 "));
    let letters = server.levada(&["dlq", "show", "orders.dead-letter", "--output", "json"]).json();
    assert_eq!((&letters[1]["redrive_count"], &letters[1]["original_offset"]), (&1.into(), &3.into()));

    let printed = server.levada(&["dlq", "redrive", "orders.dead-letter", "--yes"]);
    assert!(printed.err.contains("1 sent back, 0 skipped, 0 rejected"), "{printed:?}");
    let mut shop = Shop::open(&server, fixed);
    shop.work(1);
    assert_eq!(shop.processed, ["{\"n\":1,\"umlaut\":true}"]);
    shop.member.leave();
    let last = server.levada(&["consume", "orders", "--from", "tail:1", "--output", "json"]).json();
    let headers = serde_json::json!([["trace", "abc"], ["redrive_count", "2"]]);
    assert_eq!((&last[0]["headers"], &last[0]["key"]), (&headers, &"8".into()));
}
