//! Keys that a producer spells in another way than SQL does.

use std::collections::BTreeMap;
use std::time::Duration;

use levada_access::{AccessChange, Grant, Pattern, Subject};
use levada_engine::{Idempotence, ProduceError, ProduceRequest, RecordFault};
use levada_harness::{begin_with, me, name, produce, request, simulate};
use levada_model::{Operation, Principal, ResourceKind};
use levada_threads::random_id;
use serde_json::{Value, json};

use crate::live::Page;
use crate::support::{Cluster, Node, on_one_node, record_at, sql_request};

/// A table with the column `n`, and one of its keys.
struct Case {
    key_columns: &'static str,
    format: &'static str,
    condition: &'static str,
    values: &'static str,
    other_spellings: &'static [&'static str],
}

const CASES: [Case; 4] = [
    Case {
        key_columns: "a STRING PRIMARY KEY, b INT PRIMARY KEY",
        format: "TEXT",
        condition: "a = 'é' AND b = 7",
        values: "'é', 7",
        other_spellings: &[r#"["é", 7]"#, r#"["\u00e9",7]"#, r#"["é",7.0]"#],
    },
    Case {
        key_columns: "b INT PRIMARY KEY",
        format: "TEXT",
        condition: "b = 7",
        values: "7",
        other_spellings: &["7.0"],
    },
    Case {
        key_columns: "a STRING PRIMARY KEY, b INT PRIMARY KEY",
        format: "JSON",
        condition: "a = 'x' AND b = 7",
        values: "'x', 7",
        other_spellings: &[r#"{"b":7,"a":"x"}"#],
    },
    Case {
        key_columns: "a STRING PRIMARY KEY, b INT PRIMARY KEY",
        format: "DELIMITED",
        condition: "a = 'x' AND b = 7",
        values: "'x', 7",
        other_spellings: &[r#""x",7"#],
    },
];
const MEMBERS: &str = "CREATE TABLE t (team STRING PRIMARY KEY, member STRING PRIMARY KEY, n INT)";
const NUMBERS: &str = "CREATE TABLE t (id INT PRIMARY KEY, n INT)";

/// The codes of the warnings of a statement.
async fn codes(node: &Node, sql: &str) -> Vec<Value> {
    let lines = node.sql(sql).await;
    lines.iter().filter(|line| line["type"] == "warning").map(|line| line["code"].clone()).collect()
}

/// The indexes of the records that are rejected for the spelling of their keys. Nothing is stored if there is one.
async fn rejected(node: &Node, topic: &str, records: &[(&str, &str)]) -> Vec<usize> {
    let records = records.iter().map(|(key, value)| record_at(key, value, 1)).collect();
    match node.produce(&me(), &name(topic), request(records)).await {
        Ok(_) => Vec::new(),
        Err(ProduceError::Records(faults)) => {
            assert!(faults.iter().all(|(_, fault)| matches!(fault, RecordFault::KeySpelling { .. })), "{faults:?}");
            faults.into_iter().map(|(index, _)| index).collect()
        }
        Err(error) => panic!("{error}"),
    }
}

#[test]
fn each_statement_finds_a_key_in_another_spelling_and_none_adds_a_second_row() {
    on_one_node(async |node| {
        let spellings = CASES.iter().flat_map(|case| case.other_spellings.iter().map(move |key| (case, *key)));
        for (index, (Case { key_columns, format, condition, values, .. }, key)) in spellings.enumerate() {
            let t = format!("t{index}");
            node.create_table(&t, 1 + index as u32 % 2).await;
            node.sql(&format!("CREATE TABLE {t} ({key_columns}, n INT) WITH (KEY_FORMAT='{format}')")).await;
            let select = format!("SELECT n FROM {t} WHERE {condition}");
            let mut page = Page::open(&node, &format!("LIVE {select}")).await;
            node.write(&t, &[(key, r#"{"n":1}"#, 1)]).await;
            page.follow(2_000).await;
            assert_eq!(page.rows.len(), 1, "{key}");

            assert_eq!(node.sql(&format!("UPDATE {t} SET n = n + 1 WHERE {condition}")).await[0]["rows"], 1, "{key}");
            assert_eq!(node.rows(&select).await, [json!({"n": 2})], "{key}");
            let join = format!("SELECT r.n FROM ({select}) l JOIN {t} r ON r.b = l.n + 5");
            assert_eq!(node.rows(&join).await, [json!({"n": 2})], "{key}");
            let all = format!("SELECT n FROM {t}");
            assert_eq!((node.rows(&all).await.len(), codes(&node, &all).await.len()), (1, 0), "{key}");

            let insert = format!("INSERT INTO {t} VALUES ({values}, 3)");
            assert!(format!("{:?}", node.error(&insert).await).contains("KeySpelling"), "{key}");
            assert_eq!(node.rows(&all).await, [json!({"n": 2})], "{key}");

            node.sql(&format!("DELETE FROM {t} WHERE {condition}")).await;
            page.follow(2_000).await;
            assert_eq!((node.rows(&all).await.len(), page.rows.len()), (0, 0), "{key}");
            assert_eq!(codes(&node, &insert).await, [] as [Value; 0], "{key}");
            assert_eq!(rejected(&node, &t, &[(key, r#"{"n":4}"#), (key, "")]).await, [0, 1], "{key}");
            assert_eq!(node.rows(&all).await, [json!({"n": 3})], "{key}");
        }
    });
}

#[test]
fn two_spellings_from_before_the_declaration_warn_until_the_key_is_deleted() {
    on_one_node(async |node| {
        node.create_table("t", 1).await;
        node.write("t", &[("7", r#"{"n":1}"#, 1), ("7.0", r#"{"n":2}"#, 1)]).await;
        node.sql(NUMBERS).await;
        let select = "SELECT n FROM t WHERE id = 7";
        for sql in [select, "SELECT n FROM t"] {
            assert_eq!(codes(&node, sql).await, ["split-key"], "{sql}");
        }
        let mut page = Page::open(&node, &format!("LIVE {select}")).await;
        page.follow(2_000).await;
        assert!(page.rows.len() == 2 && page.warnings.to_string().contains("two spellings"));
        assert_eq!(rejected(&node, "t", &[("7", "{}"), ("7.0", "{}"), ("007", "{}")]).await, [2]);

        node.sql("DELETE FROM t WHERE id = 7").await;
        page.follow(2_000).await;
        assert_eq!((node.rows(select).await.len(), page.rows.len()), (0, 0));
    });
}

#[test]
fn over_random_writes_exactly_those_are_rejected_that_miss_their_row() {
    on_one_node(async |node| {
        node.create_table("t", 3).await;
        node.sql(NUMBERS).await;
        let mut rows = BTreeMap::new();
        for round in 0..150 {
            let bytes = random_id().into_bytes();
            let value = json!({ "n": round }).to_string();
            let writes = bytes[9..].chunks(2).take(1 + usize::from(bytes[0] % 3)).map(|random| {
                let id = random[0] % 6;
                let key = [format!("{id}"), format!("{id}.0"), format!("00{id}")][usize::from(random[1] % 3)].clone();
                (id, key, if random[1] < 100 { "" } else { value.as_str() })
            });
            let writes: Vec<_> = writes.collect();
            let mut after: BTreeMap<u8, (String, i32)> = rows.clone();
            let mut expected = Vec::new();
            for (index, (id, key, value)) in writes.iter().enumerate() {
                if after.get(id).is_some_and(|(stored, _)| stored != key) {
                    expected.push(index);
                } else if value.is_empty() {
                    after.remove(id);
                } else {
                    after.insert(*id, (key.clone(), round));
                }
            }
            let records: Vec<_> = writes.iter().map(|(_, key, value)| (key.as_str(), *value)).collect();
            assert_eq!(rejected(&node, "t", &records).await, expected, "{records:?} after {rows:?}");
            if expected.is_empty() {
                rows = after;
            }
        }
        let expected: Vec<_> = rows.iter().map(|(id, (_, n))| json!({"id": id, "n": n})).collect();
        assert_eq!(node.rows("SELECT id, n FROM t ORDER BY id").await, expected);
    });
}

#[test]
fn a_table_in_one_style_needs_no_index_and_each_node_learns_of_another_style() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        let first = cluster.node(1);
        first.create_table("t", 2).await;
        first.sql(MEMBERS).await;
        for key in [r#"["a", "u"]"#, r#"["team", "someone"]"#, r#"["a", "u"]"#] {
            assert_eq!(rejected(&first, "t", &[(key, "{}")]).await, [] as [usize; 0]);
        }
        assert_eq!(first.queries.stats().key_indexes, 0);

        let second = cluster.node(2);
        assert_eq!(rejected(&second, "t", &[(r#"["a","u"]"#, "{}")]).await, [0]);
        second.sql("INSERT INTO t VALUES ('b', 'u', 1)").await;
        assert_eq!(rejected(&first, "t", &[(r#"["b", "u"]"#, "{}")]).await, [0]);

        first.sql("DROP TABLE t").await;
        assert_eq!(rejected(&first, "t", &[(r#"["b", "u"]"#, "{}")]).await, [] as [usize; 0]);
    });
}

#[test]
fn a_style_counts_also_if_only_early_records_have_it_or_only_the_order_of_fields_differs() {
    simulate(1, async {
        let cluster = Cluster::start(1).await;
        let node = cluster.node(1);
        node.create_table("t", 1).await;
        let padded = (1..6_000).map(|id| record_at(&format!("{id:03}"), "{}", 1));
        produce(&node, "t", padded.collect()).await;
        node.sql(NUMBERS).await;
        assert_eq!(rejected(&node, "t", &[("7", "{}")]).await, [0]);

        node.sql("CREATE TABLE u (a INT PRIMARY KEY, b INT PRIMARY KEY, n INT) WITH (KEY_FORMAT='JSON')").await;
        node.write("u", &[(r#"{"a": 1, "b": 2}"#, "{}", 1)]).await;
        assert_eq!(rejected(&node, "u", &[(r#"{"b": 2, "a": 1}"#, "{}")]).await, [0]);

        node.sql("INSERT INTO u VALUES (3, 4, 5)").await;
        cluster.kill(1);
        cluster.restart(1).await;
        assert!(cluster.node(1).processors.engine().image().topics[&name("u")].has_mixed_keys);
    });
}

#[test]
fn a_transaction_can_change_the_spelling_of_a_key() {
    on_one_node(async |node| {
        node.create_table("t", 1).await;
        node.sql(NUMBERS).await;
        node.write("t", &[("007", "{}", 1)]).await;
        let transaction = begin_with(&node, "t", "x", vec![record_at("007", "", 1)]).await;
        let once = Idempotence::Transaction { transaction, sequence: None };
        let respelled = ProduceRequest { once, ..request(vec![record_at("7", "{}", 1)]) };
        node.produce(&me(), &name("t"), respelled).await.expect("the old spelling is deleted");
    });
}

#[test]
fn the_table_of_a_reader_restricts_no_producer() {
    on_one_node(async |node| {
        node.create_table("t", 1).await;
        node.write("t", &[("1.1", "{}", 1)]).await;
        let grants = [
            Grant::new(ResourceKind::Topic, Pattern::Literal, "t", &[Operation::Read, Operation::Describe]),
            Grant::new(ResourceKind::Topic, Pattern::Literal, "mine", &[Operation::Create]),
        ];
        let grants = grants.map(|grant| AccessChange::Grant(Subject::new("analyst").unwrap(), grant));
        node.change_access(&Principal::operator(), grants.into()).await.unwrap();
        let declare = sql_request("CREATE TABLE mine (id DOUBLE PRIMARY KEY, n INT) WITH (KAFKA_TOPIC='t')");
        node.try_sql(&Principal::named("analyst"), declare).await.expect("a reader may declare a table");
        node.write("t", &[("1.10", "{}", 1)]).await;
    });
}

#[test]
fn a_key_in_another_spelling_costs_one_row_also_from_a_file() {
    on_one_node(async |node| {
        node.create_table("t", 1).await;
        node.sql(MEMBERS).await;
        let rows = (0..2_000).map(|n| record_at(&format!(r#"["a", "u{n}"]"#), &json!({ "n": n }).to_string(), 1));
        produce(&node, "t", rows.collect()).await;
        for node in [node.with_sql_memory(100 << 10), node.clone()] {
            let lines = node.sql("SELECT n FROM t WHERE team = 'a' AND member IN ('u7', 'none')").await;
            assert_eq!((&lines[1]["row"], &lines[lines.len() - 1]["read"]), (&json!({"n": 7}), &json!(1)), "{lines:?}");

            // A look-up takes the bytes of a key, and needs no index of its own.
            for (key, is_found) in [(r#"["a", "u7"]"#, true), (r#"["a","u7"]"#, false)] {
                let found = node.queries.lookup(&me(), &name("t"), key.as_bytes(), Duration::ZERO).await;
                assert_eq!((found.unwrap().record.is_some(), node.queries.stats().key_indexes), (is_found, 1));
            }
        }
    });
}

#[test]
fn a_delete_erases_only_the_spellings_that_its_condition_selects() {
    on_one_node(async |node| {
        let tables = [
            ("a INT PRIMARY KEY", "007", "7"),
            ("a INT PRIMARY KEY, b INT PRIMARY KEY", "[7, 1]", "[7,1]"),
            ("a INT PRIMARY KEY, b INT PRIMARY KEY", "[7,1]", "[7, 1]"),
        ];
        for partitions in [1, 2] {
            for (index, (key_columns, kept, old)) in tables.into_iter().enumerate() {
                let t = format!("t{partitions}{index}");
                node.create_table(&t, partitions).await;
                for condition in ["n = 2", "a = 7 AND n = 2"] {
                    node.write(&t, &[(kept, r#"{"n":1}"#, 1), (old, r#"{"n":2}"#, 1)]).await;
                    node.sql(&format!("CREATE TABLE {t} ({key_columns}, n INT)")).await;
                    assert_eq!(node.sql(&format!("DELETE FROM {t} WHERE {condition}")).await[0]["rows"], 1, "{old}");
                    assert_eq!(node.rows(&format!("SELECT n FROM {t}")).await, [json!({"n": 1})], "{old}");
                    node.sql(&format!("DROP TABLE {t}")).await;
                }
            }
        }
    });
}

#[test]
fn on_conflict_names_each_key_in_another_spelling_until_all_are_written_again() {
    // With little memory, the index has a file.
    for memory_bytes in [1 << 30, 100 << 10] {
        on_one_node(async |node| {
            let node = node.with_sql_memory(memory_bytes);
            node.create_table("t", 1).await;
            node.sql(NUMBERS).await;
            let keys = ["007", "008"].map(str::to_owned).into_iter().chain((10..3_000).map(|id| id.to_string()));
            produce(&node, "t", keys.map(|key| record_at(&key, r#"{"n":0}"#, 1)).collect()).await;
            let upsert = "INSERT INTO t VALUES (1, 1) ON CONFLICT DO NOTHING";
            for _ in 0..2 {
                let error = node.error(upsert).await.to_string();
                let id = [7, 8].into_iter().find(|id| error.contains(&format!("such as 00{id} "))).expect(&error);
                node.sql(&format!("DELETE FROM t WHERE id = {id}; INSERT INTO t VALUES ({id}, 0)")).await;
            }
            assert_eq!(node.sql(upsert).await[0]["rows"], 1);
        });
    }
}
