//! The logical types of Kafka Connect: their digits below a millisecond, and an upgrade.

use levada_harness::schemas::register;
use levada_harness::{eventually, simulate};
use levada_model::{RecordPart, SchemaType};
use serde_json::json;

use super::{avro, decoded, encode, stored, versions};
use crate::support::{Cluster, on_one_node, rows_of, warnings_of};

const MICROSECONDS: i64 = 1_709_168_523_123_456;

const CUT: &str = "below a millisecond are cut off";

#[test]
fn a_time_that_loses_digits_gets_a_warning_and_an_exact_copy_gets_none() {
    on_one_node(async |node| {
        node.create_stream("x", 1).await;
        let micros = json!({"type": "long", "connect.name": "io.debezium.time.MicroTimestamp"});
        let inner = json!({"type": "record", "name": "P", "fields": [{"name": "id", "type": "int"}, {"name": "ts", "type": micros}]});
        let of_day = json!({"type": "long", "connect.name": "io.debezium.time.MicroTime"});
        let schema = avro(&[("us", micros.clone()), ("whole", micros), ("opens", of_day), ("p", inner)]);
        let id = register(&node, "x-value", SchemaType::Avro, &schema).await;
        let value = json!({"us": MICROSECONDS, "whole": MICROSECONDS - 456, "opens": 1_001, "p": {"id": 1, "ts": MICROSECONDS}});
        encode(&node, "x", [None, Some(id)], &[("k", &value.to_string())]).await;
        node.sql("CREATE STREAM s WITH (KAFKA_TOPIC='x', VALUE_FORMAT='AVRO')").await;
        node.sql("CREATE STREAM exact (us BIGINT) WITH (KAFKA_TOPIC='x', VALUE_FORMAT='AVRO')").await;
        let mut wrong = Vec::new();
        for (query, is_cut) in [
            ("SELECT * FROM s", true),
            ("SELECT COUNT(DISTINCT us) FROM x", true),
            ("SELECT opens, COUNT(*) FROM s GROUP BY opens", true),
            ("SELECT p->id FROM s WHERE p->ts < NOW()", true),
            ("SELECT p FROM s", true),
            ("SELECT whole, p->id FROM s", false),
            ("SELECT p->id, COUNT(*) FROM x GROUP BY p->id", false),
            ("SELECT COUNT(DISTINCT us) FROM exact", false),
            ("CREATE STREAM e WITH (VALUE_FORMAT='AVRO') AS SELECT * FROM x", true),
            ("CREATE STREAM f AS SELECT us AS at FROM s", true),
            ("CREATE STREAM g AS SELECT us, NOW() AS at FROM exact", false),
            ("CREATE STREAM h WITH (VALUE_FORMAT='PROTOBUF') AS SELECT us FROM s", false),
        ] {
            let lines = node.sql(query).await;
            if warnings_of(&lines).iter().any(|warning| warning.contains(CUT)) != is_cut {
                wrong.push(format!("{query}: {:?}", warnings_of(&lines)));
            }
        }
        let same = format!("WITH (VALUE_SCHEMA_ID={})", id.0);
        for (sink, with, query, is_cut) in [
            ("a", &*same, "SELECT * FROM s WHERE p->id = 1", false),
            ("b", &*same, "SELECT us, whole, opens, p FROM s", false),
            (
                "c",
                &*same,
                "SELECT * FROM s QUALIFY ROW_NUMBER() OVER (PARTITION BY us ORDER BY ROWTIME GRACE PERIOD 0 SECONDS) <= 1",
                true,
            ),
            ("d", "WITH (VALUE_FORMAT='JSON')", "SELECT * FROM s", true),
        ] {
            let created = node.sql(&format!("CREATE STREAM {sink} {with} AS {query}")).await;
            let is_exact = stored(&node, sink).await[0].value == stored(&node, "x").await[0].value;
            let described = format!("{created:?} {:?}", node.sql("SHOW QUERIES").await);
            if is_exact == is_cut || described.contains(CUT) != is_cut {
                wrong.push(format!("{query} into {sink}: exact is {is_exact}, and {described}"));
            }
            node.sql(&format!("DROP STREAM {sink}")).await;
        }
        assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    });
}

#[test]
fn a_query_from_before_the_upgrade_keeps_its_groups_and_a_new_one_reads_the_unit() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        let node = cluster.node(2);
        node.create_stream("x", 1).await;
        let schema = avro(&[("ts", json!({"type": "long", "connect.name": "io.debezium.time.MicroTimestamp"}))]);
        let ids = [None, Some(register(&node, "x-value", SchemaType::Avro, &schema).await)];
        let value = json!({"ts": MICROSECONDS}).to_string();
        node.sql("CREATE STREAM s (ts TIMESTAMP) WITH (KAFKA_TOPIC='x', VALUE_FORMAT='AVRO')").await;
        let old =
            "CREATE OR REPLACE TABLE old WITH (VALUE_FORMAT='JSON') AS SELECT ts, COUNT(*) AS n FROM s GROUP BY ts";
        node.sql(old).await;
        node.store_without_option("old", "decodes_connect_types").await;
        encode(&node, "x", ids, &[("", &value)]).await;
        cluster.node(1).sql(&old.replace("old", "new")).await;
        cluster.node(1).sql(old).await;
        encode(&node, "x", ids, &[("", &value)]).await;
        for (table, ts) in [("old", MICROSECONDS), ("new", MICROSECONDS / 1_000)] {
            let query = format!("SELECT ts, n FROM {table}");
            eventually(&query, async || node.rows(&query).await == [json!({"ts": ts, "n": 2})]).await;
        }
    });
}

