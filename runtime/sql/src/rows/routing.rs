//! The term of a `WHERE` by which records are routed: `column = value` or `column IN (…)`. Many queries that differ
//! only in their values then share one computation of the column. Not here: the tables that find queries or rows by a
//! value (`levada_queries`).
//!
//! A route only excludes. So values that `=` accepts must have one [`RouteValue`], and others may. The indexes also
//! route records by the key of a join, by a time, and by their rank in a sort.

mod combinations;

use std::collections::BTreeSet;
use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use levada_api::{ProcessorDocument, ProcessorRow, ProcessorStep};
use levada_extension::{CallBatch, CallSection, Moment, SectionWriter};
use levada_model::{Offset, PartitionIndex, Timestamp, TopicName};

use super::chain::RowChain;
use super::joins::{RowJoin, bind_key};
use super::program::{ColumnSource, GroupEnd, KeyEnd, Operation, RowProgram, ValueEnd};
use super::ranks::Rank;
use super::source_rows;
use crate::binder::bind;
use crate::calendar::DAY_MS;
use crate::cast::expected;
use crate::conversion::Conversion;
use crate::expression::{Arguments, Bound, Node};
use crate::faults::Faults;
use crate::interner::Interner;
use crate::syntax::{Expr, ExprKind, List, Name, Operator, parse_expression};
use crate::types::Type;
use crate::value::{Failure, Value};

/// A condition that each row must meet: a column has one of some values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RoutingTerm {
    pub column: RoutingColumn,
    /// The distinct values, sorted. NULL equals nothing, and so is left out.
    pub values: Vec<RouteValue>,
}

/// A column of a source, with the conversion that `=` applies to it. So `user = 7` and `user = 'ann'` have different
/// ones. For an index, it may be a [combination](Self::is_combination) of several columns.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct RoutingColumn(Arc<[Arc<CompiledColumn>]>);

struct CompiledColumn {
    row: ProcessorRow,
    text: String,
    purpose: Purpose,
    /// Gives each row the text of its value as its group.
    program: RowProgram,
}

/// How the values of a column are compared.
#[derive(Clone, PartialEq)]
enum Purpose {
    /// The values are compared with `=`.
    Equality(Option<Conversion>),
    /// The values are compared by order with a time of this type.
    Time(Option<Conversion>, Type),
    /// A join compares the values in these types.
    JoinKey(Vec<Type>),
    /// A sort orders the values.
    Rank { is_descending: bool },
}

/// The hash of a value, a [time](Self::time_ms) or a [`Rank`]. It is the same within one process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RouteValue(pub u64);

/// The queries that must see a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    /// The queries whose term has this value.
    Value(RouteValue),
    /// No query, because the column is NULL or the record deletes a row.
    Nobody,
    /// All, because the column cannot be computed. The record gives them a warning, and no row.
    All,
}

/// A record with its route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RoutedRecord {
    /// The offset of the record.
    pub offset: Offset,
    /// The queries that must see the record.
    pub route: Route,
    /// The hash of the key of the row that it replaces. None in a stream, and with [`Route::All`].
    pub key: Option<u64>,
    /// Whether its column causes a warning although it may have a value, such as a time that is probably in seconds.
    pub is_doubtful: bool,
}

impl RoutingTerm {
    /// The first such term in the first condition on a topic. None if the document reads the topic in several ways.
    pub fn of(document: &ProcessorDocument, topic: &str) -> Option<Self> {
        let [(row, [ProcessorStep::Select(step), ..])] = source_rows(document, topic)[..] else { return None };
        Self::in_condition(&parse_expression(step.condition.as_deref()?).ok()?, row)
    }

