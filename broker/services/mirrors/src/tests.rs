//! Whole engines with a mirror, in simulated time. No address is allowed, so the mirror never has a connection. Not
//! here: all that needs a database (the folder `tests/postgres`).

use std::assert_matches;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use levada_access::{AccessChange, Grant, Pattern, Subject};
use levada_api::{MirrorState, MirrorStatus, PutMirror};
use levada_engine::{
    AlterTopic, Election, Engine, EngineHandle, EngineOptions, ExecuteRecord, ExecuteRequest, OpenError, ProduceError,
    Service, TopicError,
};
use levada_harness::{
    ClusterOf, OpenNode, Wait, create, me, name, operator, p, produce, record, request, simulate, try_alter,
};
use levada_metadata::{Command, MirrorChange, MirrorDoubt, MirrorImage, MirrorPassword};
use levada_model::limits::MIRROR_TRANSACTION_TIMEOUT_MS;
use levada_model::{MirrorName, Offset, Operation, Principal, ResourceKind, TransactionalId};
use levada_processors::{ProcessorOptions, ProcessorService};
use levada_queries::QueryService;
use levada_tls::AllowList;
use serde_json::{Value, json};

use crate::calls::create_internal_topic;
use crate::context::create_table_topic;
use crate::document::to_spec;
use crate::{MirrorError, MirrorService};

const URL: &str = "postgresql://ada:hunter2@db.example/shop?sslmode=require";
const MEMORY_BYTES: u64 = 64 << 20;

#[derive(Clone)]
struct Node {
    mirrors: Arc<MirrorService>,
    queries: Arc<QueryService>,
    engine: Engine,
}

impl OpenNode for Node {
    fn open(options: EngineOptions) -> Result<Self, OpenError> {
        let (engine, (mirrors, queries)) = Engine::open_with_all(options, |engine| {
            let processors =
                Arc::new(ProcessorService::with_options(engine.clone(), ProcessorOptions::new(MEMORY_BYTES)));
            let queries = QueryService::new(processors.clone(), MEMORY_BYTES);
            let mirrors = MirrorService::new(engine, queries.clone(), AllowList::default());
            (vec![mirrors.clone() as Arc<dyn Service>, processors], (mirrors, queries))
        })?;
        Ok(Self { mirrors, queries, engine })
    }
}

impl Deref for Node {
    type Target = Engine;

    fn deref(&self) -> &Engine {
        &self.engine
    }
}

impl Node {
    fn handle(&self) -> &EngineHandle {
        &self.mirrors.runners.engine
    }

    fn mirror(&self) -> Arc<MirrorImage> {
        self.handle().image().mirrors[&shop()].clone()
    }

    fn doubt(&self) -> Option<MirrorDoubt> {
        self.handle().image().mirror_doubt(&self.mirror())
    }

    /// Stores the mirror `shop` with the table `orders`, as a `put` does after its checks.
    async fn add_mirror(&self, owner: &Principal) {
        self.sql("CREATE TABLE orders (id STRING PRIMARY KEY, total INT)").await.expect("it is valid");
        let declaration = self.handle().image().declarations.get(&name("orders")).cloned();
        self.sql("DROP TABLE orders DELETE TOPIC").await.expect("it exists");
        let spec = to_spec(&document(json!({ "url": URL })), None, owner).expect("it is valid");
        let commands = vec![
            create_internal_topic(&shop()),
            change(MirrorChange::Put(Arc::new(spec))),
            create_table_topic(&name("orders")),
            change(MirrorChange::PutTable { name: name("orders"), declaration }),
        ];
        self.propose(Command::All(commands)).await;
    }

    async fn propose(&self, command: Command) {
        self.handle().propose_if(&operator(), command, &|_| true).await.expect("it is applied");
    }

    async fn sql(&self, sql: &str) -> Result<(), String> {
        let request = serde_json::from_str(&json!({ "sql": sql }).to_string()).expect("a request");
        self.queries.run(&operator(), request).await.map(drop).map_err(|error| format!("{error:?}"))
    }

    async fn alter(&self, setting: &str, value: Value) -> Result<(), TopicError> {
        try_alter(self, "orders", &[(setting, value)]).await
    }

    async fn until_reason(&self, part: &str) -> MirrorStatus {
        let check = async || {
            let status = self.mirrors.get(&operator(), &shop()).await.map_err(|error| error.to_string())?.status;
            let has_it = status.reason.as_ref().is_some_and(|reason| reason.contains(part));
            if has_it { Ok(status) } else { Err(format!("{status:?}")) }
        };
        Wait::simulated().until_ok(check).await
    }

    async fn change(&self, change: AccessChange) {
        self.change_access(&operator(), vec![change]).await.expect("the change is possible");
    }
}

fn shop() -> MirrorName {
    MirrorName::new("shop").expect("a name")
}

fn change(change: MirrorChange) -> Command {
    Command::ChangeMirror { name: shop(), change }
}

fn document(fields: Value) -> PutMirror {
    serde_json::from_str(&fields.to_string()).expect("a document")
}

