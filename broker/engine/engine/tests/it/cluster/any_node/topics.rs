//! The calls on topics at any node.

use std::assert_matches;
use std::time::Duration;

use futures_util::future::join_all;
use levada_engine::{
    AlterTopic, CreateTopic, Isolation, ProduceError, StartPosition, TopicError, TopicStart, TopicsStart, VolumeRequest,
};
use levada_harness::{
    Calls, Cluster, Effect, LONG, create, fetch, me, name, offsets, p, pass, produce, record, set, simulate, to, values,
};
use levada_model::{NodeId, Offset};
use serde_json::json;

use super::{Roles, keyed, send, start, stored};

#[test]
fn a_node_with_old_metadata_finds_new_topics_and_partitions() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        let controller = cluster.controller().await;
        let behind = cluster.other_than(&[controller]);
        let first = cluster.node(controller);
        let second = cluster.node(behind);
        for partition in [0, 1] {
            cluster.block(Calls::all().to(behind), Effect::Hold);
            if partition == 0 {
                create(&first, "t", 1, &[]).await;
            } else {
                let more = AlterTopic { partitions: Some(2), ..AlterTopic::default() };
                first.alter_topic(&me(), &name("t"), more).await.expect("altered");
            }
            assert_eq!(second.describe_topic(&me(), &name("t")).map_or(0, |topic| topic.partition_count), partition);
            let (produced, read, ()) = tokio::join!(
                produce(&second, "t", vec![to(partition, "a")]),
                fetch(&second, "t", partition, StartPosition::Earliest),
                async {
                    pass(Duration::from_millis(100)).await;
                    cluster.heal();
                }
            );
            assert_eq!((offsets(&produced), read.expect("a read").from), (vec![0], Offset(0)));
        }
    });
}

#[test]
fn a_retry_at_a_node_that_has_missed_new_partitions_stores_no_second_copy() {
    simulate(1, async {
        let (cluster, Roles { leader, .. }) = start(1).await;
        let behind = cluster.other_than(&[leader, cluster.controller().await]);
        let engine = cluster.node(leader);
        let old = cluster.node(behind);
        let raft = cluster.block(Calls::all().to(behind).named("quorum-raft"), Effect::Hold);
        let more = AlterTopic { partitions: Some(8), ..AlterTopic::default() };
        engine.alter_topic(&me(), &name("t"), more).await.expect("altered");
        let request = keyed("k", vec![record("a", "once")]);
        // The node places the record in the only partition that it knows, and its append arrives last.
        let late = cluster.block(Calls::all().from(behind).named("partitions"), Effect::Hold);
        let accepted = old.begin_produce(&me(), &name("t"), request.clone()).await.expect("accepted");
        cluster.lift(raft);
        let first = send(&engine, request.clone()).await.records.remove(0).expect("stored");
        assert_ne!(first.partition, p(0));
        cluster.lift(late);
        assert!(accepted.produced().await.records[0].is_err());
        assert!(send(&old, request).await.duplicate);
        assert_eq!(stored(&engine, 8).await, ["once"]);
    });
}

#[test]
fn a_node_that_was_paused_reads_the_new_topic_of_a_name() {
    simulate(1, async {
        let (cluster, Roles { leader, outsider, .. }) = start(1).await;
        let engine = cluster.node(leader);
        let paused = cluster.node(outsider);
        let who = me();
        let topic = name("t");
        let both = [name("t"), name("kept")];
        create(&paused, "kept", 1, &[]).await;
        cluster.pause(outsider);
        cluster.in_sync().await;
        engine.delete_topic(&who, &topic).await.expect("deleted");
        create(&engine, "t", 1, &[]).await;
        produce(&engine, "t", vec![to(0, "new")]).await;
        let (fetched, reader, reader_of_both, volume, ()) = tokio::join!(
            fetch(&paused, "t", 0, StartPosition::Earliest),
            paused.topic_reader(&who, &topic, TopicStart::From(StartPosition::Earliest), Isolation::ReadCommitted),
            paused.topics_reader(&who, &both, TopicsStart::From(StartPosition::Earliest), Isolation::ReadCommitted),
            paused.volume(&who, &topic, VolumeRequest { from: None, to: None, buckets: 1 }),
            async { cluster.resume(outsider) }
        );
        let mut read = reader.expect("a reader").next(1, 1 << 20, LONG).await.expect("a read");
        let mut parts = reader_of_both.expect("a reader").next(1, 1 << 20, LONG).await.expect("a read");
        for fetched in [fetched.expect("a read"), read.remove(0), parts.remove(0).fetched] {
            assert_eq!(values(&fetched), [(0, "new".to_owned())]);
        }
        assert_eq!(volume.expect("a volume").counts, [1]);
    });
}

