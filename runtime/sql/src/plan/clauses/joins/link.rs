//! One join: which equalities are its key, how it runs, and which rows of a table it sees.
//!
//! A join follows its inputs if it has a key by which an operator finds the partners of a row. A bounded query can have
//! any other join too, because it can collect all rows of one side first.

mod calls;
mod errors;
mod relations;

use levada_api::{JoinKindWord, WindowBoundWord};
use levada_model::limits::{EARLIER_JOIN_GRACE_MS, GRACE_MS_DEFAULT};

use super::conditions::SourceSet;
use super::span::TimeSpan;
use super::{JoinClause, coalesce};
use crate::coercion::comparison_type;
use crate::error::SqlError;
use crate::limits::SQL_COLUMNS_MAX;
use crate::once::JoinKey;
use crate::plan::clauses::outputs::Outputs;
use crate::plan::expressions::names::Names;
use crate::plan::planner::{Mode, Wish};
use crate::plan::relations::relation::{ENDLESS_MS, Relation, keeps_unmatched};
use crate::plan::relations::shape::{KeyPart, Kind, Shape, has_value};
use crate::syntax::{self, Expr};

/// The join of all earlier sources with the next one.
#[derive(Clone)]
pub(super) struct Link {
    clause: syntax::Join,
    /// The index of the next source.
    pub(super) next: usize,
    /// The earlier rows, and those of the next source.
    sides: [Side; 2],
    /// The equalities between both sides that are the key.
    pairs: Vec<Pair>,
    /// The conditions that are no part of the key.
    pub(super) conditions: Vec<Expr>,
    /// See [`Method::Explodes`].
    pub(super) elements: Option<Outputs>,
    method: Method,
    /// Whether a query that continues could have this join too.
    can_follow: bool,
    /// The shape of the joined rows.
    shape: Shape,
}

#[derive(Clone)]
pub(super) struct Side {
    pub(super) sources: SourceSet,
    pub(super) shape: Shape,
    /// See [`Relation::has_versions`].
    has_versions: bool,
    /// Whether it is one stored source that shows only its current rows.
    pub(super) is_current: bool,
    /// Set if the join key is the side's own key: the bounds of its window that belong to the join key.
    own_key: Option<Vec<WindowBoundWord>>,
    /// The column whose time its rows get, because the span of the join is about that column.
    new_time: Option<Expr>,
    /// How much the time of a source's record can be before that of the joined row.
    spread_ms: u64,
    /// Whether its join key may call modules.
    may_call: bool,
}

/// An equality of `ON`, with the value of the earlier rows first.
#[derive(Clone)]
struct Pair {
    values: [Expr; 2],
    condition: Expr,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Method {
    /// An operator gets the records of both sides. With `is_swapped`, the next source is its left side. With
    /// `looks_up`, each record of a stream gets the row that a stored table had at the record's time. Every other join
    /// has the current rows.
    Follows { is_swapped: bool, looks_up: bool },
    /// The join collects the rows of one side first.
    Once(JoinKey),
    /// The next source is a function of the earlier rows. A select list adds its elements to these.
    Explodes,
}

/// The indexes of the pairs that have a table's key, in the key's order, and the bounds of its window among them.
type Cover = (Vec<usize>, Vec<WindowBoundWord>);

impl Side {
    pub(super) fn of_source(index: usize, rows: &Relation, names: &mut Names<'_>) -> Self {
        let mut shape = rows.shape.resolve(index, names);
        // Windows without groups have the key `ROWKEY`, which is only their window.
        if shape.window.is_some()
            && rows.is_stored()
            && !names.sources[index].columns.iter().any(|column| column.is_key)
        {
            shape.key.retain(|part| !part.values.iter().any(|value| names.is_row_key(value)));
        }
        let sources = SourceSet::only(index);
        let has_versions = rows.has_versions();
        let is_current = rows.is_stored() && !has_versions;
        Self { sources, shape, has_versions, is_current, own_key: None, new_time: None, spread_ms: 0, may_call: false }
    }

