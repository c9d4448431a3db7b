//! The streams, tables, views and functions of SQL as types, and the queries that depend on them. The metadata store
//! each as JSON text. Not here: who may see an entry (`levada_queries`).

use levada_metadata::{Command, Image, ProcessorSpec, QuerySpec};
use levada_model::{ModuleName, TopicName};
use levada_sql::plan::{Declaration, FunctionDeclaration};
use levada_sql::syntax::{has_call, have_same_body};
use serde::{Deserialize, Serialize};

use crate::parts::to_text;

/// What a stored text defines.
#[derive(Debug)]
pub enum CatalogEntry {
    /// A stream or a table.
    Declaration(Box<Declaration>),
    View(StoredView),
    Function(Box<FunctionDeclaration>),
    /// A newer release has stored it. Its name is taken, and nothing else is known.
    Unreadable,
}

/// A view, which the metadata store among the streams and tables.
#[derive(Debug, Serialize, Deserialize)]
pub struct StoredView {
    /// The sources and views that its query named when it was created, also through other views.
    pub reads: Vec<String>,
    /// The view's `CREATE VIEW` statement.
    pub statement: String,
    /// A marker that is always true and must be the last field: earlier releases recognize a view by how its text ends.
    is_view: bool,
}

/// One way in which a persistent query depends on a name.
#[derive(Clone, Copy, Debug)]
pub enum Dependency<'a> {
    /// The query reads this stream, table or view.
    Reads(&'a str),
    /// The query reads this topic, with any declaration or with none.
    ReadsTopic(&'a str),
    /// The query writes this stream or table, as the query after `AS` or as an `INSERT`.
    Writes(&'a str),
    /// The query is an `INSERT` into this stream.
    Inserts(&'a str),
    /// The query calls this function, or the module of this function.
    Calls(&'a str),
}

/// The queries that have any of these dependencies, by name.
pub fn dependants<'a>(image: &'a Image, dependencies: &[Dependency<'_>]) -> Vec<&'a QuerySpec> {
    image.queries().filter(|query| dependencies.iter().any(|dependency| dependency.is_of(image, query))).collect()
}

/// The stream or table of this name. A caller that must tell an unreadable entry from none uses [`CatalogEntry::find`].
pub fn stored_declaration(image: &Image, name: &TopicName) -> Option<Declaration> {
    CatalogEntry::find(image, name)?.into_declaration()
}

/// The stream or table that a command stores.
pub fn declared_by(command: &Command) -> Option<Declaration> {
    let Command::Declare { declaration: Some(text), .. } = command else { return None };
    CatalogEntry::parse(text).into_declaration()
}

/// Whether two stored texts mean the same, whoever has stored them.
pub fn is_same_definition(one: &str, other: &str) -> bool {
    match (CatalogEntry::parse(one), CatalogEntry::parse(other)) {
        (CatalogEntry::Declaration(one), CatalogEntry::Declaration(other)) => one == other,
        (CatalogEntry::View(one), CatalogEntry::View(other)) => have_same_body(&one.statement, &other.statement),
        (CatalogEntry::Function(one), CatalogEntry::Function(other)) => one == other,
        _ => one == other,
    }
}

/// A guess that parses no entry, so each statement can afford it. Use it only to estimate work.
pub fn may_have_views(image: &Image) -> bool {
    image.declarations.values().any(|text| text.ends_with(r#""is_view":true}"#))
}

/// Whether a processor calls the module of a function: its document has only the module. An unreadable function may
/// have any module.
pub(crate) fn calls_function(image: &Image, spec: &ProcessorSpec, name: &ModuleName) -> bool {
    spec.modules().any(|module| match CatalogEntry::find_function(image, name) {
        Some(CatalogEntry::Function(function)) => module.to_string() == function.module,
        other => other.is_some(),
    })
}

impl CatalogEntry {
    /// The stream, table or view of this name.
    pub fn find(image: &Image, name: &TopicName) -> Option<Self> {
        image.declarations.get(name).map(|text| Self::parse(text))
    }

    pub fn find_function(image: &Image, name: &ModuleName) -> Option<Self> {
        image.functions.get(name).map(|text| Self::parse(text))
    }

    /// Parses an entry of any kind. Each kind requires a field that the others lack.
    pub fn parse(text: &str) -> Self {
        serde_json::from_str(text)
            .map(Self::Declaration)
            .or_else(|_| serde_json::from_str(text).map(Self::View))
            .or_else(|_| serde_json::from_str(text).map(Self::Function))
            .unwrap_or(Self::Unreadable)
    }

    pub fn into_declaration(self) -> Option<Declaration> {
        if let Self::Declaration(declaration) = self { Some(*declaration) } else { None }
    }

    pub fn into_view(self) -> Option<StoredView> {
        if let Self::View(view) = self { Some(view) } else { None }
    }

    pub fn into_function(self) -> Option<FunctionDeclaration> {
        if let Self::Function(function) = self { Some(*function) } else { None }
    }
}

impl StoredView {
    /// The text of a view, without its owner.
    pub fn text_of(reads: Vec<String>, statement: &str) -> String {
        to_text(&Self { reads, statement: statement.to_owned(), is_view: true })
    }
}

impl Dependency<'_> {
    fn is_of(self, image: &Image, query: &QuerySpec) -> bool {
        match self {
            Self::Reads(name) => query.reads.iter().any(|read| read.as_str() == name),
            Self::ReadsTopic(name) => query.topics.iter().any(|topic| topic.as_str() == name),
            Self::Writes(name) => query.writes.as_str() == name,
            Self::Inserts(name) => query.writes.as_str() == name && query.name().as_str() != name,
            // The document of a materialized view has only its sources.
            Self::Calls(name) if image.is_view(query.name()) => {
                let mut used = query.reads.iter().filter_map(|read| CatalogEntry::find(image, read));
                has_call(&query.statement, name)
                    || used.any(|entry| matches!(entry, CatalogEntry::View(view) if has_call(&view.statement, name)))
            }
            Self::Calls(name) => ModuleName::new(name).is_ok_and(|name| {
                let mut stages = query.stages.iter().filter_map(|stage| image.processors.get(stage));
                stages.any(|stage| calls_function(image, &stage.spec, &name))
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn a_view_has_the_text_that_earlier_releases_read() {
        let text = StoredView::text_of(vec!["a".to_owned()], "CREATE VIEW \"v\"");
        assert_eq!(text, r#"{"reads":["a"],"statement":"CREATE VIEW \"v\"","is_view":true}"#);
        assert_matches!(CatalogEntry::parse(&text), CatalogEntry::View(_));
    }

    #[test]
    fn unreadable_texts_are_the_same_only_if_they_are_equal() {
        assert!(is_same_definition(r#"{"new":1}"#, r#"{"new":1}"#));
        assert!(!is_same_definition(r#"{"new":1}"#, r#"{"new":2}"#));
    }
}
