//! What each call needs. The rows run in order on one broker, so those that end something come after its other rows.

use std::fmt::Debug;
use std::time::Duration;

use bytes::Bytes;
use levada_access::AccessChange;
use levada_engine::{
    Acks, AlterTopic, AssignorName, BatchesRequest, CommitWhat, ConsumerHeartbeat, Election, ExecuteRecord,
    ExecuteRequest, FetchRequest, GroupError, GroupStart, Idempotence, Isolation, JoinGroup, KafkaBatch, KafkaCommit,
    KafkaFetch, KafkaFetchPartition, KafkaSubscription, OffsetCommit, OffsetQuery, PartitionAddress, ProduceRequest,
    Redrive, RegistrySettings, RejectRecords, SchemaKey, SettingsChange, StartPosition, TopicStart, TopicsStart,
    TransactionOffset, TransactionOffsets, TransactionOutcome, Versions, VolumeRequest, new_lock_id,
};
use levada_extension::ModuleWorld;
use levada_fake_host::{module, stateful_counter};
use levada_harness::modules::{named, of};
use levada_harness::processors::{called, failing, parsed, spec};
use levada_harness::queues::{Worker, accepting, queue_of, receiving};
use levada_harness::{START, name, p, record, request, ticket_scope};
use levada_log::NewBatch;
use levada_model::dead_letter::RefusedRecord;
use levada_model::{
    Compatibility, InstanceId, LeaderEpoch, NodeId, Offset, Operation, RegistryMode, SchemaId, Sequence,
};
use levada_processors::{
    CompareWith, DryRun, DryRunInput, OperatorSpec, ProcessorReset, ProcessorSpec, StateQuery, Then, WindowShape,
    WindowSpec,
};
use serde_json::json;
use tokio::time::Instant;

use super::world::{World, counting};
use super::{OMITTED, Row};
use crate::access::registry::{empty_record, named_subject};
use crate::access::{RedriveFailed, from_start, group_fetch, id, new_token, new_topic, operator, subject};
use crate::batches::batch;
use crate::cluster::groups::{classic_join, consumer_join};
use crate::groups::{group, joining};
use crate::queues::LETTERS_TOPIC;
use crate::queues::sessions::{share_fetch, share_join};

/// `NEEDS => CALL;` for each row. The call has the world as `$w` and the principal as `$who`.
macro_rules! rows {
    ($w:ident, $who:ident; $($needs:literal => $call:expr;)*) => {
        vec![$(Row {
            needs: $needs,
            source: stringify!($call),
            run: |$w, $who| Box::pin(async move { $call.map(drop).map_err(|error| format!("{error:?}")) }),
        }),*]
    };
}

const COMMITTED: Isolation = Isolation::ReadCommitted;
const EARLIEST: StartPosition = StartPosition::Earliest;

pub(super) fn rows() -> Vec<Row> {
    let subjects =
        [queues, records, transactions, groups, kafka_groups, modules, processors, registry, topics, cluster];
    subjects.into_iter().flat_map(|rows| rows()).collect()
}

fn records() -> Vec<Row> {
    rows! { w, who;
        "write topic t" => w.produce(who, &name("t"), one_record(Idempotence::No)).await;
        "write topic checked" => w.produce(who, &name("checked"), one_record(Idempotence::No)).await;
        "write topic first, create topic first" => w.produce(who, &name("first"), one_record(Idempotence::No)).await;
        "write topic t" => w.begin_produce(who, &name("t"), one_record(Idempotence::No)).await;
        "write topic t" => w.wire_format(who, &name("t")).await;
        "write topic t" => w.has_unquoted_keys(who, &name("t"));
        "write topic t" => w.value_schema(who, &name("t"), None).await;
        "write topic t" => w.produce_batches(who, &name("t"), batches(w, false)).await;
        "write topic t" => w.begin_kafka_batch(who, &name("t"), kafka_batch(w, false)).await;
        "" => w.init_producer(who).await;
        "" => w.init_producer_with_fixed_epoch(who).await;
        "read topic t" => w.fetch(who, &name("t"), p(0), from_start()).await;
        "read topic t, read module m" => w.fetch(who, &name("t"), p(0), filtered(w).await).await;
        "describe topic t" => w.offsets_for_time(who, &name("t"), START).await;
        "read topic t" => w.volume(who, &name("t"), VolumeRequest { from: None, to: None, buckets: 2 }).await;
        "read topic t" => w.topic_reader(who, &name("t"), TopicStart::From(EARLIEST), COMMITTED).await;
        "read topic t, read topic in" =>
            w.topics_reader(who, &[name("t"), name("in")], TopicsStart::From(EARLIEST), COMMITTED).await;
        "read topic t" => w.kafka_fetch(who, kafka_fetch()).await.0.remove(0);
        "describe topic t" => w.find_offset(who, &address(), OffsetQuery::Latest, COMMITTED).await;
        "describe topic t" => w.end_of_epoch(who, &address(), LeaderEpoch(0)).await;
        "read topic t" => w.describe_producers(who, &name("t"), p(0)).await;
        "write topic t" => w.find_partition(who, Operation::Write, &name("t"), p(0));
    }
}

