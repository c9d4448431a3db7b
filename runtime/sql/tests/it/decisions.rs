//! The planner decides by what an expression is, and not by how it is printed or where it stands in the text.

use levada_api::ProcessorDocument;
use levada_sql::plan::{Plan, QueryPlan, Settings, depends_on_order, reads_clock};
use levada_sql::syntax::parse_statements;
use levada_sql::{FunctionKind, SqlError, counts_repeated_rows, functions};
use levada_sql_fuzz::plans;
use serde_json::value::RawValue;
use serde_json::{Value, json};

fn try_query(text: &str, params: &[Value], page_params: Option<&[usize]>) -> Result<QueryPlan, SqlError> {
    let params: Vec<_> = params.iter().map(|value| RawValue::from_string(value.to_string()).expect("JSON")).collect();
    let settings = Settings { params: &params, page_params, is_live: true, ..Settings::default() };
    let Some(Plan::Query(query)) = plans(text, &settings)?.pop() else { panic!("{text} is no query") };
    Ok(*query)
}

fn query(text: &str, params: &[Value]) -> QueryPlan {
    try_query(text, params, None).unwrap_or_else(|error| panic!("{text}: {error}"))
}

fn any_document(query: &QueryPlan, test: fn(&ProcessorDocument) -> bool) -> bool {
    query.stages.iter().any(|stage| test(&stage.document))
}

/// The `WHERE` of each step of the first stage.
fn conditions(query: &QueryPlan) -> Vec<String> {
    let steps = json!(query.stages[0].document.steps);
    let steps = steps.as_array().expect("a list");
    steps.iter().filter_map(|step| Some(step["select"]["where"].as_str()?.to_owned())).collect()
}

#[test]
fn a_string_or_a_name_that_looks_like_a_call_does_not_read_the_clock() {
    for text in [
        "SELECT * FROM quakes WHERE call = ? EMIT CHANGES",
        r#"SELECT COUNT(*) AS "NOW()" FROM quakes WHERE call = ? GROUP BY net EMIT CHANGES"#,
    ] {
        assert!(!any_document(&query(text, &[json!("Date.now()")]), reads_clock), "{text}");
    }
    assert_eq!(query("SELECT id FROM orders LIMIT LEN('now()')", &[]).limit, Some(5));
}

#[test]
fn the_clock_is_found_in_each_part_of_a_document() {
    for text in [
        "SELECT id FROM orders WHERE ROWTIME < UNIX_TIMESTAMP()",
        "SELECT TRANSFORM(tags, tag => TODAY()) FROM orders",
        "SELECT scale(UNIX_TIMESTAMP(), 1) FROM orders",
        "SELECT customer, COUNT(*), NOW() FROM orders GROUP BY customer",
        "SELECT customer FROM orders GROUP BY customer HAVING MAX(ROWTIME) < UNIX_TIMESTAMP()",
        "SELECT name FROM orders o JOIN customers c ON o.customer || NOW() = c.id",
        "SELECT name FROM (SELECT * FROM orders WHERE id < UNIX_DATE()) o JOIN customers c ON o.customer = c.id",
        "SELECT id FROM orders UNION ALL SELECT UNIX_DATE() FROM lines",
    ] {
        assert!(any_document(&query(&format!("{text} EMIT CHANGES"), &[]), reads_clock), "{text}");
    }
    assert!(!any_document(&query("SELECT UNIX_TIMESTAMP(at) FROM payments EMIT CHANGES", &[]), reads_clock));
}

#[test]
fn an_aggregate_depends_on_order_unless_it_sorts_its_values() {
    for (call, expected) in [
        ("LATEST_BY_OFFSET(total)", true),
        ("GROUP_CONCAT(id)", true),
        ("median(total)", false),
        ("ARRAY_AGG(id ORDER BY total)", false),
        ("ARRAY_AGG(DISTINCT id)", false),
        ("COLLECT_SET(id)", false),
        ("SUM(total)", false),
    ] {
        let query = query(&format!("SELECT customer, {call} FROM orders GROUP BY customer EMIT CHANGES"), &[]);
        assert_eq!(any_document(&query, depends_on_order), expected, "{call}");
    }
}

/// The planner keeps the order of the records by the row of the function, and the evaluator by its code.
#[test]
fn a_bounded_query_keeps_the_order_of_a_join_for_each_aggregate_that_depends_on_it() {
    let mut checked = 0;
    for function in functions().filter(|function| function.kind() == FunctionKind::Aggregate) {
        let call = format!("{}(o.total)", function.name);
        let text = format!("SELECT {call} FROM orders o JOIN payments p WITHIN 1 HOUR ON o.id = p.order_id");
        if let Ok(query) = try_query(&text, &[], None)
            && any_document(&query, depends_on_order)
        {
            assert!(any_document(&query, |document| document.join.is_some()), "{call}");
            checked += 1;
        }
    }
    assert_eq!(checked, 8);
}

