//! The work for a record: each way to cause much of it is refused and can be interrupted, and ordinary work on large
//! records passes.

use levada_api::ProcessorRow;
use levada_model::run_while;
use levada_sql::RowProgram;

use crate::records::{batch, chain, lines, problems};

fn program(columns: &str) -> RowProgram {
    chain(&ProcessorRow::default(), "", columns).expect("valid").into_rows()
}

#[test]
fn each_kind_of_heavy_work_is_refused_and_can_be_interrupted() {
    let text = "a".repeat(1_000_000);
    let record = format!(r#"{{"s":"{text}","list":[{}0]}}"#, "0,".repeat(20_000));
    // This uses most of the limit at little cost, so that the test is quick.
    let first = format!("ARRAY[{}] AS used", ["s IS NULL"; 490].join(", "));
    let many = |part: &str| format!("ARRAY[{}]", [part; 100].join(", "));
    for heavy in [
        "REGEXP_EXTRACT('(a{1,50}){1,100}[^a]', s)".to_owned(),
        "REGEXP_EXTRACT('(.*)(.*)(.*)(.*)', s, 1)".to_owned(),
        "REGEXP_REPLACE(s, '.*[^a]|a', '')".to_owned(),
        r"REGEXP_EXTRACT_ALL('.*\b-|a', 'é' || SUBSTRING(s, 1, 9000) || 'é')".to_owned(),
        r"TRANSFORM(ARRAY['1', '2', '3', '4', '5'], n => REGEXP_EXTRACT('(?i)\pL' || n, 'a'))".to_owned(),
        format!("s LIKE '%{}b%'", "a_".repeat(20)),
        many("s LIKE '%b%'"),
        many("'a' LIKE s"),
        format!("ROWVALUE->s IN ({})", ["ROWKEY"; 100].join(", ")),
        many("ARRAY_LENGTH(ARRAY_SORT(list))"),
        format!("EXPLODE(list), {} IS NULL", many("ROWOFFSET + 1")),
    ] {
        let records = batch(&[&record]);
        let heavy = format!("{first}, {heavy}");
        let program = program(&heavy);
        let case = &heavy[first.len()..][..20];
        let outcome = program.run(&records).expect("a valid batch");
        assert!(outcome.outputs.is_empty(), "{case}");
        assert!(problems(&outcome)[0].contains("it needs too much work for one record"), "{case}");
        assert!(run_while(|| false, || program.run(&records)).is_none(), "{case}");
    }
    assert!(program(&first).run(&batch(&[&record])).expect("a valid batch").rejected.is_empty());
}

#[test]
fn a_pattern_that_would_take_long_to_compile_is_refused_before_that() {
    let call = |pattern: String| chain(&ProcessorRow::default(), "", &format!("REGEXP_EXTRACT('{pattern}', s)"));
    for class in [r"[\s\S]", r"\p{Any}", r"[[^a]b]", r"[\x00-\x{10FFFF}]"] {
        let error = call(format!("(?i){}", class.repeat(200))).err().expect(class);
        assert!(error.detail.contains("ignores case, and has more than 16 large classes"), "{}", error.detail);
    }
    assert!(call(r"[\s\S]".repeat(200)).is_ok() && call(format!("(?i){}", r"[^a]\S[a-z]".repeat(50))).is_ok());
}

#[test]
fn ordinary_patterns_work_on_a_large_record() {
    let text = "GET /a/b.html 200 Câmara de Lobos ".repeat(25_000) + "ERROR 2026-01-31 ana@example.org";
    let large = format!(r#"{{"s":"{text}"}}"#);
    let small = format!(r#"{{"s":"{}"}}"#, &text[..70_000]);
    for (record, call, result) in [
        (
            &large,
            r"REGEXP_EXTRACT('(?i)(error|fatal) \d{4}-\d\d-\d\d ([\w.+-]+)@(\w+\.\w+)', s, 3)",
            r#""example.org""#,
        ),
        (&large, r"LEN(REGEXP_REPLACE(s, '\d+', ''))", "775024"),
        (&small, r"ARRAY_LENGTH(REGEXP_EXTRACT_ALL('\b\w+\b', s))", "16000"),
    ] {
        let outcome = program(&format!("{call} AS v")).run(&batch(&[record])).expect("a valid batch");
        assert_eq!(lines(&outcome), [format!(r#"{{"v":{result}}}"#)], "{:?}", problems(&outcome));
    }
}
