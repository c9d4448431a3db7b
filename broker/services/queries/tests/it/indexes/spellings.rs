//! Keys that a producer spells in another way than SQL does.

use std::time::Duration;

use levada_harness::{me, name, produce};
use serde_json::{Value, json};

use crate::live::Page;
use crate::support::{Node, on_one_node, record_at};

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

/// The codes of the warnings of a statement.
async fn codes(node: &Node, sql: &str) -> Vec<Value> {
    let lines = node.sql(sql).await;
    lines.iter().filter(|line| line["type"] == "warning").map(|line| line["code"].clone()).collect()
}

#[test]
fn each_statement_finds_a_key_in_another_spelling_and_a_second_row_warns() {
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
            for sql in [&insert, &select, &all] {
                assert_eq!(codes(&node, sql).await, ["split-key"], "{key}: {sql}");
            }
            page.follow(2_000).await;
            assert!(page.rows.len() == 2 && page.warnings.to_string().contains("two spellings"), "{key}");

            node.sql(&format!("DELETE FROM {t} WHERE {condition}")).await;
            page.follow(2_000).await;
            assert_eq!((node.rows(&all).await.len(), page.rows.len()), (0, 0), "{key}");
            assert_eq!(codes(&node, &insert).await, [] as [Value; 0], "{key}");
        }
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
            assert_eq!(codes(&node, "INSERT INTO t VALUES ('b', 'u7', 1)").await, ["advice"]);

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
                node.sql(&format!("CREATE TABLE {t} ({key_columns}, n INT)")).await;
                for condition in ["n = 2", "a = 7 AND n = 2"] {
                    node.write(&t, &[(kept, r#"{"n":1}"#, 1), (old, r#"{"n":2}"#, 1)]).await;
                    assert_eq!(node.sql(&format!("DELETE FROM {t} WHERE {condition}")).await[0]["rows"], 1, "{old}");
                    assert_eq!(node.rows(&format!("SELECT n FROM {t}")).await, [json!({"n": 1})], "{old}");
                }
            }
        }
    });
}

#[test]
fn an_insert_into_a_large_table_uses_only_an_index_that_is_ready() {
    on_one_node(async |node| {
        node.create_table("t", 1).await;
        node.sql("CREATE TABLE t (id INT PRIMARY KEY, n INT)").await;
        let insert = "INSERT INTO t VALUES (7, 1)";
        for indexes in [0, 1] {
            for _ in 0..3 {
                produce(&node, "t", vec![record_at("007", r#"{"n":0}"#, 1); 3_400]).await;
            }
            assert_eq!((codes(&node, insert).await.len(), node.queries.stats().key_indexes), (0, indexes));
            node.sql("SELECT n FROM t WHERE id = 7").await;
            assert_eq!(codes(&node, insert).await, ["split-key"]);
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
            node.sql("CREATE TABLE t (id INT PRIMARY KEY, n INT)").await;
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