fn transactions() -> Vec<Row> {
    rows! { w, who;
        "write id new" => w.init_transactional_producer(who, &id("new"), 60_000).await;
        "write id x" => w.begin_transaction(who, w.producer.id, w.producer.epoch).await;
        "write id x, write topic t" => w.produce_batches(who, &name("t"), batches(w, true)).await;
        "write id x, write topic t" => w.produce(who, &name("t"), in_transaction(w)).await;
        "write id x, write topic t" => w.begin_produce(who, &name("t"), in_transaction(w)).await;
        "write id x, read group g, read topic t" => w.add_transaction_offsets(who, w.transaction, offsets(w)).await;
        "describe id x, describe topic t, describe group g" => shows(w.transactions(who, None, 1).await, |page| {
            page.transactions.iter().any(|transaction| transaction.participants.partitions.len() + transaction.participants.groups.len() == 2)
        });
        "describe id x" => shows(w.list_transactional_ids(who, None).await, |ids| ids.len() == 1);
        "describe id x, describe topic t" => shows(w.describe_transactional_id(who, &id("x")).await, |found| {
            found.iter().flat_map(|producer| &producer.open).any(|open| !open.participants.partitions.is_empty())
        });
        "write id x" => w.authorize_transaction(who, w.transaction).await;
        "write id x" => w.end_transaction(who, w.transaction, TransactionOutcome::Commit).await;
        "alter cluster" => w.end_transaction(who, w.other_transaction, TransactionOutcome::Abort).await;
        "write id y" => w.end_transaction(who, w.other_transaction, TransactionOutcome::Abort).await;
        "write topic out, read group g, read topic t" => w.execute_transaction(who, execution(w)).await;
        "write id new" => w.init_kafka_producer(who, &id("new"), 60_000, None).await;
        "write id k, write topic t" => w.add_kafka_partitions(who, &w.kafka.0, w.kafka.1, &[w.partition]).await;
        "write id k, write topic t" => w.begin_kafka_batch(who, &name("t"), kafka_batch(w, true)).await;
        "write id k, read group empty" => w.add_kafka_group(who, &w.kafka.0, w.kafka.1, &group("empty")).await;
        "write id k, read group empty, read topic t" =>
            w.add_kafka_offsets(who, &w.kafka.0, w.kafka.1, &group("empty"), None, commits(w)).await;
        "write id k" => w.end_kafka_transaction(who, &w.kafka.0, w.kafka.1, TransactionOutcome::Commit).await;
    }
}

