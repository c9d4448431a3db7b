//! The broker stores dead letters for an owner, with the owner's present permissions, quotas and schema rules.

use std::assert_matches;
use std::num::NonZeroU64;

use levada_access::{ExternalIdentity, Quota};
use levada_engine::{DeadLetterError, GroupError, OffsetCommit, RejectRecords};
use levada_harness::processors::{called, failing, spec};
use levada_harness::queues::Worker;
use levada_harness::schemas::{OrderForm, Orders};
use levada_harness::{eventually, simulate};
use levada_model::{Offset, QueueConfig, limits};
use levada_processors::{ProcessorState, Then};

use super::processors::info;
use super::*;
use crate::groups::joining;
use crate::queues::LETTERS_TOPIC;

pub(super) const QUEUE: &str = "create group q, alter group q, read group q, read topic t";
const ORDER: &str = r#"{"k":"a","n":1}"#;
/// Longer than the longest wait before a retry.
const RETRY: Duration = Duration::from_secs(15);

/// Creates the queue `q` on `t` as `who`. Returns it as the operator's.
pub(super) async fn put_queue(node: &Node, who: Principal, letters: &str) -> Worker {
    let worker = Worker { who, ..Worker::new(node, "q") };
    worker.put("t", &[(LETTERS_TOPIC, letters)]).await.expect("it is stored");
    Worker { who: operator(), ..worker }
}

pub(super) async fn reject(worker: &Worker, values: &[&str]) {
    let records = values.iter().map(|value| record("k", value)).collect();
    worker.engine.produce(&operator(), &name("t"), request(records)).await.expect("they are stored");
    worker.reject(&worker.receive(values.len()).await).await;
}

/// Checks that the queue has stored so many letters, and that others wait for this reason.
pub(super) async fn assert_letters(worker: &Worker, count: u64, reason: Option<&str>) {
    pass(RETRY).await;
    let queue = worker.describe().await;
    assert_eq!((queue.dead_letters, queue.waiting.is_some()), (count, reason.is_some()), "{queue:?}");
    assert!(queue.waiting.iter().zip(reason).all(|(waiting, reason)| waiting.contains(reason)), "{queue:?}");
}

async fn require_orders(node: &Node, topic: &str) -> Orders {
    create(node, topic, &[("schema.required", json!("value"))]).await;
    Orders::register(node, topic, OrderForm::Avro).await
}

#[test]
fn letters_wait_while_the_owner_may_not_write_or_create_their_topic_also_after_a_restart() {
    simulate(1, async {
        let (node, bench) = open(&["t", "out"]).await;
        let owner = grant(&node, "a", &format!("{QUEUE}, write topic out")).await;
        let worker = put_queue(&node, owner.clone(), "out").await;
        revoke(&node, "a", "write topic out").await;
        reject(&worker, &["1"]).await;
        assert_letters(&Worker { who: owner, ..worker.clone() }, 0, Some("a may not write topic out")).await;
        let other = Worker { who: grant(&node, "b", QUEUE).await, ..worker };
        assert_letters(&other, 0, Some("their topic does not accept them")).await;
        assert_eq!(other.describe().await.owner.as_deref(), Some("a"));

        node.close().await.expect("it closes");
        drop((node, other));
        let node = Node::open(options(&bench)).expect("the engine opens");
        let worker = Worker { who: operator(), ..Worker::new(&node, "q") };
        assert_letters(&worker, 0, Some("the queue's owner a may not write topic out")).await;
        grant(&node, "a", "write topic out").await;
        assert_letters(&worker, 1, None).await;

        node.delete_topic(&operator(), &name("out")).await.expect("it is deleted");
        reject(&worker, &["2"]).await;
        assert_letters(&worker, 1, Some("a may not create topic out")).await;
        assert!(node.describe_topic(&operator(), &name("out")).is_err());
    });
}

#[test]
fn the_letters_of_a_deleted_owner_wait_until_another_principal_names_their_topic() {
    simulate(1, async {
        let (node, _) = open(&["t", "t.dead-letter"]).await;
        grant(&node, "everyone", "write topic t.dead-letter").await;
        let other = grant(&node, "b", QUEUE).await;
        let worker = put_queue(&node, grant(&node, "a", QUEUE).await, "t.dead-letter").await;
        change(&node, vec![AccessChange::DeleteSubject(subject("a"))]).await;
        reject(&worker, &["1"]).await;
        for (setting, value, count, reason) in
            [("retry.backoff.ms", "5", 0, Some("a was deleted")), (LETTERS_TOPIC, "t.dead-letter", 1, None)]
        {
            let changes = [(setting.to_owned(), Some(value.to_owned()))].into();
            node.alter_queue_settings(&other, &worker.queue, changes, false).await.expect("it is changed");
            assert_letters(&worker, count, reason).await;
        }
    });
}