    pub(super) fn is_stream(&self) -> bool {
        self.shape.kind.is_stream()
    }

    pub(super) fn is_stored_table(&self) -> bool {
        (self.has_versions || self.is_current) && self.shape.is_table()
    }

    /// Whether the value can be a part of this side's join key.
    fn can_have_key(&self, value: &Expr, names: &Names<'_>) -> bool {
        if self.may_call { self.sources.has_columns_of(value, names) } else { self.sources.can_compute(value, names) }
    }

    fn with_new_time(&self, rows: Relation) -> Relation {
        match self.new_time.as_ref().and_then(Expr::as_column) {
            Some(time) => rows.with_time(time.text.clone(), self.shape.kind),
            None => rows,
        }
    }

    /// Returns `None` unless the pairs cover this side's whole table key. One bound tells the windows of a key apart.
    fn cover(&self, pairs: &[Pair], side: usize) -> Option<Cover> {
        let position = |values: &[Expr]| pairs.iter().position(|pair| has_value(values, &pair.values[side]));
        let mut cover: Cover =
            (self.shape.key.iter().map(|part| position(&part.values)).collect::<Option<_>>()?, Vec::new());
        for (values, bound) in self.shape.window.iter().flatten().zip([WindowBoundWord::Start, WindowBoundWord::End]) {
            if let Some(index) = position(values) {
                cover.0.push(index);
                cover.1.push(bound);
            }
        }
        let has_window = self.shape.window.is_none() || !cover.1.is_empty();
        (has_window && !cover.0.is_empty()).then_some(cover)
    }
}

/// How it runs.
impl Link {
    /// `later` has the conditions that all joined rows must meet afterwards.
    pub(super) fn new(
        JoinClause { clause, conditions: all, elements }: JoinClause,
        next: usize,
        sides: [Side; 2],
        later: &[Expr],
        wish: Wish,
        names: &Names<'_>,
    ) -> Result<Self, SqlError> {
        let mut pairs = Vec::new();
        if elements.is_some() {
            let shape = Shape::of_kind(sides[0].shape.kind.without_key());
            let method = Method::Explodes;
            return Ok(Self { clause, next, sides, pairs, conditions: all, elements, method, can_follow: true, shape });
        }
        let mut conditions = Vec::new();
        for condition in all {
            let [earlier, next] = &sides;
            match condition.equal_operands(|a, b| earlier.can_have_key(a, names) && next.can_have_key(b, names)) {
                Some(values) => pairs.push(Pair { values: values.map(Expr::clone), condition }),
                None => conditions.push(condition),
            }
        }
        if pairs.len() > SQL_COLUMNS_MAX {
            let detail = format!("the key of a join has at most {SQL_COLUMNS_MAX} columns: compare fewer");
            return Err(SqlError::too_large(pairs[0].condition.span, detail));
        }
        let method = Method::Once(JoinKey::Left);
        let shape = Shape::of_kind(Kind::Rows);
        let once = Self { clause, next, sides, pairs, conditions, elements, method, can_follow: false, shape };
        once.check_times(names.planner.mode)?;
        if names.planner.mode != Mode::Bounded {
            return once
                .clone()
                .follow(wish, names)
                .or_else(|error| once.with_span(later, error, names)?.follow(wish, names));
        }
        let has_windows = once.sides.iter().any(|side| side.shape.window.is_some());
        Ok(match once.clone().follow(Wish::Any, names).ok() {
            Some(link) if !has_windows && (link.looks_up() || link.sides.iter().all(|side| side.has_versions)) => link,
            following => once.with_once_shape(following),
        })
    }

    pub(super) fn as_side(&self) -> Side {
        let [left, right] = &self.sides;
        let (before_ms, after_ms) = self.clause.within_ms.unwrap_or_default();
        Side {
            sources: left.sources.with(right.sources),
            shape: self.shape.clone(),
            has_versions: !self.is_once() && left.has_versions && right.has_versions,
            is_current: false,
            own_key: None,
            new_time: None,
            spread_ms: left.spread_ms + before_ms.max(after_ms),
            may_call: false,
        }
    }

