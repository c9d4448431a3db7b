//! CSV.

use levada_input_formats::{CsvOptions, DecimalMark, Format, Options, Quoting, Reader};

use crate::{assert_results, options, read, read_from, read_with};

const ORDERS: [&str; 2] =
    [r#"{"id":"007","customer":"Zoë, Ltd","amount":19.5}"#, r#"{"id":"008","customer":"Bob","amount":5}"#];

fn read_csv(input: &str, csv: CsvOptions) -> Vec<String> {
    read_with(input, &Options { csv, ..options(Format::Csv) })
}

#[test]
fn a_table_is_the_same_as_each_program_saves_it() {
    for input in [
        "id,customer,amount\r\n007,\"Zoë, Ltd\",19.5\r\n008,Bob,5\r\n",
        "id,customer,amount\r007,\"Zoë, Ltd\",19.5\r008,Bob,5",
        "id;customer;amount\n007;Zoë, Ltd;19,5\n008;Bob;5\n",
        "id\tcustomer\tamount\n007\tZoë, Ltd\t19.5\n008\tBob\t5\n",
        "id | customer | amount\n007 | Zoë, Ltd | 19.5\n008 | Bob | 5\n",
        "sep=;\nid;customer;amount\n007;Zoë, Ltd;19,5\n008;Bob;5\n",
        "#TYPE Order\n\"id\",\"customer\",\"amount\"\n\"007\",\"Zoë, Ltd\",\"19.5\"\n\"008\",\"Bob\",\"5\"\n",
        "Orders,,\n,,\nid,customer,amount\n007,\"Zoë, Ltd\",19.5\n,,\n\n008,Bob,5\n,,\n",
        "Orders\nExported,2026-01-31\n\nid,customer,amount\n007,\"Zoë, Ltd\",19.5\n008,Bob,5\n",
        "Orders, all\nid;customer;amount\n007;Zoë, Ltd;19,5\n008;Bob;5\n",
        ",id,customer,amount,\n,007,\"Zoë, Ltd\",19.5,\n,008,Bob,5\n",
        "id,customer,amount\n007,\"Zoë, Ltd\",19.5\n\u{feff}id,customer,amount\n008,Bob,5,\n",
    ] {
        assert_results(read(input, Format::Csv), &ORDERS);
    }
}

#[test]
fn a_cell_is_a_number_only_if_nothing_is_lost() {
    for cell in ["0", "-5", "19.50", "1.234", "1e-05", "1.2E+15", "9007199254740991", "true"] {
        assert_results(read(format!("a,b\n{cell},\n"), Format::Csv), &[&format!("{{\"a\":{cell},\"b\":null}}")]);
    }
    for cell in
        ["007", "+49", "12E3", "9007199254740993", "1.2.3", "192.168.100.200", "123 456", "NaN", "-", " x", "5."]
    {
        assert_results(
            read(format!("a,b\n{cell},FALSE\n"), Format::Csv),
            &[&format!("{{\"a\":\"{cell}\",\"b\":false}}")],
        );
    }
    let csv = CsvOptions { text_columns: vec!["zip".to_owned()], ..CsvOptions::default() };
    assert_results(read_csv("zip,n\n90210,1\n", csv.clone()), &[r#"{"zip":"90210","n":1}"#]);
    assert_results(read_csv("a,n\n1,1\n", csv), &["!!0: no column \"zip\""]);
}

#[test]
fn other_cells_or_an_option_decide_the_decimal_mark() {
    let rows = [r#"{"a":1234,"b":1}"#, r#"{"a":1234.5,"b":1}"#];
    assert_results(read("a;b\n1.234;1\n1 234,5;1\n", Format::Csv), &rows);
    assert_results(read("lat;price\n48.137;19,5\n", Format::Csv), &["!!2: --decimal point|comma"]);
    assert_results(read("a,b\n\"1,234\",\"1,234.5\"\n", Format::Csv), &[r#"{"a":1234,"b":1234.5}"#]);
    assert_results(read("a\n19,5\n1,5\n", Format::Csv), &[r#"{"a":19.5}"#, r#"{"a":1.5}"#]);
    for input in ["a;b\n1;1\n1.234;1\n", "a;b\n1;1\n1,234;1\n", "a,b\n1,1\n\"1,234\",1\n", "a,b\n1,1\n\"1,2\",1\n"] {
        assert_results(read(input, Format::Csv), &["!!3: --decimal point|comma"]);
    }
    for (decimal, row) in
        [(DecimalMark::Point, r#"{"a":1.234,"b":"1,2"}"#), (DecimalMark::Comma, r#"{"a":1234,"b":1.2}"#)]
    {
        assert_results(
            read_csv("a;b\n1.234;1,2\n", CsvOptions { decimal: Some(decimal), ..CsvOptions::default() }),
            &[row],
        );
    }
}

#[test]
fn an_uncertain_layout_gives_no_row_until_an_option_decides() {
    assert_results(read("a;b,c\n1;2,3\n", Format::Csv), &["!!0: --delimiter"]);
    let csv = CsvOptions { delimiter: "semicolon".parse().ok(), ..CsvOptions::default() };
    assert_results(read_csv("a;b,c\n1;2,3\n", csv), &[r#"{"a":1,"b,c":2.3}"#]);

    assert_results(read("007,Bob\n008,Ann\n", Format::Csv), &["!!1: --columns"]);
    let csv = CsvOptions { columns: vec!["id".to_owned(), "name".to_owned()], ..CsvOptions::default() };
    assert_results(read_csv("007,Bob\n", csv), &[r#"{"id":"007","name":"Bob"}"#]);

    for titled in ["Report,May\na,b,c\n1,2,3\n", "Report,May,\na,b,c\n1,2,3\n"] {
        assert_results(read(titled, Format::Csv), &["!!1: --header-line"]);
        let csv = CsvOptions { header_line: Some(2), ..CsvOptions::default() };
        assert_results(read_csv(titled, csv), &[r#"{"a":1,"b":2,"c":3}"#]);
    }
    assert_results(read("{\"a\":1,\"b\":2}\n", Format::Csv), &["!!0: JSON"]);
}

#[test]
fn a_skipped_title_is_noted() {
    let mut reader = Reader::new(b"Orders\n\na,b\n1,2\n".as_slice(), options(Format::Csv)).unwrap();
    assert_eq!(reader.take_notes(), ["line 3 is the header; the lines before it are skipped as a title"]);
}

#[test]
fn numbers_that_stay_text_are_noted_once_for_a_column() {
    let input = "a,b,c,d,e\n$5,(0.75),１２,007,a-\n$6,1,1,1,-\n";
    let notes = Reader::new(input.as_bytes(), options(Format::Csv)).unwrap().take_notes();
    assert_eq!(notes.len(), 4, "{notes:?}");
    assert_eq!(notes[0], "line 2: \"$5\" in the column \"a\" is no plain number, so it stays text");
}

#[test]
fn a_column_with_numbers_and_texts_is_noted_also_after_the_first_rows() {
    let name = "x".repeat(1_000);
    let input = format!("code,name,n\n{}012,{name},\n013,{name},NULL\n", format!("120,{name},1\n").repeat(2_000));
    for (text_columns, expected) in [(Vec::new(), 1), (vec!["code".to_owned()], 0)] {
        let options = Options { csv: CsvOptions { text_columns, ..CsvOptions::default() }, ..options(Format::Csv) };
        let mut reader = Reader::new(input.as_bytes(), options).unwrap();
        assert_eq!(reader.take_notes(), [""; 0]);
        assert_eq!(reader.by_ref().flatten().count(), 2_002);
        let notes = reader.take_notes();
        assert_eq!(notes.len(), expected, "{notes:?}");
        let start = r#"line 2002: "012" in the column "code" stays text, so the column has numbers and strings"#;
        assert!(notes.iter().all(|note| note.starts_with(start)), "{notes:?}");
    }
}

#[test]
fn a_missing_quote_does_not_join_rows() {
    assert_results(read("a,b\n1,\"x\n2,y\n3,\"z\"\n", Format::Csv), &["!!2: joins the lines up to 4"]);
    assert_results(read("a,b\n1,5\" disk\n", Format::Csv), &[r#"{"a":1,"b":"5\" disk"}"#]);
}

#[test]
fn a_misplaced_quote_stores_nothing_until_an_option_keeps_it() {
    let as_text = CsvOptions { quoting: Quoting::None, ..CsvOptions::default() };
    for input in ["id\ttitle\n1\t\"Big\" pipe\n", "id,title\n1,\"Big\" pipe\n"] {
        assert_results(read(input, Format::Csv), &["!!2: field 2 has text after its closing quote"]);
        assert_results(read_csv(input, as_text.clone()), &[r#"{"id":1,"title":"\"Big\" pipe"}"#]);
    }
    let open = "id\ttitle\tn\n1\t\"Open end\t5\n2\tsay \"x\t6\n3\tok\t7\n";
    assert_results(read(open, Format::Csv), &["!!2: --quoting none"]);
    assert_eq!(read_csv(open, as_text).len(), 3);

    assert_results(read("a,b\n\"x\" ,\"y\"\"\r\"\"\"\n", Format::Csv), &[r#"{"a":"x","b":"y\"\r\""}"#]);
    let titled = CsvOptions { header_line: Some(2), ..CsvOptions::default() };
    assert_results(read_csv("\"Sales\" of May\na,b\n1,2\n", titled), &[r#"{"a":1,"b":2}"#]);
}

#[test]
fn the_nulls_of_exports_are_null_unless_they_are_quoted_or_in_a_column_of_text() {
    let input = "id,n\n1,NULL\n2,\\N\n3,\"NULL\"\n4,Null\n";
    let rows = [r#"{"id":1,"n":null}"#, r#"{"id":2,"n":null}"#, r#"{"id":3,"n":"NULL"}"#, r#"{"id":4,"n":"Null"}"#];
    assert_results(read(input, Format::Csv), &rows);
    let csv = CsvOptions { text_columns: vec!["n".to_owned()], ..CsvOptions::default() };
    assert_results(read_csv("id,n\n1,NULL\n", csv), &[r#"{"id":1,"n":"NULL"}"#]);
}

#[test]
fn other_words_for_null_among_numbers_and_rows_within_quotes_are_noted() {
    for (input, expected) in [
        ("country,n\nNA,5\nPT,n/a\n", &[r#"line 3: "n/a" in the column "n" stays text"#][..]),
        ("id\ttitle\tn\n1\t\"Open\t5\n2\tpipe 5\"\t6\n", &["has several rows between its quotes"]),
        ("id,address\n1,\"Rua 5, Porto\nPortugal\"\n2,NULL\n", &[]),
    ] {
        let notes = Reader::new(input.as_bytes(), options(Format::Csv)).unwrap().take_notes();
        assert_eq!(notes.len(), expected.len(), "{notes:?}");
        assert!(notes.iter().zip(expected).all(|(note, part)| note.contains(part)), "{notes:?}");
    }
}

#[test]
fn repeated_and_empty_names_lose_no_cell() {
    let row = r#"{"column_1":0,"a":1,"a_3":2,"a_2":3}"#;
    assert_results(read(",a,a,a_2\n0,1,2,3\n", Format::Csv), &[row]);
}

#[test]
fn a_ragged_row_costs_only_that_row_and_has_its_line() {
    let input = "a,b\r\n\"x\r\ny\",1\r\n\r\n1\r\n1,2,3\r\n3,4\r\n5,\"open\r\n6,7";
    let expected = [r#"{"a":"x\r\ny","b":1}"#, "!5: found 1", "!6: found 3", r#"{"a":3,"b":4}"#, "!!8: quote"];
    assert_results(read(input, Format::Csv), &expected);
}

#[test]
fn a_table_can_be_empty_or_longer_than_its_sample() {
    assert_results(read("", Format::Csv), &[]);
    assert_results(read("a,b\n", Format::Csv), &[]);
    let long = format!("a,b\n{}\"1,234\",x\n2,y\n", format!("1,\"{}\n\"\n", "é".repeat(500)).repeat(300));
    let mut found = read_from(long.as_bytes(), &options(Format::Csv));
    assert_results(found.split_off(300), &["!602: ambiguous", r#"{"a":2,"b":"y"}"#]);
}
