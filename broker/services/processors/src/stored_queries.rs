//! What the statement of a stored query and its documents show: what its columns mean, and why its result can
//! be wrong. Not here: the rules (`levada_sql::plan::review`), and who may read the answer (`status::result_warnings`).

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};

use levada_metadata::{Image, QuerySpec};
use levada_model::{CollectTree, ModuleName, ProcessorName, RecordPart, TopicName, Warning, WarningCode};
use levada_sql::plan::{
    Catalog, ColumnMeanings, Declaration, FunctionDeclaration, NamedSchema, Review, SchemaFacts, TopicFacts,
    lost_columns, review,
};
use levada_sql::syntax::{ColumnRole, differs_only_by_case};

use crate::catalog::{CatalogEntry, stored_declaration};

/// The longest chain of stored queries through which a meaning is followed. Each of them adds a planner to the stack.
const CHAIN_MAX: usize = 8;

/// All that is declared, whoever may see it. A topic without a declaration counts as a stream of JSON.
struct WholeCatalog<'a> {
    image: &'a Image,
    meanings: RefCell<BTreeMap<String, ColumnMeanings>>,
    depth: Cell<usize>,
}

/// What the columns of a stream or table mean, by the statement of its query.
pub fn stored_meanings(image: &Image, name: &str) -> ColumnMeanings {
    WholeCatalog::new(image).earlier_meanings(name)
}

/// Whether an earlier release has planned the query of a stream or table wrongly.
pub fn has_wrong_rows(image: &Image, name: &str) -> bool {
    own_query(image, name).is_some_and(|query| WholeCatalog::new(image).review(query).has_wrong_rows)
}

/// The warnings that follow from the statement and the declarations. They quote the statement.
pub(crate) fn stored_faults(image: &Image, query: &QuerySpec) -> Vec<Warning> {
    let of_text = WholeCatalog::new(image).review(query).faults;
    let of_text = of_text.into_iter().map(|cause| Warning::new(WarningCode::DoubtfulQuery, cause));
    of_text.chain(column_faults(image, query)).collect()
}

/// The cause and the remedy for each source that no longer has a column as the query reads it.
pub fn column_faults(image: &Image, query: &QuerySpec) -> Vec<Warning> {
    let catalog = WholeCatalog::new(image);
    let sources: Vec<_> = query.reads.iter().filter_map(|name| catalog.declaration(name.as_str())).collect();
    let mut faults = Vec::new();
    // A document does not say through which of two declarations it reads a topic.
    for source in
        sources.iter().filter(|source| sources.iter().filter(|other| other.topic == source.topic).count() == 1)
    {
        let stages = query.stages.iter().filter_map(|stage| image.processors.get(stage));
        let documents = stages.filter_map(|stage| stage.spec.document.parse().ok());
        let lost: Vec<_> = documents.flat_map(|document| lost_columns(document, source)).collect();
        let names: BTreeSet<_> = lost.iter().map(|column| column.name.text.as_str()).collect_tree();
        if !lost.is_empty() {
            let change = if source.is_mirrored() {
                "a migration has removed or changed: correct the query if necessary"
            } else {
                "a replacement has removed or changed, so new rows can give NULL: correct the query"
            };
            let cause = format!(
                "its query reads {columns} of {source}, which {change}, and REBUILD {result}",
                columns = names.into_iter().collect::<Vec<_>>().join(", "),
                source = source.name,
                result = query.writes,
            );
            // A NULL column can be accepted. With another key, a table's rows are no longer found or replaced.
            let has_lost_key = lost.iter().any(|column| column.role == ColumnRole::PrimaryKey);
            let code = if has_lost_key { WarningCode::DoubtfulQuery } else { WarningCode::SourceChanged };
            faults.push(Warning::new(code, cause));
        }
    }
    faults
}

impl<'a> WholeCatalog<'a> {
    fn new(image: &'a Image) -> Self {
        Self { image, meanings: RefCell::default(), depth: Cell::new(0) }
    }

    fn review(&self, query: &QuerySpec) -> Review {
        let Some(result) = self.declaration(query.writes.as_str()) else { return Review::default() };
        let stages = query.stages.iter().filter_map(|stage| self.image.processors.get(stage));
        let documents: Vec<_> = stages.map(|stage| stage.spec.document.as_str()).collect();
        review(&query.statement, &result, &documents, self)
    }
}

impl Catalog for WholeCatalog<'_> {
    fn declaration(&self, name: &str) -> Option<Declaration> {
        stored_declaration(self.image, &TopicName::new(name).ok()?)
    }

    fn view(&self, name: &str) -> Option<String> {
        Some(CatalogEntry::find(self.image, &TopicName::new(name).ok()?)?.into_view()?.statement)
    }

    fn earlier_meanings(&self, name: &str) -> ColumnMeanings {
        if let Some(known) = self.meanings.borrow().get(name) {
            return known.clone();
        }
        let Some(query) = own_query(self.image, name) else { return ColumnMeanings::default() };
        if self.depth.get() >= CHAIN_MAX {
            return ColumnMeanings::default();
        }
        self.depth.update(|depth| depth + 1);
        let meanings = self.review(query).meanings;
        self.depth.update(|depth| depth - 1);
        self.meanings.borrow_mut().insert(name.to_owned(), meanings.clone());
        meanings
    }

    fn topic(&self, name: &str) -> Option<TopicFacts> {
        let topic = self.image.topics.get(&TopicName::new(name).ok()?)?;
        Some(TopicFacts { partitions: topic.active_count(), is_compacted: false })
    }

    fn source_names(&self) -> Vec<String> {
        self.image.declarations.keys().chain(self.image.topics.keys()).map(ToString::to_string).collect()
    }

    fn declared_like(&self, name: &str) -> Vec<String> {
        let similar = self.image.declarations.keys().filter(|other| differs_only_by_case(other.as_str(), name));
        similar.map(ToString::to_string).collect()
    }

    fn function(&self, name: &str) -> Option<FunctionDeclaration> {
        CatalogEntry::find_function(self.image, &ModuleName::new(name).ok()?)?.into_function()
    }

    fn function_names(&self) -> Vec<String> {
        self.image.functions.keys().map(ToString::to_string).collect()
    }

    fn has_processor(&self, name: &str) -> bool {
        ProcessorName::new(name).is_ok_and(|name| self.image.processors.contains_key(&name))
    }

    fn schema(&self, _: &str, _: RecordPart, _: &NamedSchema) -> Result<Option<SchemaFacts>, String> {
        Ok(None)
    }
}

/// The query after `AS` in the declaration of this name.
fn own_query<'a>(image: &'a Image, name: &str) -> Option<&'a QuerySpec> {
    image.query_of(&ProcessorName::new(name).ok()?).filter(|query| query.writes.as_str() == name)
}