fn groups() -> Vec<Row> {
    rows! { w, who;
        "read group new, read topic t" => w.join_group(who, &group("new"), joining(&["t"])).await;
        "read group new, read topic t, read module m" => w.join_group(who, &group("new"), with_assignor()).await;
        "read group g" => w.heartbeat(who, &group("g"), &w.member).await;
        "read group g, read topic t" => w.fetch_group(who, &group("g"), &w.member, group_fetch(Duration::ZERO)).await;
        "read group g" => w.member_resumes(who, &group("g"), &w.member, &w.cursor).await;
        "read group g, read topic t" => w.commit_member(who, &group("g"), &w.member, CommitWhat::Cursor(w.cursor.clone())).await;
        "read group g, read topic t" =>
            w.commit_member(who, &group("g"), &w.member, CommitWhat::Offsets(vec![(name("t"), p(0), Offset(1))])).await;
        "read group g, read topic t, write topic t.dead-letter" => w.reject(who, &group("g"), &w.member, rejection()).await;
        "write topic t, write topic t.dead-letter" =>
            w.produce_dead_letters(who, &name("t"), vec![refused()], Idempotence::No).await;
        "read topic t.dead-letter, write topic t.dead-letter, write topic t" =>
            w.redrive::<RedriveFailed>(who, &name("t.dead-letter"), redrive(false), None).await;
        "alter topic t" => w.accept_repeats(who, &name("t")).await;
        "read topic t.dead-letter" => w.redrive::<RedriveFailed>(who, &name("t.dead-letter"), redrive(true), None).await;
        "describe group g" => shows(w.list_groups(who, None, 100).await, |groups| groups.len() == 1);
        "describe group g, describe topic t" =>
            shows(w.describe_group(who, &group("g")).await, |group| format!("{group:?}").contains("\"t\""));
        "describe group g, describe topic t" => shows(w.group_topics(who, &group("g")).await, |topics| !topics.is_empty());
        "describe group g, describe topic t" => shows(w.group_offsets(who, &group("g")).await, |offsets| !offsets.is_empty());
        "read group empty, read topic t" => w.commit_group_offsets(who, &group("empty"), to_end(), false).await;
        "read group g" => w.leave_group(who, &group("g"), &w.member).await;
        "delete group g" => w.delete_group(who, &group("g")).await;
    }
}

fn kafka_groups() -> Vec<Row> {
    rows! { w, who;
        "read group k" => w.join_classic_group(who, &group("k"), classic_join(&Bytes::new())).await;
        "read group classic" => w.sync_classic_group(who, &group("classic"), &w.classic, Vec::new()).await;
        "read group classic" => w.classic_heartbeat(who, &group("classic"), &w.classic).await;
        "read group classic, read topic t" => w.commit_kafka_offsets(who, &group("classic"), Some(&w.classic), commits(w)).await;
        "read group classic" => w.remove_member(who, &group("classic"), &w.classic.member_id, None).await;
        "read group consumer, read topic t" => w.consumer_heartbeat(who, &group("consumer"), consumer_join()).await;
        "describe group other" => shows(w.list_kafka_groups(who).await, |groups| groups.len() == 1);
        "describe group other, describe topic t" => shows(w.describe_kafka_group(who, &group("other")).await, |(_, members)| {
            matches!(&members[0].subscription, KafkaSubscription::Native { topics, owned, .. } if topics.len() + owned.len() > 0)
        });
        "read group other, alter group other" => w.remove_instance(who, &group("other"), &instance(&w.other_member)).await;
        "describe group empty, describe topic t" => shows(w.kafka_offsets(who, &group("empty")).await, |offsets| !offsets.committed.is_empty());
        "delete group empty, read topic t" => w.delete_group_offsets(who, &group("empty"), &[(name("t"), w.partition)]).await;
        "alter group empty" => w.set_group_session_timeout(who, &group("empty"), Some(50_000), false).await;
        "alter group empty, read module m" => w.set_group_assignor(who, &group("empty"), Some("module:m"), true).await;
        "describe group empty" => w.group_assignor(who, &group("empty")).await;
        "describe group empty" => w.group_session_timeout(who, &group("empty")).await;
        "describe group empty" => shows(w.list_configured_groups(who).await, |groups| groups.len() == 1);
    }
}

