//! Tables of topics whose values have registered schemas.

use levada_harness::schemas::{AVRO_ORDER, OrderForm, Orders, framed, register};
use levada_model::limits::TABLE_COLUMNS_MAX;
use levada_model::{SchemaId, SchemaType};

use super::*;

/// Creates the topic `t`, whose table has only the columns of its subject.
async fn create_following(engine: &Engine, partitions: u32) {
    create_table(engine, partitions, &[("iceberg.columns", json!("subject")), ("iceberg.schema", json!({}))]).await;
}

/// Registers an Avro record whose fields may be null, for the values of `t`.
async fn register_fields(engine: &Engine, fields: &[(&str, Value)]) -> SchemaId {
    let fields = fields.iter().map(|(name, kind)| json!({"name": name, "type": ["null", kind], "default": null}));
    let schema = json!({"type": "record", "name": "Order", "fields": fields.collect::<Vec<_>>()});
    register(engine, "t-value", SchemaType::Avro, &schema.to_string()).await
}

async fn write_avro(engine: &Engine, id: SchemaId, payload: &[u8]) {
    let mut record = to(0, "");
    record.record.value = Some(framed(id, payload));
    offsets(&produce(engine, "t", vec![record]).await);
}

/// The columns after those of every table, as `NAME TYPE`.
async fn columns(node: &Node) -> Vec<String> {
    pass(3 * SECOND).await;
    let metadata = node.tables.load_table(&me(), &name("t")).await.expect("it has a table").metadata;
    let metadata: Value = serde_json::from_slice(&metadata).expect("JSON");
    let current = metadata["schemas"].as_array().and_then(|all| all.last()).expect("a schema");
    let fields = current["fields"].as_array().expect("fields")[8..].iter();
    let kinds = fields.map(|field| (&field["name"], field.get("doc").unwrap_or(&field["type"])));
    kinds.map(|(name, kind)| format!("{name} {kind}").replace('"', "")).collect()
}

