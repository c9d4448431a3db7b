//! Who gets a redriven record twice, and the flaws of the results that count it.

use levada_harness::patiently;
use tokio::time::timeout;

use super::*;
use crate::modules::put_transform;
use crate::queues::{post, put, receive};
use crate::raw::PATIENCE;
use crate::sql::{lines, path, run};

/// Payments of 100 and 50 in `t`. The query `total` and the queues `mail` and `shipping` read them, and `mail` has
/// rejected the first.
async fn shop() -> Harness {
    let harness = Harness::start(|_| {}).await;
    harness.topic("t").await;
    crate::sql::produce(&harness, "t", json!([{ "value": { "n": 100 } }, { "value": { "n": 50 } }])).await;
    lines(run(&harness, "CREATE TABLE total AS SELECT SUM(CAST(n AS BIGINT)) AS amount FROM t").await);
    for queue in ["mail", "shipping"] {
        put(&harness, queue, "t", json!({})).await.expect(201);
    }
    let jobs = receive(&harness, "mail", 2).await;
    let outcomes = json!({ "reject": [jobs[0]["receipt"]], "accept": [jobs[1]["receipt"]] });
    post(&harness, "mail/acknowledge", outcomes).await.expect(200);
    patiently("the letter is stored", async || harness.get("/v1/queues/mail").await.json()["lag"] == 0).await;
    harness
}

async fn send_back(harness: &Harness, body: Value) -> Value {
    redrive(harness, "t.dead-letter", body).await.expect(200).json()
}

async fn is_marked(harness: &Harness, result: &str) -> bool {
    json!(lines(run(harness, &format!("SELECT * FROM {result}")).await)).to_string().contains("may count records twice")
}

/// `words` begin with the name of the result.
async fn rebuild(harness: &Harness, words: &str) {
    lines(run(harness, &format!("REBUILD {words}")).await);
    let result = words.split(' ').next().expect("a name");
    patiently("the rebuild ends", async || {
        !json!(lines(run(harness, &format!("SELECT * FROM {result}")).await)).to_string().contains("being rebuilt")
    })
    .await;
}

#[tokio::test]
async fn a_repeat_needs_consent_names_the_other_readers_and_marks_their_results_until_the_owner_accepts() {
    let harness = shop().await;
    for dry_run in [true, false] {
        assert!(!is_marked(&harness, "total").await);
        let report = send_back(&harness, json!({ "to": "t", "dry_run": dry_run })).await;
        assert_eq!(
            (outcomes(&report), &report["readers"]),
            (vec!["refused"], &json!(["query total", "queue shipping"]))
        );
        assert_eq!((count(&harness, "t").await, is_marked(&harness, "total").await), (2, false));
        let report = send_back(&harness, json!({ "to": "t", "force": true, "dry_run": dry_run })).await;
        assert_eq!(report["readers"], json!(["query total", "queue shipping"]));
        assert!(report["warnings"][0].to_string().contains("their queue alone"), "{report}");
    }
    assert!(is_marked(&harness, "total").await);
    rebuild(&harness, "total").await;
    assert!(is_marked(&harness, "total").await, "the source has both copies");
    harness.send(harness.request(Method::POST, "/v1/topics/total/accept-repeats")).await.expect(204);
    let again = json!({ "to": "t", "force": true, "remaining": [{ "partition": 0, "from": 0, "to": 1 }] });
    assert_eq!(outcomes(&send_back(&harness, again).await), ["sent-already"]);
    assert!(!is_marked(&harness, "total").await);
    lines(run(&harness, "CREATE TABLE later AS SELECT COUNT(*) AS payments FROM t").await);
    assert!(is_marked(&harness, "later").await);
    let truncation = json!({ "offsets": [{ "partition": 0, "before": 2 }] });
    harness.json(Method::POST, "/v1/topics/t/truncate", &truncation).await.expect(200);
    rebuild(&harness, "later ACCEPT LOSS OF later").await;
    assert!(!is_marked(&harness, "later").await, "the first copy is gone");
}