fn queues() -> Vec<Row> {
    rows! { w, who;
        "create group made, read topic t, write topic t.dead-letter, create topic t.dead-letter" =>
            w.put_queue(who, &group("made"), queue_of("t", &[])).await;
        "alter group made, read topic t, write topic out" =>
            w.put_queue(who, &group("made"), queue_of("t", &[(LETTERS_TOPIC, "out")])).await;
        "alter group made, read topic t, write topic late" =>
            w.alter_queue_settings(who, &group("made"), [(LETTERS_TOPIC.into(), Some("late".into()))].into(), false).await;
        "describe group made" => w.queue_settings(who, &group("made")).await;
        "describe group q, describe topic t" => shows(w.describe_queue(who, &group("q")).await, |queue| queue.topic.is_some());
        "describe group q, describe topic t" =>
            shows(w.list_queues(who, None, 10).await, |all| all.len() == 1 && all[0].topic.is_some());
        "read group made, read topic t" => w.receive(who, &group("made"), receiving(1, Duration::ZERO)).await;
        "read group q, read topic t" => w.acknowledge(who, &group("q"), accepting(&w.jobs[..1])).await;
        "read group q, read topic t" => w.execute_transaction(who, Worker::new(w, "q").execution(&w.jobs[1..])).await;
        "alter group made, read topic t" => w.pause_queue(who, &group("made"), true).await;
        "alter group made, read topic t" => w.reset_queue(who, &group("made"), GroupStart::Latest).await;
        "delete group made, read topic t" => w.delete_queue(who, &group("made")).await;

        "alter group made, read topic t" => w.alter_share_offsets(who, &group("made"), vec![(w.partition, Offset(0))]).await;
        "read group made, read topic t" => shows(
            w.share_fetch(who, &group("made"), share_fetch(new_lock_id(), w.partition, 1)).await,
            |fetched| fetched.partitions.iter().any(|(_, records)| records.is_ok()),
        );
        "describe group made, describe topic t" => shows(w.share_offsets(who, &group("made")).await, |all| !all.is_empty());
        "delete group made, read topic t" => w.delete_share_offsets(who, &group("made"), vec![w.partition.topic]).await;
        "read group share, read topic t" => w.share_heartbeat(who, &group("share"), share_join("t")).await;
        "describe group share" => shows(w.list_share_groups(who).await, |all| all.len() == 1);
        "describe group share, describe topic t" => shows(w.describe_share_group(who, &group("share")).await, |group| {
            group.members.iter().any(|(member, partitions)| member.topics.len() + partitions.len() > 0)
        });
    }
}

fn modules() -> Vec<Row> {
    rows! { w, who;
        "create module new" => w.put_module(who, &named("new"), module(&["transform"], json!({})), true).await;
        "alter module old" => w.put_module(who, &named("old"), module(&["transform"], json!({"v": 2})), false).await;
        "alter module old" => w.activate_module(who, &named("old"), 2).await;
        "alter module old" => w.put_module(who, &named("old"), module(&["transform"], json!({"v": 3})), false).await;
        "delete module old" => w.delete_module_version(who, &named("old"), 3).await;
        "alter module old" => w.limit_module(who, &named("old"), Some(200), None).await;
        "alter module old" => w.try_module(who, &named("old"), 1, 1).await;
        "describe module m, describe topic checked, describe processor p, describe group new" =>
            shows(w.modules(who).await, |all| all.len() == 1 && all[0].used_by.len() == 3);
        "describe module m, describe processor p" => shows(w.module(who, &named("m")).await, |module| !module.used_by.is_empty());
        "read module m" => w.module_wasm(who, &named("m"), 1).await;
        "read module m" => w.record_filter(who, &of("m"), "{}").await;
        "describe module m" => w.node.processors.module_stats(who, &of("m")).await;
        "read module m, read topic checked" =>
            shows(w.node.processors.module_logs(who, &of("m"), 0, 1).await, |page| page.lines.len() == 1);
        "read module m, read topic t" => w.node.processors.dry_run_module(who, &named("m"), dry_run()).await;
        "create module script" => w.put_script(who, &named("script"), "{}", true).await;
        "alter module m, read module m, read topic t" =>
            w.node.processors.dry_run_module(who, &named("m"), DryRun { script: Some("{}".to_owned()), ..dry_run() }).await;
        "create module draft, read module draft, read topic in" => w.node.processors.dry_run_processor_script(
            who, parsed(&json!({"stateful": {"module": "draft"}})), String::from_utf8_lossy(&stateful_counter(json!({}))).into(), EARLIEST, 10, None
        ).await;
        "delete module old" => w.delete_module(who, &named("old")).await;
    }
}

