//! Runs the cases of SQL in `tests/cases`. Each query must give its rows once, live, as a materialized view, and stored
//! where that is possible. The quick form tries only some of these ways. Not here: the notation (`notation`), and the
//! ways to run a query (`ways`).

mod notation;
mod ways;

use std::fs;

use levada_harness::me;
use levada_metadata::Command;
use levada_processors::StatementChange;
use levada_soak::quick_or_full;
use levada_sql::plan::{DatabaseType, Declaration, MirroredColumn};
use levada_sql::syntax::parse_columns;
use serde_json::Value;

use self::notation::{Case, Source, Statement, Step};
use self::ways::{Outcome, Way};
use crate::support::{Node, on_one_node};

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cases");

/// Whether the sources of a case are declared with the columns that it gives them.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Topics {
    Declared,
    Undeclared,
}

/// A test for each file, so that they run in parallel.
macro_rules! files {
    ($($name:ident),*) => {
        const FILES: &[&str] = &[$(concat!(stringify!($name), ".sql")),*];

        $(#[test]
        fn $name() {
            run_file(concat!(stringify!($name), ".sql"));
        })*
    };
}

files!(
    dashboards,
    debezium,
    dialects,
    durations,
    groups,
    postgres,
    postgres_types,
    relations,
    samples,
    spellings,
    stored,
    times
);

/// Runs statements in the notation of the files, for a test that has prepared its node in Rust. Each runs only once.
pub(crate) async fn check(node: &Node, text: &str) {
    for step in notation::parse(text).into_iter().flat_map(|case| case.steps) {
        let Step::Statement(statement) = step else { panic!("only statements are expected: {text}") };
        let outcome = Outcome::of(node.try_sql(&me(), statement.request(&statement.sql)).await);
        assert!(is_expected(&statement, Way::Once, &outcome), "{statement:?}, but it is {outcome:?}");
    }
}

fn run_file(name: &str) {
    let text = fs::read_to_string(format!("{FOLDER}/{name}")).expect(name);
    let mut wrong = Vec::new();
    for case in notation::parse(&text) {
        on_one_node(async |node| wrong.extend(run_case(&node, &case, Topics::Declared).await));
        if case.steps.iter().any(
            |step| matches!(step, Step::Source(source) if source.columns.is_some() && source.database_types.is_none()),
        ) {
            on_one_node(async |node| wrong.extend(run_case(&node, &case, Topics::Undeclared).await));
        }
    }
    assert!(wrong.is_empty(), "{name}:\n{}", wrong.join("\n"));
}

/// Returns a line for each wrong result.
async fn run_case(node: &Node, case: &Case, topics: Topics) -> Vec<String> {
    let mut wrong = Vec::new();
    for step in &case.steps {
        let statement = match step {
            Step::Source(source) => {
                create_source(node, source, topics).await;
                continue;
            }
            Step::Statement(statement) if statement.needs_declarations && topics == Topics::Undeclared => continue,
            Step::Statement(statement) => statement,
        };
        for way in ways_of(statement, topics) {
            let Some(outcome) = way.run(node, statement).await else {
                // Many queries cannot be stored. A case that has `stored` requires it.
                if statement.stored_rows.is_some() && topics == Topics::Declared {
                    wrong
                        .push(format!("line {}: {} has `stored`, but cannot be stored", statement.line, statement.sql));
                }
                continue;
            };
            if !is_expected(statement, way, &outcome) {
                wrong
                    .push(format!("line {}, {way:?}, {topics:?}: {} gives {outcome:?}", statement.line, statement.sql));
            }
        }
    }
    wrong
}

/// In the quick form, a query runs once and in one other way. Its text and the topics select that way. A query
/// with an instruction about one way runs in all ways.
fn ways_of(statement: &Statement, topics: Topics) -> Vec<Way> {
    let names_way = statement.stored_rows.is_some() || statement.view_error.is_some();
    if statement.rows.is_none() || statement.sql.contains(" EMIT ") {
        assert!(!names_way, "line {}: `stored` and `no-view` need `rows`, and a query without EMIT", statement.line);
        return vec![Way::Once];
    }
    let all = vec![Way::Once, Way::Live, Way::View, Way::Stored];
    if names_way {
        return all;
    }
    let other = 1 + (statement.sql.len() + usize::from(topics == Topics::Undeclared)) % (all.len() - 1);
    quick_or_full(vec![Way::Once, all[other]], all)
}

