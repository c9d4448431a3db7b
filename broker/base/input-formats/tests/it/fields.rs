//! Tables whose rows a schema will encode.

use levada_input_formats::{Format, Options, Reader};
use levada_model::csv::{Absence, CellKind, CsvField};

use super::{assert_results, options, read_with};

fn with_fields(fields: &[(&str, CellKind, Absence)]) -> Options {
    let mut options = options(Format::Csv);
    options.csv.schema.fields =
        fields.iter().map(|&(name, kind, absence)| CsvField { name: name.to_owned(), kind, absence }).collect();
    options
}

#[test]
fn the_field_decides_what_a_cell_is() {
    for (kind, cell, json) in [
        (CellKind::Text, "10115", r#""10115""#),
        (CellKind::Text, "1.234", r#""1.234""#),
        (CellKind::Text, "TRUE", r#""TRUE""#),
        (CellKind::Integer, "9007199254740993", "9007199254740993"),
        (CellKind::Integer, "+007", "7"),
        (CellKind::Integer, "-000", "-0"),
        (CellKind::Integer, "1.234", "1234"),
        (CellKind::Integer, "1 234", "1234"),
        (CellKind::Integer, "0.123", "0.123"),
        (CellKind::Number, "019,50", "19.50"),
        (CellKind::Number, "12E3", "12E3"),
        (CellKind::Number, "NaN", r#""NaN""#),
        (CellKind::Boolean, "t", "true"),
        (CellKind::Boolean, "0", "false"),
        (CellKind::Boolean, "2", r#""2""#),
        (CellKind::Nested, "[1, 2]", "[1,2]"),
    ] {
        let found = read_with(format!("k;v\nx;{cell}\n"), &with_fields(&[("v", kind, Absence::Null)]));
        assert_eq!(found, [format!(r#"{{"k":"x","v":{json}}}"#)], "{kind:?}");
    }
    for (kind, cell) in [(CellKind::Number, "1.234"), (CellKind::Integer, "1.000")] {
        assert_results(
            read_with(format!("k;v\nx;{cell}\n"), &with_fields(&[("v", kind, Absence::Null)])),
            &["!!2: is ambiguous"],
        );
    }
}

#[test]
fn the_field_decides_what_no_value_is() {
    let options = with_fields(&[
        ("a", CellKind::Text, Absence::Null),
        ("b", CellKind::Text, Absence::Omitted),
        ("c", CellKind::Text, Absence::Forbidden),
        ("d", CellKind::Integer, Absence::Forbidden),
    ]);
    let expected =
        [r#"{"a":null,"c":"","d":1}"#, r#"{"a":null,"c":"NULL","d":null}"#, r#"{"a":null,"b":"","c":"","d":2}"#];
    assert_results(read_with("a,b,c,d\n,,,1\nNULL,NULL,NULL,NULL\n\"\",\"\",\"\",2\n", &options), &expected);
}

#[test]
fn a_column_finds_its_field_in_another_spelling_unless_two_could_be_meant() {
    let fields = ["id", "zip_code", "name", "a_b", "ab"].map(|name| (name, CellKind::Text, Absence::Null));
    let table = "ID,Zip Code,Name,name,AB\n1,2,3,4,5\n";
    assert_results(
        read_with(table, &with_fields(&fields)),
        &[r#"{"id":"1","zip_code":"2","Name":3,"name":"4","AB":5}"#],
    );
    for pointer in ["/ID", "/id"] {
        let options = Options { key_pointer: pointer.parse().ok(), ..with_fields(&fields) };
        let entry =
            Reader::new(table.as_bytes(), options).expect("a table").next().expect("a row").expect("it has the key");
        assert_eq!(entry.key.as_deref(), Some(&b"1"[..]));
    }
}