    /// Whether these keys alone show that no record with one of them meets the term.
    pub fn excludes_keys(&self, topic: &TopicName, keys: &BTreeSet<String>) -> bool {
        if self.column.reads_value() || self.column.row().format.key.schema_type().is_some() {
            return false;
        }
        let mut writer = SectionWriter::default();
        for (offset, key) in (0..).zip(keys) {
            writer.push(Offset(offset), Timestamp(0), Some(key.as_bytes()), Some(&[]), &[]);
        }
        let sections = vec![writer.finish(topic.clone(), PartitionIndex(0))];
        let routes = self.column.routes(&CallBatch { moment: Moment { time: Timestamp(0), seed: 0 }, sections });
        let excluded = routes.iter().flatten().filter(|record| match record.route {
            Route::Value(value) => self.values.binary_search(&value).is_err(),
            Route::Nobody | Route::All => false,
        });
        excluded.count() == keys.len()
    }

    /// The name of its column, if that is a plain one which `=` does not convert.
    pub fn unconverted_name(&self) -> Option<String> {
        let [only] = &self.column.0[..] else { return None };
        let Purpose::Equality(None) = only.purpose else { return None };
        Some(parse_expression(&only.text).ok()?.as_column()?.text.clone())
    }

    /// Moves this condition to a column of another source. None if that column has another type.
    pub(crate) fn moved_to(&self, row: &ProcessorRow, name: Name) -> Option<Self> {
        let [own] = &self.column.0[..] else { return None };
        let Purpose::Equality(conversion) = &own.purpose else { return None };
        let span = name.span;
        let column = Expr::new(ExprKind::Column { source: None, name }, span);
        let old = bind(&parse_expression(&own.text).ok()?, &mut RowChain::of_source(&own.row).ok()?).ok()?;
        let new = bind(&column, &mut RowChain::of_source(row).ok()?).ok()?;
        if old.ty() != new.ty() {
            return None;
        }
        Some(Self { column: RoutingColumn::new(row, &column, conversion.clone())?, values: self.values.clone() })
    }

    /// The first term that all rows of a source meet if they meet a condition.
    pub(crate) fn in_condition(condition: &Expr, row: &ProcessorRow) -> Option<Self> {
        let column = match &condition.kind {
            ExprKind::And(terms) => return terms.iter().find_map(|term| Self::in_condition(term, row)),
            ExprKind::Binary { operator: Operator::Equal, left, .. } if left.is_plain_read() => left,
            ExprKind::Binary { operator: Operator::Equal, right, .. } if right.is_plain_read() => right,
            ExprKind::In { value, is_negated: false, .. } if value.is_plain_read() => value,
            _ => return None,
        };
        let (conversion, constants) = compared_with(bind(condition, &mut RowChain::of_source(row).ok()?).ok()?)?;
        // JSON and nested values are equal by rules of their own.
        if constants
            .iter()
            .any(|value| matches!(value, Value::Json(_) | Value::Array(_) | Value::Map(_) | Value::Struct(_)))
        {
            return None;
        }
        let mut values: Vec<_> = constants.into_iter().filter(|value| !value.is_null()).map(RouteValue::of).collect();
        values.sort_unstable();
        values.dedup();
        Some(Self { column: RoutingColumn::new(row, column, conversion)?, values })
    }
}

impl RoutingColumn {
    fn new(row: &ProcessorRow, column: &Expr, conversion: Option<Conversion>) -> Option<Self> {
        let mut chain = RowChain::of_source(row).ok()?;
        let value = bind_converted(column, conversion.clone(), &mut chain)?;
        let text = Bound::new(Type::String, Node::Call(Box::new(key_text), vec![value]), "");
        Some(Self::of_program(row, column.to_string(), Purpose::Equality(conversion), grouped_by(chain, vec![text])))
    }

    /// Routes by a column without converting it. Returns `None` unless the column has this type.
    pub(crate) fn unconverted(row: &ProcessorRow, name: Name, ty: &Type) -> Option<Self> {
        let span = name.span;
        let column = Expr::new(ExprKind::Column { source: None, name }, span);
        let bound = bind(&column, &mut RowChain::of_source(row).ok()?).ok()?;
        if bound.ty() == ty { Self::new(row, &column, None) } else { None }
    }