async fn create_source(node: &Node, source: &Source, topics: Topics) {
    let Source { name, is_table, columns, database_types, records } = source;
    if *is_table {
        node.create_table(name, 1).await;
    } else {
        node.create_stream(name, 1).await;
    }
    for (key, value) in records {
        node.write(name, &[(key, value, 1_000)]).await;
    }
    if let Some((columns, types)) = columns.as_ref().zip(database_types.as_ref()) {
        declare_mirrored(node, name, &columns[1..columns.len() - 1], types).await;
    } else if let Some(columns) = columns
        && topics == Topics::Declared
    {
        let kind = if *is_table { "TABLE" } else { "STREAM" };
        node.sql(&format!("CREATE {kind} {name} {columns}")).await;
    }
}

async fn declare_mirrored(node: &Node, name: &str, columns: &str, types: &str) {
    let columns = parse_columns(columns).expect(columns).into_iter().map(|column| {
        let own = types.split(", ").find_map(|entry| entry.strip_prefix(&format!("{} ", column.name.text)));
        let own = own.unwrap_or("text");
        let (type_name, modifier) = own.split_once(' ').unwrap_or((own, "-1"));
        let database_type = DatabaseType {
            name: type_name.trim_start_matches("enum:").to_owned(),
            is_enum: type_name.starts_with("enum:"),
            modifier: modifier.parse().expect(own),
        };
        MirroredColumn {
            name: column.name.text,
            sql_type: column.sql_type,
            is_key: column.role.is_key(),
            database_type,
        }
    });
    let declared = Declaration::of_mirror(name, &columns.collect::<Vec<_>>()).expect("it has a key");
    let text = serde_json::to_string(&declared).expect("JSON");
    let declaration = Some(Command::Declare { name: levada_harness::name(name), declaration: Some(text.into()) });
    let change = StatementChange { declaration, ..StatementChange::default() };
    let image = node.processors.engine().image();
    assert!(node.processors.apply_statement(&me(), image.clone(), change).await.expect("it is valid"));
}

fn is_expected(statement: &Statement, way: Way, outcome: &Outcome) -> bool {
    let expected_error = if way == Way::View { &statement.view_error } else { &statement.error };
    let (rows, warnings) = match (outcome, expected_error) {
        (Outcome::Error(error), Some(part)) => return error.contains(part),
        (Outcome::Error(_), None) | (Outcome::Rows { .. }, Some(_)) => return false,
        (Outcome::Rows { rows, warnings }, None) => (rows, warnings),
    };
    if let (Way::Stored, Some(stored)) = (way, &statement.stored_rows) {
        return sorted(rows) == sorted(stored);
    }
    let expected = statement.rows.as_deref().unwrap_or_default();
    let has_rows = if way == Way::Once { rows == expected } else { sorted(rows) == sorted(expected) };
    let has_warnings = match (way, &statement.warning) {
        (Way::Once | Way::Live, Some(part)) => matches!(&warnings[..], [only] if only.contains(part)),
        (Way::Once | Way::Live, None) => warnings.is_empty(),
        // `CREATE` also warns of costs and of retention.
        (Way::View | Way::Stored, Some(part)) => warnings.iter().any(|warning| warning.contains(part)),
        (Way::View | Way::Stored, None) => true,
    };
    has_rows && has_warnings
}

fn sorted(rows: &[Value]) -> Vec<&Value> {
    let mut rows: Vec<_> = rows.iter().collect();
    rows.sort_by_cached_key(ToString::to_string);
    rows
}

#[test]
fn each_file_has_a_test() {
    let entries = fs::read_dir(FOLDER).expect("the folder");
    let mut names: Vec<_> = entries.map(|entry| entry.expect("an entry").file_name()).collect();
    names.sort();
    assert_eq!(names, FILES);
}