fn processors() -> Vec<Row> {
    rows! { w, who;
        "describe processor p" => shows(w.node.processors.processors(who, None, 10).await, |(page, _)| page.len() == 1);
        "describe processor p" => shows(w.node.processors.processors_of_topic(who, &name("in")).await, |all| all.len() == 1);
        "describe processor p" => w.node.processors.processor(who, &called("p")).await;
        "read processor p, read topic in" => w.node.processors.processor_state(who, &called("p"), StateQuery::default()).await;
        "read processor p, read topic in" => w.node.processors.explain_window(who, &called("p"), "k".to_owned(), None).await;
        "read processor p, read module m, read topic in" =>
            shows(w.node.processors.processor_logs(who, &called("p"), 0, 1).await, |page| page.lines.len() == 1);
        "read topic in, read module m" => w.node.processors.dry_run_processor(who, counting(), EARLIEST, 10, None, None).await;
        "read topic in, read processor p, read module m" =>
            w.node.processors.dry_run_processor(who, spec(vec![]), EARLIEST, 10, None, Some(CompareWith::Active(called("p")))).await;
        "alter processor p, read topic in, read module m, write topic out" =>
            w.node.processors.put_processor(who, &called("p"), ProcessorSpec { commit_interval_ms: 3, ..counting() }).await;
        "alter processor p, read topic in, read module m, write topic out" =>
            w.node.processors.check_put(who, &called("p"), &ProcessorSpec { commit_interval_ms: 3, ..counting() }, &[]).await;
        "alter processor p" => w.node.processors.pause_processor(who, &called("p"), true).await;
        "alter processor p" =>
            w.node.processors.reset_processor(who, &called("p"), ProcessorReset { start: EARLIEST, dry_run: false }).await;
        "alter cluster" => w.node.processors.set_owner(who, &called("p"), "user").await;
        "delete processor p" => w.node.processors.delete_processor(who, &called("p"), false).await;
        "create processor p, read topic in, read module m, write topic out, write topic late, write topic in.dead-letter" =>
            w.node.processors.put_processor(who, &called("p"), with_all_outputs()).await;
    }
}

fn registry() -> Vec<Row> {
    const FIRST: SchemaId = SchemaId(1);
    const FULL: SettingsChange = SettingsChange::Config(RegistrySettings {
        compatibility: Some(Compatibility::Full),
        policy: None,
        mode: None,
        normalize: None,
        validates: None,
    });
    const IMPORT: SettingsChange = SettingsChange::Mode { mode: RegistryMode::Import, force: false };
    rows! { w, who;
        "write topic old" => w.register_schema(who, &named_subject("old-value"), empty_record("")).await;
        "write topic s, create topic s" => w.register_schema(who, &named_subject("s-key"), empty_record("a")).await;
        "write topic s" => w.register_schema(who, &named_subject("s-key"), empty_record("b")).await;
        "describe topic old" => shows(w.list_schemas(who, "", false), |all| all.len() == 1);
        "describe topic old" => w.schema_versions(who, &named_subject("old-value"), false).await;
        "describe topic old" => w.schema_version(who, &named_subject("old-value"), Some(1), false).await;
        "describe topic old" => w.version_with_schema(who, &named_subject("old-value"), FIRST).await;
        "describe topic old" => w.find_schema(who, &named_subject("old-value"), empty_record(""), false).await;
        "describe topic old" => w.schema(who, SchemaKey::Id(FIRST)).await;
        "describe topic old" => w.compiled_schema(who, FIRST).await;
        "describe topic s" => w.schema_users(who, &named_subject("s-key"), None, false).await;
        "describe topic s" => w.schema_conflicts(who, &named_subject("s-key"), empty_record(""), Versions::All).await;
        "describe topic s" => w.schema_conflicts(who, &named_subject("s-key"), empty_record(""), Versions::One(None)).await;
        "describe topic s" => w.registry_settings(who, Some(&named_subject("s-key"))).await;
        "" => w.registry_settings(who, None).await;
        "alter topic s" => w.change_registry_settings(who, Some(&named_subject("s-key")), FULL).await;
        "alter cluster" => w.change_registry_settings(who, None, FULL).await;
        "alter cluster" => w.change_registry_settings(who, Some(&named_subject("i")), IMPORT).await;
        "alter cluster" => w.import_schema(who, &named_subject("i"), empty_record("i"), SchemaId(9), None, None).await;
        "delete topic s" => w.delete_schemas(who, &named_subject("s-key"), Versions::All, false).await;
    }
}

