//! Which changes of a description leave the table's rows as they are.

use serde_json::json;

use super::{catalog_table, describe, with_changes};
use crate::Description;

#[test]
fn a_new_column_is_harmless_only_with_the_same_files_and_without_a_default() {
    let old = describe(catalog_table(&[23, 1043]));
    let added = with_changes(catalog_table(&[23, 1043, 23]), &json!({"version": "2"}));
    for (changes, is_harmless) in [
        (json!({}), true),
        (json!({"columns/1/modifier": 54}), true),
        (json!({"storage/filled_columns": ["b"]}), true),
        (json!({"storage/key_constraint": 10}), true),
        (json!({"storage/filled_columns": ["c"]}), false),
        (json!({"storage/files": ["7 11"]}), false),
        (json!({"storage/history": "2"}), false),
        (json!({"storage/key_constraint": 10, "storage/key_file": 11}), false),
        (json!({"columns/0/types/0/id": 26}), false),
        (json!({"columns/1/name": "d"}), false),
        (json!({"indexes/0/columns": [1, 3]}), false),
    ] {
        assert_eq!(describe(with_changes(added.clone(), &changes)).extends(&old), is_harmless, "{changes}");
    }
    assert!(!old.extends(&describe(added)));
}

#[test]
fn a_description_of_an_earlier_release_continues_only_with_its_version() {
    let table = catalog_table(&[23]);
    let mut stored = serde_json::to_value(describe(table.clone())).unwrap();
    stored.as_object_mut().unwrap().remove("storage").unwrap();
    let old: Description = serde_json::from_value(stored).unwrap();
    assert!(describe(table.clone()).extends(&old));
    assert!(!describe(with_changes(table, &json!({"version": "2"}))).extends(&old));
}