    /// Switches to the join of a bounded query. The rows and their keys stay the same, but only one side is in memory.
    pub(super) fn drop_operator(&mut self) {
        if self.follows() {
            self.method = Method::Once(match self.sides.each_mut().map(|side| side.own_key.take()) {
                [None, Some(_)] => JoinKey::Left,
                [Some(_), None] => JoinKey::Right,
                _ => JoinKey::Compared,
            });
        }
    }

    /// Decides which equalities are the key of an operator, and which side is its left one.
    fn follow(mut self, wish: Wish, names: &Names<'_>) -> Result<Self, SqlError> {
        if self.pairs.is_empty() {
            return Err(self.equality_error());
        }
        let tables = self.tables();
        let covers = [0, 1].map(|side| if tables[side] { self.sides[side].cover(&self.pairs, side) } else { None });
        // A row whose key is NULL has no place in a join on both keys.
        let keeps_null =
            |side: usize| self.keeps(side) && self.sides[side].shape.key.iter().any(|part| part.is_nullable);
        let (key, own_keys) = match (tables, covers, self.clause.kind) {
            ([false, false], ..) => ((0..self.pairs.len()).collect(), [None, None]),
            (_, [Some(left), Some(right)], _) if left.0 == right.0 && !keeps_null(0) && !keeps_null(1) => {
                (left.0, [Some(left.1), Some(right.1)])
            }
            (_, [_, Some(right)], JoinKindWord::Inner | JoinKindWord::Left) => (right.0, [None, Some(right.1)]),
            (_, [Some(left), _], JoinKindWord::Inner | JoinKindWord::Right) => (left.0, [Some(left.1), None]),
            (_, covers, _) => return Err(self.key_error(&covers, names)),
        };
        let others = self.pairs.iter().enumerate().filter(|(index, _)| !key.contains(index));
        self.conditions.extend(others.map(|(_, pair)| pair.condition.clone()));
        self.pairs = key.iter().map(|index| self.pairs[*index].clone()).collect();
        let is_swapped = own_keys[0].is_some() && own_keys[1].is_none();
        let continues = names.planner.mode != Mode::Bounded;
        let needs_stream = if continues {
            wish == Wish::Stream || self.clause.grace_ms.is_some()
        } else {
            self.clause.source.as_of.is_some()
        };
        let looks_up = self.sides[usize::from(is_swapped)].shape.kind.sees_own_time(needs_stream)
            && tables != [false, false]
            && self.sides[usize::from(!is_swapped)].has_versions;
        self.method = Method::Follows { is_swapped, looks_up };
        self.can_follow = true;
        self.sides.iter_mut().zip(own_keys).for_each(|(side, own_key)| side.own_key = own_key);
        if let Some(condition) = self.conditions.first()
            && !self.is_inner()
            && self.optional_side().is_none()
        {
            let detail = "in a query that continues, this outer join has only the equalities of its key and a time span in ON: filter \
                          that side in an inner query, move the condition to WHERE, or run it once";
            return Err(SqlError::invalid(condition.span, detail));
        }
        if tables == [false, false] && self.clause.within_ms.is_none() && continues {
            let detail = "a join of two streams needs a limit in time: write WITHIN 1 HOUR before ON, or a condition such as b.ROWTIME \
                          BETWEEN a.ROWTIME AND a.ROWTIME + INTERVAL '1' HOUR";
            return Err(SqlError::invalid(self.clause.span, detail));
        }
        if tables == [false, false] && continues && !self.is_inner() && self.clause.grace_ms.is_none() {
            if !names.planner.settings.is_stored {
                let detail = "an outer join of two streams gives a row without a partner when none can come any more, so it \
                              must state how long it waits for late records: add `GRACE PERIOD 1 MINUTE` before ON";
                return Err(SqlError::invalid(self.clause.span, detail));
            }
            self.clause.grace_ms = Some(EARLIER_JOIN_GRACE_MS);
        }
        self.shape = self.followed_shape(wish, names)?;
        Ok(self)
    }

