//! Lines of text, keys and times.

use levada_input_formats::{Entry, Format, Options, Reader};
use levada_model::{TimeUnit, Timestamp};

use crate::{assert_results, describe, lossy, options, read, read_with};

fn first(input: &str, options: Options) -> Result<Entry, String> {
    Reader::new(input.as_bytes(), options).unwrap().next().unwrap().map_err(|error| describe(&error))
}

fn key_at(pointer: &str, line: &str) -> Result<Option<String>, String> {
    let entry = first(line, Options { key_pointer: pointer.parse().ok(), ..Options::default() })?;
    Ok(entry.key.as_deref().map(lossy))
}

#[test]
fn text_lines_keep_their_bytes_but_the_line_end() {
    assert_results(read(" one\r\n\r\na\rb\nlast", Format::Text), &[" one", "", "a\rb", "last"]);
    assert_results(read_with("one\r\n", &Options { keeps_cr: true, ..options(Format::Text) }), &["one\r"]);
    let entry = Reader::new(b"\xff\xfd\n".as_slice(), options(Format::Text)).unwrap().next().unwrap().unwrap();
    assert_eq!(entry.value.into_bytes().unwrap(), b"\xff\xfd");
    let terminated = Options { terminator: Some(b";;".to_vec()), ..options(Format::Text) };
    assert_results(read_with("a;b\r\n;;c;;", &terminated), &["a;b\r\n", "c"]);
}

#[test]
fn a_line_is_split_at_its_first_separator() {
    let keyed = Options { key_separator: Some(b"::".to_vec()), has_tombstones: true, ..Options::default() };
    assert_eq!(first("\u{feff}k::1\n", keyed.clone()).unwrap().key.unwrap(), b"k");
    assert_results(read_with("k::\"a::b\"\n\nk::\r\n1\n", &keyed), &["\"a::b\"", "tombstone", "!4: no separator"]);
}

#[test]
fn a_pointer_finds_text_and_leaves_numbers_digit_for_digit() {
    let line = r#"{"id":"a\u00fc","n":1.00e2,"deep":[{"x/y~z":{"k": [1, 2]}}],"none":null,"word":"null"}"#;
    for (pointer, key) in [("/id", "aü"), ("/n", "1.00e2"), ("/deep/0/x~1y~0z/k", "[1, 2]"), ("/word", "null")] {
        assert_eq!(key_at(pointer, line), Ok(Some(key.to_owned())));
    }
    assert_eq!(key_at("", "7"), Ok(Some("7".to_owned())));
    assert_eq!(key_at("/none", line), Ok(None));
    assert_eq!(key_at("/ID", line), Err("!1: the value has no /ID; it has \"id\"".to_owned()));
    assert_eq!(key_at("/deep/1", line), Err("!1: the value has no /deep/1".to_owned()));
}

#[test]
fn a_pointer_finds_a_time_in_any_unit_or_as_a_date() {
    let timed = Options { time_pointer: "/t".parse().ok(), ..Options::default() };
    for time in ["1767225605", "1767225605000", "\"1767225605000000\"", "\"2026-01-01T01:00:05+01:00\""] {
        let entry = first(&format!("{{\"t\":{time}}}"), timed.clone()).unwrap();
        assert_eq!(entry.timestamp, Some(Timestamp(1_767_225_605_000)), "{time}");
    }
    let input = "{\"t\":5}\n{\"t\":null}\n{\"t\":\"01/02/2026\"}";
    assert_results(read_with(input, &timed), &["!1: --time-unit", "!2: null", "!3: day and month"]);
    let entry = first(input, Options { time_unit: Some(TimeUnit::Seconds), ..timed }).unwrap();
    assert_eq!(entry.timestamp, Some(Timestamp(5_000)));
}