#[test]
fn the_owner_keeps_the_groups_of_its_jwt_with_their_present_grants() {
    simulate(1, async {
        let (node, _) = open(&["t", "out"]).await;
        grant(&node, "group:dev", &format!("{QUEUE}, write topic out")).await;
        let groups = vec![subject("group:dev")];
        let identity = ExternalIdentity { groups, ..ExternalIdentity::new(subject("jwt:u"), None) };
        token(&node, "first", None).await;
        let who = node.authenticate(Presented::External(&identity), RequestSource::default()).expect("a login");
        let worker = put_queue(&node, who, "out").await;
        reject(&worker, &["1"]).await;
        assert_letters(&worker, 1, None).await;
        revoke(&node, "group:dev", "write topic out").await;
        reject(&worker, &["2"]).await;
        assert_letters(&worker, 1, Some("jwt:u may not write topic out")).await;
    });
}

#[test]
fn a_queue_without_an_owner_keeps_its_own_topic_and_needs_its_creator_for_another() {
    for (letters, count, reason) in
        [("t.dead-letter", 2, None), ("out", 1, Some("the queue has no owner, and its creator a may not write"))]
    {
        simulate(1, async {
            let node = Node::open(options(&Bench::sim().0)).expect("the engine opens");
            create(&node, "t", &[]).await;
            let needs = format!("create topic {letters}, write topic {letters}");
            let worker = put_queue(&node, grant(&node, "a", &format!("{QUEUE}, {needs}")).await, "").await;
            // As the releases before feature level 15 stored the setting.
            let route = node.processors.engine().queues().route(&worker.queue).await.expect("the queue exists");
            let known = route.queue_config(worker.queue.clone()).await.expect("its settings");
            let config = QueueConfig::from_json(&json!({ LETTERS_TOPIC: letters }).to_string()).expect("valid");
            let stored = route.configure_queue(worker.queue.clone(), "a".into(), known, config, false).await;
            assert_matches!(stored, Ok(Ok(true)));
            reject(&worker, &["1"]).await;
            assert_letters(&worker, 1, None).await;
            assert_eq!(worker.describe().await.owner, None);
            revoke(&node, "a", &needs).await;
            reject(&worker, &["2"]).await;
            assert_letters(&worker, count, reason).await;
        });
    }
}

#[test]
fn letters_that_a_schema_refuses_wait_and_let_the_others_pass() {
    simulate(1, async {
        let (node, _) = open(&["t"]).await;
        let orders = require_orders(&node, "out").await;
        let worker = put_queue(&node, operator(), "out").await;
        reject(&worker, &[&vec!["no order"; limits::REJECT_RECORDS_MAX + 1][..], &[ORDER]].concat()).await;
        assert_letters(&worker, 1, Some("out refuses a dead letter: partition 0, offset 1000")).await;
        let fetched = node.fetch(&operator(), &name("out"), p(0), from_start()).await.expect("a read");
        let letter = fetched.records().next().expect("a letter").expect("it is sound").record;
        assert_eq!(letter.value, orders.record("a", 1).record.value);

        require_orders(&node, "t.dead-letter").await;
        put_queue(&node, operator(), "t.dead-letter").await;
        assert_letters(&worker, limits::REJECT_RECORDS_MAX as u64 + 2, None).await;
    });
}

#[test]
fn letters_that_a_validator_refuses_or_fails_on_wait_and_let_the_others_pass() {
    for (value, reason) in [("reject", "reject is not for us"), ("trap", "the validator m failed")] {
        simulate(1, async {
            let (node, _) = open(&["t"]).await;
            create(&node, "out", &[("validator", json!("module:m"))]).await;
            let worker = put_queue(&node, operator(), "out").await;
            reject(&worker, &[value, "good"]).await;
            assert_letters(&worker, 1, Some(reason)).await;
            assert_eq!(stored(&node, "out").await, ["good"]);
        });
    }
}

#[test]
fn only_the_topic_for_a_processor_s_state_accepts_every_letter_of_a_window() {
    simulate(1, async {
        let (node, _) = open(&["in"]).await;
        let engine = node.processors.engine();
        let owner = engine.image().access.owner(&operator()).expect("it is a user");
        let window = (name("__processor.p.state"), p(0), Offset(0));
        for (to, is_refused) in [
            (levada_engine::DeadLetterTopic::OfState(name("p.state-dead-letter")), false),
            (levada_engine::DeadLetterTopic::Granted(name("other.dead-letter")), true),
        ] {
            let topic = to.name().as_str();
            require_orders(&node, topic).await;
            let letters = vec![(record("k", "no order").record, window.clone())];
            let result = engine.store_dead_letters(&owner, &to, letters, None).await;
            assert_eq!(matches!(result, Err(DeadLetterError::Refused { .. })), is_refused, "{topic}: {result:?}");
            assert_eq!(stored(&node, topic).await.is_empty(), is_refused);
        }
    });
}

