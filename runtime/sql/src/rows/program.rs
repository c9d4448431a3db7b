//! The compiled form of a pass over a batch. Its operations fill the slots of one row, and its ends write that row as a
//! record.
//! Not here: how it runs (`run`).

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::ops::Range;

use levada_api::WindowBoundWord;
use levada_model::json;

use super::fields::Fields;
use super::group_rows::GroupRowEnd;
use crate::expression::Bound;
use crate::faults::WatchedDigits;
use crate::formats::{KeyLayout, ValueLayout, encoded};
use crate::time_pattern::TimePattern;
use crate::types::Type;
use crate::value::Value;

/// The compiled form of a [`RowChain`](super::RowChain). It keeps nothing between batches.
pub struct RowProgram {
    pub(super) reader: Reader,
    pub(super) slots: usize,
    pub(super) operations: Vec<Operation>,
    /// The indexes of its steps in the document.
    pub(super) steps: Vec<usize>,
    pub(super) key: KeyEnd,
    pub(super) value: ValueEnd,
    pub(super) group: GroupEnd,
    /// The output of a program that gives [`GroupRows`](super::GroupRows) instead of records.
    pub(super) group_rows: Option<GroupRowEnd>,
    /// The slot with the timestamp for the sink, and its pattern.
    pub(super) time: Option<(usize, Option<TimePattern>)>,
}

/// How records are read.
#[derive(Default)]
pub(super) struct Reader {
    /// Whether they are stored in a source, and not the rows of an earlier step.
    pub(super) is_source: bool,
    pub(super) is_table: bool,
    /// Set if a key column is used.
    pub(super) key: Option<KeyLayout>,
    /// The layout of the value, or `None` if no column is in the value.
    pub(super) value: Option<ValueLayout>,
    /// The columns in the value; none if they are not declared.
    pub(super) value_columns: Option<usize>,
    /// Whether the member `payload` is read with the `schema` beside it.
    pub(super) decodes_payload: bool,
    /// Whether a `JSON` column with the value `null` causes advice.
    pub(super) warns_of_json_null: bool,
    pub(super) watched_digits: WatchedDigits,
    pub(super) fields: Fields,
    pub(super) time: Option<(Box<Load>, Option<TimePattern>)>,
}

/// A column that is read from the record.
pub(super) struct Load {
    pub(super) source: ColumnSource,
    pub(super) ty: Type,
    pub(super) label: String,
    /// Whether no expression uses it, so that it can keep NaN and the infinities, which no `DOUBLE` has.
    pub(super) is_passed: bool,
    /// The parts whose times lose their digits below a millisecond, as paths with the outermost field last.
    pub(super) cut_parts: BTreeSet<Vec<String>>,
}

#[derive(Clone)]
pub(super) enum ColumnSource {
    /// The member with this index in [`Reader::fields`].
    Member(usize),
    Cell(usize),
    /// All of a value in the format `KAFKA`.
    KafkaValue,
    JsonValue,
    KeyColumn(usize),
    /// The member if the value has it, and otherwise the key column.
    MemberOrKeyColumn(usize, usize),
    KeyText,
    /// The start or the end.
    Window(usize),
    Time,
    Partition,
    Offset,
    Headers,
    Header(String),
}

pub(super) enum Operation {
    Load(usize, Load),
    Compute(usize, Bound),
    /// Copies the column that `load` has read into `from`, with what its JSON has beyond its type.
    AddExcess {
        slot: usize,
        from: usize,
        load: Load,
    },
    /// Finds a name among the fields that `*` and `e->*` have passed.
    Find {
        slot: usize,
        name: String,
        is_exact: bool,
        among: Vec<Spread>,
    },
    Filter(Bound),
    /// Runs the further operations for each position of these arrays. The shorter ones give NULL.
    Explode(Vec<(usize, Bound)>),
    /// The row has passed the step with this index in [`RowProgram::steps`].
    Passed(usize),
}

/// All members of the JSON object in a slot.
#[derive(Clone)]
pub(super) struct Spread {
    pub(super) slot: usize,
    pub(super) prefix: String,
    /// Whether it is the record's value. If that is no object, the row has `ROWVALUE`.
    pub(super) is_record: bool,
}

#[derive(Clone)]
pub(super) struct Column {
    pub(super) name: String,
    pub(super) ty: Type,
    pub(super) slot: usize,
}

pub(super) enum KeyEnd {
    Unchanged,
    Dropped,
    /// A key made of these consecutive slots.
    Columns(KeyLayout, Range<usize>),
    /// The record's key columns in another format.
    Converted(KeyLayout),
}

pub(super) enum ValueEnd {
    Unchanged,
    /// A JSON object, with the names of the columns, which hide fields of the same name.
    Object(Vec<ObjectPart>, Vec<String>),
    Columns(ValueLayout, Vec<Column>),
    /// A value for a schema: a record of these columns, or the bare value of the only one.
    Encoded {
        columns: Vec<Column>,
        is_record: bool,
        as_text: Vec<String>,
    },
    /// The JSON of one slot, or an array of several. A row has no value unless the slot of the condition is true.
    Arguments(Range<usize>, Option<usize>),
}

pub(super) enum ObjectPart {
    /// A comma, the name as JSON and a colon; and the slot.
    Column(Vec<u8>, usize),
    Spread(Spread),
}

