//! The columns that a subject gives to an Iceberg table. Not here: that a table never loses one of them
//! (`levada_iceberg`).

use std::collections::BTreeMap;

use levada_converter::{Message, Shape, Wanted};
use levada_metadata::RegistryImage;
use levada_model::limits::{ECHO_CHARS_MAX, TABLE_COLUMNS_MAX};
use levada_model::{
    CollectTree, ColumnType, ConnectType, RecordPart, SchemaId, Subject, TableColumn, TableSchema, TopicName,
};

use crate::schemas::Schemas;

/// The maximum number of fields that a warning names.
const WARNINGS_MAX: usize = 5;

/// The columns of a table with `iceberg.columns=subject`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TableColumns {
    /// The columns of the setting, followed by those of the subject's versions.
    pub schema: TableSchema,
    /// The fields that get no column, or do not fit theirs.
    pub warning: Option<String>,
}

struct Columns<'a> {
    setting: &'a TableSchema,
    all: Vec<TableColumn>,
    by_lowercase: BTreeMap<String, usize>,
}

impl Schemas {
    /// Adds the top-level fields of all [versions](value_versions) to the columns of `iceberg.schema`. The first type
    /// of a name decides. It may compile many schemas.
    pub fn table_columns(&self, registry: &RegistryImage, topic: &TopicName, setting: &TableSchema) -> TableColumns {
        let all = setting.columns().to_vec();
        let by_lowercase =
            all.iter().zip(0..).map(|(column, index)| (column.name.to_lowercase(), index)).collect_tree();
        let mut columns = Columns { setting, all, by_lowercase };
        let mut warnings = Vec::new();
        for id in value_versions(registry, topic) {
            let shape = self.compiled(registry, id).map(|schema| schema.connect_shape(Message::default()));
            let causes = match shape {
                Ok(Shape::Struct(fields)) => {
                    fields.iter().filter_map(|(name, shape)| columns.add(name, shape)).collect()
                }
                Ok(_) => vec![format!("schema {id} gives no columns, because it describes no object with fields")],
                Err(error) => vec![format!("schema {id} gives no columns: {error}")],
            };
            for cause in causes {
                if warnings.len() <= WARNINGS_MAX && !warnings.contains(&cause) {
                    warnings.push(cause);
                }
            }
        }
        if let Some(last) = warnings.get_mut(WARNINGS_MAX) {
            "and more".clone_into(last);
        }
        let schema = TableSchema::new(columns.all).expect("each name was checked");
        TableColumns { schema, warning: (!warnings.is_empty()).then(|| warnings.join("; ")) }
    }
}

impl Columns<'_> {
    /// Adds the column of a field, unless it has one. Returns a warning if the column cannot take the field.
    fn add(&mut self, name: &str, shape: &Shape) -> Option<String> {
        let cause = match self.by_lowercase.get(&name.to_lowercase()).map(|index| &self.all[*index]) {
            Some(column) if !column_takes(column.kind, shape) => {
                format!("has the type {}, and its column has {}: expect bad rows", column_type(shape), column.kind)
            }
            Some(column) if column.name != name => {
                format!("shares the column {:?}, whose name differs only in case", short(&column.name))
            }
            Some(_) => return None,
            None if self.setting.check_name(name).is_err() => "gets no column, because its name is reserved".to_owned(),
            None if self.all.len() == TABLE_COLUMNS_MAX => {
                format!("gets no column, because a table has at most {TABLE_COLUMNS_MAX}")
            }
            None => {
                self.by_lowercase.insert(name.to_lowercase(), self.all.len());
                self.all.push(TableColumn { name: name.to_owned(), kind: column_type(shape) });
                return None;
            }
        };
        Some(format!("the field {:?} {cause}", short(name)))
    }
}

/// The schemas of all versions of the subjects for a topic's values, from the oldest. Softly deleted ones count.
pub fn value_versions(registry: &RegistryImage, topic: &TopicName) -> Vec<SchemaId> {
    let subjects = Subject::all_of(topic, RecordPart::Value).filter_map(|subject| registry.subjects.get(&subject));
    subjects.flat_map(|subject| subject.versions.values()).map(|version| version.id).collect()
}

/// Whether a column of this type takes all values of this shape.
pub fn column_takes(column: ColumnType, shape: &Shape) -> bool {
    match (column, shape) {
        (_, Shape::Connect(connect)) if column_takes(column, &connect.stored) => true,
        (ColumnType::String | ColumnType::Json, _)
        | (ColumnType::Date, Shape::Int)
        | (ColumnType::Number, Shape::Int | Shape::Long | Shape::Decimal { .. })
        | (ColumnType::Integer, Shape::Decimal { precision: ..=18, scale: 0 })
        | (ColumnType::DateTime, Shape::Long | Shape::Date) => true,
        (ColumnType::Number | ColumnType::Decimal { .. }, Shape::Connect(_))
            if let ColumnType::Decimal { precision, scale } = column_type(shape) =>
        {
            column_takes(column, &Shape::Decimal { precision: precision.into(), scale: scale.into() })
        }
        (ColumnType::Decimal { precision: own_precision, scale: own_scale }, Shape::Decimal { precision, scale }) => {
            *scale <= own_scale.into() && precision.saturating_sub(*scale) <= (own_precision - own_scale).into()
        }
        _ => column == column_type(shape),
    }
}

/// The form in which a column of this type takes a logical type of Kafka Connect.
pub fn wanted_by(column: ColumnType) -> Wanted {
    match column {
        ColumnType::DateTime | ColumnType::Date => Wanted::Time,
        ColumnType::Number | ColumnType::Decimal { .. } => Wanted::Number,
        _ => Wanted::Stored,
    }
}

/// What no column holds without loss stays JSON text, as for the columns of a stream of SQL.
fn column_type(shape: &Shape) -> ColumnType {
    match shape {
        Shape::Boolean => ColumnType::Boolean,
        Shape::Int | Shape::Long => ColumnType::Integer,
        Shape::Double => ColumnType::Number,
        Shape::Decimal { precision, scale } => {
            ColumnType::decimal((*precision).into(), (*scale).into()).unwrap_or(ColumnType::Json)
        }
        Shape::String | Shape::Bytes | Shape::Time => ColumnType::String,
        Shape::Timestamp => ColumnType::DateTime,
        Shape::Date => ColumnType::Date,
        Shape::Connect(connect) => match connect.kind {
            ConnectType::Decimal(scale) if let Some(decimal) = connect_decimal(scale.into(), &connect.column) => {
                decimal
            }
            // Its JSON text would be base64. A row whose double is not exact keeps its value.
            ConnectType::Decimal(_) | ConnectType::VariableDecimal => ColumnType::Number,
            ConnectType::Time(_) => ColumnType::Integer,
            _ => column_type(&connect.column),
        },
        _ => ColumnType::Json,
    }
}

/// The column for a decimal of Kafka Connect, which need not declare a precision.
fn connect_decimal(scale: i64, declared: &Shape) -> Option<ColumnType> {
    let precision_max = ColumnType::PRECISION_MAX.into();
    let precision = if let Shape::Decimal { precision, .. } = declared { *precision } else { precision_max };
    ColumnType::decimal(precision.min(precision_max).into(), scale.try_into().ok()?)
}

fn short(name: &str) -> String {
    name.chars().take(ECHO_CHARS_MAX).collect()
}
