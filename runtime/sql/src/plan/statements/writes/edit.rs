//! Puts the values of `SET` into the value of a record. All other bytes of a JSON object stay as they are, so the
//! fields that the table does not declare and the digits of numbers do too. Not here: schemas, whose records arrive and
//! leave as JSON.

use std::borrow::Cow;
use std::ops::Range;
use std::sync::Arc;

use levada_api::{ProcessorRow, RowFormat, SinkSchema};
use levada_model::json;

use crate::error::SqlError;
use crate::faults::excerpt;
use crate::formats::delimited::{self, LineRole};
use crate::formats::{ValueLayout, encoded};
use crate::rows::to_time;
use crate::syntax::Name;
use crate::time_pattern::TimePattern;
use crate::time_units::Doubts;
use crate::types::Type;
use crate::value::{Failure, Value};

/// What an `UPDATE` does to each of its rows.
#[derive(Clone, Debug)]
pub struct RowEdit {
    pub(super) assignments: Vec<Assignment>,
    pub(super) format: RowFormat,
    /// The columns of the value, if they are declared.
    pub(super) columns: Option<Vec<(String, Type)>>,
    /// The registered schema with which `INSERT` would write.
    pub schema: Option<SinkSchema>,
}

#[derive(Clone, Debug)]
pub(super) struct Assignment {
    pub(super) column: Name,
    pub(super) slot: Slot,
    pub(super) sql_type: Type,
    /// Set for the column that the property `TIMESTAMP` names.
    pub(super) row_time: Option<RowTime>,
    pub(super) new: NewValue,
}

/// How a column gives each row its time.
#[derive(Clone, Debug)]
pub(super) struct RowTime {
    pattern: Option<Arc<TimePattern>>,
}

/// Where a column is in a value.
#[derive(Clone, Debug)]
pub(super) enum Slot {
    Member(Name),
    /// A field of `DELIMITED`.
    Cell(usize),
    Whole,
}

#[derive(Clone, Debug)]
pub(super) enum NewValue {
    Constant(Value<'static>),
    /// This member of the query's row has it.
    Computed {
        member: String,
        sql_type: Type,
    },
}

impl RowEdit {
    /// Estimates how much a record grows by the values that are not in the query's row.
    pub fn constant_bytes(&self) -> usize {
        let sizes = self.assignments.iter().map(|assignment| match &assignment.new {
            NewValue::Constant(value) => value.size_bytes(),
            NewValue::Computed { .. } => 0,
        });
        sizes.sum()
    }

    /// Checks the new values in a row of the query.
    ///
    /// # Errors
    /// If one does not fit its column.
    pub fn check(&self, row: &str) -> Result<(), String> {
        self.assignments.iter().try_for_each(|assignment| assignment.value(row).map(drop))
    }

    /// The new value of a record. With `has_schema`, both values are the JSON of a schema.
    ///
    /// # Errors
    /// If the old value has no place for a column.
    pub fn apply(&self, row: &str, old: &[u8], has_schema: bool) -> Result<Vec<u8>, String> {
        let layout = ValueLayout::new(self.format, self.columns.as_deref()).map_err(|error| error.detail)?;
        let values = self.assignments.iter().map(|assignment| assignment.value(row));
        let values: Vec<_> = values.collect::<Result<_, _>>()?;
        let Some(first) = self.assignments.first() else { return Ok(old.to_vec()) };
        let mut out = Vec::new();
        match (layout, &first.slot) {
            (ValueLayout::Delimited(delimiter), _) => {
                let columns = self.columns.as_deref().unwrap_or_default();
                let mut cells = Vec::new();
                delimited::split(old, LineRole::Value, delimiter, columns.len(), &mut cells)?;
                let mut cells: Vec<_> = cells.into_iter().map(|cell| cell.map_or(Value::Null, Value::String)).collect();
                for (assignment, value) in self.assignments.iter().zip(values) {
                    if let Slot::Cell(index) = assignment.slot {
                        cells[index] = value;
                    }
                }
                layout.write(&mut columns.iter().zip(&cells).map(|((name, ty), cell)| (&**name, ty, cell)), &mut out);
            }
            (ValueLayout::Kafka, _) => {
                layout.write(&mut std::iter::once(("", &first.sql_type, &values[0])), &mut out);
            }
            (_, Slot::Whole) => {
                let new = self.to_json(None, &values[0], has_schema);
                out = with_undeclared(&new, json::check(old).unwrap_or_default(), &first.sql_type).into();
            }
            _ => self.write_object(old, &values, has_schema, &mut out)?,
        }
        Ok(out)
    }

