//! JSON values.

use levada_input_formats::{Format, Options, Reader};
use serde_json::json;

use crate::{assert_results, options, read, read_live, read_with};

const ORDER: &str = r#"{"id":"o \"1\" [","n":1.50e2,"tags":["new",{"a":[]},[1]],"last":{"b":null}}"#;

fn indented(value: &serde_json::Value) -> String {
    format!("{value:#}\n")
}

#[test]
fn values_are_read_in_every_arrangement() {
    for input in [
        "{\"a\":1.0}\n\n{\"a\":2}",
        "{\"a\":1.0}{\"a\":2}",
        "{\"a\":1.0} {\"a\":2}\r\n",
        "{\"a\":1.0}\r{\"a\":2}\r",
        "{\"a\":1.0},\n{\"a\":2},\n",
        "\x1e{\"a\":1.0}\n\x1e{\"a\":2}\n",
        "{\"a\":1.0}\n\u{feff}{\"a\":2}\n",
        "{\n  \"a\": 1.0\n}\n{\n  \"a\": 2\n}\n",
        "{\r\n\t\"a\": 1.0\r\n}{\r\n\"a\"\r\n:\r\n2}",
        "[\n{\"a\":1.0},\n{\"a\":2}\n]\n",
        "[\n  {\n    \"a\": 1.0\n  },\n  {\n    \"a\": 2\n  }\n]",
    ] {
        for format in [Format::Json, Format::Array] {
            assert_results(read(input, format), &["{\"a\":1.0}", "{\"a\":2}"]);
        }
    }
}

#[test]
fn an_array_in_one_line_is_split_only_on_request() {
    let input = "[{\"a\": \",]\"}, 1e2, [2]]\n[]\n[3]";
    assert_results(read(input, Format::Json), &["[{\"a\": \",]\"}, 1e2, [2]]", "[]", "[3]"]);
    assert_results(read(input, Format::Array), &["{\"a\": \",]\"}", "1e2", "[2]", "3"]);
    assert_results(read("[\n  \"a b\",\n  2\n]\n", Format::Json), &["[\"a b\",2]"]);
}

#[test]
fn without_a_stated_format_an_array_that_could_be_a_value_or_a_list_is_rejected() {
    const AMBIGUOUS: &str = "--format json stores each array as one record; --format array";
    let [first, second] = [1, 2].map(|line| format!("!!{line}: {AMBIGUOUS}"));
    let assumed = Options { is_format_assumed: true, ..Options::default() };
    for (input, expected) in [
        ("[{\"a\":1},{\"a\":2}]\n\n", &["{\"a\":1}", "{\"a\":2}"][..]),
        ("[]", &[]),
        ("[1,\"a\"]\n[2,\"b\"]\n", &["[1,\"a\"]", "[2,\"b\"]"]),
        ("{}\n[{}]\n", &["{}", "[{}]"]),
        ("[1,2]\n", &[&first]),
        ("\n[\n[1],\n[2]\n]", &[&second]),
        ("[{}]\n[{}]\n", &[&first]),
        ("[{}][{}]", &[&first]),
    ] {
        assert_results(read_with(input, &assumed), expected);
    }
    let list = Options { format: Format::Array, ..assumed };
    assert_results(read_with("[1,[2]]\n\n", &list), &["1", "[2]"]);
    for input in ["[1]\n[2]", "[1]\n2", "1\n[2]", "[1]\n{\n}"] {
        assert_results(read_with(input, &list), &["1", &second]);
    }
}

#[test]
fn an_array_can_be_longer_than_a_value() {
    let limited = Options { value_bytes_max: 10, ..options(Format::Array) };
    assert_eq!(read_with(format!("[{}1]", "1,".repeat(999)), &limited).len(), 1_000);
}

#[test]
fn an_array_is_read_until_its_structure_is_uncertain() {
    assert_results(read("[1,\n{\"a\":NaN},\n3]", Format::Array), &["1", "!2: NaN", "3"]);
    assert_results(read("[1,\n'a, 2, b', 3]", Format::Array), &["1", "!!2: single quotes"]);
    assert_results(read(b"[1,\"caf\xe9, 2\",3]", Format::Array), &["1", "!1: not UTF-8", "3"]);
    assert_results(read("[1,{\"a\":\"\\q\",},[2,None],3]", Format::Array), &["1", "!1: escape", "!1: dumps", "3"]);
    assert_results(read("[1,\"a\" \"b, 2, c\" d,3]", Format::Array), &["1", "!!1: not JSON"]);
    assert_results(read("[1,\n23", Format::Array), &["1", "!!2: ends inside of the array"]);
}

