//! What a door must know of a topic before it can make records of a body. Not here: the produce itself (`records`).

use std::sync::Arc;

use levada_converter::Schema;
use levada_engine_errors::ProduceError;
use levada_model::{Operation, Principal, RecordPart, Resource, SchemaChoice, Subject, TopicName, WireFormat};
use levada_threads::boxed;

use crate::engine::Engine;

impl Engine {
    /// The `wire.format` of a topic, or of the one that a produce would create.
    ///
    /// # Errors
    /// If `who` may not write to it, or this node cannot learn whether it exists.
    #[boxed]
    pub async fn wire_format(&self, who: &Principal, topic: &TopicName) -> Result<WireFormat, ProduceError> {
        self.authorize(who, Operation::Write, Resource::Topic(topic))?;
        // It catches up if this node does not know the topic.
        self.parts.context.find_topic(topic).await?;
        Ok(self.parts.context.metadata.image().wire_format_of(topic))
    }

    /// Whether SQL declares a table on a topic whose key format has strings without quotes.
    ///
    /// # Errors
    /// If `who` may not write to the topic.
    pub fn has_unquoted_keys(&self, who: &Principal, topic: &TopicName) -> Result<bool, ProduceError> {
        self.authorize(who, Operation::Write, Resource::Topic(topic))?;
        Ok(self.parts.context.metadata.image().has_unquoted_keys(topic))
    }

    /// The schema with which a produce would encode values, and the topic's format. None also if it is missing: the
    /// produce reports that.
    ///
    /// # Errors
    /// As [`wire_format`](Self::wire_format).
    #[boxed]
    pub async fn value_schema(
        &self,
        who: &Principal,
        topic: &TopicName,
        choice: Option<&SchemaChoice>,
    ) -> Result<Option<(Arc<Schema>, WireFormat)>, ProduceError> {
        // The bearer of a ticket may not choose a schema.
        let who = match who.ticket_write(topic) {
            Some((maker, _)) if choice.is_none() => maker,
            _ => who,
        };
        let wire = self.wire_format(who, topic).await?;
        let found = self.parts.context.catalog.get(topic);
        let is_required = found.is_some_and(|found| found.state().config.schema_required.has(RecordPart::Value));
        if choice.is_none() && !is_required {
            return Ok(None);
        }
        let mut id = choice.and_then(|choice| choice.id);
        let subjects: Vec<_> = Subject::all_of(topic, RecordPart::Value).collect();
        for subject in subjects {
            if id.is_none() {
                id = self.schema_version(who, &subject, None, false).await.ok().map(|latest| latest.id);
            }
        }
        let Some(id) = id else { return Ok(None) };
        Ok(self.compiled_schema(who, id).await.ok().map(|schema| (schema, wire)))
    }
}
