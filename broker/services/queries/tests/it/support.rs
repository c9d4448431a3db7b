//! Shared by the tests: a node with queries, and short forms of its calls. The rest is in `levada_harness`.

use std::collections::VecDeque;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use levada_api::{SqlChunk, SqlRequest};
use levada_engine::{Engine, EngineOptions, OpenError, ProduceRecord};
use levada_fake_host::HostHandle;
use levada_harness::{ClusterOf, LONG, OpenNode, create, me, name, offsets, record, request, simulate};
use levada_model::{Principal, Timestamp};
use levada_processors::ProcessorService;
use levada_queries::{QueryError, QueryService, SqlLines};
use serde_json::{Value, json};
use tokio::time::{Instant, timeout_at};

/// A limit of queries that a test reaches quickly.
pub(crate) const FEW_QUERIES: usize = 60;

/// A cluster of one node is a single broker that can be killed and started again.
pub(crate) type Cluster = ClusterOf<Node>;

/// An engine with the processors and the queries above it.
#[derive(Clone)]
pub(crate) struct Node {
    pub(crate) queries: Arc<QueryService>,
    pub(crate) processors: Arc<ProcessorService>,
    pub(crate) engine: Engine,
}

/// The lines of a request, one at a time.
pub(crate) struct Subscription {
    pub(crate) lines: SqlLines,
    received: VecDeque<Value>,
    /// The last one in a `progress` line that was read.
    pub(crate) cursor: Option<String>,
}

pub(crate) fn sql_request(sql: &str) -> SqlRequest {
    SqlRequest::new(sql)
}

/// Sets the memory for the state of processors, in the nodes that this test opens from now on.
pub(crate) fn set_streams_memory(bytes: u64) {
    levada_harness::Node::set_state_limits(bytes, u64::MAX);
}

/// Runs a test on a single node that has a host for modules, in simulated time.
pub(crate) fn on_one_node(test: impl AsyncFnOnce(Node)) {
    run_on_one_node(Box::new(|node| Box::pin(test(node))));
}

/// Runs a test on one node. It has no type parameters, so that the simulation is compiled once.
fn run_on_one_node<'a>(test: Box<dyn FnOnce(Node) -> LocalBoxFuture<'a, ()> + 'a>) {
    simulate(1, async {
        let cluster = Cluster::start_with(1, with_modules).await;
        test(cluster.node(1)).await;
    });
}

/// Gives a node of a cluster its own host for modules.
pub(crate) fn with_modules(_: u32, options: &mut EngineOptions) {
    options.modules = Some(Arc::new(HostHandle::simulated()));
}

/// The `detail` of each warning.
pub(crate) fn warnings_of(lines: &[Value]) -> Vec<&str> {
    lines.iter().filter_map(|line| line["detail"].as_str()).collect()
}

/// The `row` of each line that has one.
pub(crate) fn rows_of(lines: &[Value]) -> Vec<Value> {
    lines.iter().filter_map(|line| line.get("row").cloned()).collect()
}

/// A record with a time. An empty key is none, and an empty value is a tombstone.
pub(crate) fn record_at(key: &str, value: &str, time: i64) -> ProduceRecord {
    let mut new = ProduceRecord { timestamp: Some(Timestamp(time)), ..record(key, value) };
    new.record.value = new.record.value.filter(|value: &Bytes| !value.is_empty());
    new
}

impl OpenNode for Node {
    fn open(options: EngineOptions) -> Result<Self, OpenError> {
        let levada_harness::Node { processors, engine } = levada_harness::Node::open(options)?;
        Ok(Self { queries: QueryService::new(processors.clone(), 1 << 30), processors, engine })
    }
}