fn topics() -> Vec<Row> {
    rows! { w, who;
        "create topic a, read module m" => w.check_new_topic(who, new_topic("a", &[("validator", json!("module:m"))])).await;
        "create topic a, read module m" => w.create_topic(who, new_topic("a", &[("validator", json!("module:m"))])).await;
        "create topic b" => w.create_topic_on(who, new_topic("b", &[]), vec![vec![NodeId(1)]]).await;
        "describe topic c, create topic c" => w.describe_or_create_topic(who, &name("c")).await;
        "describe topic t" => shows(w.list_topics(who, None, 1), |page| page.topics.len() == 1);
        "describe topic t" => shows(Ok::<_, GroupError>(w.inspect_partitions(who, &|topic| *topic == name("t")).await), |all| all.len() == 1);
        "describe topic t" => shows(Ok::<_, GroupError>(w.inspect_topics(who, None, 1).await), |page| page.topics.len() == 1);
        "describe topic t" => w.inspect_topic(who, &name("t")).await;
        "describe topic t" => w.describe_topic(who, &name("t"));
        "describe topic t" => w.topic_name(who, w.partition.topic).ok_or(OMITTED);
        "alter topic b, read module m" => w.check_topic_change(who, &name("b"), set_validator()).await;
        "alter topic b, read module m" => w.alter_topic(who, &name("b"), set_validator()).await;
        "alter topic b, read module m" =>
            w.alter_topic(who, &name("b"), AlterTopic { partitions: Some(2), ..AlterTopic::default() }).await;
        "delete topic t" => w.truncate_topic(who, &name("t"), vec![(p(0), Offset(1))]).await;
        "alter topic compact" => w.compact_topic(who, &name("compact"), Duration::ZERO, false).await;
        "describe topic compact" => w.topic_compaction(who, &name("compact")).await;
        "delete topic old" => w.delete_topic(who, &name("old")).await;
        "delete topic older" => w.delete_topic_if(who, &name("older"), None).await;
    }
}

fn cluster() -> Vec<Row> {
    rows! { w, who;
        "describe cluster" => w.authorize_activity(who);
        "alter cluster" => w.reassign_partition(who, &name("t"), p(0), Some(&[NodeId(1)])).await;
        "alter cluster" => w.elect_leaders(who, Election::Preferred, None).await;
        "describe cluster" => w.describe_rebalance(who).await;
        "alter cluster" => w.plan_rebalance(who).await;
        "alter cluster" => w.begin_rebalance(who, None).await;
        "alter cluster" => w.cancel_rebalance(who).await;
        "alter cluster" => w.finalize_upgrade(who).await;
        "alter cluster" => fails_with(w.drain_node(who, NodeId(9), true).await, "NoNode");
        "alter cluster" => fails_with(w.remove_node(who, NodeId(9)).await, "NoNode");
        "alter cluster" => fails_with(w.secure_cluster(who).await, "Refused");
        "alter cluster" => fails_with(w.invite_node(who).await, "Refused");
        "describe cluster" => w.describe_access(who);
        "" => w.describe_own_access(who);
        "alter cluster" => w.change_access(who, vec![AccessChange::SetStorageQuota("z".to_owned(), Some(1))]).await;
        "alter cluster" => w.create_token(who, new_token("other", None)).await;
        "" => w.create_token(who, new_token("user", None)).await;
        "alter cluster" => shows(w.tokens(who, Some(&subject("other")), None, 10), |tokens| !tokens.is_empty());
        "alter cluster" => w.rotate_token(who, w.other_token, 1_000).await;
        "alter cluster" => w.revoke_token(who, w.other_token).await;
        "" => w.create_session(who).await;
        "" => w.end_session(who).await;
        "" => w.create_login_code(who);
        "read topic t, read topic in" => w.create_ticket(who, ticket_scope(&["t", "in"]), 1_000).await;
    }
}

/// Checks the result of a call that omits what the principal may not see.
fn shows<T, E: Debug>(result: Result<T, E>, has_it: impl FnOnce(&T) -> bool) -> Result<(), String> {
    if has_it(&result.map_err(|error| format!("{error:?}"))?) { Ok(()) } else { Err(OMITTED.to_owned()) }
}

/// Checks the error of a call that cannot succeed on a single node.
fn fails_with<T, E: Debug>(result: Result<T, E>, variant: &str) -> Result<(), String> {
    match result.map_err(|error| format!("{error:?}")) {
        Err(error) if error.starts_with(variant) => Ok(()),
        other => other.map(drop),
    }
}

fn one_record(once: Idempotence) -> ProduceRequest {
    ProduceRequest { once, ..request(vec![record("k", "{}")]) }
}

fn in_transaction(w: &World) -> ProduceRequest {
    one_record(Idempotence::Transaction { transaction: w.transaction, sequence: None })
}

