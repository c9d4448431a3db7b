//! The columns of declarations, queries and Iceberg tables that a new schema would break. What the latest version
//! breaks in the same way is left out, because the new one does not cause it.

use std::collections::HashSet;
use std::fmt::Display;

use levada_api::{KeyFormatWord, ProcessorDocument, ProcessorRow, SchemaBreak, SchemaBreakKind};
use levada_engine::{Schema, Shape, Topic, column_takes};
use levada_model::{RecordPart, Resource, Subject, TableConfig, TopicName};
use levada_processors::{FieldMismatch, compare_column, compare_field, find_field, type_of};
use levada_sql::syntax::{ColumnDefinition, ColumnRole, parse_columns};
use levada_sql::{Type, read_columns, source_rows};

use crate::catalog::Catalog;

const VANISHES: &str =
    "the schema has no such field, so the column would be NULL: keep the field, or stop using the column first";

const MOVES: &str = "keys get other bytes with another schema, so they move to other partitions, and compaction no longer removes a \
                     key's earlier records, not even for a tombstone: keep the schema of the keys, or copy the topic";

/// The change of the keys or the values of a topic.
struct Change {
    part: RecordPart,
    /// The shape of the latest version, or `None` if the subject has no version.
    old: Option<Shape>,
    new: Shape,
}

/// A column, and what happens to it.
type Broken = (String, String);

/// Finds what a schema would break, among the objects that the principal may describe.
pub(super) fn find(catalog: &Catalog<'_>, topic: &Topic, subject: &Subject, schema: &Schema) -> Vec<SchemaBreak> {
    let registry = &catalog.image.registry;
    let name = topic.name();
    let latest = registry.latest(subject).and_then(|id| catalog.engine.schemas().compiled(registry, id).ok());
    let change = Change::new(subject.part(), latest.as_deref(), schema, None);
    let mut breaks = Vec::new();
    let has_records =
        topic.state().partitions().any(|partition| partition.last_stable_offset() > partition.log_start());
    let moves_keys = change.part == RecordPart::Key
        && latest.as_ref().map_or(has_records, |latest| latest.normal_form() != schema.normal_form());
    let moved = if moves_keys { vec![("ROWKEY".to_owned(), MOVES.to_owned())] } else { Vec::new() };
    if topic.state().config.cleanup.compact {
        add(SchemaBreakKind::Table, name.as_str(), moved.clone(), &mut breaks);
    }
    for declaration in catalog.declarations().filter(|declaration| declaration.topic == name.as_str()) {
        let columns = parse_columns(declaration.row.columns.as_deref().unwrap_or_default()).unwrap_or_default();
        let own = declaration.named_schema(change.part).full_name;
        let own = own.map(|message| Change::new(change.part, latest.as_deref(), schema, Some(&message)));
        let broken = own.as_ref().unwrap_or(&change).of_row(&declaration.row, &columns);
        add(SchemaBreakKind::Declaration, &declaration.name, broken, &mut breaks);
        if declaration.is_table() && !topic.state().config.cleanup.compact {
            add(SchemaBreakKind::Declaration, &declaration.name, moved.clone(), &mut breaks);
        }
    }
    for (stage, processor) in &catalog.image.processors {
        let query = processor.spec.sql.query.as_ref().map_or(stage, |query| query.name());
        if processor.spec.sources.iter().any(|source| source.topic == *name) && catalog.sees(Resource::Processor(query))
        {
            add(
                SchemaBreakKind::Query,
                query.as_str(),
                change.of_document(&processor.spec.document, name),
                &mut breaks,
            );
        }
    }
    if change.part == RecordPart::Value
        && let Some(table) = topic.state().config.table.as_ref()
    {
        add(SchemaBreakKind::Table, name.as_str(), change.of_table(catalog, name, table), &mut breaks);
    }
    breaks
}

impl Change {
    fn new(part: RecordPart, old: Option<&Schema>, new: &Schema, message: Option<&str>) -> Self {
        Self { part, old: old.map(|old| shape_of_message(old, message)), new: shape_of_message(new, message) }
    }

