//! What a table's rows in the catalog become: types, faults and their statements.

use serde_json::{Value, json};

use super::{catalog_table, describe, with_changes};
use crate::{ColumnKind, Description, Severity};

/// A table with three integers, and with these fields replaced.
fn table_with(changes: &Value) -> Description {
    describe(with_changes(catalog_table(&[23, 23, 23]), changes))
}

#[test]
fn each_fault_has_the_statement_that_mends_it() {
    let partition =
        json!({"id": 8, "name": "p1", "has_rows": true, "is_logged": true, "has_full_identity": false, "identity": []});
    for (changes, statement) in [
        (
            json!({"indexes": [], "name": "a\"b"}),
            r#"ALTER TABLE "public"."a""b" ADD COLUMN id bigserial, ADD PRIMARY KEY (id);"#,
        ),
        (
            json!({"indexes": [], "columns/0/name": "id", "columns/1/is_partition_key": true}),
            r#"ADD PRIMARY KEY (id, "b");"#,
        ),
        (json!({"indexes/0/is_primary": false}), r#"REPLICA IDENTITY USING INDEX "pk";"#),
        (json!({"identity": "n"}), r#""orders" REPLICA IDENTITY DEFAULT;"#),
        (json!({"identity": "f", "indexes/0/is_immediate": false}), r#"DROP CONSTRAINT "pk", ADD PRIMARY KEY ("a");"#),
        (json!({"column_list": [3]}), r#"ADD TABLE "public"."orders" ("a", "c");"#),
        (json!({"partitions": [partition]}), "ALTER TABLE p1 REPLICA IDENTITY DEFAULT;"),
        (json!({"columns/1/may_read": false}), r#"GRANT SELECT ON "public"."orders" TO "app";"#),
        (json!({"may_use_schema": false}), r#"GRANT USAGE ON SCHEMA "public" TO "app";"#),
        (json!({"has_policies": true}), r#"ALTER ROLE "app" BYPASSRLS;"#),
    ] {
        let fault = table_with(&changes).fault.expect(statement);
        assert!(
            fault.severity == Severity::Warning && fault.statement.as_ref().unwrap().ends_with(statement),
            "{fault}"
        );
    }
    for changes in [json!({"is_partitioned": true}), json!({"root": "public.all", "is_via_root": true})] {
        let fault = table_with(&changes).fault.unwrap();
        assert!(fault.severity == Severity::Refusal && fault.to_string().contains("publish_via_partition_root = true"));
    }
}

#[test]
fn a_harmless_table_gets_no_finding() {
    for changes in [
        json!({"identity": "f", "filter": {"id": 1, "columns": [2]}}),
        json!({"identity": "i", "indexes/0/is_primary": false, "indexes/0/is_identity": true}),
        json!({"column_list": [1], "columns/1/may_read": false, "columns/2/generated": "s"}),
        json!({"columns/2/generated": "s", "publishes_generated": true}),
    ] {
        let table = table_with(&changes);
        assert_eq!((table.fault, table.warnings, table.left_out), (None, vec![], vec![]), "{changes}");
    }
}

#[test]
fn a_publication_that_loses_a_column_or_breaks_updates_gets_a_warning() {
    assert_eq!(table_with(&json!({"columns/1/generated": "s"})).left_out, ["b"]);
    for (changes, text) in [
        (json!({"columns/1/generated": "s", "publishes_generated": false}), "publish_generated_columns = stored"),
        (json!({"identity": "f", "column_list": [1]}), "rejects the application's UPDATE"),
        (json!({"filter": {"id": 1, "columns": [2]}}), "rejects the application's UPDATE"),
    ] {
        assert!(table_with(&changes).warnings[0].to_string().contains(text), "{changes}");
    }
}

#[test]
fn a_numeric_gets_a_decimal_that_holds_its_values_if_there_is_one() {
    assert_eq!(ColumnKind::of_type(1700, -1).to_string(), "DECIMAL(28, 10)");
    for (precision, scale, expected) in
        [(10, 2, "10, 2"), (28, 0, "28, 0"), (29, 2, "28, 10"), (2, -3, "5, 0"), (2, 5, "5, 5")]
    {
        let modifier = (precision << 16 | scale & 0x7ff) + 4;
        assert_eq!(ColumnKind::of_type(1700, modifier).to_string(), format!("DECIMAL({expected})"));
    }
    let types = json!([
        {"id": 20_001, "name": "_price", "is_domain": false, "modifier": -1, "delimiter": 44},
        {"id": 20_000, "name": "price", "is_domain": true, "modifier": (10 << 16 | 2) + 4, "delimiter": 44},
        {"id": 1700, "name": "numeric", "is_domain": false, "modifier": -1, "delimiter": 44},
    ]);
    let column = &table_with(&json!({"columns/1/types": types})).columns[1];
    assert_eq!((column.kind.to_string(), column.type_id), ("ARRAY<DECIMAL(10, 2)>".to_owned(), 20_001));
}