#[tokio::test]
async fn a_sum_that_is_not_stored_and_a_later_processor_warn_until_the_source_has_accepted_the_copy() {
    let harness = shop().await;
    let warns = async |columns: &str| {
        let lines = lines(run(&harness, &format!("SELECT {columns} FROM t")).await);
        json!(lines).to_string().contains("levada dlq accept t")
    };
    let is_copy_marked = async |name: &str| {
        harness.topic(name).await;
        let document = json!({ "sources": [{ "topic": "t", "start": "earliest" }], "sink": { "topic": name } });
        harness.json(Method::PUT, &format!("/v1/processors/{name}"), &document).await.expect(201);
        is_marked(&harness, name).await
    };
    let sum = "SUM(CAST(n AS BIGINT))";
    assert!(!warns(sum).await);
    let live = harness.request(Method::GET, &path("LIVE SELECT COUNT(*) FROM t")).header("accept", "text/event-stream");
    let mut live = live.send().await.expect("a response");
    let mut events = String::new();
    let mut live_says = async |words: &str| {
        while !events.contains(words) {
            let chunk = timeout(PATIENCE, live.chunk()).await.expect(words).expect("it is open").expect("it continues");
            events.push_str(&String::from_utf8_lossy(&chunk));
        }
    };
    live_says("caught_up").await;
    send_back(&harness, json!({ "to": "t", "force": true })).await;
    live_says("levada dlq accept t").await;
    assert!(warns(sum).await && warns("COUNT(*)").await && is_copy_marked("before").await);
    assert!(!warns("MAX(CAST(n AS BIGINT))").await && !warns("n").await);
    harness.send(harness.request(Method::POST, "/v1/topics/t/accept-repeats")).await.expect(204);
    assert!(!warns(sum).await && !is_copy_marked("after").await);
    assert!(is_marked(&harness, "total").await, "each result has its own owner");
}

#[tokio::test]
async fn a_letter_returns_to_its_queue_alone_once_and_only_while_its_record_is_in_the_log() {
    let harness = shop().await;
    let range = json!({ "remaining": [{ "partition": 0, "from": 0, "to": 1 }] });
    let report = send_back(&harness, range.clone()).await;
    assert_eq!((outcomes(&report), &report["results"][0]["queue"]), (vec!["sent"], &json!("mail")));
    assert_eq!((&report["readers"], &report["warnings"]), (&json!([]), &json!([])));
    let jobs = receive(&harness, "mail", 2).await;
    assert_eq!((jobs.len(), &jobs[0]["offset"]), (1, &json!(0)));
    post(&harness, "mail/acknowledge", json!({ "reject": [jobs[0]["receipt"]] })).await.expect(200);
    patiently("it has a new letter", async || count(&harness, "t.dead-letter").await == 2).await;
    assert_eq!(outcomes(&send_back(&harness, range).await), ["sent-already"]);
    assert_eq!((count(&harness, "t").await, is_marked(&harness, "total").await), (2, false));

    let truncation = json!({ "offsets": [{ "partition": 0, "before": 1 }] });
    harness.json(Method::POST, "/v1/topics/t/truncate", &truncation).await.expect(200);
    let report = send_back(&harness, json!({ "to_queue": true })).await;
    assert_eq!((outcomes(&report), &report["results"][0]["redrive_count"]), (vec!["refused"], &json!(2)));
    assert_eq!(count(&harness, "t").await, 2);
    assert_eq!(outcomes(&send_back(&harness, json!({ "force": true })).await), ["sent"]);
    assert_eq!(receive(&harness, "mail", 2).await[0]["offset"], 2, "the topic has the record again");
}

#[tokio::test]
async fn a_record_that_its_target_has_never_stored_repeats_nothing() {
    let harness = shop().await;
    harness.topic("other").await;
    let report = send_back(&harness, json!({ "to": "other" })).await;
    assert_eq!((outcomes(&report), &report["warnings"]), (vec!["sent"], &json!([])));
    let path = "/v1/topics/t/values?on_error=dead-letter";
    harness.body(Method::POST, path, "application/x-ndjson", "{\"n\":1}\n{\"n\":\n").await.expect(200);
    let report = send_back(&harness, json!({})).await;
    assert_eq!((outcomes(&report), &report["warnings"]), (vec!["sent"], &json!([])));
    assert!(!is_marked(&harness, "total").await);
}

#[tokio::test]
async fn the_letter_of_a_rebuild_is_skipped_and_that_of_a_group_needs_consent() {
    let harness = shop().await;
    for group in ["__processor.__rebuild.1.0", "billing"] {
        let headers = [["original_topic", "t"], ["group", group]];
        crate::sql::produce(&harness, "t.dead-letter", json!([{ "value": { "n": 50 }, "headers": headers }])).await;
    }
    assert_eq!(outcomes(&send_back(&harness, json!({})).await), ["sent", "skipped", "refused"]);
    assert_eq!(count(&harness, "t").await, 2);
    assert_eq!(outcomes(&send_back(&harness, json!({ "force": true })).await), ["sent"]);
}

#[tokio::test]
async fn the_query_that_lacks_a_record_counts_it_twice_only_if_it_is_also_rebuilt() {
    for rebuilds_first in [false, true] {
        let harness = shop().await;
        send_back(&harness, json!({ "to_queue": true })).await;
        let place = [["original_topic", "t"], ["original_partition", "0"], ["original_offset", "0"]];
        let headers = [&place[..], &[["group", "__processor.total"]]].concat();
        crate::sql::produce(&harness, "t.dead-letter", json!([{ "value": { "n": 100 }, "headers": headers }])).await;
        if rebuilds_first {
            rebuild(&harness, "total").await;
        }
        let report = send_back(&harness, json!({ "force": true })).await;
        assert_eq!(report["warnings"][0].to_string().contains("REBUILD total"), !rebuilds_first, "{report}");
        if !rebuilds_first {
            assert!(!is_marked(&harness, "total").await);
            rebuild(&harness, "total").await;
        }
        assert!(is_marked(&harness, "total").await);
    }
}