impl Node {
    /// Removes an option from the rows of a query that has no state yet, as if an earlier release had planned it.
    pub(crate) async fn store_without_option(&self, query: &str, option: &str) {
        let image = self.processors.engine().image();
        let stages = image.stages(&levada_harness::processors::called(query)).into_iter().map(|stage| {
            let mut spec = Arc::unwrap_or_clone(image.processors[&stage].spec.clone());
            let [with, without] = [true, false].map(|value| format!(r#""{option}":{value}"#));
            spec.sql.row = spec.sql.row.map(|row| row.replace(&with, &without));
            spec.document = spec.document.replace(&with, &without);
            (stage, Arc::new(spec))
        });
        let change = levada_processors::StatementChange { stages: stages.collect(), ..Default::default() };
        assert!(self.processors.apply_statement(&me(), image.clone(), change).await.expect("it is valid"));
    }

    /// Gives a stored query the rule of 0.4.0, which skips the group NULL.
    pub(crate) async fn skip_null_group(&self, query: &str) {
        let image = self.processors.engine().image();
        let stages = image.stages(&levada_harness::processors::called(query)).into_iter().map(|stage| {
            let spec = Arc::unwrap_or_clone(image.processors[&stage].spec.clone());
            (stage, Arc::new(levada_processors::ProcessorSpec { keeps_null_keys: false, ..spec }))
        });
        let change = levada_processors::StatementChange { stages: stages.collect(), ..Default::default() };
        assert!(self.processors.apply_statement(&me(), image.clone(), change).await.expect("it is valid"));
    }

    /// Returns this node with a new query service that has this much memory.
    pub(crate) fn with_sql_memory(&self, bytes: u64) -> Self {
        Self { queries: QueryService::new(self.processors.clone(), bytes), ..self.clone() }
    }

    /// Like [`with_sql_memory`](Self::with_sql_memory), but limits the number of queries to [`FEW_QUERIES`].
    pub(crate) fn with_few_queries(&self, memory_bytes: u64) -> Self {
        let queries = QueryService::with_queries_max(self.processors.clone(), memory_bytes, FEW_QUERIES);
        Self { queries, ..self.clone() }
    }

    /// All lines of a request that ends.
    pub(crate) async fn try_sql(&self, who: &Principal, request: SqlRequest) -> Result<Vec<Value>, QueryError> {
        let mut lines = self.queries.run(who, request).await?;
        let mut all = Vec::new();
        while let Some(chunk) = lines.next().await {
            all.extend(parse(&chunk?));
        }
        Ok(all)
    }

    pub(crate) async fn sql(&self, sql: &str) -> Vec<Value> {
        self.try_sql(&me(), sql_request(sql)).await.unwrap_or_else(|error| panic!("{sql}: {error:?}"))
    }

    pub(crate) async fn rows(&self, sql: &str) -> Vec<Value> {
        rows_of(&self.sql(sql).await)
    }

    pub(crate) async fn error(&self, sql: &str) -> QueryError {
        self.try_sql(&me(), sql_request(sql)).await.expect_err(sql)
    }

    pub(crate) async fn subscribe(&self, who: &Principal, request: SqlRequest) -> Subscription {
        self.try_subscribe(who, request).await.expect("the query starts")
    }

    pub(crate) async fn try_subscribe(&self, who: &Principal, request: SqlRequest) -> Result<Subscription, QueryError> {
        let lines = self.queries.run(who, request).await?;
        Ok(Subscription { lines, received: VecDeque::new(), cursor: None })
    }

    /// A topic that keeps its records, whatever their times are.
    pub(crate) async fn create_stream(&self, topic: &str, partitions: u32) {
        create(self, topic, partitions, &[("retention.ms", json!(-1))]).await;
    }

    /// A compacted topic, whose tombstones stay for a second.
    pub(crate) async fn create_table(&self, topic: &str, partitions: u32) {
        create(self, topic, partitions, &[("cleanup.policy", json!("compact")), ("delete.retention.ms", json!(1_000))])
            .await;
    }

    /// Compacts all records of a topic that are decided.
    pub(crate) async fn compact(&self, topic: &str) {
        self.compact_topic(&me(), &name(topic), Duration::ZERO, false).await.expect("it is compacted");
        self.run_compaction();
        assert!(self.compact_topic(&me(), &name(topic), LONG, false).await.expect("it is compacted").is_done);
    }

    /// Stores records as [`record_at`] makes them.
    pub(crate) async fn write(&self, topic: &str, records: &[(&str, &str, i64)]) {
        let records = records.iter().map(|(key, value, time)| record_at(key, value, *time));
        let produced = self.produce(&Principal::operator(), &name(topic), request(records.collect())).await;
        offsets(&produced.expect("the request is taken"));
    }
}

impl Deref for Node {
    type Target = Engine;

    fn deref(&self) -> &Engine {
        &self.engine
    }
}

impl Subscription {
    /// The next line of any type; none at the end.
    pub(crate) async fn next(&mut self) -> Option<Result<Value, QueryError>> {
        if self.received.is_empty() {
            match self.lines.next().await? {
                Ok(chunk) => self.received.extend(parse(&chunk)),
                Err(error) => return Some(Err(error)),
            }
        }
        let line = self.received.pop_front().expect("no chunk is empty");
        if let Some(cursor) = line["cursor"].as_str() {
            self.cursor = Some(cursor.to_owned());
        }
        Some(Ok(line))
    }

    /// The next line that is no `progress`.
    pub(crate) async fn line(&mut self) -> Value {
        loop {
            let line = self.next().await.expect("the query continues").expect("the query has no error");
            if line["type"] != "progress" {
                return line;
            }
        }
    }

    /// The lines that come within a time, without `progress`.
    pub(crate) async fn lines_within(&mut self, ms: u64) -> Vec<Value> {
        let end = Instant::now() + Duration::from_millis(ms);
        let mut lines = Vec::new();
        while let Ok(line) = timeout_at(end, self.line()).await {
            lines.push(line);
        }
        lines
    }

    /// The error that ends it.
    pub(crate) async fn error(&mut self) -> QueryError {
        loop {
            if let Err(error) = self.next().await.expect("the query fails") {
                return error;
            }
        }
    }

    /// The lines before the next one of this type, without `progress`.
    pub(crate) async fn until(&mut self, kind: &str) -> Vec<Value> {
        let mut lines = Vec::new();
        loop {
            match self.line().await {
                line if line["type"] == kind => return lines,
                line => lines.push(line),
            }
        }
    }
}

fn parse(chunk: &SqlChunk) -> impl Iterator<Item = Value> {
    chunk.iter().map(|(_, line)| serde_json::from_slice(line).expect("a line is JSON"))
}
