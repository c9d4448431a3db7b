//! Compares the columns that a statement reads with the versions of a topic's schema. Each record is decoded with its
//! own version, so a renamed field is NULL in the records of the other versions.

use levada_engine::EngineHandle;
use levada_metadata::RegistryImage;
use levada_model::{RecordPart, SchemaId, Subject, TopicName};
use levada_sql::Type;
use levada_sql::syntax::{ColumnDefinition, ColumnRole};

use super::mismatches::{FieldMismatch, compare_field, find_field, mismatches};
use super::shapes::type_of;

/// The number of newest versions that are compared.
const VERSIONS_MAX: usize = 32;

/// The versions of a topic's values, as one statement reads them.
pub struct SchemaVersions {
    pub subject: Subject,
    /// The newest one is first.
    pub all: Vec<SchemaVersion>,
}

/// One version, with the columns that its records do not give.
pub struct SchemaVersion {
    pub number: u32,
    pub id: SchemaId,
    pub mismatches: Vec<FieldMismatch>,
    values: Type,
}

impl SchemaVersions {
    /// Compiles the schemas, which may take long. `message` is the Protobuf message of the records.
    pub fn compare(
        engine: &EngineHandle,
        registry: &RegistryImage,
        topic: &TopicName,
        message: Option<&str>,
        columns: &[ColumnDefinition],
    ) -> Self {
        let subject = Subject::of(topic, RecordPart::Value);
        let live = registry.subjects.get(&subject).into_iter().flat_map(|subject| subject.live_versions().rev());
        let all = live.take(VERSIONS_MAX).filter_map(|(number, id)| {
            let schema = engine.schemas().compiled(registry, id).ok()?;
            let values = type_of(&schema.shape(schema.message(message).unwrap_or_default()));
            Some(SchemaVersion { number, id, mismatches: value_mismatches(columns, &values), values })
        });
        Self { all: all.collect(), subject }
    }

    /// Whether some version gives a column, or a field in one, with a type that fits.
    pub fn has_fitting(&self, path: &str) -> bool {
        self.all.iter().any(|version| version.mismatches.iter().all(|mismatch| mismatch.path != path))
    }

    /// The name that a missing field probably has in a version: a field of a similar type beside it, which the newest
    /// version with the missing field lacks, and which the statement does not read. The column's own type does not
    /// matter: an `INT` reads the integers of JSON Schema, although these could be larger.
    pub fn other_name(&self, version: &SchemaVersion, missing: &str) -> Option<String> {
        let (complete, wanted) = self.all.iter().find_map(|other| Some((other, type_at(&other.values, missing)?)))?;
        let is_candidate = |other: &str| {
            parent(other) == parent(missing)
                && type_at(&version.values, other)
                    .is_some_and(|own| own == wanted || (own.is_number() && wanted.is_number()))
        };
        let only_there =
            mismatches(&version.values, &complete.values).into_iter().filter(|mismatch| mismatch.types.is_none());
        let (read, unread): (Vec<_>, Vec<_>) = only_there
            .map(|mismatch| mismatch.path)
            .filter(|other| is_candidate(other))
            .partition(|other| complete.mismatches.iter().any(|read| read.path.eq_ignore_ascii_case(other)));
        // If the statement reads a new name for each missing field, the other fields are just new.
        let lacking = version
            .mismatches
            .iter()
            .filter(|mismatch| mismatch.types.is_none() && parent(&mismatch.path) == parent(missing));
        if lacking.count() > read.len() { unread.into_iter().next() } else { None }
    }
}

/// The columns of the value that records of this type do not give.
pub fn value_mismatches(columns: &[ColumnDefinition], values: &Type) -> Vec<FieldMismatch> {
    let mut found = Vec::new();
    for column in columns.iter().filter(|column| column.role == ColumnRole::Value) {
        compare_field("", &column.name, &column.sql_type, values, &mut found);
    }
    found
}

fn parent(path: &str) -> &str {
    path.rsplit_once("->").map_or("", |(parent, _)| parent)
}

/// The type of the field with the path of a [`FieldMismatch`], which does not name the elements of an array or a map.
fn type_at<'a>(values: &'a Type, path: &str) -> Option<&'a Type> {
    match values {
        Type::Array(part) | Type::Map(part) => type_at(part, path),
        Type::Struct(fields) => match path.split_once("->") {
            Some((name, rest)) => type_at(find_field(fields, name, false)?, rest),
            None => find_field(fields, path, false),
        },
        _ => None,
    }
}
