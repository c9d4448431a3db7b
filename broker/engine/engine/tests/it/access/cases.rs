//! Failures that comparable products had. Those that need several nodes are in `cluster`.

use bytes::Bytes;
use levada_engine::{
    Acks, AlterTopic, BatchesRequest, ClassicJoin, CommitWhat, ConsumerAction, ConsumerHeartbeat, ExecuteRequest,
    Idempotence, Isolation, KafkaBatch, KafkaCaller, KafkaTransaction, ProduceRequest, TopicStart, TransactionOffsets,
    TransactionOutcome,
};
use levada_harness::processors::{called, failing, from, spec, transform};
use levada_harness::simulate;
use levada_log::NewBatch;
use levada_model::{InstanceId, Offset, Sequence};
use levada_processors::Then;
use tokio::time::Instant;

use super::*;
use crate::batches::batch;
use crate::cluster::groups::{classic_join, consumer_join};
use crate::groups::joining;
use crate::modules::classic_groups::{OF_LEADER, OF_MODULE, rebalance};

const OTHER_MEMBER: &str = "the member belongs to another principal";

/// Pulsar CVE-2026-105927: a reader names the dead-letter topic of another owner.
#[test]
fn a_processor_cannot_write_dead_letters_to_the_topic_of_another_owner() {
    simulate(1, async {
        let (node, _) = open(&["in", "out", "theirs"]).await;
        let who = grant(&node, "a", "read topic in, write topic out, create processor p").await;
        for (topic, then) in [("theirs", Some(name("theirs"))), ("in.dead-letter", None)] {
            let put =
                node.processors.put_processor(&who, &called("p"), failing(Then::DeadLetter(then), spec(vec![]))).await;
            assert_denied(put, &format!("a may not write topic {topic}"));
        }
        assert_eq!(node.processors.stats().processors, 0);
    });
}

/// Pulsar CVE-2026-105937: the setting of a topic names the source of another owner.
#[test]
fn a_topic_cannot_name_the_module_of_another_owner_whether_that_exists_or_not() {
    simulate(1, async {
        let (node, _) = open(&["own"]).await;
        let who = grant(&node, "a", "create topic own*, alter topic own*").await;
        for (setting, module) in [("validator", "m"), ("partitioner", "m@1"), ("validator", "missing")] {
            let value = json!(format!("module:{module}"));
            let text = "a may not read module m";
            assert_denied(node.create_topic(&who, new_topic("own.new", &[(setting, value.clone())])).await, text);
            let change = AlterTopic { config: [(setting.to_owned(), Some(value))].into(), ..AlterTopic::default() };
            assert_denied(node.alter_topic(&who, &name("own"), change).await, text);
        }
        assert_eq!(node.module(&operator(), &named("m")).await.expect("it exists").used_by, []);
    });
}

/// Pulsar CVE-2026-105935: the trial of a function writes with the permissions of the worker.
#[test]
fn a_dry_run_reads_as_the_caller_and_writes_nothing() {
    simulate(1, async {
        let (node, _) = open(&["in", "out", "theirs"]).await;
        for value in ["1", "reject"] {
            send(&node, &operator(), "in", value).await.expect("it is stored");
        }
        let who = grant(&node, "a", "read topic in, read module m").await;
        let earliest = StartPosition::Earliest;
        let run = node.processors.dry_run_processor(&who, spec(vec![transform("m")]), earliest, 10, None, None).await;
        assert_eq!(run.expect("a dry run").records_in, 2);
        assert_eq!(stored(&node, "out").await, [""; 0]);
        assert!(node.describe_topic(&operator(), &name("in.dead-letter")).is_err());
        let theirs = levada_processors::ProcessorSpec { sources: vec![from("theirs", earliest)], ..spec(vec![]) };
        assert_denied(
            node.processors.dry_run_processor(&who, theirs, earliest, 10, None, None).await,
            "read topic theirs",
        );
    });
}

/// Pulsar CVE-2026-105934: truncating needs only the permission to write.
#[test]
fn a_producer_cannot_truncate_its_topic() {
    simulate(1, async {
        let (node, _) = open(&["t"]).await;
        let who = grant(&node, "a", "write topic t, read topic t, alter topic t").await;
        send(&node, &who, "t", "kept").await.expect("it is stored");
        assert_denied(node.truncate_topic(&who, &name("t"), vec![(p(0), Offset(1))]).await, "a may not delete topic t");
        assert_eq!(stored(&node, "t").await, ["kept"]);
    });
}

