//! Records that a member cannot process.

use std::assert_matches;

use bytes::Bytes;
use levada_engine::{Engine, GroupError, ProduceRecord, RejectRecords, StartPosition};
use levada_harness::schemas::{OrderForm, Orders};
use levada_harness::{Bench, all, create, fetch, me, name, p, produce, record, set};
use levada_model::{GroupName, Header, MemberId, Offset, Record, TopicName};
use serde_json::json;

use super::{Member, filled, group, open, refused};

fn rejecting(records: &[(&str, u32, u64)], reason: &str, attempts: Option<u32>) -> RejectRecords {
    let records = records.iter().map(|(topic, partition, offset)| (name(topic), p(*partition), Offset(*offset)));
    RejectRecords { records: records.collect(), reason: reason.to_owned(), attempts }
}

async fn reject(member: &Member, reject: RejectRecords) -> Result<Vec<(String, u32, u64)>, GroupError> {
    let places = member.engine.reject(&me(), &member.group, &member.id, reject).await?;
    Ok(places.into_iter().map(|(topic, partition, offset)| (topic.to_string(), partition.0, offset.0)).collect())
}

async fn record_at(engine: &Engine, topic: &str, offset: u64) -> Record {
    let mut fetched = fetch(engine, topic, 0, StartPosition::Offset(Offset(offset))).await.expect("a read");
    fetched.take_records().next().expect("a record").expect("sound").record
}

fn headers(record: &Record) -> Vec<(String, String)> {
    let text = |header: &Header| String::from_utf8_lossy(header.value.as_deref().expect("not null")).into_owned();
    record.headers.iter().map(|header| (header.name.clone(), text(header))).collect()
}