#[test]
fn a_request_for_a_producer_id_says_that_the_quorum_is_missing() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        cluster.isolate(3);
        let rejected = cluster.node(3).init_producer(&me()).await;
        assert_matches!(&rejected, Err(ProduceError::Cluster(error)) if !error.possible);
    });
}

#[test]
fn first_records_at_all_nodes_at_once_create_one_topic() {
    simulate(2, async {
        let cluster = Cluster::start_with(3, |_, options| options.auto_create_topics = true).await;
        let engines = [1, 2, 3].map(|node| cluster.node(node));
        join_all(engines.iter().map(|engine| produce(engine, "t", vec![record("", "a")]))).await;
        assert_eq!(stored(&engines[0], 1).await, ["a"; 3]);
    });
}

#[test]
fn all_nodes_describe_a_topic_alike_and_say_what_is_missing() {
    simulate(3, async {
        let cluster = Cluster::start(3).await;
        let wide = CreateTopic { name: name("t"), partitions: 1, config: set(&[("replication.factor", json!(4))]) };
        let engine = cluster.node(2);
        for refused in
            [engine.check_new_topic(&me(), wide.clone()).await, engine.create_topic(&me(), wide).await.map(drop)]
        {
            let error = refused.expect_err("too few nodes").to_string();
            assert!(error.contains("replication.factor: expected at most 3"), "{error}");
        }
        create(&engine, "t", 3, &[("replication.factor", json!(1))]).await;
        produce(&engine, "t", (0..3).map(|partition| to(partition, "a")).collect()).await;
        let topic = cluster.node(1).inspect_topic(&me(), &name("t")).await.expect("described");
        for partition in &topic.partitions {
            assert_eq!(
                (partition.high_watermark, partition.leader.into_iter().collect::<Vec<_>>()),
                (Offset(1), partition.isr.clone())
            );
            assert!(partition.size_bytes > 0);
        }
        assert!(cluster.node(3).inspect_topics(&me(), None, 10).await.topics.contains(&topic));
        cluster.stop(3).await;
        for partition in engine.inspect_topic(&me(), &name("t")).await.expect("described").partitions {
            let is_missing = partition.replicas == [NodeId(3)];
            assert_eq!((partition.leader.is_none(), partition.unavailable.is_some()), (is_missing, is_missing));
        }
    });
}

#[test]
fn truncated_records_do_not_return_with_the_next_leader() {
    simulate(4, async {
        let (cluster, Roles { leader, outsider, .. }) = start(1).await;
        produce(&cluster.node(leader), "t", vec![to(0, "a"); 3]).await;
        let engine = cluster.node(outsider);
        let beyond = engine.truncate_topic(&me(), &name("t"), vec![(p(0), Offset(4))]).await;
        assert_matches!(beyond, Err(TopicError::BeyondEnd { high_watermark: Offset(3), .. }));
        pass(Duration::from_millis(100)).await;
        engine.truncate_topic(&me(), &name("t"), vec![(p(0), Offset(2))]).await.expect("truncated");
        cluster.kill(leader);
        for node in cluster.running() {
            assert_eq!(
                fetch(&cluster.node(node), "t", 0, StartPosition::Earliest).await.expect("a read").from,
                Offset(2)
            );
        }
    });
}

#[test]
fn a_node_without_a_replica_checks_the_keys_and_compacts_all_replicas() {
    simulate(5, async {
        let (cluster, Roles { leader, outsider, .. }) = start(1).await;
        let engine = cluster.node(outsider);
        let who = me();
        let topic = name("t");
        produce(&cluster.node(leader), "t", vec![record("", "no key")]).await;
        produce(&cluster.node(leader), "t", vec![record("k", "old"), record("k", "new")]).await;
        let config = [("cleanup.policy".to_owned(), Some(json!("compact")))].into();
        let compact = AlterTopic { config, ..AlterTopic::default() };
        let refused = engine.alter_topic(&who, &topic, compact.clone()).await;
        assert_matches!(refused, Err(TopicError::Keyless { offset: Offset(0), .. }));
        engine.truncate_topic(&who, &topic, vec![(p(0), Offset(1))]).await.expect("truncated");
        engine.alter_topic(&who, &topic, compact).await.expect("altered");
        let compacted = engine.compact_topic(&who, &topic, LONG, false).await.expect("compacted");
        assert_eq!((compacted.is_done, compacted.partitions.len()), (true, 1));
        assert_eq!(engine.topic_compaction(&who, &topic).await.expect("its state")[0].1.cleaned_to, Offset(3));
        for node in 1..=4 {
            assert_eq!(levada_harness::all(&cluster.node(node), "t", 0, 1).await, [(2, "new".to_owned())]);
        }
    });
}