/// Kafka CVE-2018-17196: a crafted produce skips the check of the transactional id.
#[test]
fn no_produce_reaches_the_transaction_of_another_principal() {
    simulate(1, async {
        let (node, _) = open(&["t"]).await;
        let owner = grant(&node, "owner", "write topic t, write id secret").await;
        let who = grant(&node, "a", "write topic t, write id own").await;
        let producer = node.init_transactional_producer(&owner, &id("secret"), 60_000).await.expect("a producer");
        let transaction = node.begin_transaction(&owner, producer.id, producer.epoch).await.expect("it begins");
        node.init_kafka_producer(&who, &id("own"), 60_000, None).await.expect("a producer");
        let crafted = |transactional| {
            let producer = Some((producer.id, producer.epoch, Sequence(0)));
            batch(NewBatch { producer, transactional, ..NewBatch::default() }, &["crafted"])
        };

        let hidden = &format!("a may not write transactional id of producer {}", producer.id);
        let once = Idempotence::Transaction { transaction, sequence: None };
        assert_denied(
            node.produce(&who, &name("t"), ProduceRequest { once, ..request(vec![record("", "v")]) }).await,
            hidden,
        );
        assert_denied(node.end_transaction(&who, transaction, TransactionOutcome::Abort).await, hidden);
        for (transactional, transaction) in [(true, Some(transaction)), (true, None), (false, None)] {
            let bytes = crafted(transactional);
            let acks = Acks::All;
            let request = BatchesRequest { partition: p(0), bytes, acks, expected_offset: None, transaction };
            assert!(node.produce_batches(&who, &name("t"), request).await.is_err(), "{transactional} {transaction:?}");
        }
        for (transactional, named) in [(true, Some("secret")), (true, Some("own")), (true, None), (false, None)] {
            let transaction = named.map(|name| KafkaTransaction { id: id(name), is_older: false });
            let bytes = crafted(transactional);
            let transaction = transaction.as_ref();
            let batch = KafkaBatch { partition: p(0), bytes, acks: Acks::All, transaction, deadline: Instant::now() };
            assert!(node.begin_kafka_batch(&who, &name("t"), batch).await.is_err(), "{transactional} {named:?}");
        }
        node.end_transaction(&owner, transaction, TransactionOutcome::Commit).await.expect("it is still open");
        assert_eq!(node.describe_topic(&owner, &name("t")).expect("it exists").partitions[0].high_watermark, Offset(0));
    });
}

/// Pulsar CVE-2026-105931: any client lists all transactions.
#[test]
fn pages_of_transactions_name_only_the_ids_of_the_caller() {
    simulate(1, async {
        let (node, _) = open(&[]).await;
        let who = grant(&node, "a", "write id m*").await;
        for name in ["a", "b", "m1", "m2", "z"] {
            let producer = node.init_transactional_producer(&operator(), &id(name), 60_000).await.expect("a producer");
            node.begin_transaction(&operator(), producer.id, producer.epoch).await.expect("it begins");
        }
        for (after, expected, next_after) in [(None, "m1", Some(id("m1"))), (Some(id("m1")), "m2", None)] {
            let page = node.transactions(&who, after.as_ref(), 1).await.expect("a page");
            let ids: Vec<_> = page.transactions.into_iter().map(|open| open.transactional_id).collect();
            assert_eq!((ids, page.next_after), (vec![id(expected)], next_after));
        }
        let all = node.list_transactional_ids(&who, None).await.expect("a list");
        assert_eq!(all.into_iter().map(|found| found.id).collect::<Vec<_>>(), [id("m1"), id("m2")]);
    });
}

/// Joins of the classic protocol need no permission for their topics, because the client's leader assigns them.
#[test]
fn an_assignor_module_reveals_no_topic_to_a_classic_member() {
    simulate(1, async {
        let (node, _bench) = open(&["t"]).await;
        node.set_group_assignor(&operator(), &group("g"), Some("module:m"), false).await.expect("it is set");
        let who = grant(&node, "a", "read group g").await;
        let (member, assignment) = rebalance(&node, &who, None, "range").await;
        assert_eq!(assignment, OF_LEADER);
        grant(&node, "a", "read topic t").await;
        assert_eq!(rebalance(&node, &who, Some(member), "range").await.1, OF_MODULE);
    });
}