fn owned(headers: &[(&str, &str)]) -> Vec<(String, String)> {
    headers.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

fn with_headers(key: &str, value: &str, headers: &[(&str, &str)]) -> ProduceRecord {
    let mut new = record(key, value);
    new.record.headers = headers
        .iter()
        .map(|(name, value): &(&str, &str)| Header {
            name: (*name).to_owned(),
            value: Some(Bytes::from((*value).to_owned())),
        })
        .collect();
    new
}

#[tokio::test]
async fn a_rejected_record_becomes_an_unchanged_dead_letter_with_its_origin() {
    let (bench, _) = Bench::sim();
    let engine = open(&bench);
    create(&engine, "t", 1, &[]).await;
    produce(&engine, "t", vec![with_headers("k", "bad", &[("trace", "1"), ("error", "mine")]), record("", "x")]).await;
    let mut member = Member::join(&engine, "g", &["t"]).await;
    member.fetch_waiting().await;
    bench.clock.advance(1_000);
    let places = reject(&member, rejecting(&[("t", 0, 1), ("t", 0, 0)], "no number", Some(3))).await.expect("rejected");
    assert_eq!(places, [("t.dead-letter".to_owned(), 0, 0), ("t.dead-letter".to_owned(), 0, 1)]);
    let letter = record_at(&engine, "t.dead-letter", 1).await;
    assert_eq!((letter.key.as_deref(), letter.value.as_deref()), (Some(&b"k"[..]), Some(&b"bad"[..])));
    let origin = [
        ("trace", "1"),
        ("error", "mine"),
        ("error", "no number"),
        ("original_topic", "t"),
        ("original_partition", "0"),
        ("original_offset", "0"),
        ("original_timestamp", "1700000000000"),
        ("group", "g"),
        ("attempts", "3"),
    ];
    assert_eq!(headers(&letter), owned(&origin), "its own headers stay");
    assert_eq!(record_at(&engine, "t.dead-letter", 0).await.key, None);
    assert_eq!(engine.describe_topic(&me(), &name("t.dead-letter")).expect("a topic").partition_count, 1);
    assert!(engine.group_offsets(&me(), &group("g")).await.expect("a group").is_empty(), "nothing is committed by it");
}

#[tokio::test]
async fn a_dead_letter_keeps_its_stored_bytes_also_in_a_topic_that_requires_a_schema() {
    let (bench, _) = Bench::sim();
    let engine = open(&bench);
    create(&engine, "t", 1, &[]).await;
    create(&engine, "t.dead-letter", 1, &[("schema.required", json!("both"))]).await;
    let records =
        vec![Orders::register(&engine, "t", OrderForm::Avro).await.broken("a"), record("b", r#"{"k":"b","n":1}"#)];
    produce(&engine, "t", records.clone()).await;
    let mut member = Member::join(&engine, "g", &["t"]).await;
    member.fetch_waiting().await;
    reject(&member, rejecting(&[("t", 0, 0), ("t", 0, 1)], "wrong", None)).await.expect("rejected");
    for (offset, original) in (0..).zip(records) {
        assert_eq!(
            Record { headers: Vec::new(), ..record_at(&engine, "t.dead-letter", offset).await },
            original.record
        );
    }
}

#[tokio::test]
async fn a_repeated_rejection_stores_nothing_twice_also_after_a_restart() {
    let (bench, _) = Bench::sim();
    let engine = open(&bench);
    filled(&engine, "t", 1, 3).await;
    let mut member = Member::join(&engine, "g", &["t"]).await;
    member.fetch_waiting().await;
    let first = reject(&member, rejecting(&[("t", 0, 1)], "one", None)).await.expect("rejected");
    let more = reject(&member, rejecting(&[("t", 0, 2), ("t", 0, 1)], "another", Some(2))).await.expect("rejected");
    assert_eq!((first[0].2, more[0].2, more[1].2), (0, 1, 0));
    let mut other = Member::join(&engine, "h", &["t"]).await;
    other.fetch_waiting().await;
    assert_eq!(reject(&other, rejecting(&[("t", 0, 1)], "one", None)).await.expect("another group's")[0].2, 2);
    drop(other);
    let kept = super::kill(engine, vec![member]).remove(0);
    let engine = open(&bench);
    let member = kept.at(&engine);
    assert_eq!(reject(&member, rejecting(&[("t", 0, 1)], "one", None)).await.expect("rejected"), first);
    assert_eq!(all(&engine, "t.dead-letter", 0, 0).await.len(), 3);
}

#[tokio::test]
async fn an_invalid_rejection_stores_nothing() {
    let (bench, _) = Bench::sim();
    let engine = open(&bench);
    filled(&engine, "t", 1, 3).await;
    filled(&engine, "u", 1, 1).await;
    let mut member = Member::join(&engine, "g", &["t"]).await;
    member.fetch_waiting().await;
    engine.truncate_topic(&me(), &name("t"), vec![(p(0), Offset(1))]).await.expect("truncated");
    let records = [("t", 0, 0), ("t", 0, 1), ("t", 0, 3), ("t", 0, 99)];
    let Err(GroupError::Offsets(faults)) = reject(&member, rejecting(&records, "bad", None)).await else {
        panic!("three are not there")
    };
    assert_eq!(faults.iter().map(|(place, _)| *place).collect::<Vec<_>>(), [0, 2, 3]);
    let records = [("t", 0, 1), ("u", 0, 0), ("t", 5, 0)];
    let Err(GroupError::IllegalGeneration(none)) = reject(&member, rejecting(&records, "bad", None)).await else {
        panic!("two are not held")
    };
    assert_eq!(refused(&none), [("u".to_owned(), 0), ("t".to_owned(), 5)]);
    let unknown_member =
        Member { id: MemberId::new("nobody").expect("an id"), group: GroupName::new("g").expect("a group"), ..member };
    assert_matches!(
        reject(&unknown_member, rejecting(&[("t", 0, 1)], "bad", None)).await,
        Err(GroupError::UnknownMember(_))
    );
    assert!(engine.describe_topic(&me(), &name("t.dead-letter")).is_err(), "no topic was made for it");
}

#[tokio::test]
async fn a_dead_letter_of_a_dead_letter_has_its_origin_headers_once() {
    let (bench, _) = Bench::sim();
    let engine = open(&bench);
    let old = [
        ("trace", "1"),
        ("group", "mine"),
        ("module", "mine"),
        ("redrive_count", "2"),
        ("error", "first"),
        ("original_topic", "t"),
        ("original_partition", "4"),
        ("original_offset", "9"),
        ("original_timestamp", "5"),
        ("attempts", "3"),
    ];
    create(&engine, "t.dead-letter", 1, &[]).await;
    produce(&engine, "t.dead-letter", vec![with_headers("k", "bad", &old)]).await;
    let mut member = Member::join(&engine, "g", &["t.dead-letter"]).await;
    member.fetch_waiting().await;
    let places = reject(&member, rejecting(&[("t.dead-letter", 0, 0)], "again", None)).await.expect("rejected");
    assert_eq!(places, [("t.dead-letter.dead-letter".to_owned(), 0, 0)]);
    let letter = record_at(&engine, "t.dead-letter.dead-letter", 0).await;
    let origin = [
        ("trace", "1"),
        ("group", "mine"),
        ("module", "mine"),
        ("redrive_count", "2"),
        ("error", "again"),
        ("original_topic", "t.dead-letter"),
        ("original_partition", "0"),
        ("original_offset", "0"),
        ("original_timestamp", "1700000000000"),
        ("group", "g"),
    ];
    assert_eq!(headers(&letter), owned(&origin), "headers of its own under the same names stay");
}

#[tokio::test]
async fn a_topic_that_cannot_have_dead_letters_reports_the_reason() {
    let (bench, _) = Bench::sim();
    let engine = open(&bench);
    let long = "x".repeat(240);
    filled(&engine, &long, 1, 1).await;
    let mut member = Member::join(&engine, "g", &[&long]).await;
    member.fetch_waiting().await;
    let refused = reject(&member, rejecting(&[(&long, 0, 0)], "bad", None)).await;
    let Err(GroupError::DeadLetters { topic, reason }) = refused else { panic!("its name is too long") };
    assert_eq!(topic, TopicName::new(&long).expect("a name"));
    assert!(reason.contains("has 252 characters"), "{reason}");
    let mut member = Member::join(&engine, "g", &["__consumer_offsets"]).await;
    super::until("it has some of them", async || !member.fetch().await.parts.is_empty()).await;
    let partition = member.got[0].1;
    let refused = reject(&member, rejecting(&[("__consumer_offsets", partition, member.got[0].2)], "bad", None)).await;
    assert_matches!(refused, Err(GroupError::DeadLetters { .. }));
}

#[tokio::test]
async fn a_compacted_dead_letter_topic_rejects_records_without_a_key() {
    let (bench, _) = Bench::sim();
    let engine = open(&bench);
    filled(&engine, "t", 1, 1).await;
    create(&engine, "t.dead-letter", 1, &[("cleanup.policy", json!("compact"))]).await;
    let mut member = Member::join(&engine, "g", &["t"]).await;
    member.fetch_waiting().await;
    let refused = reject(&member, rejecting(&[("t", 0, 0)], "bad", None)).await;
    let Err(GroupError::DeadLetters { reason, .. }) = refused else { panic!("its log would be damaged by it") };
    assert!(reason.contains("key"), "{reason}");
    assert!(all(&engine, "t.dead-letter", 0, 0).await.is_empty());
}

#[tokio::test]
async fn a_record_of_the_largest_size_can_become_a_dead_letter() {
    let (bench, _) = Bench::sim();
    let engine = open(&bench);
    create(&engine, "t", 1, &[]).await;
    produce(&engine, "t", vec![record("", &"x".repeat(1 << 20))]).await;
    let mut member = Member::join(&engine, "g", &["t"]).await;
    member.fetch_waiting().await;
    reject(&member, rejecting(&[("t", 0, 0)], "too much of it", None)).await.expect("rejected");
    assert_eq!(record_at(&engine, "t.dead-letter", 0).await.value.expect("a value").len(), 1 << 20);
}

#[tokio::test]
async fn dead_letters_with_keys_keep_their_order_in_a_topic_of_several_partitions() {
    let (bench, _) = Bench::sim();
    let engine = open(&bench);
    create(&engine, "t", 1, &[]).await;
    let new = levada_engine::CreateTopic {
        name: name("t.dead-letter"),
        partitions: 4,
        config: set(&[("compression.type", json!("zstd"))]),
    };
    engine.create_topic(&me(), new).await.expect("created");
    produce(&engine, "t", (0..20).map(|number| record(["a", "b", "c", ""][number % 4], &number.to_string())).collect())
        .await;
    let mut member = Member::join(&engine, "g", &["t"]).await;
    member.fetch_waiting().await;
    let records: Vec<_> = (0..20).map(|offset| ("t", 0, offset)).collect();
    let places = reject(&member, rejecting(&records, "bad", None)).await.expect("rejected");
    for key in 0..3 {
        let of_key: Vec<_> = places.iter().skip(key).step_by(4).collect();
        assert!(of_key.windows(2).all(|pair| pair[0].1 == pair[1].1 && pair[0].2 < pair[1].2), "{of_key:?}");
    }
    assert_eq!(reject(&member, rejecting(&records, "bad", None)).await.expect("rejected"), places);
}

#[tokio::test]
async fn a_too_large_rejection_fails_whole_but_a_single_record_always_fits() {
    let (bench, _) = Bench::sim();
    let engine = open(&bench);
    filled(&engine, "t", 1, 5).await;
    let mut member = Member::join(&engine, "g", &["t"]).await;
    member.fetch_waiting().await;
    let most = "x".repeat(20 << 20);
    let refused = reject(&member, rejecting(&[("t", 0, 0), ("t", 0, 1)], &most, None)).await;
    assert_matches!(refused, Err(GroupError::RejectTooLarge { .. }));
    assert!(engine.describe_topic(&me(), &name("t.dead-letter")).is_err(), "nothing was done for it");
    let alone = reject(&member, rejecting(&[("t", 0, 0)], &"x".repeat(40 << 20), None)).await;
    assert_eq!(alone.expect("rejected"), [dead_letter_at(0)]);
    // More than one append stores.
    let much = "x".repeat(3 << 20);
    let records = [("t", 0, 4), ("t", 0, 0), ("t", 0, 2), ("t", 0, 3), ("t", 0, 1)];
    let places = reject(&member, rejecting(&records, &much, None)).await.expect("rejected");
    assert_eq!(
        places,
        [dead_letter_at(1), dead_letter_at(0), dead_letter_at(2), dead_letter_at(3), dead_letter_at(4)],
        "in the order of the rejection"
    );
}

fn dead_letter_at(offset: u64) -> (String, u32, u64) {
    ("t.dead-letter".to_owned(), 0, offset)
}

#[tokio::test]
async fn nothing_is_stored_if_one_topic_is_known_to_accept_no_dead_letters() {
    let (bench, _) = Bench::sim();
    let engine = open(&bench);
    filled(&engine, "a", 1, 1).await;
    filled(&engine, "b", 1, 1).await;
    create(&engine, "b.dead-letter", 1, &[("min.insync.replicas", json!(2))]).await;
    let mut member = Member::join(&engine, "g", &["a", "b"]).await;
    member.fetch_waiting().await;
    member.settled().await;
    let refused = reject(&member, rejecting(&[("a", 0, 0), ("b", 0, 0)], "bad", None)).await;
    assert_matches!(refused, Err(GroupError::NotEnoughReplicas { in_sync: 1, needed: 2, .. }));
    assert!(all(&engine, "a.dead-letter", 0, 0).await.is_empty());
}

#[tokio::test]
async fn a_partly_stored_rejection_is_reported_and_can_be_retried() {
    let (bench, disk) = Bench::sim();
    let engine = open(&bench);
    filled(&engine, "a", 1, 2).await;
    filled(&engine, "b", 1, 1).await;
    let mut member = Member::join(&engine, "g", &["a", "b"]).await;
    member.fetch_waiting().await;
    member.settled().await;
    create(&engine, "b.dead-letter", 1, &[]).await;
    for _ in 0..2 {
        engine.run_maintenance().await;
    }
    // This one's log is open now, the other one's cannot be opened.
    let first = reject(&member, rejecting(&[("a", 0, 0)], "bad", None)).await.expect("rejected");
    disk.set_open_files_max(0);
    let both = rejecting(&[("a", 0, 0), ("a", 0, 1), ("b", 0, 0)], "bad", None);
    for is_new in [true, false] {
        let refused = reject(&member, both.clone()).await.expect_err("one of them cannot be stored");
        let fault = match (refused, is_new) {
            (GroupError::InPart(fault), true) => *fault,
            (fault, false) => fault,
            (fault, true) => panic!("one of them was stored: {fault:?}"),
        };
        assert_matches!(fault, GroupError::DeadLettersBusy { .. });
    }
    disk.heal();
    let places = reject(&member, both).await.expect("rejected");
    assert_eq!(places[0], first[0]);
    assert_eq!(all(&engine, "a.dead-letter", 0, 0).await.len(), 2, "nothing twice");
    assert_eq!(places[2], ("b.dead-letter".to_owned(), 0, 0));
}
