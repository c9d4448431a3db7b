//! Compiles a source's `row` and the `select` steps after it. Not here: names and select lists (`scope`), and the end
//! of a chain (`ends`).

mod scope;

use std::collections::{BTreeSet, HashMap, HashSet};
use std::ops::Range;

use levada_api::{KeyFormatWord, ProcessorRow, RowKindWord, SelectStep};

pub(crate) use self::scope::pseudo_column;
use super::excess::may_have_excess;
use super::program::{Column, ColumnSource, Load, Operation, Reader, Spread};
use crate::binder::bind_as;
use crate::error::SqlError;
use crate::expression::Bound;
use crate::faults::{WatchedDigits, excerpt};
use crate::formats::{KeyLayout, Layout, ValueLayout, invalid};
use crate::syntax::{ColumnRole, Name, differs_only_by_case, parse_expression, parse_select_list};
use crate::time_pattern::TimePattern;
use crate::types::Type;

/// What the rows between two steps have.
#[derive(Clone, Debug)]
pub struct Columns {
    /// The names and types.
    pub named: Vec<(String, Type)>,
    /// Whether each other name is a JSON field.
    pub is_open: bool,
    pub(super) is_table: bool,
    /// The source's key layout, if the records still have its key. Otherwise they have a group key.
    pub(super) key: Option<KeyLayout>,
    /// Whether a row may omit columns that are NULL.
    pub(super) has_gaps: bool,
}

/// Consecutive parts of a document, while they are compiled.
pub struct RowChain {
    pub(super) reader: Reader,
    pub(super) key: Option<KeyLayout>,
    /// The row at the end of the chain.
    pub(super) items: Vec<Item>,
    /// Whether the value of each record already is that row.
    pub(super) is_unchanged: bool,
    pub(super) operations: Vec<Operation>,
    pub(super) steps: Vec<usize>,
    /// For each slot, what must still be read if an expression uses it.
    pub(super) slots: Vec<Option<Unread>>,
    /// Whether its records can have NaN and the infinities, as the strings that decoding gives.
    has_non_finite: bool,
    pub(super) writes_whole_rows: bool,
    /// The slots that are read for more than to pass them on.
    pub(super) operands: HashSet<usize>,
    /// For each slot, the parts that are used or written with only the digits of their types. None for a source without
    /// a schema, whose times lose their digits without a warning.
    pub(super) cut_parts: Option<HashMap<usize, BTreeSet<Vec<String>>>>,
    /// The fields that the expression which is being bound takes from its next column: `c` and `b` for `a->b->c`.
    path: Vec<String>,
    /// The pseudo columns and the fields that expressions have named, with whether the name is exact.
    implicit: Vec<(Column, bool)>,
    /// The arrays of the select list that is being bound; none where `EXPLODE` is not allowed.
    explodes: Option<Vec<(usize, Bound)>>,
}

#[derive(Clone)]
pub(super) enum Item {
    Column(Column),
    Spread(Spread),
}

/// A column that no expression has used yet.
pub(super) struct Unread {
    name: String,
    ty: Type,
    /// The column's location, or `None` for a field of the value, which is searched only if it is used.
    source: Option<ColumnSource>,
    is_exact: bool,
}

impl Columns {
    /// A stream of JSON values with any fields.
    pub fn open() -> Self {
        Self { named: Vec::new(), is_open: true, is_table: false, key: None, has_gaps: false }
    }

    /// The rows after a step that is not SQL, and can change each field.
    #[must_use]
    pub fn opened(&self) -> Self {
        Self { is_table: self.is_table, key: self.key.clone(), ..Self::open() }
    }

    /// Sets whether these rows are a table or a stream.
    #[must_use]
    pub fn of_kind(self, is_table: bool) -> Self {
        Self { is_table, ..self }
    }

    /// The results of an aggregate: a table whose records have the key of their group or window.
    pub fn of_aggregate(named: &[(String, Type)]) -> Self {
        Self { named: named.to_vec(), is_open: false, is_table: true, ..Self::open() }
    }
}

