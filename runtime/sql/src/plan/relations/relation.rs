//! The tree of relations. Each query becomes such a tree, and each way to run a query starts from it.
//!
//! The expressions of a relation name the columns of its inputs. Not here: how a `SELECT` is built (`select`), and how
//! the tree is cut into stages (`stages`).

use levada_api::{
    CallStep, EmitWord, GroupBy, JoinKindWord, ProcessorRow, ProcessorWindow, SqlAggregate, WindowBoundWord,
};

use super::shape::{Kind, Shape};
use crate::error::{Span, SqlError};
use crate::limits::SQL_STAGES_MAX;
use crate::once::{OnceJoin, OnceSort};
use crate::over::Top;
use crate::plan::catalog::Column;
use crate::plan::clauses::outputs::Outputs;
use crate::plan::expressions::module_calls::{calls_for_each_element, is_explode, lift_calls};
use crate::plan::expressions::names::Names;
use crate::plan::expressions::trees::rewrite;
use crate::plan::planner::{Mode, Wish};
use crate::plan::types::TopicRead;
use crate::syntax::{Expr, SelectItem};
use crate::types::Type;

/// A larger or higher tree counts as too many stages. Recursion over a smaller one is safe.
const RELATIONS_MAX: usize = 32 * SQL_STAGES_MAX;
const HEIGHT_MAX: usize = 3 * SQL_STAGES_MAX;
/// The time span of a join of streams in a direction in which nothing limits it: 10,000 years.
pub(in crate::plan) const ENDLESS_MS: u64 = 3_650_000 * 24 * 60 * 60 * 1_000;

/// Some rows, and how they are computed.
#[derive(Clone)]
pub(in crate::plan) struct Relation {
    pub(in crate::plan) operation: Operation,
    pub(in crate::plan) inputs: Vec<Relation>,
    /// The named columns. A scan and the last select list can have undeclared fields too.
    pub(in crate::plan) columns: Vec<Column>,
    pub(in crate::plan) shape: Shape,
}

#[derive(Clone)]
pub(in crate::plan) enum Operation {
    Scan(Box<Scan>),
    /// The source of a `SELECT` without `FROM`.
    OneRow,
    /// The rows that meet all conditions.
    Filter(Vec<Expr>),
    Project(Vec<SelectItem>),
    /// Adds the result of a module as a column.
    Call(CallStep),
    Aggregate(Box<Aggregate>),
    /// A join that follows its inputs as they change.
    Join(Box<Join>),
    /// A join that needs all rows of one input first.
    OnceJoin(Box<OnceJoin>),
    /// The rows of all inputs, which have the same columns. Even with one input, it can turn a stream into a table, and
    /// give each row the time of this column.
    Union {
        time: Option<String>,
    },
    /// Adds the column with this name and this call, and keeps the top of each partition.
    Rank((String, Expr), Top),
    /// Adds a column for each call.
    Over {
        calls: Vec<(String, Expr)>,
        grace_ms: Option<u64>,
    },
    Sort(OnceSort),
}

/// A stream, a table or a topic.
#[derive(Clone)]
pub(in crate::plan) struct Scan {
    pub(in crate::plan) name: String,
    pub(in crate::plan) row: ProcessorRow,
    pub(in crate::plan) read: TopicRead,
    /// Whether its stored records count also for a push query that shows only new rows.
    pub(in crate::plan) needs_history: bool,
    /// Whether it is a table of which each join sees the current rows, also that of a stream.
    pub(in crate::plan) is_current: bool,
}

#[derive(Clone)]
pub(in crate::plan) struct Aggregate {
    pub(in crate::plan) group_by: GroupBy,
    pub(in crate::plan) calls: SqlAggregate,
    pub(in crate::plan) window: Option<ProcessorWindow>,
    pub(in crate::plan) emit: Option<EmitWord>,
    /// The select list. Its columns are those before the step that computes the aggregate's input.
    pub(in crate::plan) items: Vec<SelectItem>,
    /// Whether it has no `GROUP BY` and no window.
    pub(in crate::plan) has_one_row: bool,
}