    fn of_document(&self, text: &str, topic: &TopicName) -> Vec<Broken> {
        let Ok(document) = text.parse::<ProcessorDocument>() else { return Vec::new() };
        let rows = source_rows(&document, topic.as_str()).into_iter();
        rows.flat_map(|(row, steps)| self.of_row(row, &read_columns(row, steps).unwrap_or_default())).collect()
    }

    fn of_row(&self, row: &ProcessorRow, columns: &[ColumnDefinition]) -> Vec<Broken> {
        if row.format.reads_stored()[self.part as usize] {
            return Vec::new();
        }
        let is_whole = match self.part {
            RecordPart::Key if row.format.key.schema_type().is_some() => {
                let all = parse_columns(row.columns.as_deref().unwrap_or_default()).unwrap_or_default();
                !row.format.wrapped_key && all.iter().filter(|column| self.is_in_part(column)).count() == 1
            }
            RecordPart::Key => row.format.key == KeyFormatWord::Text || !matches!(self.new, Shape::Struct(_)),
            RecordPart::Value => row.format.unwrapped,
        };
        self.newly_broken(&|shape| {
            let whole = type_of(shape);
            let mut broken = Vec::new();
            for ColumnDefinition { name, sql_type, .. } in columns.iter().filter(|column| self.is_in_part(column)) {
                match is_whole {
                    true => compare_column(&name.text, sql_type, &whole, &mut broken),
                    false => compare_field("", name, sql_type, &whole, &mut broken),
                }
            }
            broken.into_iter().map(describe).collect()
        })
    }

    fn is_in_part(&self, column: &ColumnDefinition) -> bool {
        match self.part {
            RecordPart::Key => column.role.is_key(),
            RecordPart::Value => column.role == ColumnRole::Value,
        }
    }

    fn of_table(&self, catalog: &Catalog<'_>, topic: &TopicName, table: &TableConfig) -> Vec<Broken> {
        let schema = match table.follows_subject {
            true => catalog.engine.schemas().table_columns(&catalog.image.registry, topic, &table.schema).schema,
            false => table.schema.clone(),
        };
        self.newly_broken(&|shape| {
            let fields = match shape {
                Shape::Struct(fields) => &fields[..],
                Shape::Json | Shape::Map(_) => return Vec::new(),
                _ => &[],
            };
            let broken = schema.columns().iter().filter_map(|column| {
                let detail = match find_field(fields, &column.name, false) {
                    None => VANISHES.to_owned(),
                    Some(field) if column_takes(column.kind, field) => return None,
                    Some(field) => mismatch(&type_of(field), &column.kind),
                };
                Some((column.name.clone(), detail))
            });
            broken.collect()
        })
    }

    fn newly_broken(&self, find: &dyn Fn(&Shape) -> Vec<Broken>) -> Vec<Broken> {
        levada_model::cancellation_point();
        let before: HashSet<_> = self.old.iter().flat_map(find).collect();
        find(&self.new).into_iter().filter(|broken| !before.contains(broken)).collect()
    }
}

fn shape_of_message(schema: &Schema, name: Option<&str>) -> Shape {
    schema.shape(schema.message(name).unwrap_or_default())
}

/// The stages of a query can read one column several times.
fn add(kind: SchemaBreakKind, name: &str, broken: Vec<Broken>, breaks: &mut Vec<SchemaBreak>) {
    for (column, detail) in broken {
        let found = SchemaBreak { kind, name: name.to_owned(), column, detail };
        if !breaks.iter().rev().take_while(|known| known.name == name).any(|known| *known == found) {
            breaks.push(found);
        }
    }
}

fn describe(FieldMismatch { path, types }: FieldMismatch) -> Broken {
    (path, types.map_or_else(|| VANISHES.to_owned(), |[field, column]| mismatch(&field, &column)))
}

fn mismatch(field: &Type, column: &dyn Display) -> String {
    format!(
        "the schema gives {field}, and the column is {column}: keep the type of the field, or change the column first"
    )
}
