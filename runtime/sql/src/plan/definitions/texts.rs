//! The statements that make stored definitions again. Queries and views have their own texts, in which only a `?` is
//! replaced.

use std::collections::BTreeSet;

use levada_api::RowFormat;
use levada_model::{RecordPart, json, ordered};
use serde_json::json;
use serde_json::value::RawValue;

use crate::error::SqlError;
use crate::plan::catalog::{Declaration, FunctionDeclaration, FunctionScript};
use crate::plan::expressions::{lists, trees};
use crate::syntax::{
    Expr, ExprKind, List, Name, ObjectKind, Placeholder, Query, parse_statements, placeholders_in, string_literal,
};

/// A statement with a literal in place of each `?`. In a few places that has another meaning, as in `GROUP BY 1`, so
/// compare the plans.
pub fn with_values(statement: &str, params: &[Box<RawValue>]) -> Result<String, SqlError> {
    let mut edits = results_of_empty_lists(statement, params)?;
    for (index, Placeholder { span, is_list, quantifier, follows_minus }) in
        placeholders_in(statement).into_iter().enumerate()
    {
        let value = trees::parameter(index, params, span)?;
        let mut literal = match lists::elements(&value) {
            Some(elements) if is_list && elements.is_empty() => "NULL".to_owned(),
            Some(elements) if is_list => List(&elements).to_string(),
            _ if follows_minus => format!("({value})"),
            _ => value.to_string(),
        };
        if statement[..span.start as usize].ends_with(char::is_alphanumeric) {
            literal.insert(0, ' ');
        }
        if statement[span.end as usize..].starts_with(char::is_alphanumeric) {
            literal.push(' ');
        }
        edits.push((span.start, span.end, literal));
        edits.extend(quantifier.map(|(span, words)| (span.start, span.end, words.to_owned())));
    }
    ordered::sort_by_key(&mut edits, |(start, end, _)| (*start, *end));
    let mut text = statement.to_owned();
    for (start, end, new) in edits.into_iter().rev() {
        text.replace_range(start as usize..end as usize, &new);
    }
    Ok(text)
}

/// SQL has no empty list, and `IN (NULL)` is NULL. These insertions give each such test its result, as `lists` does.
fn results_of_empty_lists(statement: &str, params: &[Box<RawValue>]) -> Result<Vec<(u32, u32, String)>, SqlError> {
    let mut edits = Vec::new();
    let statements = parse_statements(statement)?;
    let queries = statements.iter().filter_map(|statement| statement.query()).flat_map(Query::all_queries);
    // A query of `WITH` can be there several times.
    let mut seen = BTreeSet::new();
    for query in queries {
        let filters: Vec<_> = query.condition.iter().chain(query.join_conditions()).flat_map(filter_terms).collect();
        for test in query.expressions().into_iter().flat_map(Expr::parts) {
            if let ExprKind::In { list, is_negated, .. } = &test.kind
                && let [Expr { kind: ExprKind::Parameter(index), .. }] = list[..]
                && params.get(index).is_some_and(|value| is_empty_list(value.get()))
                && (*is_negated || filters.iter().all(|term| !std::ptr::eq(*term, test)))
                && seen.insert(index)
            {
                let result = if *is_negated { " OR TRUE)" } else { " AND FALSE)" };
                edits.push((test.span.start, test.span.start, "(".to_owned()));
                edits.push((test.span.end, test.span.end, result.to_owned()));
            }
        }
    }
    Ok(edits)
}

fn is_empty_list(value: &str) -> bool {
    value.starts_with('[') && json::elements(value).next().is_none()
}

/// The parts of a condition in which NULL has the effect of FALSE.
fn filter_terms(condition: &Expr) -> Vec<&Expr> {
    match &condition.kind {
        ExprKind::And(terms) | ExprKind::Or(terms) => terms.iter().flat_map(filter_terms).collect(),
        _ => vec![condition],
    }
}

impl Declaration {
    /// The `CREATE` with its columns and formats, and without a query.
    pub fn to_statement(&self) -> String {
        let source = if self.is_read_only { "SOURCE " } else { "" };
        let kind = if self.is_table() { ObjectKind::Table } else { ObjectKind::Stream };
        let columns = self.row.columns.as_ref().map(|columns| format!(" ({columns})")).unwrap_or_default();
        let properties = self.properties().join(", ");
        let with = if properties.is_empty() { properties } else { format!(" WITH ({properties})") };
        format!("CREATE {source}{kind} {}{columns}{with}", Name::exact(&self.name))
    }

    /// Returns the properties that differ from the defaults.
    fn properties(&self) -> Vec<String> {
        let format = self.row.format;
        let usual = RowFormat::default();
        let [key_format, value_format] =
            [json!(format.key), json!(format.value)].map(|word| word.as_str().unwrap_or_default().to_uppercase());
        let [key, value] = RecordPart::BOTH.map(|part| self.named_schema(part));
        let all = [
            ("KAFKA_TOPIC", (self.topic != self.name).then(|| self.topic.clone())),
            ("KEY_FORMAT", (format.key != usual.key).then_some(key_format)),
            ("VALUE_FORMAT", (format.value != usual.value).then_some(value_format)),
            (
                "VALUE_DELIMITER",
                format.delimiter.map(|char| if char == '\t' { "TAB".to_owned() } else { char.to_string() }),
            ),
            ("WRAP_SINGLE_VALUE", format.unwrapped.then(|| "false".to_owned())),
            ("TIMESTAMP", self.row.timestamp.clone()),
            ("TIMESTAMP_FORMAT", self.row.timestamp_format.clone()),
            ("KEY_SCHEMA_ID", key.id.map(|id| id.to_string())),
            ("VALUE_SCHEMA_ID", value.id.map(|id| id.to_string())),
            ("KEY_SCHEMA_FULL_NAME", key.full_name),
            ("VALUE_SCHEMA_FULL_NAME", value.full_name),
            ("CONNECT_TYPES", value.has_connect_types.then(|| "true".to_owned())),
        ];
        all.into_iter().filter_map(|(name, value)| Some(format!("{name}={}", string_literal(&value?)))).collect()
    }
}

impl FunctionDeclaration {
    /// Returns the `CREATE FUNCTION` statement for this declaration.
    pub fn to_statement(&self) -> String {
        if let Some(FunctionScript { names, is_strict, body }) = &self.script {
            let parameters: Vec<_> = names
                .iter()
                .zip(&self.parameters)
                .map(|(name, sql_type)| format!("{} {sql_type}", Name::exact(name)))
                .collect();
            return format!(
                "CREATE FUNCTION {}({}) RETURNS {}{} LANGUAGE JAVASCRIPT AS {}",
                Name::exact(&self.name),
                parameters.join(", "),
                self.returns,
                if *is_strict { " STRICT" } else { "" },
                if body.contains("$$") || body.ends_with('$') { string_literal(body) } else { format!("$${body}$$") },
            );
        }
        let aggregate = if self.is_aggregate { "AGGREGATE " } else { "" };
        let config =
            self.config.as_ref().map(|config| format!(" CONFIG {}", string_literal(config))).unwrap_or_default();
        format!(
            "CREATE {aggregate}FUNCTION {}({}) RETURNS {} AS MODULE {}{config}",
            Name::exact(&self.name),
            self.parameters.join(", "),
            self.returns,
            string_literal(&self.module),
        )
    }
}