impl RowChain {
    /// Begins with the stored records of a source.
    ///
    /// # Errors
    /// If the columns, the formats and the timestamp do not fit together.
    pub fn of_source(row: &ProcessorRow) -> Result<Self, SqlError> {
        let Layout { columns, key, value } = Layout::new(row)?;
        let is_text_key = key.format == KeyFormatWord::Text;
        let mut chain = Self::new(row.kind == RowKindWord::Table, Some(key));
        let mut keys = 0..;
        let mut values = 0..;
        for column in &columns {
            let name = &column.name.text;
            let ty = &column.sql_type;
            let has_case_variant =
                columns.iter().any(|other| other.name.text != *name && differs_only_by_case(&other.name.text, name));
            let source = match (&column.role, value) {
                // The text of a key does not say whether JSON was a string.
                (ColumnRole::Key | ColumnRole::PrimaryKey, ValueLayout::Object) if is_text_key && *ty == Type::Json => {
                    keys.next().map(|index| ColumnSource::MemberOrKeyColumn(chain.reader.fields.add(name, true), index))
                }
                (ColumnRole::Key | ColumnRole::PrimaryKey, _) => keys.next().map(ColumnSource::KeyColumn),
                (ColumnRole::Headers, _) => Some(ColumnSource::Headers),
                (ColumnRole::Header(name), _) => Some(ColumnSource::Header(name.clone())),
                (ColumnRole::Value, _) => values.next().and_then(|index| match value {
                    ValueLayout::Object => None,
                    ValueLayout::Unwrapped => Some(ColumnSource::JsonValue),
                    ValueLayout::Delimited(_) => Some(ColumnSource::Cell(index)),
                    ValueLayout::Kafka => Some(ColumnSource::KafkaValue),
                }),
            };
            let column = chain.declare(name, ty, source, column.name.is_quoted || has_case_variant);
            chain.items.push(Item::Column(column));
        }
        (chain.reader.is_source, chain.reader.value) = (true, Some(value));
        chain.reader.decodes_payload = row.decodes_payload;
        chain.reader.warns_of_json_null = row.warns_of_json_null;
        chain.reader.watched_digits =
            WatchedDigits { of_numbers: row.warns_of_lost_digits, of_times: row.warns_of_microseconds };
        chain.has_non_finite = row.format.value.schema_type().is_some();
        if !chain.has_non_finite && !row.decodes_connect_types {
            chain.cut_parts = None;
        }
        match row.columns {
            Some(_) => chain.reader.value_columns = Some(values.start),
            None => chain.open(),
        }
        if let Some((column, pattern)) = chain.find_time(row.timestamp.as_deref(), row.timestamp_format.as_deref())? {
            chain.reader.time = Some((Box::new(chain.load_time(&column, pattern.is_some())), pattern));
        }
        Ok(chain)
    }

    /// Marks this chain's rows as going only to a sink with a schema. They keep what their record has beyond the types
    /// of the columns.
    #[must_use]
    pub fn writing_whole_rows(self) -> Self {
        Self { writes_whole_rows: true, ..self }
    }

    /// Marks this chain as reading a source whose records are [whole rows](Self::writing_whole_rows).
    #[must_use]
    pub fn reading_whole_rows(self) -> Self {
        Self { has_non_finite: true, cut_parts: Some(HashMap::new()), ..self }
    }

    /// Begins with the JSON rows of an earlier step.
    pub fn of_rows(columns: &Columns) -> Self {
        let mut chain = Self::new(columns.is_table, columns.key.clone());
        if columns.is_open {
            chain.open();
        }
        for (name, ty) in &columns.named {
            let column = chain.declare(name, ty, None, true);
            chain.items.push(Item::Column(column));
        }
        Self { is_unchanged: !columns.has_gaps, ..chain }
    }

    /// Adds the step with this index in the document.
    ///
    /// # Errors
    /// If its SQL is invalid for the columns.
    pub fn select(&mut self, step: usize, select: &SelectStep) -> Result<(), SqlError> {
        if let Some(condition) = &select.condition {
            for filter in parse_expression(condition)?.into_filters() {
                let filter = bind_as(&filter, &Type::Boolean, self)?;
                self.operations.push(Operation::Filter(filter));
            }
        }
        if let Some(list) = &select.columns {
            let items = parse_select_list(list)?;
            self.project(&items)?;
        }
        self.operations.push(Operation::Passed(self.steps.len()));
        self.steps.push(step);
        Ok(())
    }

    /// The columns at the end of the chain.
    pub fn columns(&self) -> Columns {
        let named = self.named().map(|column| (column.name.clone(), column.ty.clone())).collect();
        let is_open = self.spreads().next().is_some();
        Columns {
            named,
            is_open,
            is_table: self.reader.is_table,
            key: self.key.as_ref().map(KeyLayout::of_rows),
            has_gaps: false,
        }
    }

    pub(super) fn named(&self) -> impl Iterator<Item = &Column> {
        self.items.iter().filter_map(|item| if let Item::Column(column) = item { Some(column) } else { None })
    }

    /// Computes these expressions into consecutive slots.
    pub(super) fn compute(&mut self, list: Vec<Bound>) -> Range<usize> {
        let start = self.slots.len();
        for bound in list {
            let slot = self.new_slot();
            self.operations.push(Operation::Compute(slot, bound));
        }
        start..self.slots.len()
    }

    /// Reads a column here, unless an earlier operation has it. So the columns of a row that `where` drops are never
    /// converted.
    pub(super) fn need(&mut self, slot: usize) {
        self.need_part(slot, Vec::new());
    }

    fn need_part(&mut self, slot: usize, path: Vec<String>) {
        self.operands.insert(slot);
        self.pass_part(slot, path);
    }

    /// Reads a column that is only written as JSON.
    pub(super) fn pass(&mut self, slot: usize) {
        self.pass_part(slot, Vec::new());
    }