pub(super) enum GroupEnd {
    None,
    Slots(Range<usize>),
    /// The slots of a key that may have NULL.
    Partition(Range<usize>),
    /// The record's key columns and then these bounds of its window, each in this type if it needs another.
    Key(Vec<Option<Type>>, Vec<WindowBoundWord>, NullKey),
}

/// The group of a table's row whose key has NULL, and so matches no row of the other side.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum NullKey {
    /// The row has no group.
    Dropped,
    /// The row has the group of its key, which no row of the other side has.
    Kept,
    /// The other side keeps such rows too, so this group ends with a space.
    Marked,
}

impl Load {
    /// Returns a load of the same place that reads it as another type.
    pub(super) fn with_type(&self, ty: Type) -> Self {
        Self {
            source: self.source.clone(),
            ty,
            label: self.label.clone(),
            is_passed: false,
            cut_parts: BTreeSet::new(),
        }
    }
}

impl RowProgram {
    /// Estimates the size of the record for a row, without the names of its columns.
    pub(super) fn row_bytes(&self, slots: &[Value<'_>]) -> usize {
        if let Some(end) = &self.group_rows {
            return end.row_bytes(slots);
        }
        let key = if let KeyEnd::Columns(_, range) = &self.key { &slots[range.clone()] } else { &[] };
        let group = match &self.group {
            GroupEnd::Slots(range) | GroupEnd::Partition(range) => &slots[range.clone()],
            GroupEnd::None | GroupEnd::Key(..) => &[],
        };
        let value = match &self.value {
            ValueEnd::Unchanged => 0,
            ValueEnd::Object(parts, _) => parts.iter().map(|part| part.size_bytes(slots)).sum(),
            ValueEnd::Columns(_, columns) | ValueEnd::Encoded { columns, .. } => {
                columns.iter().map(|column| slots[column.slot].size_bytes()).sum()
            }
            ValueEnd::Arguments(range, _) => slots[range.clone()].iter().map(Value::size_bytes).sum(),
        };
        value + key.iter().map(Value::size_bytes).sum::<usize>() + group.iter().map(Value::size_bytes).sum::<usize>()
    }
}

impl ObjectPart {
    #[inline]
    fn size_bytes(&self, slots: &[Value<'_>]) -> usize {
        match self {
            Self::Column(_, slot) => slots[*slot].size_bytes(),
            // Each member gets the prefix. The shortest one is `"":0,`.
            Self::Spread(spread) => slots[spread.slot].size_bytes() * (1 + spread.prefix.len() / 5),
        }
    }
}

/// Writes the value of a row. Returns false if it has none.
pub(super) fn write_value(end: &ValueEnd, slots: &[Value<'_>], out: &mut Vec<u8>) -> bool {
    match end {
        ValueEnd::Unchanged => return false,
        ValueEnd::Object(parts, names) => write_object(parts, names, slots, out),
        ValueEnd::Columns(layout, columns) => {
            return layout
                .write(&mut columns.iter().map(|column| (&*column.name, &column.ty, &slots[column.slot])), out);
        }
        ValueEnd::Encoded { columns, is_record: true, as_text } => {
            encoded::write_record(columns.iter().map(|column| (&*column.name, &slots[column.slot])), as_text, out);
        }
        ValueEnd::Encoded { columns, .. } if slots[columns[0].slot].is_null() => return false,
        ValueEnd::Encoded { columns, as_text, .. } => encoded::write(&slots[columns[0].slot], !as_text.is_empty(), out),
        ValueEnd::Arguments(_, Some(condition)) if !matches!(slots[*condition], Value::Boolean(true)) => return false,
        ValueEnd::Arguments(range, _) => match &slots[range.clone()] {
            [value] => value.write_json(out),
            values => Value::Array(values.into()).write_json(out),
        },
    }
    true
}

fn write_object(parts: &[ObjectPart], names: &[String], slots: &[Value<'_>], out: &mut Vec<u8>) {
    // Each member begins with a comma. The first comma becomes the brace.
    let start = out.len();
    for part in parts {
        match part {
            ObjectPart::Column(name, slot) => {
                out.extend_from_slice(name);
                slots[*slot].write_json(out);
            }
            ObjectPart::Spread(spread) => match &slots[spread.slot] {
                Value::Json(text) if text.starts_with('{') && parts.len() == 1 && spread.prefix.is_empty() => {
                    return json::write_compact(text, out);
                }
                Value::Json(text) if text.starts_with('{') => {
                    let members =
                        json::members(text).map(|(name, value)| (Cow::Borrowed(&*spread.prefix) + name, value));
                    members.for_each(|(name, value)| write_member(&name, value, names, out));
                }
                Value::Json(text) if spread.is_record => write_member("ROWVALUE", text, names, out),
                _ => (),
            },
        }
    }
    match out.get_mut(start) {
        Some(comma) => *comma = b'{',
        None => out.push(b'{'),
    }
    out.push(b'}');
}

fn write_member(name: &str, json: &str, hidden: &[String], out: &mut Vec<u8>) {
    if !hidden.iter().any(|hidden| hidden == name) {
        out.push(b',');
        json::write_string(name, out);
        out.push(b':');
        json::write_compact(json, out);
    }
}