async fn start(nodes: u32) -> (ClusterOf<Node>, Node) {
    let cluster = ClusterOf::<Node>::start(nodes).await;
    let node = cluster.node(1);
    node.add_mirror(&me()).await;
    (cluster, node)
}

#[test]
fn a_table_refuses_other_writers_and_harmful_changes_until_its_mirror_is_deleted() {
    simulate(1, async {
        let (_cluster, node) = start(1).await;
        let orders = name("orders");
        let produced = node.produce(&me(), &orders, request(vec![record("k", "{}")])).await;
        assert_matches!(produced, Err(ProduceError::Mirrored(_)));
        let records = vec![ExecuteRecord { topic: orders.clone(), record: record("k", "{}") }];
        let executed = node.execute_transaction(&me(), ExecuteRequest { records, ..ExecuteRequest::default() }).await;
        assert!(executed.is_err_and(|error| format!("{error:?}").contains("Mirrored")));
        let more = AlterTopic { partitions: Some(2), ..AlterTopic::default() };
        for refused in [
            node.alter_topic(&me(), &orders, more).await.map(drop),
            node.alter("cleanup.policy", json!("compact,delete")).await,
            node.alter("min.compaction.lag.ms", json!(0)).await,
            node.alter("max.message.bytes", json!(1 << 20)).await,
            node.truncate_topic(&me(), &orders, vec![(p(0), Offset(0))]).await.map(drop),
            node.delete_topic(&me(), &orders).await,
        ] {
            assert_matches!(refused, Err(TopicError::Mirrored(_)));
        }
        node.alter("min.compaction.lag.ms", json!(120_000)).await.expect("it is harmless");
        node.sql("CREATE TABLE drafts (id STRING PRIMARY KEY, total INT)").await.expect("it is valid");
        for sql in [
            "INSERT INTO orders VALUES ('a', 1)",
            "DELETE FROM orders WHERE id = 'a'",
            "CREATE OR REPLACE TABLE orders (id STRING PRIMARY KEY)",
            "CREATE OR REPLACE TABLE orders AS SELECT * FROM drafts",
            "CREATE TABLE other WITH (KAFKA_TOPIC = 'orders') AS SELECT * FROM drafts",
            "DROP TABLE orders DELETE TOPIC",
        ] {
            let error = node.sql(sql).await.expect_err(sql);
            assert!(error.contains("Mirrored") || error.contains("of the mirror shop"), "{sql}: {error}");
        }

        let slot = node.mirror().slot(&shop());
        let findings = node.mirrors.delete(&me(), &shop()).await.expect("it exists");
        assert_eq!(findings[0].statement, Some(format!("SELECT pg_drop_replication_slot('{slot}');")));
        assert!(node.handle().image().topics.keys().all(|topic| !topic.as_str().starts_with("__mirror")));
        node.sql("INSERT INTO orders VALUES ('a', 1); DROP TABLE orders DELETE TOPIC").await.expect("it is ordinary");
    });
}

#[test]
fn a_table_that_has_left_the_publication_can_be_dropped() {
    simulate(1, async {
        let (_cluster, node) = start(1).await;
        node.propose(change(MirrorChange::Depart(name("orders")))).await;
        node.sql("INSERT INTO orders VALUES ('a', 1)").await.expect_err("the table may return");
        node.sql("DROP TABLE orders DELETE TOPIC").await.expect("it has left");
        assert!(node.mirror().tables.is_empty());
    });
}

#[test]
fn the_password_is_never_shown_and_stays_only_for_the_same_server() {
    simulate(1, async {
        let (_cluster, node) = start(1).await;
        node.until_reason("--mirror-allow db.example:5432").await;
        let old = node.mirror();
        let shown = node.mirrors.list(&me()).await.expect("a list");
        let texts = format!("{} {old:?}", serde_json::to_string(&shown).expect("JSON"));
        assert!(shown[0].has_password && !texts.contains("hunter2"), "{texts}");
        let same = to_spec(&shown[0].document, Some(&old), &me()).expect("it is the same server");
        assert!(same == *old.spec && matches!(same.password, MirrorPassword::Secret(_)));
        for (fields, expected) in [
            (json!({"url": "postgresql://ada@other.example/shop?sslmode=require"}), "/url: the host"),
            (json!({"url": "postgresql://ada@db.example:1/shop?sslmode=require"}), "/url: the host"),
            (json!({"url": "postgresql://bob@db.example/shop?sslmode=require"}), "/url: the host"),
            (json!({"url": "postgresql://ada@db.example/shop?sslmode=disable"}), "/url: the host"),
            (json!({"url": "mysql://ada:hunter2@db.example/shop"}), "/url: "),
            (json!({"url": URL, "prefix": "new."}), "/prefix: the mirror's tables"),
            (json!({"url": URL, "prefix": "__processor."}), "/prefix: it is reserved"),
            (json!({"url": URL, "prefix": "postgresql://ada:hunter2@db.example"}), "/prefix: expected the start"),
            (json!({"url": URL, "publication": ""}), "/publication: "),
            (json!({"url": URL, "ca": "text"}), "/ca: "),
            (json!({"url": URL, "publication": "other"}), "the broker may not connect to db.example:5432"),
        ] {
            let error =
                node.mirrors.put(&me(), &shop(), document(fields), false).await.expect_err(expected).to_string();
            assert!(error.starts_with(expected) && !error.contains("hunter2"), "{error}");
        }
        assert_eq!(node.mirror(), old);
    });
}

