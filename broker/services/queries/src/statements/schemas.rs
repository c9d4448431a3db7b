//! The schemas that a statement registers for what it writes. Not here: which ones it needs (`levada_sql`).

use levada_engine::{Message, NewSchema, PreparedSchemas, RegistryError, Schema};
use levada_model::{Compatibility, DecodedSchemas, RecordPart, SchemaId, SchemaType, Subject, TopicName};
use levada_sql::plan::{self, PersistentQuery, WrittenSchema, WrittenSchemas};
use levada_sql::{SqlError, Type};

use super::Attempt;
use crate::error::QueryCause;
use crate::misfits::misfits;
use crate::shapes::{shape_of, type_of};

impl Attempt<'_> {
    /// Gives each schema an id that the topic decodes after the statement, also in the sink of the query.
    pub(super) async fn prepare_schemas(
        &self,
        topic: &TopicName,
        schemas: &mut WrittenSchemas,
        query: Option<&mut PersistentQuery>,
    ) -> Result<PreparedSchemas, QueryCause> {
        let mut prepared = PreparedSchemas::new(&self.image);
        for (part, schema) in RecordPart::BOTH.into_iter().zip(&mut *schemas) {
            let Some(schema) = schema else { continue };
            if let Some(new) = self.to_register(topic, part, schema)? {
                let subject = Subject::of(topic, part);
                let id = self.service.engine.prepare_schema(self.who, &mut prepared, &subject, new).await;
                schema.sink.id = self.check_columns(subject, schema.new.as_ref(), id).await?.0;
            }
        }
        if let Some(row) = query.and_then(|query| query.stages.last_mut()?.document.sink.row.as_mut()) {
            [row.key_schema, row.value_schema] = schemas.each_ref().map(|schema| Some(schema.as_ref()?.sink.clone()));
        }
        Ok(prepared)
    }

    /// Adds what the registry's check does not know to its result: which column the subject lacks, and that a field of Protobuf
    /// must keep its number although another one of the same type could take it.
    async fn check_columns(
        &self,
        subject: Subject,
        new: Option<&plan::NewSchema>,
        checked: Result<SchemaId, RegistryError>,
    ) -> Result<SchemaId, RegistryError> {
        let engine = self.service.engine.clone();
        let registry = self.image.registry.clone();
        let level = registry.settings_of(Some(&subject)).compatibility.unwrap_or_default();
        let (Some(new), Some(id)) = (new, registry.latest(&subject)) else { return checked };
        let compile = move || engine.schemas().compiled(&registry, id).map(|it| type_of(&it.shape(Message::default())));
        let Ok(latest) = self.service.processors.slices(self.who).run(compile).await else { return checked };
        match checked {
            Err(RegistryError::Incompatible { subject, level, conflicts }) => {
                let missing = misfits(&new.sql_type, &latest).into_iter().find(|it| it.types.is_none());
                let missing = missing.map(|it| {
                    format!(
                        "its latest version has no field for the column {}: add one, or leave the column out",
                        it.path
                    )
                });
                Err(RegistryError::Incompatible {
                    subject,
                    level,
                    conflicts: missing.into_iter().chain(conflicts).collect(),
                })
            }
            Ok(_)
                if new.kind == SchemaType::Protobuf
                    && level != Compatibility::None
                    && let Some(field) = moved_field(&latest, &new.sql_type) =>
            {
                let conflict = format!(
                    "the field {field} would get another number: keep the order of the columns, and add new ones at the end"
                );
                Err(RegistryError::Incompatible { subject, level, conflicts: vec![conflict] })
            }
            other => other,
        }
    }

    /// A named schema of another subject is registered too, because the topic could not decode its records otherwise.
    fn to_register(
        &self,
        topic: &TopicName,
        part: RecordPart,
        schema: &WrittenSchema,
    ) -> Result<Option<NewSchema>, SqlError> {
        if let Some(new) = &schema.new {
            let registry = &self.image.registry;
            let latest = registry.latest(&Subject::of(topic, part)).map(|id| &*registry.schemas[&id].text);
            let text = Schema::text_after(latest, new.kind, &new.full_name, &shape_of(&new.sql_type));
            let text =
                text.map_err(|error| SqlError::invalid(self.span, format!("no schema for the {part}: {error}")))?;
            return Ok(Some(NewSchema { kind: new.kind, text: text.into(), references: Vec::new() }));
        }
        let registry = &self.image.registry;
        let id = SchemaId(schema.sink.id);
        let is_decoded = self.catalog().decoded_schemas(topic) == DecodedSchemas::Any
            || Subject::all_of(topic, part).any(|subject| registry.subjects.get(&subject).is_some_and(|it| it.has(id)));
        if is_decoded {
            return Ok(None);
        }
        let stored = &registry.schemas[&id];
        Ok(Some(NewSchema { kind: stored.kind, text: stored.text.clone(), references: stored.references.clone() }))
    }
}

/// A field that has another position in the new type. The position is its number in a message that a statement registers.
fn moved_field<'a>(old: &'a Type, new: &Type) -> Option<&'a str> {
    match (old, new) {
        (Type::Array(old), Type::Array(new)) | (Type::Map(old), Type::Map(new)) => moved_field(old, new),
        (Type::Struct(old), Type::Struct(new)) => old.iter().enumerate().find_map(|(index, (name, old))| {
            let position = new.iter().position(|field| field.0 == *name)?;
            if position == index { moved_field(old, &new[index].1) } else { Some(name.as_str()) }
        }),
        _ => None,
    }
}
