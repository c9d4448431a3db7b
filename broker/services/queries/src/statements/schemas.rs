//! The schemas that a statement registers for what it writes. Not here: which ones it needs (`levada_sql`).

use std::sync::Arc;

use levada_engine::{Message, NewSchema, PreparedSchemas, RegistryError, Schema, Shape};
use levada_model::{Compatibility, DecodedSchemas, RecordPart, SchemaId, SchemaType, Subject, TopicName};
use levada_processors::{mismatches, shape_of, type_of};
use levada_sql::plan::{self, PersistentQuery, WrittenSchema, WrittenSchemas, copied_path};
use levada_sql::{SqlError, Type};

use super::Attempt;
use crate::error::QueryCause;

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
            if let Some(new) = self.to_register(topic, part, schema, query.as_deref())? {
                let subject = Subject::of(topic, part);
                let id = self.service.engine.prepare_schema(self.who, &mut prepared, &subject, new).await;
                schema.sink.id = self.check_columns(subject, schema.new.as_ref(), id).await?.0;
            }
        }
        let writer = query.and_then(|query| match &mut query.view {
            Some(view) => Some(&mut view.document),
            None => Some(Arc::make_mut(&mut query.stages.last_mut()?.document)),
        });
        if let Some(row) = writer.and_then(|document| document.sink.row.as_mut()) {
            [row.key_schema, row.value_schema] = schemas.each_ref().map(|schema| Some(schema.as_ref()?.sink.clone()));
        }
        Ok(prepared)
    }

    /// Adds what the registry's check does not know to its result: which column the subject lacks, and that a field of
    /// Protobuf must keep its number although another one of the same type could take it.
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
        let compile =
            move || engine.schemas().compiled(&registry, id).map(|schema| type_of(&schema.shape(Message::default())));
        let Ok(latest) = self.service.processors.slices(self.who).run(compile).await else { return checked };
        match checked {
            Err(RegistryError::Incompatible { subject, level, conflicts }) => {
                let missing = mismatches(&new.sql_type, &latest).into_iter().find(|mismatch| mismatch.types.is_none());
                let missing = missing.map(|mismatch| {
                    format!(
                        "its latest version has no field for the column {}: add one, or leave the column out",
                        mismatch.path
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

    /// SQL has the type `JSON` for a decimal with too many digits. The schema of the source still knows what it is.
    fn with_wide_decimals(&self, row: Shape, query: &PersistentQuery) -> Shape {
        let registry = &self.image.registry;
        let sources = query.sources.iter().map(|source| {
            let id = registry.latest(&Subject::of(&TopicName::new(&source.topic).ok()?, RecordPart::Value))?;
            Some(self.service.engine.schemas().compiled(registry, id).ok()?.connect_shape(Message::default()))
        });
        let Some(sources) = sources.collect::<Option<Vec<_>>>() else { return row };
        row.map_parts(&|name, column| {
            let Some(path) = name.and_then(|name| copied_path(&query.stages, name)) else { return column };
            let mut origins =
                sources.iter().filter_map(|source| path.iter().try_fold(source, |shape, name| shape.part(Some(name))));
            match origins.next() {
                Some(origin) if origins.all(|other| other == origin) => column.with_decimals_of(origin),
                _ => column,
            }
        })
    }

    /// A named schema of another subject is registered too, because the topic could not decode its records otherwise.
    fn to_register(
        &self,
        topic: &TopicName,
        part: RecordPart,
        schema: &WrittenSchema,
        query: Option<&PersistentQuery>,
    ) -> Result<Option<NewSchema>, QueryCause> {
        if let Some(new) = &schema.new {
            let registry = &self.image.registry;
            let latest = registry.latest(&Subject::of(topic, part)).map(|id| &*registry.schemas[&id].text);
            let mut shape = shape_of(&new.sql_type);
            if let (SchemaType::Json, RecordPart::Value, Some(query)) = (new.kind, part, query) {
                shape = self.with_wide_decimals(shape, query);
            }
            if new.has_connect_types {
                shape = match shape {
                    Shape::Struct(_) => shape.map_parts(&|_, column| column.with_connect_times(new.kind)),
                    value => value.with_connect_times(new.kind),
                };
            }
            let text = Schema::text_after(latest, new.kind, &new.full_name, &shape);
            let text =
                text.map_err(|error| SqlError::invalid(self.span, format!("no schema for the {part}: {error}")))?;
            return Ok(Some(NewSchema { kind: new.kind, text: text.into(), references: Vec::new() }));
        }
        let registry = &self.image.registry;
        let id = SchemaId(schema.sink.id);
        let is_decoded = self.catalog().decoded_schemas(topic) == DecodedSchemas::Any
            || Subject::all_of(topic, part)
                .any(|subject| registry.subjects.get(&subject).is_some_and(|subject| subject.has(id)));
        if is_decoded {
            return Ok(None);
        }
        let stored = &registry.schemas[&id];
        Ok(Some(NewSchema { kind: stored.kind, text: stored.text.clone(), references: stored.references.clone() }))
    }
}

/// A field that has another position in the new type. The position is its number in a message that a statement
/// registers.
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