#[tokio::test]
async fn a_refused_record_that_can_replace_a_newer_row_needs_consent() {
    let harness = Harness::start(|_| {}).await;
    topic(&harness, "compacted", 1, json!({ "cleanup.policy": "compact" })).await;
    for name in ["declared", "stream"] {
        topic(&harness, name, 1, json!({ "retention.ms": -1 })).await;
    }
    lines(
        run(&harness, "CREATE TABLE states (id STRING PRIMARY KEY, state STRING) WITH (KAFKA_TOPIC='declared')").await,
    );
    for (name, warns) in [("compacted", true), ("declared", true), ("stream", false)] {
        let body = "{\"id\":\"a\",\"state\":\"new\"}\n{\"id\":\"a\",\"state\":\"reject\"}\n{\"id\":\"a\",\"state\":\"sold\"}\n";
        put_transform(&harness, name, json!({})).await;
        let settings = format!("/v1/topics/{name}");
        let validator = json!({ "config": { "validator": format!("module:{name}") } });
        harness.json(Method::PATCH, &settings, &validator).await.expect(200);
        let path = format!("{settings}/values?on_error=dead-letter&key_pointer=/id");
        harness.body(Method::POST, &path, "application/x-ndjson", body).await.expect(200);
        harness.json(Method::PATCH, &settings, &json!({ "config": { "validator": null } })).await.expect(200);
        let letters = format!("{name}.dead-letter");
        let unforced = redrive(&harness, &letters, json!({ "dry_run": !warns })).await.expect(200).json();
        assert_eq!(outcomes(&unforced), [if warns { "refused" } else { "would-be-sent" }], "{unforced}");
        assert_eq!(count(&harness, name).await, 2);
        for (dry_run, outcome) in [(true, "would-be-sent"), (false, "sent")] {
            let report = redrive(&harness, &letters, json!({ "force": true, "dry_run": dry_run })).await;
            let report = report.expect(200).json();
            let has_warning = report["warnings"].to_string().contains("replaces any newer value of its key");
            assert_eq!((outcomes(&report), has_warning), (vec![outcome], warns), "{report}");
        }
    }
}

#[tokio::test]
async fn a_refused_record_returns_with_its_timestamp() {
    let harness = start().await;
    put_transform(&harness, "check", json!({})).await;
    harness
        .json(Method::PATCH, "/v1/topics/t", &json!({ "config": { "validator": "module:check" } }))
        .await
        .expect(200);
    let records = json!({ "records": [{ "value": { "state": "reject" }, "timestamp": 1_700_000_000_000_i64 }] });
    harness.json(Method::POST, "/v1/topics/t/records?on_error=dead-letter", &records).await.expect(200);
    harness.json(Method::PATCH, "/v1/topics/t", &json!({ "config": { "validator": null } })).await.expect(200);
    let report = redrive(&harness, "t.dead-letter", json!({})).await.expect(200).json();
    assert_eq!(outcomes(&report), ["sent"]);
    let back = &read(&harness, "t", 0, "").await["records"][0];
    assert_eq!(
        (&back["timestamp"], &back["headers"]),
        (&records["records"][0]["timestamp"], &json!([["redrive_count", "1"]]))
    );
}

#[tokio::test]
async fn a_query_that_was_rebuilt_with_its_source_gets_the_copy_twice() {
    let harness = Harness::start(|_| {}).await;
    harness.topic("raw").await;
    crate::sql::produce(&harness, "raw", json!([{ "value": { "n": 100 } }])).await;
    lines(run(&harness, "CREATE STREAM t AS SELECT CAST(n AS BIGINT) AS n FROM raw").await);
    lines(run(&harness, "CREATE TABLE total AS SELECT SUM(n) AS amount FROM t").await);
    assert!(!is_marked(&harness, "total").await);
    put(&harness, "mail", "t", json!({})).await.expect(201);
    let jobs = receive(&harness, "mail", 1).await;
    post(&harness, "mail/acknowledge", json!({ "reject": [jobs[0]["receipt"]] })).await.expect(200);
    patiently("the letter is stored", async || harness.get("/v1/queues/mail").await.json()["lag"] == 0).await;
    rebuild(&harness, "t ACCEPT REPEATS").await;
    assert_eq!(send_back(&harness, json!({ "force": true })).await["readers"], json!(["query total"]));
    assert!(is_marked(&harness, "total").await);
}