    /// A column that is compared with a time of this type. A value of another type has [`Route::All`].
    pub(crate) fn of_time(row: &ProcessorRow, column: &Expr, conversion: Option<Conversion>, ty: Type) -> Option<Self> {
        let mut chain = RowChain::of_source(row).ok()?;
        // The digits below a millisecond are no reason to doubt a time.
        chain.cut_parts = None;
        let value = bind_converted(column, conversion.clone(), &mut chain)?;
        let purpose = Purpose::Time(conversion, ty.clone());
        let ms = Node::Call(
            Box::new(move |arguments| time_ms(&arguments.some(0)?, &ty).map(Value::Int).ok_or(expected(&ty))),
            vec![value],
        );
        let program = grouped_by(chain, vec![Bound::new(Type::BigInt, ms, "")]);
        Some(Self::of_program(row, column.to_string(), purpose, program))
    }

    /// A column by which a sort orders values of this type. None if it has another type.
    pub(crate) fn of_rank(row: &ProcessorRow, column: &Expr, ty: &Type, is_descending: bool) -> Option<Self> {
        let mut chain = RowChain::of_source(row).ok()?;
        chain.cut_parts = None;
        let value = bind(column, &mut chain).ok().filter(|value| value.ty() == ty)?;
        let rank = Node::Call(
            Box::new(move |arguments| {
                let rank = Rank::of(&arguments.some(0)?.into_sort_key(), is_descending);
                Ok(rank.map_or(Value::Null, |rank| Value::Int(rank.0.cast_signed())))
            }),
            vec![value],
        );
        let program = grouped_by(chain, vec![Bound::new(Type::BigInt, rank, "")]);
        Some(Self::of_program(row, column.to_string(), Purpose::Rank { is_descending }, program))
    }

    /// The key of a join that compares these parts in these types. Two partners have the same route.
    pub(crate) fn of_join_key(row: &ProcessorRow, parts: &[Expr], types: &[Type]) -> Option<Self> {
        let mut chain = RowChain::of_source(row).ok()?;
        let values = parts.iter().zip(types).map(|(part, ty)| bind_key(part, ty, &mut chain).ok());
        let values = values.collect::<Option<_>>()?;
        let purpose = Purpose::JoinKey(types.to_vec());
        Some(Self::of_program(row, List(parts).to_string(), purpose, grouped_by(chain, values)))
    }

    /// The join key of the table that a stream looks up. A tombstone has the route of its key.
    pub(crate) fn of_table_key(row: &ProcessorRow, join: &RowJoin) -> Option<Self> {
        let mut chain = RowChain::of_source(row).ok()?;
        chain.items.clear();
        let purpose = Purpose::JoinKey(join.key_types().to_vec());
        Some(Self::of_program(row, "record key".to_owned(), purpose, join.end_side(true, chain).ok()?))
    }

    fn of_program(row: &ProcessorRow, text: String, purpose: Purpose, mut program: RowProgram) -> Self {
        static COLUMNS: Interner<(String, Purpose, ProcessorRow), CompiledColumn> = Interner::empty();
        if !needs_value(&program) {
            program.reader.value = None;
            program.reader.time = None;
        }
        // A route decides in milliseconds. The query itself warns of microseconds in the rows that it reads.
        program.reader.watched_digits.of_times = false;
        let row = ProcessorRow { warns_of_microseconds: false, ..row.clone() };
        let source = (text.clone(), purpose.clone(), row.clone());
        let column = Arc::new(CompiledColumn { row, text, purpose, program });
        Self(Arc::new([COLUMNS.intern(source, column)]))
    }

    /// How the records of its source are read.
    pub fn row(&self) -> &ProcessorRow {
        &self.first().row
    }