/// Each pair has the left side first.
#[derive(Clone, Default)]
pub(in crate::plan) struct Join {
    pub(in crate::plan) span: Span,
    pub(in crate::plan) kind: JoinKindWord,
    pub(in crate::plan) reads_table: [bool; 2],
    /// The join key, unless that is a table's own key.
    pub(in crate::plan) on: [Option<Vec<Expr>>; 2],
    /// The bounds that follow a table's own key.
    pub(in crate::plan) window_keys: [Vec<WindowBoundWord>; 2],
    pub(in crate::plan) within_ms: Option<(u64, u64)>,
    pub(in crate::plan) grace_ms: Option<u64>,
    pub(in crate::plan) keeps_left_time: bool,
}

impl Relation {
    /// The source of a `SELECT` without `FROM`.
    pub(in crate::plan) fn one_row() -> Self {
        Self {
            operation: Operation::OneRow,
            inputs: Vec::new(),
            columns: Vec::new(),
            shape: Shape::of_kind(Kind::Rows),
        }
    }

    /// All rows of some relations with the same columns.
    pub(in crate::plan) fn union(inputs: Vec<Self>, kind: Kind) -> Self {
        let columns = inputs[0].columns.clone();
        Self { operation: Operation::Union { time: None }, inputs, columns, shape: Shape::of_kind(kind) }
    }

    /// Returns these rows without their key, each with the time in this column. `kind` is the one that they had.
    pub(in crate::plan) fn with_time(self, column: String, kind: Kind) -> Self {
        Self { operation: Operation::Union { time: Some(column) }, ..Self::union(vec![self], kind.without_key()) }
    }

    /// A relation over this one, with the same shape, and with these columns after its own.
    pub(in crate::plan) fn then(self, operation: Operation, added: impl IntoIterator<Item = Column>) -> Self {
        let columns = self.columns.iter().cloned().chain(added).collect();
        let shape = self.shape.clone();
        Self { operation, inputs: vec![self], columns, shape }
    }

    /// The rows that meet all conditions, with these columns.
    ///
    /// A module gets a whole batch, so each call is a relation of its own. Those before the calls apply the conditions
    /// that need none, and name the values that the later ones use.
    pub(in crate::plan) fn select(
        self,
        conditions: Vec<Expr>,
        mut outputs: Outputs,
        names: &Names<'_>,
    ) -> Result<Self, SqlError> {
        let explodes = outputs.explodes();
        let columns = outputs.columns(names)?;
        let mut shape = self.shape.project(&outputs);
        if explodes && shape.is_table() {
            shape = Shape { times: shape.times, ..Shape::of_kind(Kind::Rows) };
        }
        let (early, mut late): (Vec<_>, _) =
            conditions.into_iter().partition(|condition| names.find_module_call(condition).is_none());
        let mut rows = self.filter(early);
        if explodes && names.planner.mode == Mode::Bounded && rows.shape.is_table() && rows.is_stored() {
            rows = rows.without_keys(outputs.values_mut().into_iter().chain(&mut late).collect(), names)?;
        }
        if explodes && calls_for_each_element(&outputs.values(), names) {
            rows = rows.explode_and_call(outputs.values_mut(), late, names)?;
        } else if outputs.values().into_iter().chain(&late).any(|value| names.find_module_call(value).is_some()) {
            rows = rows.call_modules(outputs.values_mut(), &mut late, names)?.filter(late);
        } else if rows.has_only(&outputs) {
            return Ok(Self { shape, ..rows });
        }
        Ok(Self { operation: Operation::Project(outputs.items()), inputs: vec![rows], columns, shape })
    }

    /// Each row with its partners among other rows. The result has the shape of these rows, until the caller knows
    /// better.
    pub(in crate::plan) fn join(self, other: Self, join: Join) -> Self {
        let mut joined = self.then(Operation::Join(Box::new(join)), other.columns.clone());
        joined.inputs.push(other);
        joined
    }

    /// A join on the key of a table, whose changes also change the earlier results. So the rows of a stream stay in the
    /// state.
    pub(in crate::plan) fn join_table(self, table: Self, join: Join, wish: Wish) -> Self {
        let is_final =
            self.shape.kind != Kind::Table && table.shape.kind == Kind::Growing && join.kind == JoinKindWord::Inner;
        let shape = self.shape.joined_with_table(is_final, wish);
        let keeps_left_time = !self.shape.is_table();
        let left = if keeps_left_time { Self::union(vec![self], Kind::Table) } else { self };
        Self { shape, ..left.join(table, Join { reads_table: [true, true], keeps_left_time, ..join }) }
    }