#[test]
fn the_letters_of_a_member_count_for_its_byte_rate() {
    simulate(1, async {
        let (node, _) = open(&["t"]).await;
        let who = grant(&node, "a", "read group g, read topic t, write topic t.dead-letter").await;
        change(&node, vec![AccessChange::SetQuota(subject("a"), Quota::BytesIn, NonZeroU64::new(100))]).await;
        send(&node, &operator(), "t", &"v".repeat(4_000)).await.expect("it is stored");
        let member = join(&node, &who, joining(&["t"])).await;
        let records = vec![(name("t"), p(0), Offset(0))];
        let request = RejectRecords { records, reason: "wrong".to_owned(), attempts: None };
        node.reject(&who, &group("g"), &member, request.clone()).await.expect("the first may exceed the balance");
        let refused = node.reject(&who, &group("g"), &member, request).await;
        assert_matches!(refused, Err(GroupError::Quota(_)));
    });
}

#[test]
fn the_readers_of_a_topic_see_the_progress_of_its_redrives() {
    simulate(1, async {
        let (node, _) = open(&["t.dead-letter"]).await;
        let reader = grant(&node, "a", "read topic t*").await;
        let stranger = grant(&node, "b", "describe topic t*").await;
        let redrives = group("redrive.t.dead-letter");
        let offset = OffsetCommit { topic: name("t.dead-letter"), partition: p(0), offset: StartPosition::Earliest };
        node.commit_group_offsets(&operator(), &redrives, vec![offset], false).await.expect("it is committed");
        assert_eq!(node.group_offsets(&reader, &redrives).await.expect("it may read the topic").len(), 1);
        assert_eq!(node.describe_group(&reader, &redrives).await.expect("so may the dashboard").offsets.len(), 1);
        assert_denied(node.group_offsets(&stranger, &redrives).await, "may not describe group");
        assert_denied(node.group_offsets(&reader, &group("t.dead-letter")).await, "may not describe group");
    });
}

#[test]
fn a_letter_waits_if_its_record_exceeds_the_size_limit_of_another_topic() {
    simulate(1, async {
        let (node, _) = open(&["t"]).await;
        create(&node, "out", &[("max.message.bytes", json!(2_000))]).await;
        let worker = put_queue(&node, operator(), "out").await;
        // The key has one byte.
        reject(&worker, &[&"v".repeat(2_000), &"v".repeat(1_999)]).await;
        assert_letters(&worker, 1, Some("offset 0: the record has 2001 bytes")).await;
    });
}

#[test]
fn letters_wait_for_the_byte_rate_of_their_owner_and_do_not_stop_its_producers() {
    simulate(1, async {
        let (node, _) = open(&["t", "out"]).await;
        let owner = grant(&node, "a", &format!("{QUEUE}, write topic out")).await;
        change(&node, vec![AccessChange::SetQuota(subject("a"), Quota::BytesIn, NonZeroU64::new(100))]).await;
        let worker = put_queue(&node, owner.clone(), "out").await;
        reject(&worker, &[&"v".repeat(4_000)]).await;
        assert_letters(&worker, 1, None).await;
        reject(&worker, &["2"]).await;
        assert_letters(&worker, 1, Some("quota")).await;
        assert_eq!(node.meter(&owner).check(Quota::BytesIn), Ok(()));
        change(&node, vec![AccessChange::SetQuota(subject("a"), Quota::BytesIn, None)]).await;
        assert_letters(&worker, 2, None).await;
    });
}

#[test]
fn a_processor_stops_at_a_letter_that_its_owner_could_not_produce() {
    for (letters, reason) in [
        ("strict", Some("strict refuses a dead letter")),
        ("missing", Some("a may not create topic missing")),
        ("in.dead-letter", None),
    ] {
        simulate(1, async {
            let (node, _) = open(&["in"]).await;
            for topic in ["out", "strict", "in.dead-letter"] {
                require_orders(&node, topic).await;
            }
            let needs = format!("create processor p, read topic in, write topic out, write topic {letters}");
            let owner = grant(&node, "a", &needs).await;
            let spec = failing(Then::DeadLetter(Some(name(letters))), spec(Vec::new()));
            node.processors.put_processor(&owner, &called("p"), spec).await.expect("the processor is taken");
            send(&node, &operator(), "in", "no order").await.expect("it is stored");
            eventually("the record is handled", async || match (info(&node, &operator()).await.state, reason) {
                (ProcessorState::Failed { reason, .. }, Some(expected)) => reason.contains(expected),
                (_, Some(_)) => false,
                (_, None) => stored(&node, letters).await == ["no order"],
            })
            .await;
        });
    }
}
