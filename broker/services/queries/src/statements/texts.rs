//! `SHOW CREATE`: the statements that make the stored definitions again, and the definitions that are unreadable.

use levada_metadata::{Image, QuerySpec};
use levada_model::Resource;
use levada_model::json::read_tree;
use levada_sql::SqlError;
use levada_sql::plan::{ObjectKind, Plan, ShowKind};
use levada_sql::syntax::{Name, with_partitions, with_property};
use serde_json::json;

use super::declarations::is_own;
use super::lists::List;
use super::{Answer, Attempt};
use crate::catalog::{Catalog, describe_unreadable, kind_of};
use crate::error::QueryCause;

/// A stored definition.
pub(super) struct StoredText {
    /// The kind of the object, or `None` for an `INSERT`.
    pub(super) kind: Option<ObjectKind>,
    pub(super) name: String,
    pub(super) query: Option<QuerySpec>,
    pub(super) statement: String,
}

impl Attempt<'_> {
    /// A stream comes with the `INSERT` queries that write it.
    pub(super) async fn show_create(&self, kind: Option<ObjectKind>, name: Option<Name>) -> Result<Answer, QueryCause> {
        let mut texts = self.stored_texts().await;
        if let Some(name) = name {
            self.check_readable(kind, &name)?;
            let of_kind = texts.iter().filter(|text| kind.is_none() || text.kind == kind);
            let names: Vec<_> = of_kind.map(|text| text.name.as_str()).collect();
            let Some(index) = name.find(names.iter().copied())? else {
                let what = if kind.is_some() { kind_word(kind) } else { "definition".to_owned() };
                return Err(name.unknown(&what, names).into());
            };
            let name = names[index].to_owned();
            texts.retain(|text| match &text.query {
                Some(query) if query.writes.as_str() == name => kind != Some(ObjectKind::Function),
                _ => text.name == name && (kind.is_none() || text.kind == kind),
            });
        }
        let mut list = List::new(&[("name", "STRING"), ("kind", "STRING"), ("statement", "STRING")]);
        for text in texts {
            list.add(&[json!(text.name), json!(kind_word(text.kind)), json!(text.statement)]);
        }
        Ok(list.into())
    }

    /// Warns of each entry that a list leaves out because this node cannot read it.
    pub(super) fn unreadable_warnings(&self, plan: &Plan) -> Vec<String> {
        let kind = match plan {
            Plan::Show(ShowKind::Streams | ShowKind::Tables | ShowKind::Views | ShowKind::MaterializedViews) => {
                Some(ObjectKind::Table)
            }
            Plan::Show(ShowKind::Functions) => Some(ObjectKind::Function),
            Plan::ShowCreate(kind, None) => *kind,
            _ => return Vec::new(),
        };
        self.catalog().unreadable_names(kind).into_iter().map(describe_unreadable).collect()
    }

    fn check_readable(&self, kind: Option<ObjectKind>, name: &Name) -> Result<(), SqlError> {
        let catalog = self.catalog();
        let names = catalog.unreadable_names(kind);
        match name.find(names.iter().copied())? {
            Some(index) => Err(SqlError::invalid(name.span, describe_unreadable(names[index]))),
            None => Ok(()),
        }
    }

    /// Returns the texts that the principal may see. A result whose query it may not see is only a declaration.
    pub(super) async fn stored_texts(&self) -> Vec<StoredText> {
        self.service.read_catalog(self.who, self.image.clone(), list).await
    }
}

/// `kind` is `None` for an `INSERT`.
pub(super) fn kind_word(kind: Option<ObjectKind>) -> String {
    kind.map_or_else(|| "query".to_owned(), |kind| kind.to_string().to_lowercase())
}

fn list(catalog: &Catalog<'_>) -> Vec<StoredText> {
    let mut queries: Vec<_> = catalog.image.queries().cloned().collect();
    queries.retain(|query| catalog.sees(Resource::Processor(query.name())));
    let mut texts = Vec::new();
    for function in catalog.functions() {
        let statement = function.to_statement();
        texts.push(StoredText { kind: Some(ObjectKind::Function), name: function.name, query: None, statement });
    }
    for declaration in catalog.declarations() {
        let own = queries
            .iter()
            .position(|query| [query.name().as_str(), query.writes.as_str()] == [declaration.name.as_str(); 2]);
        let query = own.map(|index| queries.remove(index));
        let statement =
            query.as_ref().map_or_else(|| declaration.to_statement(), |query| query_text(catalog.image, query));
        let kind = match kind_of(catalog.image, &declaration) {
            ObjectKind::MaterializedView if query.is_none() => ObjectKind::Table,
            kind => kind,
        };
        texts.push(StoredText { kind: Some(kind), name: declaration.name, query, statement });
    }
    for (name, view) in catalog.views() {
        let name = name.to_string();
        texts.push(StoredText { kind: Some(ObjectKind::View), name, query: None, statement: view.statement });
    }
    for query in queries {
        let name = query.name().to_string();
        let statement = with_property(&query_text(catalog.image, &query), "QUERY_ID", &name);
        texts.push(StoredText { kind: None, name, query: Some(query), statement });
    }
    texts
}

/// The statement that replaces a stored query with itself, whoever may see it.
pub(super) fn statement_of(image: &Image, query: &QuerySpec) -> String {
    let text = query_text(image, query);
    if is_own(query, &query.writes) { text } else { with_property(&text, "QUERY_ID", query.name().as_str()) }
}

/// The statement, with the properties that `SET` or the fields of its request have given to the query.
fn query_text(image: &Image, query: &QuerySpec) -> String {
    let mut text = query.statement.clone();
    // The planner rejects another number than the topic has now.
    if let Some(topic) = image.processors.get(query.name()).and_then(|last| image.topics.get(&last.spec.sink)) {
        text = with_partitions(&text, topic.active_count());
    }
    for stage in query.stages.iter().filter_map(|stage| image.processors.get(stage)) {
        let document = read_tree(&stage.spec.document).unwrap_or_default();
        let mut starts =
            document["sources"].as_array().into_iter().flatten().filter_map(|source| source["start"].as_str());
        if let Some(start) = starts.find(|start| *start != "earliest") {
            text = with_property(&text, "START", start);
        }
        if let Some(idle_ms) = document["idle_ms"].as_u64() {
            text = with_property(&text, "IDLE", &format!("{idle_ms} MILLISECONDS"));
        }
    }
    text
}
