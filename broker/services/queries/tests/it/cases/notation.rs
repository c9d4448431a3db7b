//! The notation of a file of cases. It is SQL, and each statement ends with `;` at the end of a line. A comment of the
//! form `-- word: text` is an instruction:
//!
//! | instruction | meaning |
//! |---|---|
//! | `case: title` | what follows runs on a new node |
//! | `stream: name (columns)`, `table: name (columns)` | a topic. With columns, the case runs declared and undeclared |
//! | `mirrored: column type [modifier], …` | a mirror has declared that table. Its other columns have the type `text` there, and `enum:name` is an enum |
//! | `value: JSON`, `record: key JSON` | a record of that topic |
//! | `params: [JSON]` | the values for the `?` of the statement before |
//! | `rows: [JSON]` | its rows. If a row has the column `v`, only that value |
//! | `stored: [JSON]` | it can be stored as a stream or table, and has these rows then. Its warning is not checked |
//! | `no-view: text` | a part of the error with which a materialized view rejects it |
//! | `warning: text`, `error: text` | a part of its only warning, or of its error |
//! | `only: declared` | the statement needs the declarations |

use levada_api::SqlRequest;
use serde_json::Value;

#[derive(Default)]
pub(super) struct Case {
    pub(super) steps: Vec<Step>,
}

pub(super) enum Step {
    Source(Source),
    Statement(Statement),
}

#[derive(Default)]
pub(super) struct Source {
    pub(super) name: String,
    pub(super) is_table: bool,
    /// The columns, with their parentheses.
    pub(super) columns: Option<String>,
    /// The text after `mirrored`.
    pub(super) database_types: Option<String>,
    /// Keys and values. An empty key is none.
    pub(super) records: Vec<(String, String)>,
}

#[derive(Debug, Default)]
pub(super) struct Statement {
    /// The last line of its text, from 1.
    pub(super) line: usize,
    pub(super) sql: String,
    params: Option<String>,
    pub(super) rows: Option<Vec<Value>>,
    pub(super) stored_rows: Option<Vec<Value>>,
    pub(super) warning: Option<String>,
    pub(super) error: Option<String>,
    pub(super) view_error: Option<String>,
    pub(super) needs_declarations: bool,
}

pub(super) fn parse(text: &str) -> Vec<Case> {
    let mut cases: Vec<Case> = Vec::new();
    let mut sql = String::new();
    for (index, line) in text.lines().enumerate() {
        let mut parts = line.split("-- ").map(str::trim);
        sql = format!("{sql} {}", parts.next().unwrap_or_default());
        if let Some(whole) = sql.trim().strip_suffix(';') {
            let statement = Statement { line: index + 1, sql: whole.to_owned(), ..Statement::default() };
            if cases.is_empty() {
                cases.push(Case::default());
            }
            cases.last_mut().expect("a case").steps.push(Step::Statement(statement));
            sql.clear();
        }
        for (word, text) in parts.filter_map(instruction) {
            match word {
                "case" => cases.push(Case::default()),
                _ => cases.last_mut().expect(line).follow(word, text),
            }
        }
    }
    assert_eq!(sql.trim(), "", "the last statement lacks its semicolon");
    cases
}

impl Statement {
    /// A request with the values of this statement, and with a text that contains it.
    pub(super) fn request(&self, sql: &str) -> SqlRequest {
        let params = serde_json::from_str(self.params.as_deref().unwrap_or("[]")).expect(sql);
        SqlRequest { params, ..SqlRequest::new(sql) }
    }
}

impl Case {
    fn follow(&mut self, word: &str, text: &str) {
        match (word, self.steps.last_mut()) {
            ("stream" | "table", _) => {
                let mut parts = text.splitn(2, ' ').map(str::to_owned);
                let name = parts.next().expect("a name");
                let source = Source { name, is_table: word == "table", columns: parts.next(), ..Source::default() };
                self.steps.push(Step::Source(source));
            }
            ("mirrored", Some(Step::Source(source))) => source.database_types = Some(text.to_owned()),
            ("value", Some(Step::Source(source))) => source.records.push((String::new(), text.to_owned())),
            ("record", Some(Step::Source(source))) => {
                let (key, value) = text.split_once(' ').expect(text);
                source.records.push((key.to_owned(), value.to_owned()));
            }
            ("params", Some(Step::Statement(statement))) => statement.params = Some(text.to_owned()),
            ("rows", Some(Step::Statement(statement))) => statement.rows = Some(rows(text)),
            ("stored", Some(Step::Statement(statement))) => statement.stored_rows = Some(rows(text)),
            ("warning", Some(Step::Statement(statement))) => statement.warning = Some(text.to_owned()),
            ("error", Some(Step::Statement(statement))) => statement.error = Some(text.to_owned()),
            ("no-view", Some(Step::Statement(statement))) => statement.view_error = Some(text.to_owned()),
            ("only", Some(Step::Statement(statement))) if text == "declared" => statement.needs_declarations = true,
            _ => panic!("unknown or misplaced instruction {word}: {text}"),
        }
    }
}

/// None for a comment that is a sentence.
fn instruction(comment: &str) -> Option<(&str, &str)> {
    comment.split_once(": ").filter(|(word, _)| !word.contains(' '))
}

fn rows(text: &str) -> Vec<Value> {
    serde_json::from_str(text).expect(text)
}