    /// Whether the column needs the value of a record. If not, a broken value has the route of its key or its header.
    pub fn reads_value(&self) -> bool {
        self.0.iter().any(|column| column.reads_value())
    }

    /// The routes of decoded records of one partition, in their order. A record that is missing there has
    /// [`Route::All`]. None if the batch is malformed or too large; its parts may succeed.
    pub fn routes(&self, batch: &CallBatch) -> Option<Vec<RoutedRecord>> {
        let mut routes = self.first().routes(batch)?;
        if self.is_combination() {
            let later = self.0[1..].iter().map(|column| column.routes(batch));
            combinations::extend_routes(&mut routes, later.collect::<Option<_>>()?);
        }
        Some(routes)
    }

    fn first(&self) -> &CompiledColumn {
        &self.0[0]
    }
}

impl CompiledColumn {
    fn reads_value(&self) -> bool {
        self.program.reader.value.is_some()
    }

    fn routes(&self, batch: &CallBatch) -> Option<Vec<RoutedRecord>> {
        let program = &self.program;
        let routes_tombstones = !self.reads_value() && !program.reader.is_table;
        let outcome = if routes_tombstones && batch.records().flatten().any(|record| record.value.is_none()) {
            program.run(&without_values(batch)?)
        } else {
            program.run(batch)
        };
        let outcome = outcome.ok().filter(|outcome| !outcome.is_too_large)?;
        let routes = outcome.outputs.iter().map(|output| {
            let offset = output.offset;
            let is_doubtful = outcome.faults.iter().any(|fault| fault.offsets.binary_search(&offset).is_ok());
            let route = match &output.group {
                Some(text) if matches!(self.purpose, Purpose::Time(..) | Purpose::Rank { .. }) => {
                    RouteValue::of_number(text).map_or(Route::All, Route::Value)
                }
                Some(text) => Route::Value(RouteValue(hash(text))),
                None if is_doubtful => Route::All,
                None => Route::Nobody,
            };
            let has_key = program.reader.is_table && route != Route::All;
            let key = if has_key { output.record.key.as_deref().map(hash) } else { None };
            RoutedRecord { offset, route, key, is_doubtful }
        });
        Some(routes.collect())
    }
}

impl PartialEq for CompiledColumn {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text && self.purpose == other.purpose && self.row == other.row
    }
}

impl Eq for CompiledColumn {}

impl Hash for CompiledColumn {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.text.hash(state);
    }
}

impl fmt::Display for RoutingColumn {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let texts: Vec<_> = self.0.iter().map(|column| column.text.as_str()).collect();
        out.write_str(&texts.join(" and "))
    }
}

impl fmt::Debug for RoutingColumn {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, out)
    }
}

impl RoutedRecord {
    /// The route for a query that must not lose the warning about a doubtful value.
    pub fn sure_route(&self) -> Route {
        if self.is_doubtful { Route::All } else { self.route }
    }
}

impl RouteValue {
    /// The milliseconds, if its column is that of a [`TimeRange`](crate::plan::TimeRange).
    pub fn time_ms(self) -> i64 {
        self.0.cast_signed()
    }

    /// Another program gives a value the same bits only if it has the same [`hash_id`](Self::hash_id).
    pub fn to_bits(self) -> u64 {
        self.0
    }

    /// Differs between programs that hash values differently.
    pub fn hash_id() -> u64 {
        Self::of(Value::Int(0)).0
    }

    fn of_number(digits: &[u8]) -> Option<Self> {
        Some(Self(str::from_utf8(digits).ok()?.parse::<i64>().ok()?.cast_unsigned()))
    }

    fn of(value: Value<'_>) -> Self {
        let mut text = Vec::new();
        value.write_key(&mut text);
        Self(hash(&text))
    }
}