fn batches(w: &World, transactional: bool) -> BatchesRequest {
    let transaction = transactional.then_some(w.transaction);
    let producer = transaction.map(|handle| (handle.producer_id, handle.producer_epoch, Sequence(0)));
    let bytes = batch(NewBatch { producer, transactional, ..NewBatch::default() }, &["{}"]);
    BatchesRequest { partition: p(0), bytes, acks: Acks::All, expected_offset: None, transaction }
}

fn kafka_batch(w: &World, transactional: bool) -> KafkaBatch<'_> {
    let producer = transactional.then_some((w.kafka.1.id, w.kafka.1.epoch, Sequence(0)));
    let bytes = batch(NewBatch { producer, transactional, ..NewBatch::default() }, &["{}"]);
    let transaction = transactional.then_some(&w.kafka.0);
    KafkaBatch { partition: p(0), bytes, acks: Acks::All, transaction, deadline: Instant::now() }
}

/// The filter is the operator's, so that the read itself has to check it.
async fn filtered(w: &World) -> FetchRequest {
    FetchRequest { filter: Some(w.record_filter(&operator(), &of("m"), "{}").await.expect("a filter")), ..from_start() }
}

fn address() -> PartitionAddress {
    PartitionAddress { topic: name("t"), partition: p(0), leader_epoch: None }
}

fn kafka_fetch() -> KafkaFetch {
    let partitions = vec![KafkaFetchPartition { address: address(), from: Offset(0), max_bytes: 1 << 20 }];
    KafkaFetch {
        may_map: false,
        partitions,
        min_bytes: 1,
        max_bytes: 1 << 20,
        wait: Duration::ZERO,
        isolation: COMMITTED,
    }
}

fn offsets(w: &World) -> TransactionOffsets {
    let offsets = vec![TransactionOffset { topic: name("t"), partition: p(0), offset: Offset(1) }];
    TransactionOffsets { group: group("g"), member_id: Some(w.member.clone()), offsets }
}

fn execution(w: &World) -> ExecuteRequest {
    let records = vec![ExecuteRecord { topic: name("out"), record: record("k", "{}") }];
    ExecuteRequest { records, group_offsets: Some(offsets(w)), key: None, ..ExecuteRequest::default() }
}

fn commits(w: &World) -> Vec<KafkaCommit> {
    vec![KafkaCommit {
        partition: w.partition,
        offset: Some(Offset(2)),
        leader_epoch: LeaderEpoch(0),
        metadata: String::new(),
    }]
}

fn to_end() -> Vec<OffsetCommit> {
    vec![OffsetCommit { topic: name("t"), partition: p(0), offset: StartPosition::Latest }]
}

fn with_assignor() -> JoinGroup {
    JoinGroup { assignor: AssignorName::Module { module: of("m"), config: None }, ..joining(&["t"]) }
}

fn instance(member: &ConsumerHeartbeat) -> InstanceId {
    member.instance_id.clone().expect("it is static")
}

fn rejection() -> RejectRecords {
    RejectRecords { records: vec![(name("t"), p(0), Offset(0))], reason: "wrong".to_owned(), attempts: None }
}

fn refused() -> RefusedRecord {
    RefusedRecord { record: record("k", "v").record, timestamp: None, reason: "why".into(), origin: None }
}

fn redrive(dry_run: bool) -> Redrive {
    let from = Some(EARLIEST);
    let wait = Duration::from_secs(1);
    Redrive { max: 10, rate: None, max_redrives: 3, to: None, force: true, from, dry_run, wait, remaining: Vec::new() }
}

fn dry_run() -> DryRun {
    let world = ModuleWorld::Transform;
    let input = DryRunInput::Topic { topic: name("t"), from: EARLIEST, max_records: 2 };
    DryRun {
        world,
        version: None,
        script: None,
        config: "{}".to_owned(),
        input,
        compare_with: None,
        partition_count: None,
    }
}

/// A counting processor with a topic for late records, and the usual one for dead letters.
fn with_all_outputs() -> ProcessorSpec {
    let window = Some(WindowSpec { shape: WindowShape::Tumbling { size_ms: 10 }, grace_ms: 0, offset_ms: 0 });
    let operator = counting().operator.map(|count| OperatorSpec { window, late: Some(name("late")), ..count });
    failing(Then::DeadLetter(None), ProcessorSpec { operator, ..counting() })
}

fn set_validator() -> AlterTopic {
    AlterTopic { config: [("validator".to_owned(), Some(json!("module:m")))].into(), ..AlterTopic::default() }
}