    /// Gives this join the `WITHIN` that its conditions imply. If they imply none, it returns `error`.
    fn with_span(mut self, later: &[Expr], error: SqlError, names: &Names<'_>) -> Result<Self, SqlError> {
        if self.clause.within_ms.is_some() || self.sides.iter().any(|side| side.shape.kind == Kind::Table) {
            return Err(error);
        }
        // In an outer join, `ON` decides which rows have no partner. So the operator must apply all of it.
        let is_exact = !self.is_inner() && !self.conditions.is_empty();
        let conditions = self.conditions.iter().chain(if is_exact { &[] } else { later });
        let span = TimeSpan::find(conditions, &self.sides, names);
        let may_be_endless =
            span.is_some() || (self.tables() == [false, false] && names.planner.mode == Mode::Persistent);
        // A time that is not the rows' own may be in any order. With one limit, that is not worth late records.
        let span = span.filter(|span| span.is_closed() || span.other_times(&self.sides).iter().all(Option::is_none));
        let Some(span) = span.filter(|span| span.is_closed() || self.is_inner()) else {
            if !may_be_endless || !self.is_inner() {
                return Err(error);
            }
            self.clause.within_ms = Some((ENDLESS_MS, ENDLESS_MS));
            self.clause.grace_ms.get_or_insert(ENDLESS_MS);
            return Ok(self);
        };
        if is_exact {
            if span.least_ms > Some(0) || span.most_ms < Some(0) {
                let detail = "in a query that continues, the time span of an outer join must include equal times: write BETWEEN a.time \
                              AND a.time + INTERVAL '1' HOUR, or run the query once";
                return Err(SqlError::invalid(self.condition_span(), detail));
            }
            self.conditions.retain(|condition| !span.includes(condition, &self.sides, names));
        }
        let [before_ms, after_ms] = [span.least_ms.map(i64::saturating_neg), span.most_ms]
            .map(|ms| ms.map_or(ENDLESS_MS, |ms| ms.max(0).cast_unsigned().min(ENDLESS_MS)));
        self.clause.within_ms = Some((before_ms, after_ms));
        [self.sides[0].new_time, self.sides[1].new_time] = span.other_times(&self.sides);
        // An earlier join gives its rows in the order of the later time, so each of the two times is out of order by
        // its span.
        if self.sides[0].new_time.is_some() && self.sides[0].spread_ms > 0 && self.is_inner() {
            self.clause.grace_ms.get_or_insert(GRACE_MS_DEFAULT + self.sides[0].spread_ms.min(ENDLESS_MS));
        }
        Ok(self)
    }

    fn followed_shape(&self, wish: Wish, names: &Names<'_>) -> Result<Shape, SqlError> {
        let key = (0..self.pairs.len()).map(|at| self.key_part(at, names)).collect::<Result<_, _>>()?;
        let [left, right] = self.sides.each_ref().map(|side| side.shape.kind);
        let is_final = self.is_inner() && left != Kind::Table && right != Kind::Table;
        Ok(match self.sides.iter().find(|side| side.own_key.is_none()) {
            _ if self.tables() == [false, false] => Shape { key, ..Shape::of_kind(left.with(right)) },
            Some(Side { shape, .. }) if self.looks_up() => {
                Shape { key, times: shape.times.clone(), ..Shape::of_kind(shape.kind) }
            }
            Some(referrer) => {
                let shape = referrer.shape.joined_with_table(is_final, wish);
                // Even final rows are no stream after this join. Otherwise the wish would decide what a later join
                // sees.
                if shape.is_table() { shape } else { Shape { kind: Kind::Rows, ..shape } }
            }
            None => Shape { key, ..Shape::of_kind(if is_final { Kind::Growing } else { Kind::Table }) },
        })
    }

