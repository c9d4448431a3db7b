//! What a statement defines and reads, as far as its text shows that. It gives the order in which to plan the
//! statements of files.

use super::name::Name;
use super::queries::Query;
use super::sources::SourceInput;
use super::statements::{IfExists, ObjectKind, Property, Statement, StatementKind};
use crate::error::SqlError;

/// The names in a `CREATE` or an `INSERT … SELECT`.
#[derive(Clone, Debug)]
pub struct Outline {
    /// What it creates. None for an `INSERT`.
    pub kind: Option<ObjectKind>,
    /// The name that it creates, or the target of an `INSERT`.
    pub name: Name,
    /// The `QUERY_ID` of an `INSERT`.
    pub query_id: Option<String>,
    /// The topic of the stream or table that it creates.
    pub topic: Option<String>,
    /// The streams, tables, views and topics that its query names.
    pub reads: Vec<Name>,
    /// Whether its query has a `WINDOW`.
    pub has_window: bool,
    /// The `RETENTION` of that window.
    pub retention_ms: Option<u64>,
}

impl Statement {
    /// # Errors
    /// If it defines nothing.
    pub fn outline(&self) -> Result<Outline, SqlError> {
        let mut query_id = None;
        let (kind, name, topic) = match &self.kind {
            StatementKind::Create(create) => {
                let kind = match create.view_key {
                    Some(_) => ObjectKind::MaterializedView,
                    None if create.is_table => ObjectKind::Table,
                    None => ObjectKind::Stream,
                };
                let named = find(&create.properties, "KAFKA_TOPIC");
                (Some(kind), &create.name, Some(named.map_or(&create.name.text, |property| &property.value).clone()))
            }
            StatementKind::CreateView(view) => (Some(ObjectKind::View), &view.name, None),
            StatementKind::CreateFunction(function) => (Some(ObjectKind::Function), &function.name, None),
            StatementKind::InsertQuery { name, properties, .. } => {
                query_id = find(properties, "QUERY_ID").map(|id| id.value.clone());
                (None, name, None)
            }
            other => {
                let remedy = match other {
                    StatementKind::InsertValues { .. } | StatementKind::Upsert { .. } => {
                        "each apply would write these rows again, so use levada sql"
                    }
                    StatementKind::Drop { .. } => "remove the CREATE, and apply with --prune",
                    StatementKind::Set { .. } => "give each query its start, as in WITH (START='latest')",
                    _ => "run this statement with levada sql",
                };
                return Err(SqlError::invalid(self.span, format!("expected CREATE or INSERT … SELECT: {remedy}")));
            }
        };
        let window = self.query().and_then(|query| query.window);
        let sources = self.query().into_iter().flat_map(Query::all_queries).flat_map(Query::sources);
        let reads = sources.filter_map(|source| match &source.input {
            SourceInput::Stored(name) => Some(name.clone()),
            SourceInput::Query(_) | SourceInput::Set(_) => None,
        });
        Ok(Outline {
            kind,
            name: name.clone(),
            query_id,
            topic,
            reads: reads.collect(),
            has_window: window.is_some(),
            retention_ms: window.and_then(|window| window.retention_ms),
        })
    }

    /// Names an `INSERT … SELECT` that has no name.
    pub fn set_query_id(&mut self, id: &str) {
        if let StatementKind::InsertQuery { name, properties, .. } = &mut self.kind {
            properties.push(Property { name: Name::exact("QUERY_ID"), value: id.to_owned(), span: name.span });
        }
    }

    /// Adds `OR REPLACE` to this statement if it is a `CREATE`.
    #[must_use]
    pub fn replacing(mut self) -> Self {
        match &mut self.kind {
            StatementKind::Create(create) => create.if_exists = IfExists::Replace,
            StatementKind::CreateView(view) => view.if_exists = IfExists::Replace,
            StatementKind::CreateFunction(function) => function.if_exists = IfExists::Replace,
            _ => {}
        }
        self
    }
}

/// The statement of a persistent query with a property after `WITH`. It stays as it is if it has that property.
pub fn with_property(text: &str, property: &str, value: &str) -> String {
    let kind = super::parse_statements(text).unwrap_or_default().pop().map(|statement| statement.kind);
    let (name, properties) = match &kind {
        Some(StatementKind::Create(create)) => (&create.name, &create.properties),
        Some(StatementKind::InsertQuery { name, properties, .. }) => (name, properties),
        _ => return text.to_owned(),
    };
    let item = format!("{property}={}", string_literal(value));
    let mut text = text.to_owned();
    match properties.last() {
        _ if find(properties, property).is_some() => {}
        Some(last) => text.insert_str(last.span.end as usize, &format!(", {item}")),
        None => text.insert_str(name.span.end as usize, &format!(" WITH ({item})")),
    }
    text
}

/// The `CREATE` with this number in its `PARTITIONS`, if it has that property.
pub fn with_partitions(text: &str, count: u32) -> String {
    let kind = super::parse_statements(text).unwrap_or_default().pop().map(|statement| statement.kind);
    let mut text = text.to_owned();
    if let Some(StatementKind::Create(create)) = &kind
        && let Some(Property { span, .. }) = find(&create.properties, "PARTITIONS")
    {
        text.replace_range(span.start as usize..span.end as usize, &count.to_string());
    }
    text
}

/// The statement with its `;`, which a last comment must not swallow.
pub fn terminated(text: &str) -> String {
    let in_line = format!("{text};");
    if super::is_complete(&in_line) { in_line } else { format!("{text}\n;") }
}

pub(crate) fn string_literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

fn find<'a>(properties: &'a [Property], name: &str) -> Option<&'a Property> {
    properties.iter().find(|property| property.name.text.eq_ignore_ascii_case(name))
}
