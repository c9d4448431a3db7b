//! Why the result of a stored query can be wrong, by its statement and its documents. Not here: who may read the answer
//! (`status::result_warnings`).

use std::collections::BTreeSet;

use levada_metadata::{Image, QuerySpec};
use levada_model::{CollectTree, ModuleName, ProcessorName, RecordPart, TopicName, Warning, WarningCode};
use levada_sql::plan::{
    Catalog, Declaration, FunctionDeclaration, NamedSchema, SchemaFacts, TopicFacts, clock_warning, lost_columns,
};
use levada_sql::syntax::{ColumnRole, differs_only_by_case};

use crate::catalog::{CatalogEntry, stored_declaration};

/// All that is declared, whoever may see it. A topic without a declaration counts as a stream of JSON.
struct WholeCatalog<'a> {
    image: &'a Image,
}

/// The warnings that follow from the statement and the declarations. They may quote the statement.
pub(crate) fn stored_faults(image: &Image, query: &QuerySpec) -> Vec<Warning> {
    let of_clock = clock_warning(&query.statement, &WholeCatalog { image });
    let of_clock = of_clock.map(|cause| Warning::new(WarningCode::DoubtfulQuery, cause));
    older_plan_warning(image, query).into_iter().chain(of_clock).chain(column_faults(image, query)).collect()
}

/// The warning for a query that has rows from the planner of a release before feature level 15.
pub fn older_plan_warning(image: &Image, query: &QuerySpec) -> Option<Warning> {
    let result = &query.writes;
    // An `INSERT` has not made the declaration, so that says nothing about it.
    let is_own = query.name().as_str() == result.as_str();
    let declaration = stored_declaration(image, result)?;
    let topic = TopicName::new(&declaration.topic).ok()?;
    (is_own && declaration.began_with_older_planner() && image.rebuilds_of(&topic) == 0).then(|| {
        let cause = format!(
            "an early release has planned its query, and computed some expressions with time zones, intervals and arrays \
             wrongly: REBUILD {result}"
        );
        Warning::new(WarningCode::EarlierRelease, cause)
    })
}

/// The cause and the remedy for each source that no longer has a column as the query reads it.
pub fn column_faults(image: &Image, query: &QuerySpec) -> Vec<Warning> {
    let catalog = WholeCatalog { image };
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

impl Catalog for WholeCatalog<'_> {
    fn declaration(&self, name: &str) -> Option<Declaration> {
        stored_declaration(self.image, &TopicName::new(name).ok()?)
    }

    fn view(&self, name: &str) -> Option<String> {
        Some(CatalogEntry::find(self.image, &TopicName::new(name).ok()?)?.into_view()?.statement)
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
