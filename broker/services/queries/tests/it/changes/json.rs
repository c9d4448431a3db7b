//! Values that a statement assigns to JSON columns, or compares with them.

use levada_api::SqlRequest;
use levada_harness::me;
use levada_queries::QueryError;
use serde_json::{Value, json};

use super::changed;
use crate::cases::check;
use crate::support::{Node, on_one_node, sql_request};
use crate::tables::warnings;

/// The value of `data` after an `UPDATE` of the row with this value.
async fn assigned(node: &Node, old: &Value, value: &str, params: &Value) -> Result<Value, QueryError> {
    node.write("t", &[("a", &json!({"data": old, "name": "[7]"}).to_string(), 1)]).await;
    let params = serde_json::from_str(&params.to_string()).expect("an array");
    node.try_sql(&me(), SqlRequest { params, ..sql_request(&format!("UPDATE t SET data = {value}")) }).await?;
    Ok(node.rows("SELECT data FROM t").await[0]["data"].clone())
}

#[test]
fn a_value_for_a_json_column_or_for_a_field_stays_json() {
    on_one_node(async |node| {
        node.create_table("t", 1).await;
        let none = json!([]);
        let object = json!({"a": 1});
        let merged = json!({"a": 1, "z": 1});
        for (old, value, new) in [(json!("x"), "data || name", "x[7]"), (json!(1), "data || '[2]'", "1[2]")] {
            assert_eq!(assigned(&node, &old, value, &none).await.expect(value), new);
        }
        for is_declared in [false, true] {
            if is_declared {
                node.sql("CREATE TABLE t (id STRING PRIMARY KEY, data JSON, name STRING)").await;
            }
            for (old, value, params, new) in [
                (&object, r#"data || '{"z":1}'"#, json!([]), &merged),
                (&object, "data || ?", json!([{"z": 1}]), &merged),
                (&object, "data || ?::jsonb", json!([r#"{"z":1}"#]), &merged),
                (&object, "JSON_CONCAT(data, ?)", json!([{"z": 1}]), &merged),
                (&object, r#"'{"a":1,"z":1}'::jsonb"#, json!([]), &merged),
                (&object, "(SELECT u.data || JSON_BUILD_OBJECT('z', 1) FROM t u)", json!([]), &merged),
                (&object, "CASE WHEN name = '' THEN 'none' ELSE data END", json!([]), &object),
                (&Value::Null, "COALESCE(data, '{}') || ?", json!([{"a": 1}]), &object),
                (&json!([1]), "data || '2' || TO_JSON('[3]')", json!([]), &json!([1, 2, "[3]"])),
                (&json!("x"), "data || ' ' || data", json!([]), &json!("x x")),
                (&json!([1]), "data || ARRAY['x']", json!([]), &json!([1, "x"])),
                (&object, r#"data + '{"z":1}'"#, json!([]), &merged),
                (&object, r#"COALESCE(TRY_CAST('x' AS JSON), TRY_CAST('{"a":1}' AS JSON))"#, json!([]), &object),
                (&object, "?", json!(["[1]"]), &json!("[1]")),
                (
                    &object,
                    r#"STRUCT(x := data || '{"z":1}', y := '[1]')"#,
                    json!([]),
                    &json!({"x": merged, "y": "[1]"}),
                ),
                (&object, r#"ARRAY['{"a":1}'::jsonb]"#, json!([]), &json!([object])),
                (&object, "ARRAY[data, 'x']", json!([]), &json!([object, "x"])),
                (&object, r#"MAP('x' := '{"a":1}'::jsonb, 'y' := 'b')"#, json!([]), &json!({"x": object, "y": "b"})),
                (&object, "STRUCT(x := ARRAY[data || ?])", json!([{"z": 1}]), &json!({"x": [merged]})),
                (&object, r#"ARRAY['{"a":1}']::jsonb[]"#, json!([]), &json!([object])),
                (&object, "ARRAY[ARRAY[data], ARRAY['x']]", json!([]), &json!([[object], ["x"]])),
                (&object, "ARRAY[data] || ARRAY['x']", json!([]), &json!([object, "x"])),
                (&object, "ARRAY_CONCAT(ARRAY['x'], ARRAY[data])", json!([]), &json!(["x", object])),
                (&object, "ARRAY_CONCAT(ARRAY['x'], ARRAY['[1]'])", json!([]), &json!(["x", "[1]"])),
                (&json!([1]), "ARRAY_CONCAT(data, ARRAY['x'])", json!([]), &json!([1, "x"])),
                (&object, "COALESCE(MAP('x' := data), MAP('x' := 'y'))", json!([]), &json!({"x": object})),
                (
                    &object,
                    "ARRAY[STRUCT(x := data, y := 1), STRUCT(x := 'z', y := NULL)]",
                    json!([]),
                    &json!([{"x": object, "y": 1}, {"x": "z", "y": null}]),
                ),
                (&object, r#"COALESCE(NULLIF(data, '{"a":1}'::jsonb), '[1]'::jsonb)"#, json!([]), &json!([1])),
            ] {
                assert_eq!(assigned(&node, old, value, &params).await.expect(value), *new, "{value}");
            }
            for value in [r#"data || '{"z":'"#, "'x'::jsonb"] {
                assert!(assigned(&node, &object, value, &none).await.expect_err(value).to_string().contains("JSON"));
            }
        }
        check(
            &node,
            r#"INSERT INTO t VALUES ('a', '{"a":1}', ''), ('b', '[1]'::JSON || '2', ''), ('c', '1'::JSON || '2', '');
            SELECT data AS v FROM t ORDER BY id; -- rows: [{"a":1},[1,2],[1,2]]
            SELECT data::TEXT || '[3]' AS v FROM t WHERE id = 'b'; -- rows: ["[1,2][3]"]
            UPDATE t SET data = CONCAT(data, '{"z":1}') WHERE id = 'a'; -- warning: write || to merge
            UPDATE t SET data = CONCAT(data, data) WHERE id = 'b'; -- warning: write || to merge
            UPDATE t SET data = CONCAT(data, ' ', name) WHERE id = 'c';
            INSERT INTO t VALUES ('a', CONCAT('[1]'::JSON, '[2]'), ''); -- warning: write || to merge
            CREATE TABLE u (id INT PRIMARY KEY, list ARRAY<JSON>, pair STRUCT<x JSON, y STRING>);
            INSERT INTO u VALUES (1, ARRAY['{"a":1}'::JSON, 'x'], STRUCT(x := '[1]'::JSON, y := '[1]'));
            UPDATE u SET pair = STRUCT(x := pair->x || '[2]', y := pair->y || '[2]');
            UPDATE u SET list = list || ARRAY['y'] || ARRAY['[1]'::JSON];
            SELECT list AS v FROM u; -- rows: [[{"a":1},"x","y",[1]]]
            SELECT pair AS v FROM u; -- rows: [{"x":[1,2],"y":"[1][2]"}]"#,
        )
        .await;
    });
}

const JSON_ROWS: &str = r#"CREATE TABLE w (id INT PRIMARY KEY, data JSON);
    INSERT INTO w VALUES (1, '{"done":true,"tags":["p"],"s":"x"}'), (2, '{"done":false,"tags":[],"s":"y"}')"#;

#[test]
fn a_compared_cast_to_json_parses_its_string_unless_the_text_is_stored() {
    on_one_node(async |node| {
        node.sql(JSON_ROWS).await;
        for condition in [
            "data->'tags' <> '[]'::jsonb",
            "data->'tags' <> '[]'",
            r#"data->>'tags' = '["p"]'"#,
            r#"data->'tags' = PARSE_JSON('[ "p" ]') AND data->'s' <> '[x]'"#,
            "data->'s' || '[1]' = 'x[1]' AND 'tags: ' || data->'tags' <> ''",
            "jsonb 'true' = data->'done'",
            r#"data->'tags' = ANY(ARRAY['["p"]'::jsonb, '{}'::jsonb])"#,
            "data->'tags' <> ANY(ARRAY['[]']::jsonb[])",
            "CASE data->'tags' WHEN '[]'::jsonb THEN FALSE ELSE TRUE END",
            "NULLIF(data->'tags', '[]'::jsonb) IS NOT NULL",
            r#"data->'s' IN (CAST('"x"' AS JSON), '5'::json)"#,
            "id IN (SELECT id FROM w WHERE data->'done' IS DISTINCT FROM 'false'::jsonb)",
        ] {
            let sql = format!("SELECT id FROM w WHERE {condition}");
            assert_eq!(node.rows(&sql).await, [json!({"id": 1})], "{sql}");
            assert_eq!(warnings(&node, &sql).await, "", "{sql}");
        }
        for (sql, remedy) in [
            (r#"SELECT id FROM w WHERE data->'s' <> '"x"'"#, "PARSE_JSON"),
            (r#"SELECT id FROM w WHERE data = '{"s": "x"}'"#, "PARSE_JSON"),
            ("SELECT id FROM w WHERE data->'tags' NOT IN ('[1, 2]')", "PARSE_JSON"),
            ("SELECT id FROM w WHERE data->'s' = 'null'::jsonb", "IS NULL"),
            ("CREATE VIEW v AS SELECT id FROM w WHERE data->'done' <> 'true'::jsonb", "PARSE_JSON"),
            ("CREATE MATERIALIZED VIEW m AS SELECT id FROM w WHERE data->'done' <> 'true'::jsonb", "PARSE_JSON"),
        ] {
            assert!(warnings(&node, sql).await.contains(remedy), "{sql}");
        }
        assert_eq!(node.rows("SELECT id FROM v").await.len(), 2);
        assert_eq!(changed(&node, "DELETE FROM w WHERE data->'tags' <> '[]'::jsonb").await, 1);

        node.sql("CREATE TABLE k (id JSON PRIMARY KEY, n INT); INSERT INTO k VALUES ('[1]'::jsonb, 1)").await;
        assert_eq!(changed(&node, "UPDATE k SET n = 2 WHERE id = '[1]'::jsonb").await, 1);
    });
}

#[test]
fn mistakes_with_json_get_a_warning_or_a_remedy() {
    on_one_node(async |node| {
        node.sql(JSON_ROWS).await;
        for (sql, warning) in [
            (r#"SELECT id FROM w WHERE NOT data @> '{"dne":true}'"#, "did you mean done?"),
            ("SELECT id FROM w WHERE NOT ARRAY_CONTAINS(JSON_KEYS(data), 'dne')", "did you mean done?"),
            ("SELECT id FROM w WHERE 'dne' = ANY(JSON_KEYS(data))", "did you mean done?"),
            (r#"SELECT data || '{"z":1}' FROM w"#, "write JSONB_CONCAT"),
            ("UPDATE w SET data = data RETURNING '[1]' || data", "write JSONB_CONCAT"),
            (
                "UPDATE w SET data = (SELECT d FROM (SELECT data || '{}' AS d FROM w WHERE id = 2) x) WHERE id = 1",
                "write JSONB_CONCAT",
            ),
            (r#"UPDATE w SET data = REPLACE(data::text, '"p"', '"q"') WHERE id = 1"#, "replaces the JSON in data"),
            (r#"UPDATE w SET data = '{"done":true,}' WHERE id = 1"#, "is not valid JSON"),
            ("INSERT INTO w VALUES (1, '[1')", "is not valid JSON"),
            ("SELECT id FROM w WHERE data->>'dne' IS NULL", "did you mean done?"),
        ] {
            assert!(warnings(&node, sql).await.contains(warning), "{sql}");
        }
        for value in ["REPLACE(data::text, 'y', 'z')::JSON", "TO_JSON('{')"] {
            assert_eq!(warnings(&node, &format!("UPDATE w SET data = {value} WHERE id = 2")).await, "", "{value}");
        }
        for (sql, remedy) in [
            ("SELECT data - 'a' FROM w", "remove a field with FILTER"),
            ("UPDATE w SET data = data #- '{a}'", "remove a field with FILTER"),
            ("UPDATE w SET data = jsonb_set(data, '{z}', '1')", "data || "),
            ("UPDATE w SET data['z'] = 1", "c || "),
            ("SELECT id FROM w WHERE data ? 'k'", "JSON_KEYS"),
            ("SELECT id FROM w WHERE data @@ 'k'", "no operator @@"),
        ] {
            assert!(node.error(sql).await.to_string().contains(remedy), "{sql}");
        }
        for sql in ["INSERT INTO w VALUES ('many', NULL)", "SELECT 'many' * id FROM w"] {
            let error = node.error(sql).await.to_string();
            assert!(error.contains("is expected") && !error.contains("CAST"), "{error}");
        }
    });
}