    fn pass_part(&mut self, slot: usize, path: Vec<String>) {
        if let Some(parts) = &mut self.cut_parts {
            parts.entry(slot).or_default().insert(path);
        }
        self.read(slot);
    }

    fn read(&mut self, slot: usize) {
        if let Some(unread) = self.slots[slot].take() {
            let load = Load { is_passed: self.has_non_finite, ..self.load(&unread) };
            self.operations.push(Operation::Load(slot, load));
        }
    }

    /// Reads a column for a sink with a schema. Returns a slot that also has what the record has beyond the column's
    /// type.
    pub(super) fn pass_whole(&mut self, from: usize) -> usize {
        self.read(from);
        let load = self.operations.iter().find_map(|operation| match operation {
            Operation::Load(slot, load) if *slot == from && may_have_excess(&load.ty) => {
                Some(load.with_type(load.ty.clone()))
            }
            _ => None,
        });
        let load = match load {
            Some(load) if self.has_non_finite => load,
            _ => {
                self.pass(from);
                return from;
            }
        };
        let slot = self.new_slot();
        self.operations.push(Operation::AddExcess { slot, from, load });
        slot
    }

    fn new(is_table: bool, key: Option<KeyLayout>) -> Self {
        Self {
            reader: Reader { is_table, ..Reader::default() },
            key,
            items: Vec::new(),
            is_unchanged: false,
            operations: Vec::new(),
            steps: Vec::new(),
            slots: Vec::new(),
            has_non_finite: true,
            writes_whole_rows: false,
            operands: HashSet::new(),
            cut_parts: Some(HashMap::new()),
            path: Vec::new(),
            implicit: Vec::new(),
            explodes: None,
        }
    }

    fn spreads(&self) -> impl Iterator<Item = &Spread> {
        self.items.iter().filter_map(|item| if let Item::Spread(spread) = item { Some(spread) } else { None })
    }

    /// Adds all fields of the value to the row.
    fn open(&mut self) {
        let slot = self.declare("ROWVALUE", &Type::Json, Some(ColumnSource::JsonValue), true).slot;
        self.items.push(Item::Spread(Spread { slot, prefix: String::new(), is_record: true }));
    }

    fn new_slot(&mut self) -> usize {
        self.slots.push(None);
        self.slots.len() - 1
    }

    fn declare(&mut self, name: &str, ty: &Type, source: Option<ColumnSource>, is_exact: bool) -> Column {
        self.slots.push(Some(Unread { name: name.to_owned(), ty: ty.clone(), source, is_exact }));
        Column { name: name.to_owned(), ty: ty.clone(), slot: self.slots.len() - 1 }
    }

    /// Prepares the reader for a column.
    fn load(&mut self, Unread { name, ty, source, is_exact }: &Unread) -> Load {
        let source = source.clone().unwrap_or_else(|| ColumnSource::Member(self.reader.fields.add(name, *is_exact)));
        match source {
            ColumnSource::KeyColumn(_) | ColumnSource::MemberOrKeyColumn(..) => self.reader.key.clone_from(&self.key),
            ColumnSource::Member(_) | ColumnSource::JsonValue => {
                _ = self.reader.value.get_or_insert(ValueLayout::Object)
            }
            _ => (),
        }
        Load {
            source,
            ty: ty.clone(),
            label: excerpt(&Name::exact(name)),
            is_passed: false,
            cut_parts: BTreeSet::new(),
        }
    }

    /// The column of `TIMESTAMP`, with the pattern of `TIMESTAMP_FORMAT`.
    pub(super) fn find_time(
        &mut self,
        name: Option<&str>,
        pattern: Option<&str>,
    ) -> Result<Option<(Column, Option<TimePattern>)>, SqlError> {
        let Some(name) = name else {
            return pattern.map_or(Ok(None), |_| Err(invalid("TIMESTAMP_FORMAT needs a column: set TIMESTAMP")));
        };
        let column = self.column(&Name { is_quoted: false, ..Name::exact(name) })?;
        match (&column.ty, pattern) {
            (Type::String | Type::Json, _) | (Type::BigInt | Type::Timestamp | Type::Date, None) => (),
            (ty, None) => {
                return Err(invalid(format!(
                    "{name} is {ty}, but a TIMESTAMP column is TIMESTAMP, BIGINT, DATE or STRING"
                )));
            }
            (ty, Some(_)) => return Err(invalid(format!("{name} is {ty}, but TIMESTAMP_FORMAT is for a STRING"))),
        }
        Ok(Some((column, pattern.map(TimePattern::new).transpose().map_err(invalid)?)))
    }

    /// The time is read apart from its column: a record without one is skipped, and not also counted as failed.
    fn load_time(&mut self, column: &Column, is_text: bool) -> Load {
        let unread = self.slots[column.slot].take().expect("no step has used the column");
        let load = self.load(&unread);
        self.slots[column.slot] = Some(unread);
        if is_text { Load { ty: Type::String, ..load } } else { load }
    }
}