    /// Checks the tree's size. Each loop that adds relations must call it, or a short query could make a huge tree.
    pub(in crate::plan) fn checked(self, span: Span) -> Result<Self, SqlError> {
        let is_too_large = self.height() > HEIGHT_MAX || self.inputs_first().len() > RELATIONS_MAX;
        if is_too_large { Err(too_many_stages(span)) } else { Ok(self) }
    }

    /// All its relations, each after its inputs, from left to right.
    pub(in crate::plan) fn inputs_first(&self) -> Vec<&Self> {
        let mut all = Vec::new();
        let mut waiting = vec![self];
        while let Some(relation) = waiting.pop() {
            all.push(relation);
            waiting.extend(&relation.inputs);
        }
        all.reverse();
        all
    }

    /// Whether its rows are those of stored streams and tables, which are at most filtered, computed from one row, or
    /// joined.
    pub(in crate::plan) fn is_stored(&self) -> bool {
        match &self.operation {
            Operation::Scan(_) => true,
            Operation::Filter(_) | Operation::Project(_) | Operation::Call(_) | Operation::Join(_) => {
                self.inputs.iter().all(Self::is_stored)
            }
            _ => false,
        }
    }

    /// Whether each row still has the key of its record in a source.
    pub(in crate::plan) fn keeps_keys(&self) -> bool {
        match &self.operation {
            Operation::Scan(_) => true,
            Operation::Filter(_) | Operation::Project(_) | Operation::Call(_) => self.inputs[0].keeps_keys(),
            _ => false,
        }
    }

    /// Whether each row comes from one record of a stream, whatever the other records of that stream are.
    pub(in crate::plan) fn follows_single_records(&self) -> bool {
        match &self.operation {
            Operation::Scan(scan) => !scan.read.is_table,
            Operation::Filter(_) | Operation::Project(_) | Operation::Call(_) | Operation::Union { .. } => {
                self.inputs.iter().all(Self::follows_single_records)
            }
            Operation::Join(join) => join.reads_table == [false, true] && self.inputs[0].follows_single_records(),
            _ => false,
        }
    }

    /// Changes each scan of the tree.
    pub(in crate::plan) fn change_scans(&mut self, change: fn(&mut Scan)) {
        if let Operation::Scan(scan) = &mut self.operation {
            change(scan);
        }
        self.inputs.iter_mut().for_each(|input| input.change_scans(change));
    }

    /// Whether a stream that joins these rows on their key gets those of its own time.
    pub(in crate::plan) fn has_versions(&self) -> bool {
        self.is_stored() && self.scans().all(|scan| !scan.is_current)
    }

    /// The indexes of the query's sources that it reads.
    pub(in crate::plan) fn sources(&self) -> impl Iterator<Item = usize> {
        self.scans().filter_map(|scan| scan.read.source)
    }

    pub(in crate::plan) fn scans(&self) -> impl Iterator<Item = &Scan> {
        self.inputs_first().into_iter().filter_map(|relation| match &relation.operation {
            Operation::Scan(scan) => Some(&**scan),
            _ => None,
        })
    }

    /// Returns the limit of a column that is a rank with a limit.
    pub(in crate::plan) fn largest_rank(&self, column: &str) -> Option<u64> {
        match &self.operation {
            Operation::Rank((name, _), top) if name == column => Some(top.limit),
            Operation::Filter(_) => self.inputs[0].largest_rank(column),
            Operation::Project(items) => items.iter().find_map(|item| {
                let (_, value) = item.named().filter(|(name, _)| name.text == column)?;
                self.inputs[0].largest_rank(&value.as_column()?.text)
            }),
            _ => None,
        }
    }

    /// The names and types of its columns.
    pub(in crate::plan) fn types(&self) -> Vec<(String, Type)> {
        self.columns.iter().map(|column| (column.name.clone(), column.sql_type.clone())).collect()
    }

    fn height(&self) -> usize {
        1 + self.inputs.iter().map(Self::height).max().unwrap_or(0)
    }