/// NATS CVE-2026-33215: a client takes over the session of another client by its id.
#[test]
fn only_the_principal_that_joined_uses_a_member_or_its_instance_id_also_after_a_restart() {
    simulate(1, async {
        let (node, bench) = open(&["t"]).await;
        let owner = grant(&node, "owner", "read topic t, read group *").await;
        let who = grant(&node, "a", "read topic t, read group *").await;
        let g = &group("g");
        let classic = &group("classic");
        let consumer = &group("consumer");
        let instance = InstanceId::new("i").expect("an instance id");
        let fixed = JoinGroup { instance_id: Some(instance.clone()), ..joining(&["t"]) };
        let member = join(&node, &owner, fixed.clone()).await;
        let fixed_classic = ClassicJoin { instance_id: Some(instance.clone()), ..classic_join(&Bytes::new()) };
        let joined = node.join_classic_group(&owner, classic, fixed_classic.clone()).await.expect("it joins");
        let caller = KafkaCaller { member_id: joined.member_id, instance_id: None, generation: joined.generation };
        let heartbeat = ConsumerHeartbeat { instance_id: Some(instance.clone()), ..consumer_join() };
        node.consumer_heartbeat(&owner, consumer, heartbeat.clone()).await.expect("it joins");
        node.close().await.expect("it closes");

        let node = Node::open(options(&bench)).expect("the engine opens");
        assert_denied(node.join_group(&who, g, fixed.clone()).await, OTHER_MEMBER);
        assert_denied(node.heartbeat(&who, g, &member).await, OTHER_MEMBER);
        assert_denied(node.fetch_group(&who, g, &member, group_fetch(Duration::ZERO)).await, OTHER_MEMBER);
        assert_denied(node.commit_member(&who, g, &member, CommitWhat::Offsets(Vec::new())).await, OTHER_MEMBER);
        assert_denied(node.leave_group(&who, g, &member).await, OTHER_MEMBER);
        let offsets = TransactionOffsets { group: g.clone(), member_id: Some(member.clone()), offsets: Vec::new() };
        let execute = ExecuteRequest { group_offsets: Some(offsets), ..ExecuteRequest::default() };
        assert_denied(node.execute_transaction(&who, execute).await, OTHER_MEMBER);
        assert_denied(node.join_classic_group(&who, classic, fixed_classic).await, OTHER_MEMBER);
        assert_denied(node.sync_classic_group(&who, classic, &caller, Vec::new()).await, OTHER_MEMBER);
        assert_denied(node.classic_heartbeat(&who, classic, &caller).await, OTHER_MEMBER);
        assert_denied(node.commit_kafka_offsets(&who, classic, Some(&caller), Vec::new()).await, OTHER_MEMBER);
        assert_denied(node.remove_member(&who, classic, &caller.member_id, None).await, OTHER_MEMBER);
        assert_denied(node.remove_instance(&who, classic, &instance).await, OTHER_MEMBER);
        let leave = ConsumerHeartbeat { action: ConsumerAction::Leave, instance_id: None, ..heartbeat.clone() };
        for heartbeat in [leave, ConsumerHeartbeat { instance_id: Some(instance), ..consumer_join() }] {
            assert_denied(node.consumer_heartbeat(&who, consumer, heartbeat).await, OTHER_MEMBER);
        }

        let groups = node.list_groups(&owner, None, 100).await.expect("a list");
        assert_eq!(groups.iter().map(|group| group.members).collect::<Vec<_>>(), [1, 1, 1]);
        node.heartbeat(&owner, g, &member).await.expect("the member stays");
        node.join_group(&owner, g, fixed).await.expect("its next process takes over");
    });
}

/// NATS CVE-2026-33217: permissions are not applied to internal names.
#[test]
fn no_grant_on_topics_matches_a_topic_of_the_broker() {
    simulate(1, async {
        let (node, _) = open(&["t", "__own"]).await;
        let who = grant(&node, "a", "read topic *, write topic *, alter topic *, read group *").await;
        join(&node, &who, joining(&["t"])).await;
        let reserved = "the broker's own topics need the permission to alter the cluster";
        for topic in ["__consumer_offsets", "__audit", "__transaction_state", "__modules", "__processor.p.state"] {
            assert_denied(node.fetch(&who, &name(topic), p(0), from_start()).await, reserved);
            let start = TopicStart::From(StartPosition::Earliest);
            assert_denied(node.topic_reader(&who, &name(topic), start, Isolation::ReadCommitted).await, reserved);
            assert_denied(node.join_group(&who, &group("g"), joining(&[topic])).await, reserved);
            assert_denied(send(&node, &who, topic, "v").await, reserved);
            assert_denied(node.compact_topic(&who, &name(topic), Duration::ZERO, true).await, reserved);
        }
        let listed = node.list_topics(&who, None, 10).expect("a page").topics;
        assert_eq!(listed.iter().map(|topic| topic.name.as_str()).collect::<Vec<_>>(), ["__own", "t"]);
        grant(&node, "a", "alter cluster").await;
        node.fetch(&who, &name("__audit"), p(0), from_start()).await.expect("a read");
    });
}

#[test]
fn a_rejection_does_not_say_whether_the_resource_exists() {
    simulate(1, async {
        let (node, _) = open(&["m"]).await;
        let who = grant(&node, "a", "describe cluster").await;
        let mut errors = Vec::new();
        for text in ["m", "n"] {
            let fetch = node.fetch(&who, &name(text), p(0), from_start()).await.expect_err("it is denied");
            let put = node.put_module(&who, &named(text), Bytes::new(), true).await.expect_err("it is denied");
            errors.push(format!("{fetch} {put}").replace(&format!(" {text};"), ";"));
        }
        assert_eq!(errors[0], errors[1]);
    });
}
