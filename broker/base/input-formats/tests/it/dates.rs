//! The dates of a column, and those at the time pointer.

use levada_input_formats::{Format, Options, Reader};
use levada_model::DateOrder;
use levada_model::csv::{Absence, CellKind, CsvField};
use levada_model::limits::CSV_SAMPLE_BYTES;

use crate::{assert_results, describe, options, read_from, read_with};

/// The cells of the column `day`, or the errors.
fn days(cells: &[&str], options: &Options) -> Vec<String> {
    let rows: Vec<_> = cells.iter().map(|cell| format!("1;{cell}\n")).collect();
    let found = read_with(format!("n;day\n{}", rows.concat()), options);
    found.iter().map(|row| row.replace(r#"{"n":1,"day":""#, "").replace("\"}", "")).collect()
}

/// The days of the timestamps, or the errors.
fn times(input: &str, options: Options) -> Vec<String> {
    let options = Options { time_pointer: "/day".parse().ok(), ..options };
    match Reader::new(input.as_bytes(), options) {
        Err(error) => vec![describe(&error)],
        Ok(reader) => reader
            .map(|entry| entry.map_or_else(|error| describe(&error), |entry| entry.timestamp.unwrap().to_iso()))
            .map(|text| text.replace("T00:00:00.000Z", ""))
            .collect(),
    }
}

#[test]
fn a_column_of_dates_has_one_order_and_is_stored_in_iso_8601() {
    for (cells, expected) in [
        (["3/1/2019", "3/28/2019"], ["2019-03-01", "2019-03-28"]),
        (["3/1/2019", "28/3/2019"], ["2019-01-03", "2019-03-28"]),
        (["03-01-2019 1:05 PM", "03-28-2019 00:00"], ["2019-03-01T13:05:00", "2019-03-28T00:00:00"]),
        (["3.1.2019", "4.1.2019"], ["2019-01-03", "2019-01-04"]),
        (["3.1.2019", "3.28.2019"], ["2019-03-01", "2019-03-28"]),
        (["1/1/2019", "2019/3/9"], ["2019-01-01", "2019-03-09"]),
        (["9-Mar-2019", "March 10, 2019"], ["2019-03-09", "2019-03-10"]),
        (
            ["Sat, 9 Mar 2019 10:00 GMT", "9/Mar/2019:10:00:01 -0330"],
            ["2019-03-09T10:00:00Z", "2019-03-09T10:00:01-03:30"],
        ),
        (["2019-03-09 10:00", "3/28/2019"], ["2019-03-09 10:00", "2019-03-28"]),
        (["unknown", "3/28/2019"], ["unknown", "2019-03-28"]),
    ] {
        assert_results(days(&cells, &options(Format::Csv)), &expected);
    }
}

#[test]
fn ambiguous_or_mixed_dates_end_a_table_before_its_first_row() {
    for (cells, error) in [
        (["1/1/2019", "3/1/2019"], "!!3: --date-order day-first|month-first"),
        (["3/28/2019", "28/3/2019"], "!!3: has its day first"),
        (["28.3.2019", "3.28.2019"], "!!3: has its month first"),
        (["3/28/19", "3/29/19"], "!!2: four digits; --text-columns"),
    ] {
        assert_results(days(&cells, &options(Format::Csv)), &[error]);
    }
    let stated = Options { date_order: Some(DateOrder::DayFirst), ..options(Format::Csv) };
    assert_results(days(&["3/1/2019"], &stated), &["2019-01-03"]);
    assert_results(days(&["3/1/2019", "3/28/2019"], &stated), &["!!3: has its month first"]);
}

#[test]
fn the_order_of_the_sample_also_applies_after_it() {
    let input = format!("n;day\n1;3/28/2019\n{}2;4/1/2019\n3;28/4/2019\n", "\n".repeat(CSV_SAMPLE_BYTES));
    let last = format!("!{}: has its day first", CSV_SAMPLE_BYTES + 4);
    let expected = [r#"{"n":1,"day":"2019-03-28"}"#, r#"{"n":2,"day":"2019-04-01"}"#, &last];
    assert_results(read_from(input.as_bytes(), &options(Format::Csv)), &expected);
}

#[test]
fn text_stays_as_it_is_unless_its_column_has_dates() {
    for cells in [["1/2/2019", "tea", "jam"], ["1.2.3", "1/2", "10.1.2.3"], ["1/2/2019 lunch", "May 2019", "A-2019"]] {
        assert_results(days(&cells, &options(Format::Csv)), &cells);
    }
    let mut typed = options(Format::Csv);
    for (kind, first) in [(CellKind::Text, "3/1/2019"), (CellKind::Number, "2019-03-01")] {
        typed.csv.schema.fields = vec![CsvField { name: "day".to_owned(), kind, absence: Absence::Null }];
        assert_eq!(days(&["3/1/2019", "3/28/2019"], &typed)[0], first);
    }
}

#[test]
fn the_dates_at_the_time_pointer_have_one_order_in_every_format() {
    let mut as_text = options(Format::Csv);
    as_text.csv.text_columns = vec!["day".to_owned()];
    for (form, options) in [
        ("n,day\n1,3/1/2019\n2,LAST\n", options(Format::Csv)),
        ("n,day\n1,3/1/2019\n2,LAST\n", as_text),
        ("{\"day\":\"3/1/2019\"}\n{\"day\":\"LAST\"}\n", options(Format::Json)),
        ("[\n{\"day\":\"3/1/2019\"},\n{\"day\":\"LAST\"}]", options(Format::Json)),
        ("[{\"day\":\"3/1/2019\"},{\"day\":\"LAST\"}]", options(Format::Array)),
    ] {
        assert_results(times(&form.replace("LAST", "3/28/2019"), options.clone()), &["2019-03-01", "2019-03-28"]);
        let ambiguous = form.replace("LAST", "3/3/2019");
        let [error] = &times(&ambiguous, options.clone())[..] else { panic!("a record of {ambiguous} is read") };
        assert!(error.starts_with("!!") && error.contains("--date-order"), "{error}");
        let stated = Options { date_order: Some(DateOrder::DayFirst), ..options };
        assert_results(times(&ambiguous, stated), &["2019-01-03", "2019-03-03"]);
    }
}
