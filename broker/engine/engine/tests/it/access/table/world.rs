//! The broker of the table, with one resource of each kind, and all that a call could change in it.

use std::fmt::Write as _;
use std::ops::Deref;

use bytes::Bytes;
use levada_access::{AccessChange, Grant};
use levada_engine::{
    ConsumerHeartbeat, Engine, EngineOptions, GroupCursor, KafkaCaller, KafkaTransaction, OffsetCommit, Producer,
    StartPosition, TopicPartition, TransactionHandle,
};
use levada_harness::processors::{called, failing, spec, transform};
use levada_harness::queues::{Job, Worker};
use levada_harness::{Bench, Node, name, p, pass};
use levada_model::{CredentialId, InstanceId, MemberId, Principal};
use levada_processors::{EmitSpec, OperatorKind, OperatorSpec, ProcessorSpec, SinkKey, Then};
use serde_json::json;

use crate::access::registry::named_subject;
use crate::access::{
    MOMENT, change, create, grant, group_fetch, id, join, operator, options, put_module, send, subject, token,
};
use crate::cluster::groups::{classic_join, consumer_join};
use crate::groups::{group, joining};

pub(super) struct World {
    pub(super) node: Node,
    pub(super) user: Principal,
    /// The only partition of the topic `t`.
    pub(super) partition: TopicPartition,
    /// The user's member of the group `g`, which holds that partition.
    pub(super) member: MemberId,
    pub(super) cursor: GroupCursor,
    /// The user's member of the group `classic`.
    pub(super) classic: KafkaCaller,
    /// The user's producer and open transaction with the id `x`.
    pub(super) producer: Producer,
    pub(super) transaction: TransactionHandle,
    /// The user's Kafka producer with the id `k`.
    pub(super) kafka: (KafkaTransaction, Producer),
    /// The operator's open transaction with the id `y`, member of the group `other`, and token.
    pub(super) other_transaction: TransactionHandle,
    pub(super) other_member: ConsumerHeartbeat,
    pub(super) other_token: CredentialId,
    /// The locked records of the queue `q`, whose topic is `t`.
    pub(super) jobs: Vec<Job>,
}

impl Deref for World {
    type Target = Engine;

    fn deref(&self) -> &Engine {
        &self.node
    }
}

impl World {
    pub(super) async fn new() -> Self {
        let (bench, _) = Bench::sim();
        let node = Node::open(EngineOptions { auto_create_topics: true, ..options(&bench) }).expect("the engine opens");
        let user = grant(&node, "user", "read topic t, read group *, write id *").await;
        add_resources(&node).await;
        let member = join(&node, &user, joining(&["t"])).await;
        let cursor = node.fetch_group(&user, &group("g"), &member, group_fetch(MOMENT)).await.expect("a fetch").cursor;
        let joined =
            node.join_classic_group(&user, &group("classic"), classic_join(&Bytes::new())).await.expect("it joins");
        let other_member = ConsumerHeartbeat { instance_id: InstanceId::new("i").ok(), ..consumer_join() };
        node.consumer_heartbeat(&operator(), &group("other"), other_member.clone()).await.expect("it joins");
        let (producer, transaction) = begin(&node, &user, "x").await;
        let pair = node.init_kafka_producer(&user, &id("k"), 60_000, None).await.expect("a producer");
        Self {
            partition: TopicPartition { topic: cursor.positions[0].topic, partition: p(0) },
            classic: KafkaCaller { member_id: joined.member_id, instance_id: None, generation: joined.generation },
            kafka: (KafkaTransaction { id: id("k"), is_older: false }, pair),
            other_transaction: begin(&node, &operator(), "y").await.1,
            other_token: token(&node, "other", None).await.0.id,
            jobs: add_queue(&node).await,
            node,
            user,
            member,
            cursor,
            producer,
            transaction,
            other_member,
        }
    }

    /// Replaces the user's grants, and waits until the broker is quiet.
    pub(super) async fn set_grants(&self, grants: &[Grant]) {
        let user = subject("user");
        let put = AccessChange::PutPrincipal { name: user.clone(), groups: None, disabled: None };
        let grants = grants.iter().map(|grant| AccessChange::Grant(user.clone(), grant.clone()));
        change(self, [AccessChange::DeleteSubject(user.clone()), put].into_iter().chain(grants).collect()).await;
        pass(MOMENT / 10).await;
    }

    /// All that the operator can see, without the audit topic.
    pub(super) async fn state(&self) -> String {
        let who = &operator();
        let mut topics = self.list_topics(who, None, 100).expect("a page").topics;
        topics.retain(|topic| !topic.internal);
        let processors = self.node.processors.processors(who, None, 100).await.expect("a page").0;
        let mut state = format!(
            "{topics:?} {processors:?} {:?} {:?} {:?} {:?} {:?} {:?} {:?}",
            self.modules(who).await,
            self.list_transactional_ids(who, None).await,
            self.transactions(who, None, 100).await,
            self.list_configured_groups(who).await,
            self.describe_access(who),
            self.describe_cluster().nodes,
            (self.list_schemas(who, "", true), self.registry_settings(who, Some(&named_subject("s-key"))).await),
        );
        for summary in self.list_groups(who, None, 100).await.expect("a list") {
            let described = self.describe_group(who, &summary.group).await;
            let offsets = self.kafka_offsets(who, &summary.group).await;
            write!(state, "{described:?} {offsets:?}").expect("a string takes every text");
        }
        write!(state, "{:?}", self.list_queues(who, None, 100).await).expect("a string takes every text");
        state
    }
}

/// Counts the records of `in` after the module `m`.
pub(super) fn counting() -> ProcessorSpec {
    let kind = OperatorKind::Count;
    let emit = EmitSpec::Changes;
    let sink_key = SinkKey::Window;
    let count = OperatorSpec {
        group_by: None,
        window: None,
        kind,
        emit,
        idle_ms: None,
        shared_time: false,
        has_default_grace: false,
        state_bytes_max: None,
        late: None,
        sink_key,
    };
    failing(Then::Skip, ProcessorSpec { operator: Some(count), ..spec(vec![transform("m")]) })
}

async fn add_resources(node: &Node) {
    let who = &operator();
    for module in ["m", "old"] {
        put_module(node, module).await;
    }
    for topic in ["t", "in", "out", "late", "old", "older"] {
        create(node, topic, &[]).await;
    }
    create(node, "compact", &[("cleanup.policy", json!("compact"))]).await;
    create(node, "checked", &[("validator", json!("module:m"))]).await;
    for topic in ["t", "t", "in"] {
        send(node, who, topic, "{}").await.expect("it is stored");
    }
    let first = OffsetCommit { topic: name("t"), partition: p(0), offset: StartPosition::Earliest };
    node.commit_group_offsets(who, &group("empty"), vec![first], false).await.expect("it is committed");
    node.processors.put_processor(who, &called("p"), counting()).await.expect("the processor is taken");
    pass(MOMENT).await;
}

async fn add_queue(node: &Node) -> Vec<Job> {
    let worker = Worker { who: operator(), ..Worker::new(node, "q") };
    worker.put("t", &[]).await.expect("the queue is created");
    worker.receive(2).await
}

async fn begin(engine: &Engine, who: &Principal, name: &str) -> (Producer, TransactionHandle) {
    let producer = engine.init_transactional_producer(who, &id(name), 60_000).await.expect("a producer");
    (producer, engine.begin_transaction(who, producer.id, producer.epoch).await.expect("it begins"))
}