#[test]
fn a_mirror_waits_while_its_owner_may_not_write_and_only_its_team_sees_it() {
    simulate(1, async {
        let cluster = ClusterOf::<Node>::start(1).await;
        let node = cluster.node(1);
        let ada = Subject::new("ada").expect("a name");
        let write = Grant::new(ResourceKind::Topic, Pattern::Literal, "orders", &[Operation::Write]);
        node.change(AccessChange::Grant(ada.clone(), write.clone())).await;
        let who = Principal::named("ada");
        node.add_mirror(&who).await;
        node.change(AccessChange::Revoke(ada.clone(), write.clone())).await;
        assert_eq!(node.until_reason("its owner ada ").await.state, MirrorState::Waiting);
        node.change(AccessChange::Grant(ada.clone(), write)).await;
        node.until_reason("--mirror-allow").await;

        assert!(node.mirrors.list(&who).await.expect("a list").is_empty());
        let alter = Grant::new(ResourceKind::Topic, Pattern::Literal, "shop", &[Operation::Alter]);
        node.change(AccessChange::Grant(ada, alter)).await;
        node.mirrors.get(&who, &shop()).await.expect("she may describe it");
        let paused = node.mirrors.pause(&who, &shop()).await;
        assert_matches!(paused, Err(MirrorError::Denied(_)), "she may not alter its table: {paused:?}");
    });
}

#[test]
fn any_node_pauses_and_resumes_a_mirror_and_another_node_takes_it_over() {
    simulate(1, async {
        let (cluster, node) = start(3).await;
        drop(node);
        cluster.in_sync().await;
        let first = cluster.leader("__mirror.shop", 0).await;
        let other = cluster.node(cluster.other_than(&[first]));
        assert_eq!(other.until_reason("--mirror-allow").await.node, Some(cluster.id(first).0));
        assert!(other.mirrors.statuses_here().is_empty());

        let id = TransactionalId::of_mirror(&shop());
        let transactions = other.handle().transactions();
        let producer = transactions.start_producer(&id, MIRROR_TRANSACTION_TIMEOUT_MS).await.expect("it starts");
        let paused = other.mirrors.pause(&me(), &shop()).await.expect("it exists").status;
        assert_eq!((paused.state, paused.findings.len()), (MirrorState::Paused, 1));
        transactions.begin(producer).await.expect_err("a pause fences the producer");
        assert_matches!(other.mirrors.copy(&me(), &shop()).await, Err(MirrorError::Conflict(_)));
        assert_ne!(other.mirrors.resume(&me(), &shop()).await.expect("it exists").status.state, MirrorState::Paused);
        other.mirrors.copy(&me(), &shop()).await.expect("it runs");
        assert_eq!(other.mirror().copies, 1);

        cluster.kill(first);
        assert_ne!(other.until_reason("--mirror-allow").await.node, Some(cluster.id(first).0));
        assert_eq!(other.doubt(), None);
    });
}

#[test]
fn an_accepted_loss_and_an_unclean_election_leave_a_doubt_until_a_later_copy() {
    simulate(1, async {
        let (cluster, node) = start(3).await;
        let before = node.handle().image().mirror_history(&node.mirror());
        node.compact_topic(&me(), &name("orders"), Duration::from_secs(9), true).await.expect("it is compacted");
        node.propose(change(MirrorChange::Copied(before))).await;
        assert_eq!(node.doubt(), Some(MirrorDoubt::Loss));
        node.propose(change(MirrorChange::Copied(node.handle().image().mirror_history(&node.mirror())))).await;
        assert_eq!(node.doubt(), None);

        create(&node, "lost", 1, &[("replication.factor", json!(1))]).await;
        produce(&node, "lost", vec![record("k", "{}")]).await;
        node.propose(change(MirrorChange::PutTable { name: name("lost"), declaration: None })).await;
        drop(node);
        let holder = cluster.leader("lost", 0).await;
        let other = cluster.other_than(&[holder]);
        let node = cluster.node(other);
        cluster.lose_disk(holder);
        Wait::simulated()
            .until("the leader is gone", async || cluster.replicas(other, "lost", 0).leader.is_none())
            .await;
        node.reassign_partition(&me(), &name("lost"), p(0), Some(&[cluster.id(other)])).await.expect("the node exists");
        node.elect_leaders(&me(), Election::Unclean, None).await.expect("an election");
        assert_eq!(node.doubt(), Some(MirrorDoubt::Election));
    });
}