#[test]
fn only_aggregates_that_count_or_weigh_rows_count_a_repeated_record() {
    for (calls, expected) in [
        ("MAX(x) AS a, QUANTILE_CONT(x, 0.5) AS b", true),
        ("COUNT(*) AS a", true),
        ("SUM(DISTINCT x) AS a, APPROX_COUNT_DISTINCT(x) AS b, LAST(x) AS c", false),
    ] {
        assert_eq!(counts_repeated_rows(calls), expected, "{calls}");
    }
}

#[test]
fn a_filter_that_begins_with_two_copies_of_an_alias_keeps_its_other_terms() {
    let repeated = query("SELECT id IN (1, 2) AS wanted FROM orders WHERE wanted AND wanted AND total > 5", &[]);
    assert!(conditions(&repeated).concat().contains("total > 5"), "{:?}", conditions(&repeated));
    let empty = query("SELECT id FROM orders WHERE id IN (?) AND total > 5", &[json!([])]);
    assert_eq!(conditions(&empty), ["id IN (NULL) AND total > 5"]);
}

#[test]
fn a_ticket_knows_the_values_of_its_page_after_each_rewrite() {
    for (term, value) in [
        ("id = ?", json!(1)),
        ("id IN (?)", json!([1, 2])),
        ("id IN (?)", json!([])),
        ("id = ANY(?::int[])", json!(["1"])),
        ("id = ANY(?::int[])", json!("{1,2}")),
        ("id = ANY(?::int[])", json!("{}")),
        ("place->city = ?::uuid", json!("A0EEBC999C0B4EF8BB6D6BB9BD380A11")),
        ("tags = ?", json!("{a,b}")),
    ] {
        // The terms of the ticket share the second step, and those of the page come after it.
        let text = format!("SELECT id FROM orders WHERE {term} AND customer = ? AND total > 5");
        let steps = conditions(&try_query(&text, &[value, json!("ana")], Some(&[0])).expect(&text));
        assert_eq!(steps[..2], ["customer = 'ana'", "total > 5"], "{text}");
    }
}

#[test]
fn rows_that_a_page_compares_with_any_select_no_other_source_of_a_ticket() {
    let text =
        "WITH w AS (SELECT * FROM customers c WHERE ? > ANY (SELECT country FROM cities WHERE cities.name = c.city))
                SELECT a.id FROM w a JOIN w b ON b.city = a.city WHERE ? IN (a.city, a.name)";
    let error = try_query(text, &[json!("x"), json!("ana")], Some(&[0])).expect_err("it reads all customers");
    assert!(error.detail.contains("the rows of all customers"), "{error}");
}

#[test]
fn explode_under_a_condition_gets_a_warning() {
    for (value, expected) in [
        ("CASE WHEN kind = 'many' THEN EXPLODE(gates) ELSE gate END", true),
        ("CASE kind WHEN 'one' THEN gate ELSE UCASE(explode(gates)) END", true),
        ("CASE WHEN kind = 'one' THEN 1 WHEN EXPLODE(gates) = 'b' THEN 2 END", true),
        ("IIF(kind = 'many', CUBE_EXPLODE(gates), NULL)", true),
        ("COALESCE(gate, EXPLODE(gates))", true),
        ("NVL(gate, EXPLODE(gates))", true),
        ("kind = 'one' OR EXPLODE(gates) = 'b'", true),
        ("EXPLODE(CASE WHEN kind = 'many' THEN gates ELSE ARRAY[gate] END)", false),
        ("CASE WHEN EXPLODE(gates) = 'b' THEN 1 END", false),
        ("COALESCE(EXPLODE(gates), 'none')", false),
        ("CONCAT(gate, EXPLODE(gates))", false),
    ] {
        let text = format!("CREATE STREAM gates AS SELECT {value} AS v FROM quakes");
        plans(&text, &Settings::default()).expect(&text);
        let warnings = parse_statements(&text).expect(&text)[0].slips();
        let remedies = warnings.iter().filter(|warning| warning.contains("EXPLODE(CASE … END)"));
        assert_eq!(remedies.count(), usize::from(expected), "{value}: {warnings:?}");
    }
}

#[test]
fn a_plain_join_that_runs_once_has_no_warning() {
    assert_eq!(query("SELECT name FROM orders o JOIN customers c ON o.customer = c.id", &[]).warnings, [""; 0]);
}