    pub(in crate::plan) fn filter(self, conditions: Vec<Expr>) -> Self {
        if conditions.is_empty() { self } else { self.then(Operation::Filter(conditions), []) }
    }

    /// Whether a select list would change nothing. The records of a scan, and the rows of a join, are not in the form
    /// of a result.
    fn has_only(&self, outputs: &Outputs) -> bool {
        let source = if let Operation::Filter(_) = self.operation { &self.inputs[0] } else { self };
        let names = outputs
            .named
            .iter()
            .map(|output| output.value.as_column().map(|name| &name.text).filter(|name| **name == output.name));
        !matches!(source.operation, Operation::Scan(_) | Operation::Join(_) | Operation::OnceJoin(_))
            && outputs.open.is_empty()
            && names.eq(self.columns.iter().map(|column| Some(&column.name)))
    }

    /// The current rows of a table as plain rows, with the columns that some values use. A step on a table gives one
    /// row for each key.
    fn without_keys(self, mut values: Vec<&mut Expr>, names: &Names<'_>) -> Result<Self, SqlError> {
        let carried = carry_columns(&mut values)?;
        // Only the `ROWVALUE` of a `*` has no type yet.
        let columns = carried
            .named
            .iter()
            .map(|output| Column::new(&output.name, names.type_of(&output.value).unwrap_or(Type::Json)));
        let rows = Self { columns: columns.collect(), ..self.then(Operation::Project(carried.items()), []) };
        Ok(Self::union(vec![rows], Kind::Rows))
    }

    /// The rows that meet the conditions, once for each element. Then the calls of modules beside `EXPLODE` become
    /// columns.
    fn explode_and_call(
        mut self,
        mut values: Vec<&mut Expr>,
        mut conditions: Vec<Expr>,
        names: &Names<'_>,
    ) -> Result<Self, SqlError> {
        let mut elements = Outputs::default();
        for value in &mut values {
            rewrite(value, &mut |expr, _| {
                if !is_explode(expr) {
                    return elements.carry_column(expr);
                }
                *expr = elements.carry(expr)?;
                Ok(true)
            })?;
        }
        if elements.values().into_iter().chain(&conditions).any(|value| names.find_module_call(value).is_some()) {
            self = self.call_modules(elements.values_mut(), &mut conditions, names)?.filter(conditions);
        }
        self.call_after(elements, values, &mut [], names)
    }

    /// Replaces each call of a module in the values and the conditions by a column.
    fn call_modules(
        self,
        mut values: Vec<&mut Expr>,
        conditions: &mut [Expr],
        names: &Names<'_>,
    ) -> Result<Self, SqlError> {
        let mut all: Vec<_> = values.iter_mut().map(|value| &mut **value).chain(conditions.iter_mut()).collect();
        let carried = carry_columns(&mut all)?;
        self.call_after(carried, values, conditions, names)
    }

    /// Replaces the module calls in values and conditions that name the columns of this select list.
    fn call_after(
        self,
        carried: Outputs,
        values: Vec<&mut Expr>,
        conditions: &mut [Expr],
        names: &Names<'_>,
    ) -> Result<Self, SqlError> {
        // Only the relations around the calls need columns and a shape.
        let mut rows = self.then(Operation::Project(carried.items()), []);
        for call in lift_calls(values, conditions, carried, names)? {
            rows = rows.then(Operation::Call(call), []).checked(Span::default())?;
        }
        Ok(rows)
    }
}

/// Whether the rows of a join's side stay without a partner.
pub(in crate::plan) fn keeps_unmatched(kind: JoinKindWord, side: usize) -> bool {
    matches!((kind, side), (JoinKindWord::Full, _) | (JoinKindWord::Left, 0) | (JoinKindWord::Right, 1))
}

pub(in crate::plan) fn too_many_stages(span: Span) -> SqlError {
    SqlError::too_large(
        span,
        format!("the query needs more than {SQL_STAGES_MAX} stages: store a part of it as a stream or table"),
    )
}

/// The select list of the columns that some values use. The values then name the columns of that list.
fn carry_columns(values: &mut [&mut Expr]) -> Result<Outputs, SqlError> {
    let mut carried = Outputs::default();
    for value in values {
        rewrite(value, &mut |expr, _| carried.carry_column(expr))?;
    }
    Ok(carried)
}