#[test]
fn columns_take_decoded_values_and_a_value_that_does_not_decode_is_a_bad_row_with_its_bytes() {
    for form in OrderForm::ALL {
        on_site(1, async |site| {
            let node = site.node(1);
            create_table(&node, 1, &[]).await;
            let orders = Orders::register(&node, "t", form).await;
            let records = vec![orders.record("a", 7), orders.broken("b"), to(0, r#"{"n":8}"#)];
            offsets(&produce(&node, "t", records.clone()).await);
            assert_eq!(caught_up(&node).await.bad_rows, 1);
            assert_eq!(columns(&node).await, ["n long"]);
            let rows = whole_rows(&site, &node).await;
            assert_eq!(rows.iter().map(|row| row["n"].as_u64()).collect::<Vec<_>>(), [Some(7), None, Some(8)]);
            for (row, stored) in rows.iter().zip(&records[..2]) {
                let stored = String::from_utf8_lossy(stored.record.value.as_deref().expect("a value"));
                assert_eq!(row["record_value"], *stored);
            }
            assert!(
                rows[1]["record_error"]
                    .as_str()
                    .is_some_and(|error| error.starts_with("the value does not fit schema 1"))
            );

            alter(&node, None, &[("schema.decode", json!("none"))]).await;
            offsets(&produce(&node, "t", vec![orders.record("c", 9)]).await);
            assert_eq!(caught_up(&node).await.bad_rows, 2);
        });
    }
}

#[test]
fn a_table_gets_the_fields_of_all_versions_and_never_loses_a_column_or_changes_its_type() {
    on_site(1, async |site| {
        let node = site.node(1);
        create_following(&node, 1).await;
        let first = register_fields(&node, &[("n", json!("int")), ("old", json!("boolean"))]).await;
        write_avro(&node, first, &[2, 14, 2, 1]).await;
        assert_eq!(columns(&node).await, ["n long", "old boolean"]);
        assert_eq!(status(&node).await.warning, None);

        let [short, long] =
            [38, 39].map(|digits| json!({"type": "bytes", "logicalType": "decimal", "precision": digits, "scale": 1}));
        let time = json!({"type": "long", "logicalType": "timestamp-millis"});
        let list = json!({"type": "array", "items": "int"});
        let fields = [("n", json!("double")), ("short", short), ("long", long), ("at", time), ("list", list)];
        let second = register_fields(&node, &fields).await;
        write_avro(&node, second, &[&[2], &2.5_f64.to_le_bytes()[..], &[2, 2, 5, 0, 0, 0]].concat()).await;
        let all =
            ["n long", "old boolean", "short decimal(38, 1)", "long JSON text", "at timestamptz", "list JSON text"];
        assert_eq!(columns(&node).await, all);
        let status = caught_up(&node).await;
        let warning = r#"the field "n" has the type number, and its column has integer: expect bad rows"#;
        assert_eq!((status.rows, status.bad_rows, status.warning.as_deref()), (2, 1, Some(warning)));
        let mut rows = whole_rows(&site, &node).await;
        rows.sort_by_key(|row| row["record_offset"].as_u64());
        assert_eq!([&rows[0]["n"], &rows[0]["old"], &rows[0]["record_value"]], [&json!(7), &json!(true), &Value::Null]);
        assert_eq!([&rows[1]["n"], &rows[1]["short"]], [&Value::Null, &json!("0.5")]);

        let schema = json!({"properties": {"N": {"type": "string"}, "own": {"type": "string"}}});
        alter(&node, None, &[("iceberg.columns", json!("setting")), ("iceberg.schema", schema)]).await;
        let all = [&all[..], &["own string"]].concat();
        assert_eq!(columns(&node).await, all);
        site.back_up().await;
        site.kill(1);
        site.restart(1).await;
        assert_eq!(columns(&site.node(1)).await, all);
        site.kill(1);
        let (site, _) = site.restore().await;
        write_avro(&site.node(1), first, &[2, 2, 0]).await;
        assert_eq!(columns(&site.node(1)).await, all);
        assert_eq!(caught_up(&site.node(1)).await.bad_rows, 1);
    });
}

#[test]
fn fields_that_get_no_column_are_named_and_their_values_stay() {
    on_site(1, async |site| {
        let node = site.node(1);
        create_following(&node, 1).await;
        let id = register_fields(&node, &["id", "ID", "record_id", "_pos"].map(|name| (name, json!("int")))).await;
        write_avro(&node, id, &[2, 2, 2, 4, 2, 6, 2, 8]).await;
        assert_eq!(columns(&node).await, ["id long"]);
        let row = whole_rows(&site, &node).await.remove(0);
        assert!(row["id"] == 1 && row["record_value"].is_string(), "{row:?}");

        let names: Vec<_> = (0..TABLE_COLUMNS_MAX + 9).map(|index| format!("c{index}")).collect();
        register_fields(&node, &names.iter().map(|name| (&**name, json!("int"))).collect::<Vec<_>>()).await;
        assert_eq!(columns(&node).await.len(), TABLE_COLUMNS_MAX);
        let status = caught_up(&node).await;
        let causes = [
            r#"the field "ID" shares the column "id", whose name differs only in case"#,
            r#"the field "record_id" gets no column, because its name is reserved"#,
            r#"the field "_pos" gets no column, because its name is reserved"#,
            r#"the field "c999" gets no column, because a table has at most 1000"#,
            r#"the field "c1000" gets no column, because a table has at most 1000"#,
            "and more",
        ];
        assert_eq!(status.warning, Some(causes.join("; ")));
    });
}

#[test]
fn a_node_that_lags_writes_a_record_with_the_columns_of_its_schema_and_all_nodes_show_the_warning() {
    on_site(3, async |site| {
        let controller = site.controller().await;
        let other = site.node(controller);
        // The next topic has another leader.
        for number in 0.. {
            create_following(&other, 1).await;
            if site.leader("t", 0).await != controller {
                break;
            }
            other.delete_topic(&me(), &name("t")).await.expect("deleted");
            create(&other, &format!("u{number}"), 1, &[]).await;
        }
        site.in_sync().await;
        caught_up(&other).await;
        pass(2 * SECOND).await;
        let writer = site.leader("t", 0).await;
        let lag = site.block(Calls::all().to(writer).named("quorum-raft"), Effect::Hold);
        let text = AVRO_ORDER.replace(r#""k""#, r#""record_k""#);
        let orders = Orders { form: OrderForm::Avro, id: register(&other, "t-value", SchemaType::Avro, &text).await };
        offsets(&produce(&other, "t", vec![orders.record("a", 7)]).await);
        pass(SECOND + SECOND / 5).await;
        assert!(site.node(writer).image().registry.schemas.is_empty());
        site.lift(lag);
        assert_eq!(numbers(&site, &other).await, [7]);
        assert!(status(&other).await.warning.is_some_and(|warning| warning.contains("record_k")));
    });
}