/// The milliseconds of a time, if it has this type.
pub(crate) fn time_ms(time: &Value<'_>, ty: &Type) -> Option<i64> {
    match (time, ty) {
        (Value::Timestamp(ms, _), Type::Timestamp) | (Value::Int(ms), Type::BigInt) => Some(*ms),
        (Value::Date(days, _), Type::Date) => Some(i64::from(*days) * DAY_MS),
        _ => None,
    }
}

/// Returns `None` for a nested column, whose comparisons have rules of their own. For example, an interval is compared
/// by its length.
fn bind_converted(column: &Expr, conversion: Option<Conversion>, chain: &mut RowChain) -> Option<Bound> {
    let bound = bind(column, chain).ok().filter(|bound| !bound.ty().is_nested())?;
    Some(match conversion {
        Some(conversion) => Bound::new(Type::Null, Node::Convert(bound.into(), conversion), ""),
        None => bound,
    })
}

fn grouped_by(mut chain: RowChain, values: Vec<Bound>) -> RowProgram {
    let group = GroupEnd::Slots(chain.compute(values));
    chain.into_program(KeyEnd::Unchanged, ValueEnd::Arguments(0..0, None), group)
}

/// A header of a table's row can change, and only the whole record says whether it replaces the row.
fn needs_value(program: &RowProgram) -> bool {
    program.operations.iter().any(|operation| match operation {
        Operation::Load(_, load) => match load.source {
            ColumnSource::KeyColumn(_) | ColumnSource::KeyText => false,
            ColumnSource::Header(_) => program.reader.is_table,
            _ => true,
        },
        Operation::Compute(..) => false,
        _ => true,
    })
}

/// Copies the batch with empty values, because a stream skips a tombstone before it reads the key. None if one is
/// malformed.
fn without_values(batch: &CallBatch) -> Option<CallBatch> {
    let mut sections = Vec::new();
    for section in &batch.sections {
        let mut records = Vec::new();
        for record in section.read() {
            let record = record.ok()?;
            record.write_with([record.key, Some(&[])], &[], &mut records);
        }
        sections.push(CallSection { records: records.into(), ..section.clone() });
    }
    Some(CallBatch { moment: batch.moment, sections })
}

/// Returns the conversion of the column in `=` or `IN`, and the constants with which its result is compared. They come
/// from the bound condition, so that they are what the query itself uses.
fn compared_with(condition: Bound) -> Option<(Option<Conversion>, Vec<Value<'static>>)> {
    match condition.into_node() {
        Node::InSet(column, constants) => Some((conversion_of(*column), constants)),
        Node::Tests { value, mut tests, .. } => match value.constant() {
            Some(constant) => {
                let test = tests.pop()?;
                let constant = match &test.conversion {
                    Some(conversion) => conversion.run("", constant, &mut Faults::new(Timestamp(0))),
                    None => constant.clone(),
                };
                Some((conversion_of(test.other), vec![constant]))
            }
            None => {
                // NULL equals nothing, and has a conversion of its own.
                tests.retain(|test| !test.other.constant().is_some_and(Value::is_null));
                let conversion = tests.first().and_then(|test| test.conversion.clone());
                let constants = tests.iter().map(|test| test.other.constant().cloned()).collect::<Option<_>>()?;
                tests.iter().all(|test| test.conversion == conversion).then_some((conversion, constants))
            }
        },
        _ => None,
    }
}

fn conversion_of(column: Bound) -> Option<Conversion> {
    if let Node::Convert(_, conversion) = column.into_node() { Some(conversion) } else { None }
}

/// Equal values have one text, whatever their types are: `7`, `7.0` and `7e0`.
fn key_text<'a>(arguments: &mut Arguments<'a, '_>) -> Result<Value<'a>, Failure> {
    let mut text = Vec::new();
    arguments.some(0)?.write_key(&mut text);
    Ok(Value::String(String::from_utf8(text).expect("JSON is UTF-8").into()))
}

fn hash(bytes: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(bytes);
    hasher.finish()
}