#[test]
fn a_sink_has_the_times_of_connect_on_request_and_reads_them_back() {
    on_one_node(async |node| {
        node.sql(
            "CREATE STREAM s (d DATE, t TIME, at TIMESTAMP);
             INSERT INTO s VALUES ('2026-01-31', '00:00:01.5', '2026-01-31 00:00:00'), (NULL, NULL, NULL)",
        )
        .await;
        for (format, first) in [
            ("JSON_SR", r#"{"d":20484,"t":1500,"at":1769817600000}"#),
            (
                "PROTOBUF",
                r#"{"d":{"year":2026,"month":1,"day":31},"t":{"hours":0,"minutes":0,"seconds":1,"nanos":500000000},"#,
            ),
        ] {
            node.sql(&format!(
                "CREATE STREAM {format} WITH (VALUE_FORMAT='{format}', CONNECT_TYPES=true) AS SELECT * FROM s"
            ))
            .await;
            let values = decoded(&node, format, RecordPart::Value).await;
            assert!(values[0].starts_with(first), "{values:?}");
            let lines = node.sql(&format!("SELECT * FROM {format}")).await;
            assert_eq!((rows_of(&lines), warnings_of(&lines)), (node.rows("SELECT * FROM s").await, Vec::new()));
            node.sql(&format!("INSERT INTO {format} (d) VALUES ('2026-02-01')")).await;
            assert_eq!(versions(&node, &format!("{format}-value")).len(), 1);
        }
    });
}

#[test]
fn a_wide_decimal_that_is_copied_stays_a_decimal_in_a_json_schema() {
    on_one_node(async |node| {
        node.create_stream("x", 1).await;
        let wide = json!(["null", {"type": "bytes", "logicalType": "decimal", "precision": 38, "scale": 2}]);
        let inner = json!({"type": "record", "name": "P", "fields": [{"name": "n", "type": wide}]});
        let id = register(&node, "x-value", SchemaType::Avro, &avro(&[("n", wide), ("p", inner)])).await;
        encode(&node, "x", [None, Some(id)], &[("", r#"{"n":null,"p":{"n":19.99}}"#)]).await;
        let create = "CREATE OR REPLACE STREAM o WITH (VALUE_FORMAT='JSON_SR') AS SELECT n AS a, p, p->n AS b, CAST(p AS JSON) AS n";
        node.sql(&format!("{create} FROM x")).await;
        assert_eq!(
            decoded(&node, "o", RecordPart::Value).await,
            [r#"{"a":null,"p":{"n":19.99},"b":19.99,"n":{"n":19.99}}"#]
        );
        node.sql(&format!("{create}, 1 AS more FROM x")).await;
        let text = node.processors.engine().image().registry.schemas[&versions(&node, "o-value")[1]].text.clone();
        assert_eq!([r#"precision":"38""#, "anyOf"].map(|part| text.matches(part).count()), [3, 1], "{text}");
    });
}

#[test]
fn a_time_beyond_the_range_of_sql_keeps_its_unit_or_fails() {
    for (kind, number) in [
        ("MicroTime", -1_800_000_000_i64),
        ("MicroTime", 86_400_000_000),
        ("MicroTimestamp", 9_223_372_036_825_200_000),
    ] {
        on_one_node(async |node| {
            node.create_stream("x", 1).await;
            let schema = avro(&[("t", json!({"type": "long", "connect.name": format!("io.debezium.time.{kind}")}))]);
            let id = register(&node, "x-value", SchemaType::Avro, &schema).await;
            encode(&node, "x", [None, Some(id)], &[("", &json!({"t": {"microseconds": number}}).to_string())]).await;
            let lines = node.sql("SELECT t FROM x").await;
            assert_eq!(rows_of(&lines), [json!({"t": null})]);
            assert!(warnings_of(&lines).concat().contains("outside the range"), "{lines:?}");
            node.sql(&format!(
                "CREATE STREAM same WITH (VALUE_FORMAT='AVRO', VALUE_SCHEMA_ID={}) AS SELECT * FROM x",
                id.0
            ))
            .await;
            assert_eq!(decoded(&node, "same", RecordPart::Value).await, [json!({"t": number}).to_string()]);
            let lines = node
                .sql("CREATE STREAM other WITH (VALUE_FORMAT='AVRO') AS SELECT * FROM x; SELECT * FROM other")
                .await;
            let warnings = warnings_of(&lines).concat();
            assert!(
                rows_of(&lines).is_empty() && warnings.contains("lacks") && !warnings.contains("gave NULL"),
                "{lines:?}"
            );
        });
    }
}