#[test]
fn a_line_of_a_log_begins_no_array() {
    for line in ["[warn] slow", "[warn]", "[1234] started", "[2026-01-31 12:00:00,123] a \"b\""] {
        assert_results(read(format!("1\n{line}\n[2][3]"), Format::Array), &["1", "!2: not JSON", "2", "3"]);
    }
}

#[test]
fn a_value_has_the_line_in_which_it_begins() {
    let input = "\n1\n{\n}{\n}\n[\n{},\n\n{\n}\n]\n2";
    let reader = Reader::new(input.as_bytes(), Options::default()).unwrap();
    assert_eq!(reader.map(|entry| entry.unwrap().line).collect::<Vec<_>>(), [2, 3, 4, 7, 9, 12]);
}

#[test]
fn a_line_that_is_cut_anywhere_costs_only_that_line() {
    for cut in (1..ORDER.len()).map(|length| &ORDER[..length]) {
        assert_results(read(format!("{cut}\n{ORDER}\n{ORDER}\n"), Format::Json), &["!1: not JSON", ORDER, ORDER]);
        assert_results(read(format!("{ORDER}\n{cut}\n{ORDER}"), Format::Json), &[ORDER, "!2: not JSON", ORDER]);
    }
}

#[test]
fn an_indented_value_that_is_cut_or_damaged_gives_no_fragments() {
    let order = json!({"id": 1, "tags": ["a", "b"], "items": [{"n": [1]}, {}], "z": 1});
    for whole in [indented(&order), indented(&json!([order, order])), format!("[\n{order},\n{order}\n]\n")] {
        for length in 1..whole.len() - 1 {
            let found = read(&whole[..length], Format::Json);
            assert!(found.iter().all(|result| result.starts_with('!')), "{length} of {whole}: {found:?}");
        }
        for (at, _) in whole.match_indices('1') {
            let damaged = format!("{}NaN{}{}", &whole[..at], &whole[at + 1..], indented(&order));
            let line = whole[..at].lines().count();
            assert_results(read(damaged, Format::Json), &[&format!("!{line}: NaN"), &order.to_string()]);
        }
    }
    let from_the_middle = format!("    \"a\",\n    \"b\"\n  ]\n}}\n{}", indented(&order));
    assert_results(read(from_the_middle, Format::Json), &["!1: lines 1 to 4", &order.to_string()]);
}

#[test]
fn usual_mistakes_are_named() {
    for (line, name) in [
        ("{\"a\":NaN}", "at column 6: JSON has no NaN"),
        ("[nan]", "NaN"),
        ("[-Infinity]", "Infinity"),
        ("{'a': 1}", "single quotes"),
        ("{\"a\": None}", "json.dumps"),
        ("{“a”: 1}", "curly quotes"),
        ("{\"a\":1,}", "trailing comma"),
        ("[1,]", "trailing comma"),
        ("{\"a\":1} // one", "comments"),
        ("```json", "Markdown"),
        ("007,Bob", "--format csv"),
        ("1\t2", "--format csv"),
        ("2026-01-01 started", "--format text"),
    ] {
        assert_results(read(format!("{line}\n1\n"), Format::Json), &[&format!("!1: {name}"), "1"]);
    }
}

#[test]
fn live_input_is_returned_without_waiting_for_more() {
    assert_results(read_live("1\n", Format::Json, 1), &["1"]);
    assert_results(read_live("{\n \"a\": 1\n}\n", Format::Json, 1), &["{\"a\":1}"]);
    assert_results(read_live("{\"a\":1,\n{\"a\":2}\n", Format::Json, 2), &["!1: not JSON", "{\"a\":2}"]);
    assert_results(read_live("a\n", Format::Text, 1), &["a"]);
    assert_results(read_live("a,b\r\n1,2\r\n", Format::Csv, 1), &["{\"a\":1,\"b\":2}"]);
}
