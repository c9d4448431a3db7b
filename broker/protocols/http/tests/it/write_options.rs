//! Every way to write, crossed with every write option. Each cell shows the option's effect on the stored records, or a
//! refusal that names the option. Not here: the edge cases of each option (`produce/once.rs`, `transactions`).

mod edges;

use std::collections::BTreeSet;

use http::Method;
use levada_engine::TransactionHandle;
use levada_log::NewBatch;
use levada_model::Sequence;
use serde_json::{Value, json};

use crate::harness::{Harness, read_json};
use crate::produce::batches::batch;
use crate::produce::count;
use crate::sql;
use crate::transactions::{committed, end, transaction};
use crate::ws::client::Client;
use WriteOption::{Acks, ExpectedOffset, Key, Producer, Transaction};

const JSON: &str = "application/json";
const ALL: &[WriteOption] = &[Key, Producer, ExpectedOffset, Transaction, Acks];

/// The options that each way honours. It must reject the others.
const TABLE: [(Way, &[WriteOption]); 18] = [
    (Way::Records, ALL),
    (Way::Ndjson, &[Transaction, Acks]),
    (Way::Batches, &[ExpectedOffset, Transaction, Acks]),
    (Way::Values, ALL),
    (Way::ValuesWithLetters, &[Key, Acks]),
    (Way::Raw, ALL),
    (Way::Inlet(None), &[Key, Acks]),
    (Way::Inlet(Some("header:x-delivery")), &[Key, Acks]),
    (Way::Inlet(Some("value:/id")), &[Key, Acks]),
    (Way::ProxyV2, ALL),
    (Way::ProxyV2Partition, ALL),
    (Way::ProxyV3, &[Key, Transaction, Acks]),
    (Way::Socket, &[Key, ExpectedOffset, Transaction, Acks]),
    (Way::Execute, &[Key]),
    (Way::Insert, &[Key, ExpectedOffset, Transaction]),
    (Way::DeleteKey, &[Key, ExpectedOffset, Transaction]),
    (Way::DeleteWhere, &[Key]),
    (Way::Update, &[Key]),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Way {
    Records,
    Ndjson,
    Batches,
    Values,
    ValuesWithLetters,
    Raw,
    /// An inlet, with the location of its ids. The requests have no id there.
    Inlet(Option<&'static str>),
    ProxyV2,
    ProxyV2Partition,
    ProxyV3,
    Socket,
    Execute,
    Insert,
    DeleteKey,
    DeleteWhere,
    Update,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WriteOption {
    Key,
    Producer,
    ExpectedOffset,
    Transaction,
    Acks,
}

/// Options by the names of their headers, or of the parameter `acks`.
type Options<'a> = &'a [(&'a str, &'a str)];

/// Writes to a topic of one partition in one way. Each write stores one record, unless an option prevents that.
struct Writer<'a> {
    harness: &'a Harness,
    way: Way,
    topic: String,
}

#[tokio::test]
async fn each_way_to_write_honours_each_option_or_rejects_it_by_name() {
    let harness = Harness::start(|_| {}).await;
    for (index, (way, honoured)) in TABLE.into_iter().enumerate() {
        let writer = Writer::new(&harness, way, format!("t{index}")).await;
        for option in ALL {
            match option {
                _ if !honoured.contains(option) => writer.check_refusal(*option).await,
                Key => writer.check_key().await,
                Producer => writer.check_producer().await,
                ExpectedOffset => writer.check_expected_offset().await,
                Transaction => writer.check_transaction().await,
                Acks => writer.check_acks().await,
            }
        }
    }
}

#[test]
fn each_operation_that_produces_is_in_the_table() {
    let contract = crate::contract::Contract::load();
    let paths = TABLE.map(|(way, _)| way.path("t"));
    let operations = paths.iter().filter_map(|path| contract.operation(path.split('?').next()?, "post"));
    let covered: BTreeSet<_> = operations.map(|(template, _)| template).collect();
    let producing = contract.operations().filter(|(path, method, operation)| {
        *method == "post"
            && path.contains("{topic}")
            && matches!(operation["tags"][0].as_str(), Some("Produce" | "REST Proxy"))
    });
    let producing: BTreeSet<_> = producing.map(|(path, _, _)| path.to_owned()).collect();
    assert!(!producing.is_empty() && producing.is_subset(&covered), "{producing:?} are not all in {covered:?}");
}

impl Way {
    fn path(self, topic: &str) -> String {
        match self {
            Self::Records | Self::Ndjson => format!("/v1/topics/{topic}/records"),
            Self::Batches => format!("/v1/topics/{topic}/records?partition=0"),
            Self::Values => format!("/v1/topics/{topic}/values?partition=0"),
            Self::ValuesWithLetters => format!("/v1/topics/{topic}/values?on_error=dead-letter"),
            Self::Raw => format!("/v1/topics/{topic}/raw?partition=0"),
            Self::Inlet(_) => format!("/in/{topic}"),
            Self::ProxyV2 => format!("/topics/{topic}"),
            Self::ProxyV2Partition => format!("/topics/{topic}/partitions/0"),
            Self::ProxyV3 => format!("/v3/clusters/any/topics/{topic}/records"),
            Self::Socket => "/v1/ws".to_owned(),
            Self::Execute => "/v1/transactions/execute".to_owned(),
            Self::Insert | Self::DeleteKey | Self::DeleteWhere | Self::Update => "/v1/sql".to_owned(),
        }
    }

    /// The media type and the body. Each `n` gives another body.
    fn body(self, topic: &str, n: u32, options: Options<'_>) -> (&'static str, Vec<u8>) {
        const SQL: &str = "application/sql";
        let records = json!({ "records": [{ "value": n, "partition": 0 }] }).to_string();
        let (media, text) = match self {
            Self::Records | Self::Socket => (JSON, records),
            Self::Ndjson => ("application/x-ndjson", json!({ "value": n }).to_string()),
            Self::Batches => return ("application/vnd.levada.record-batch", batch_for(options)),
            Self::Values | Self::ValuesWithLetters | Self::Raw | Self::Inlet(_) => {
                (JSON, json!({ "n": n }).to_string())
            }
            Self::ProxyV2 | Self::ProxyV2Partition => ("application/vnd.kafka.json.v2+json", records),
            Self::ProxyV3 => (JSON, json!({ "value": { "type": "JSON", "data": n } }).to_string()),
            Self::Execute => (JSON, json!({ "records": [{ "topic": topic, "value": n }] }).to_string()),
            Self::Insert => (SQL, format!("INSERT INTO {topic} VALUES ({n})")),
            Self::DeleteKey => (SQL, format!("DELETE FROM {topic} WHERE id = {n}")),
            Self::DeleteWhere => {
                (SQL, format!("DELETE FROM {topic} WHERE id = (SELECT MIN(id) FROM {topic} WHERE n < {n})"))
            }
            Self::Update => (SQL, format!("UPDATE {topic} SET n = n + {n} WHERE id = 1")),
        };
        (media, text.into_bytes())
    }
}

impl<'a> Writer<'a> {
    async fn new(harness: &'a Harness, way: Way, topic: String) -> Self {
        match way {
            Way::Insert => {
                sql::run(harness, &format!("CREATE STREAM {topic} (n INT) WITH (PARTITIONS=1)")).await.expect(200);
            }
            Way::DeleteKey | Way::DeleteWhere | Way::Update => {
                let table = format!("CREATE TABLE {topic} (id INT PRIMARY KEY, n INT) WITH (PARTITIONS=1)");
                let rows = format!("INSERT INTO {topic} VALUES (1, 0), (2, 0), (3, 0), (4, 0)");
                sql::run(harness, &format!("{table}; {rows}")).await.expect(200);
            }
            _ => harness.topic(&topic).await,
        }
        if let Way::Inlet(place) = way {
            let mut inlet = json!({ "topic": topic });
            if let Some(place) = place {
                inlet["id"] = json!(place);
            }
            harness.json(Method::PUT, &format!("/v1/inlets/{topic}"), &inlet).await.expect(201);
        }
        Self { harness, way, topic }
    }

    async fn check_key(&self) {
        let key = [("idempotency-key", "k")];
        self.expect_stored(1, &key, 1).await;
        self.expect_stored(1, &key, 0).await;
        if matches!(self.way, Way::Inlet(_)) {
            self.expect_stored(2, &key, 0).await;
        } else {
            self.expect_refused(2, &key, "used before with another body").await;
        }
        self.expect_stored(1, &[("idempotency-key", "l")], 1).await;
    }

    async fn check_producer(&self) {
        let producer = self.harness.json(Method::POST, "/v1/producers", &json!({})).await.expect(200).json();
        let id = producer["producer_id"].to_string();
        for (sequence, added) in [("0", 1), ("0", 0), ("1", 1)] {
            let options = [("producer-id", &*id), ("producer-epoch", "0"), ("producer-sequence", sequence)];
            self.expect_stored(1, &options, added).await;
        }
    }

    async fn check_expected_offset(&self) {
        let next = count(self.harness, &self.topic).await.to_string();
        self.expect_stored(1, &[("expected-offset", &next)], 1).await;
        self.expect_refused(1, &[("expected-offset", &next)], "the next offset is").await;
    }

    async fn check_transaction(&self) {
        for (how, added) in [("abort", 0), ("commit", 1)] {
            let before = self.stored().await;
            let transaction = transaction(self.harness, "writer").await;
            self.expect_stored(1, &[("transaction", &transaction)], 0).await;
            end(self.harness, &transaction, how).await.expect(200);
            assert_eq!(self.stored().await, before + added, "{:?} after the {how}", self.way);
        }
    }

    /// With too few replicas, only a write that does not wait for them succeeds.
    async fn check_acks(&self) {
        let (like_all, weaker): (&[&str], &[&str]) = match self.way {
            Way::Inlet(_) => (&["all", "true", "1", "0"], &["none", "leader"]),
            Way::ProxyV2 | Way::ProxyV2Partition | Way::ProxyV3 => {
                (&["all", "true", "-1"], &["none", "0", "leader", "1"])
            }
            _ => {
                self.expect_refused(1, &[("acks", "some")], "acks").await;
                (&["all"], &["none", "leader"])
            }
        };
        let before = self.stored().await;
        self.require_replicas(2).await;
        for &acks in like_all {
            self.expect_refused(1, &[("acks", acks)], "min.insync.replicas").await;
        }
        for &acks in weaker {
            assert_eq!(self.write(1, &[("acks", acks)]).await, Ok(()), "{:?} with {acks}", self.way);
        }
        self.require_replicas(1).await;
        for &acks in like_all {
            assert_eq!(self.write(1, &[("acks", acks)]).await, Ok(()), "{:?} with {acks}", self.way);
        }
        assert_eq!(self.stored().await, before + weaker.len() + like_all.len(), "{:?}", self.way);
    }

    async fn check_refusal(&self, option: WriteOption) {
        match option {
            Key => self.expect_refused(1, &[("idempotency-key", "k")], "idempotency-key").await,
            Producer => self.expect_refused(1, &[("producer-id", "1")], "producer-id").await,
            ExpectedOffset => {
                let next = count(self.harness, &self.topic).await.to_string();
                self.expect_refused(1, &[("expected-offset", &next)], "expected-offset").await;
            }
            Transaction => {
                let transaction = transaction(self.harness, "writer").await;
                self.expect_refused(1, &[("transaction", &transaction)], "header transaction").await;
                end(self.harness, &transaction, "abort").await.expect(200);
            }
            Acks => self.expect_refused(1, &[("acks", "leader")], "acks").await,
        }
    }

    async fn expect_stored(&self, n: u32, options: Options<'_>, added: usize) {
        let before = self.stored().await;
        assert_eq!(self.write(n, options).await, Ok(()), "{:?} with {options:?}", self.way);
        assert_eq!(self.stored().await, before + added, "{:?} with {options:?}", self.way);
    }

    async fn expect_refused(&self, n: u32, options: Options<'_>, words: &str) {
        let before = count(self.harness, &self.topic).await;
        let refusal = self.write(n, options).await.err().unwrap_or_default();
        let is_named = refusal.to_lowercase().replace('_', "-").contains(words);
        assert!(is_named, "{:?} with {options:?} is not refused with {words:?}: {refusal}", self.way);
        assert_eq!(count(self.harness, &self.topic).await, before, "{:?} with {options:?}", self.way);
    }

    async fn require_replicas(&self, replicas: u32) {
        let change = json!({ "config": { "min.insync.replicas": replicas } });
        self.harness.json(Method::PATCH, &format!("/v1/topics/{}", self.topic), &change).await.expect(200);
    }

    /// The number of committed records.
    async fn stored(&self) -> usize {
        committed(self.harness, &self.topic).await.len()
    }

    /// The error is the response that refuses the write.
    async fn write(&self, n: u32, options: Options<'_>) -> Result<(), String> {
        let (media, body) = self.way.body(&self.topic, n, options);
        if self.way == Way::Socket {
            return self.write_frame(read_json(&body).expect("JSON"), options).await;
        }
        let mut path = self.way.path(&self.topic);
        if let [("acks", acks)] = options {
            path = format!("{path}{}acks={acks}", if path.contains('?') { '&' } else { '?' });
        }
        let mut request = self.harness.request(Method::POST, &path).header("content-type", media).body(body);
        for (name, value) in options.iter().filter(|(name, _)| *name != "acks") {
            request = request.header(*name, *value);
        }
        let response = request.send().await.expect("a response");
        let is_success = response.status().is_success();
        let text = response.text().await.expect("a body");
        // These have the errors of records in a successful response.
        let has_error = match self.way {
            Way::ProxyV3 => !text.contains(r#""error_code":200"#),
            Way::ProxyV2 | Way::ProxyV2Partition => !text.contains(r#""error":null"#),
            _ => text.contains(r#""problem""#),
        };
        if is_success && !has_error { Ok(()) } else { Err(text) }
    }

    async fn write_frame(&self, body: Value, options: Options<'_>) -> Result<(), String> {
        let mut frame = json!({ "type": "produce", "id": 1, "topic": self.topic, "records": body["records"] });
        for (name, value) in options {
            frame[name.replace('-', "_")] = value.parse::<u64>().map_or_else(|_| json!(value), Value::from);
        }
        let mut socket = Client::open(self.harness).await;
        socket.send(frame).await;
        let response = socket.next().await;
        if response["type"] == "produced" { Ok(()) } else { Err(response.to_string()) }
    }
}

/// A batch in a transaction must have its producer.
fn batch_for(options: Options<'_>) -> Vec<u8> {
    let mut new = NewBatch::default();
    if let [("transaction", text)] = options {
        let transaction: TransactionHandle = text.parse().expect("a transaction");
        new.producer = Some((transaction.producer_id, transaction.producer_epoch, Sequence(0)));
        new.transactional = true;
    }
    batch(new, &["1"])
}
