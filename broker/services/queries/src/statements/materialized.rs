//! What the statements do differently for a materialized view than for a table with a query. Not here: its rows
//! (`views`).

use std::sync::Arc;

use levada_metadata::{ProcessorSpec, QuerySpec, ViewSpec};
use levada_model::{Operation, Resource, TopicName};
use levada_processors::{
    Dependency, ProcessorError, StatementChange, declared_by, dependants, has_had_records, stored_declaration, to_spec,
};
use levada_sql::plan::{Declaration, MaterializedPlan, Stage};
use levada_sql::syntax::have_same_query;
use levada_sql::{Span, SqlError};

use super::Attempt;
use crate::error::QueryCause;

impl Attempt<'_> {
    /// The only processor of a view. `stages` are those of its live query.
    pub(super) fn view_spec(
        &self,
        MaterializedPlan { document, columns, key, refresh_ms }: MaterializedPlan,
        stages: &[Stage],
        query: QuerySpec,
    ) -> Result<Arc<ProcessorSpec>, QueryCause> {
        for stage in stages {
            let spec = to_spec(&stage.document, String::new()).map_err(ProcessorError::Document)?;
            spec.modules().try_for_each(|module| self.authorize(Operation::Read, Resource::Module(&module.name)))?;
        }
        let text = serde_json::to_string(&document).expect("plain data has a JSON form");
        let mut spec = to_spec(&document, text).map_err(ProcessorError::Document)?;
        spec.sql.query = Some(query);
        spec.sql.view = Some(ViewSpec { columns, key, refresh_ms });
        Ok(Arc::new(spec))
    }

    /// A view deletes all other rows of its topic. So it takes only a topic that is empty, or has the rows of a deleted
    /// query.
    pub(super) async fn check_view_topic(
        &self,
        name: &TopicName,
        topic: &TopicName,
        span: Span,
    ) -> Result<(), QueryCause> {
        let engine = &self.service.engine;
        // The image of `apply` lacks the present query of the name.
        let image = engine.image();
        let Some(stored) = image.topics.get(topic) else { return Ok(()) };
        self.authorize(Operation::Describe, Resource::Topic(topic))?;
        let cause = if image.writers_of(topic).any(|writer| writer.as_str() != name.as_str()) {
            "another query or processor writes it"
        } else if image.writers_of(topic).next().is_none()
            && !(stored.is_compacted() && image.results.contains_key(topic))
            && has_had_records(engine, &image, std::slice::from_ref(topic)).await
        {
            "it has records"
        } else {
            return Ok(());
        };
        let detail = format!(
            "a materialized view deletes all other rows of its topic {topic}, and {cause}: use another name or KAFKA_TOPIC"
        );
        Err(SqlError::name_conflict(span, detail).into())
    }

    /// A materialized view follows the new declaration of a source, so it fails without a column that it uses.
    pub(super) fn lost_column_warning(&self, new: &Declaration) -> Option<String> {
        let name = TopicName::new(&new.name).ok()?;
        let readers = dependants(&self.image, &[Dependency::Reads(&new.name)]);
        let reader = readers.into_iter().find(|query| self.is_materialized(query))?;
        new.row.columns.as_ref()?;
        let kept = new.columns().ok()?;
        let old = stored_declaration(&self.image, &name)?.columns().ok()?;
        let lost = old.iter().find(|old| !kept.iter().any(|column| column.name.eq_ignore_ascii_case(&old.name)))?;
        Some(format!(
            "{name} loses its column {}, and {} is a materialized view that reads {name}: if it uses that column, it \
             keeps its present rows until you replace it",
            lost.name,
            self.describe_query(reader)
        ))
    }

    /// The stored view that a change replaces, if it gives other rows afterwards.
    pub(super) fn replaced_view(&self, change: &StatementChange) -> Option<&QuerySpec> {
        let (name, new) = change.stages.last()?;
        let old = self.image.query_of(name).filter(|old| self.is_materialized(old))?;
        let has_same_rows = have_same_query(&old.statement, &new.sql.query.as_ref()?.statement)
            && change.declaration.as_ref().and_then(declared_by).map(|new| new.row)
                == stored_declaration(&self.image, &old.writes).map(|old| old.row);
        (!has_same_rows && new.sink == self.image.processors[name].spec.sink).then_some(old)
    }

    /// Whether a stored query is that of a materialized view.
    pub(super) fn is_materialized(&self, query: &QuerySpec) -> bool {
        self.image.is_view(query.name())
    }
}