    /// One column of the join key. A side that can be missing does not have its value.
    fn key_part(&self, at: usize, names: &Names<'_>) -> Result<KeyPart, SqlError> {
        let pair = &self.pairs[at];
        let [a, b] = &pair.values;
        let [left, right] = [0, 1].map(|index| match &self.sides[index] {
            Side { own_key: Some(_), shape, .. } if at < shape.key.len() => shape.key[at].values.clone(),
            _ => vec![pair.values[index].clone()],
        });
        let values = match self.clause.kind {
            JoinKindWord::Inner => [left, right].concat(),
            JoinKindWord::Left => left,
            JoinKindWord::Right => right,
            JoinKindWord::Full => vec![coalesce(a, b), coalesce(b, a)],
        };
        let sql_type = comparison_type(&names.type_of(a)?, &names.type_of(b)?);
        let mismatch =
            || SqlError::invalid(pair.condition.span, "the types of the keys differ: write CAST for one of them");
        Ok(KeyPart::new(values, sql_type.ok_or_else(mismatch)?))
    }

    /// The rows keep the keys of the earlier ones, so they are a table only if each of these has at most one partner.
    /// They are a stream only if both sides are streams, or if they are one in `following`, the same join with an
    /// operator.
    fn with_once_shape(mut self, following: Option<Self>) -> Self {
        self.can_follow = following.is_some();
        let is_unique = self.tables() == [true, true] && self.sides[1].cover(&self.pairs, 1).is_some();
        self.shape = match following.map(|link| link.shape.kind) {
            _ if is_unique && !self.keeps(1) => self.sides[0].shape.clone(),
            Some(kind) => Shape::of_kind(kind.without_key()),
            None => Shape::of_kind(self.sides[0].shape.kind.with(self.sides[1].shape.kind)),
        };
        self
    }

    /// Returns the partner's side in an outer join whose kept rows have at most one partner.
    fn optional_side(&self) -> Option<usize> {
        (0..2).find(|side| self.keeps(1 - side) && !self.keeps(*side) && self.sides[*side].own_key.is_some())
    }
}

/// What it is.
impl Link {
    pub(super) fn earlier(&self) -> SourceSet {
        self.sides[0].sources
    }

    /// Returns whether each side counts as a table. With `WITHIN`, rows that never change do not.
    pub(super) fn tables(&self) -> [bool; 2] {
        self.sides
            .each_ref()
            .map(|side| side.shape.kind == Kind::Table || (side.shape.is_table() && self.clause.within_ms.is_none()))
    }

    /// Whether a stream looks up the rows of a stored table.
    pub(super) fn looks_up(&self) -> bool {
        matches!(self.method, Method::Follows { looks_up: true, .. })
    }

    fn follows(&self) -> bool {
        matches!(self.method, Method::Follows { .. })
    }

    pub(super) fn is_once(&self) -> bool {
        matches!(self.method, Method::Once(_))
    }

    pub(super) fn is_inner(&self) -> bool {
        self.clause.kind == JoinKindWord::Inner
    }

    pub(super) fn has_equality(&self) -> bool {
        !self.pairs.is_empty()
    }

    /// Whether it needs each change of the table on this side.
    pub(super) fn needs_history(&self, side: usize) -> bool {
        self.follows() && self.tables()[side]
    }

    /// Whether it takes a stream and gives none, in a way that only a bounded query has, or because it wants the
    /// current rows. The stream should look up its other tables first.
    pub(super) fn needs_end_of_stream(&self) -> bool {
        self.sides[0].is_stream() && !self.shape.kind.is_stream() && (!self.can_follow || self.sides[1].is_current)
    }

    /// Whether the rows of a side stay without a partner.
    pub(super) fn keeps(&self, side: usize) -> bool {
        keeps_unmatched(self.clause.kind, side)
    }

    /// The values that it needs of its sides.
    pub(super) fn values(&self) -> impl Iterator<Item = &Expr> {
        let sides = (0..2).filter(|side| self.sides[*side].own_key.is_none());
        let keys = sides.flat_map(|side| self.pairs.iter().map(move |pair| &pair.values[side]));
        let arrays = self.elements.iter().flat_map(Outputs::values);
        keys.chain(&self.conditions).chain(arrays).chain(self.sides.iter().filter_map(|side| side.new_time.as_ref()))
    }
}