    fn write_object(
        &self,
        old: &[u8],
        values: &[Value<'_>],
        has_schema: bool,
        out: &mut Vec<u8>,
    ) -> Result<(), String> {
        let object = json::check(old).ok().filter(|text| text.starts_with('{'));
        let object = object.ok_or("the value of a row is no JSON object, so it has no fields: set ROWVALUE")?;
        let members: Vec<_> = json::members(object).collect();
        let mut replaced: Vec<(Range<usize>, &str, String)> = Vec::new();
        let mut added = Vec::new();
        for (assignment, value) in self.assignments.iter().zip(values) {
            let Slot::Member(name) = &assignment.slot else { continue };
            let found = name.find(members.iter().map(|(name, _)| &**name)).map_err(|error| error.detail)?;
            let Some(found) = found else {
                let field = self.schema.as_ref().and_then(|schema| encoded::field_of(schema, &name.text));
                added.push((field.unwrap_or(&name.text), value));
                continue;
            };
            // An object can have a name twice, and readers differ in which one they take.
            for (name, text) in members.iter().filter(|(name, _)| *name == members[found].0) {
                let start = text.as_ptr().addr() - object.as_ptr().addr();
                let new = with_undeclared(&self.to_json(Some(name), value, has_schema), text, &assignment.sql_type);
                replaced.push((start..start + text.len(), name, new));
            }
        }
        replaced.sort_by_key(|(bytes, ..)| bytes.start);
        let mut copied = 0;
        for (bytes, name, new) in replaced {
            if bytes.start < copied {
                return Err(format!("the field {} of a row gets two values: remove one", excerpt(&Name::exact(name))));
            }
            out.extend_from_slice(&object.as_bytes()[copied..bytes.start]);
            out.extend_from_slice(new.as_bytes());
            copied = bytes.end;
        }
        out.extend_from_slice(&object.as_bytes()[copied..object.len() - 1]);
        for (index, (name, value)) in added.into_iter().enumerate() {
            if index > 0 || !members.is_empty() {
                out.push(b',');
            }
            json::write_string(name, out);
            out.push(b':');
            out.extend_from_slice(self.to_json(Some(name), value, has_schema).as_bytes());
        }
        out.push(b'}');
        Ok(())
    }

    /// Encodes the new value of `field`, or the record's whole value if `field` is `None`.
    fn to_json(&self, field: Option<&str>, value: &Value<'_>, has_schema: bool) -> String {
        if !has_schema {
            return value.to_json();
        }
        let mut as_text = self.schema.iter().flat_map(|schema| &schema.as_text);
        let mut out = Vec::new();
        encoded::write(value, as_text.any(|name| field.is_none_or(|field| field == name)), &mut out);
        String::from_utf8(out).expect("it is JSON")
    }
}

impl Assignment {
    fn value<'a>(&'a self, row: &'a str) -> Result<Value<'a>, String> {
        let Self { column, slot, sql_type: to, row_time, new } = self;
        let value = match new {
            NewValue::Constant(value) => value.borrowed(),
            NewValue::Computed { member, sql_type } => {
                let text = json::member(row, member).unwrap_or("null");
                let read = Value::read_json(text, sql_type, &mut Doubts::Settled);
                match read.and_then(|value| value.change_type(to, false, &mut Doubts::Settled)) {
                    Ok(value) => value,
                    Err(Failure::Null) => Value::Null,
                    Err(Failure::Invalid(cause)) => {
                        return Err(format!("invalid {to} {} for {column}: {cause}", excerpt(&text)));
                    }
                    Err(Failure::TooLarge) => return Err(format!("the new value of {column} is too large")),
                }
            }
        };
        if matches!(slot, Slot::Whole) && value.is_null() {
            return Err(format!(
                "{column} is the whole value of its record, so NULL would delete the row: write DELETE"
            ));
        }
        if row_time.as_ref().is_some_and(|time| !time.accepts(&value)) {
            return Err(format!(
                "invalid time {} for {column}: it is the TIMESTAMP column, and every query would skip the row; set a \
                 time, or DELETE the row",
                excerpt(&value.to_json())
            ));
        }
        Ok(value)
    }
}

impl RowTime {
    /// Returns `None` unless the rows take their time from this column.
    pub(super) fn of(column: &Name, row: &ProcessorRow) -> Result<Option<Self>, SqlError> {
        if column.find(row.timestamp.as_deref())?.is_none() {
            return Ok(None);
        }
        let pattern = row.timestamp_format.as_deref().map(TimePattern::new).transpose();
        let pattern = pattern.map_err(|detail| SqlError::invalid(column.span, detail))?;
        Ok(Some(Self { pattern: pattern.map(Arc::new) }))
    }

    pub(super) fn accepts(&self, value: &Value<'_>) -> bool {
        matches!(to_time(value.borrowed(), self.pattern.as_deref(), &mut Doubts::Settled), Ok(Value::Timestamp(..)))
    }
}

impl Slot {
    pub(super) fn overlaps(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Member(one), Self::Member(other)) => one.text == other.text,
            (Self::Cell(one), Self::Cell(other)) => one == other,
            _ => true,
        }
    }
}

/// The new JSON of a value. A `STRUCT` keeps the old fields that its type does not declare, and the spelling of the
/// others.
fn with_undeclared(new: &str, old: &str, sql_type: &Type) -> String {
    let fields = match sql_type {
        Type::Struct(fields) if new.starts_with('{') => fields,
        _ => return new.to_owned(),
    };
    let mut members: Vec<_> = json::members(old).map(|(name, value)| (name, Cow::from(value))).collect();
    for ((name, value), (_, field_type)) in json::members(new).zip(fields.iter()) {
        let found = Name { is_quoted: false, ..Name::exact(&name) }.find(members.iter().map(|(name, _)| &**name));
        match found.ok().flatten().map(|index| members[index].0.clone()) {
            Some(spelling) if spelling == name || fields.iter().all(|(other, _)| *other != spelling) => {
                for (_, old) in members.iter_mut().filter(|(name, _)| *name == spelling) {
                    *old = with_undeclared(value, old, field_type).into();
                }
            }
            Some(_) | None => members.push((name, value.into())),
        }
    }
    let members = members.iter().map(|(name, value)| format!("{}:{value}", Value::String(name.clone()).to_json()));
    format!("{{{}}}", members.collect::<Vec<_>>().join(","))
}
