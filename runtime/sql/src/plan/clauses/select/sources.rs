//! What a `SELECT` reads: the relation of each source, and what the conditions say about it. Not here: how two are
//! joined (`joins`).

use levada_api::JoinKindWord;

use super::Select;
use super::inner::{Inner, Wanted};
use crate::error::SqlError;
use crate::formats::KeyColumns;
use crate::plan::catalog::Column;
use crate::plan::clauses::joins::{JoinClause, Reader, SourceSet};
use crate::plan::clauses::{joins, lateral, temporal};
use crate::plan::expressions::trees;
use crate::plan::planner::{Mode, Wish};
use crate::plan::reads::bounds;
use crate::plan::relations::relation::{Operation, Relation, Scan};
use crate::plan::relations::shape::Shape;
use crate::plan::statements::schemas;
use crate::plan::types::TopicRead;
use crate::plan::warnings::expectations;
use crate::syntax::{Expr, ExprKind, JoinCondition, Name, Operator, Source, SourceInput};
use crate::types::Type;

impl Select<'_> {
    pub(super) fn add_source(&mut self, source: &Source) -> Result<(), SqlError> {
        if let Some(function) = lateral::function(source) {
            if self.inner.is_empty() {
                let detail = "this function can use only the columns of the sources before it in the same FROM: write FROM \
                              source CROSS JOIN UNNEST(array), or test an array with ARRAY_CONTAINS or FILTER";
                return Err(SqlError::invalid(function.span, detail));
            }
            self.inner.push(None);
            return self.names.add_inner(lateral::heading(function), source);
        }
        let inner = match &source.input {
            SourceInput::Stored(name) => return self.names.add_stored(name, source).map(|()| self.inner.push(None)),
            SourceInput::Query(query) => Inner::of_query(query, self.names.planner)?,
            SourceInput::Set(set) => Inner::of_set(set, self.names.planner)?,
        };
        self.names.add_inner(inner.heading.clone(), source)?;
        self.inner.push(Some(inner));
        Ok(())
    }

    /// Gives the joins the conditions that they do not state themselves.
    pub(super) fn complete_joins(&mut self) -> Result<(), SqlError> {
        for next in 1..=self.joins.len() {
            // A later join that keeps the rows of its right side would keep those that these conditions must drop.
            let is_dropped_later = self.joins[next..]
                .iter()
                .all(|join| matches!(join.clause.kind, JoinKindWord::Inner | JoinKindWord::Left));
            if matches!(self.joins[next - 1].clause.condition, JoinCondition::None) && is_dropped_later {
                let is_own = |condition: &mut Expr| {
                    SourceSet::before(next + 1).can_compute(condition, &self.names)
                        && !SourceSet::before(next).can_compute(condition, &self.names)
                };
                self.joins[next - 1].conditions.extend(self.conditions.extract_if(.., is_own));
            }
            self.match_windows(next)?;
        }
        Ok(())
    }

    /// Whether all its sources are stored, and are joined without their windows.
    pub(super) fn reads_only_stored_rows(&self) -> bool {
        self.names
            .sources
            .iter()
            .all(|source| source.stored.is_some() && !(self.names.is_join() && source.is_windowed()))
    }

    /// The joined rows of all sources. The conditions that follow the last join are then among those of the query.
    pub(super) fn source_rows(&mut self, wish: Wish) -> Result<Relation, SqlError> {
        let is_join = self.names.is_join();
        let mut sources = Vec::new();
        let query = self.query.clone();
        for (index, source) in query.sources().enumerate() {
            let is_timed = self.joins.iter().skip(index.saturating_sub(1)).any(|join| join.clause.within_ms.is_some());
            let wish = match () {
                () if is_timed => Wish::Stream,
                () if index == 0 && matches!(wish, Wish::Stream | Wish::Live) => wish,
                () if is_join && self.mode() == Mode::Bounded => self.wish_of_side(index, wish),
                () if is_join && (index > 0 || wish == Wish::Table) => Wish::Any,
                () => wish,
            };
            let mut rows = match self.inner[index].take() {
                Some(inner) => {
                    let wanted = self.wanted_of(index, wish);
                    temporal::build_source(source, self.names.planner, || inner.build(&wanted))?
                }
                // Its join computes the rows of a function.
                None if self.names.sources[index].stored.is_none() => Relation::one_row(),
                None => self.scan(index, source)?,
            };
            temporal::apply_current_rows(source, &mut rows)?;
            sources.push(rows);
        }
        if !is_join {
            let Some(mut rows) = sources.pop() else {
                return Ok(Relation::one_row());
            };
            rows.shape = rows.shape.resolve(0, &mut self.names);
            self.drop_met_conditions(&rows);
            self.bound_scan(&rows);
            return Ok(rows);
        }
        let mut conditions = std::mem::take(&mut self.conditions);
        let values = self.values().into_iter().cloned().collect();
        let reader = Reader { values, wish, has_groups: self.groups.is_some() };
        let rows = joins::join(sources, &std::mem::take(&mut self.joins), &mut conditions, reader, &mut self.names);
        self.conditions = conditions;
        rows
    }

    /// Drops the conditions that the limit of a rank has met already.
    pub(super) fn drop_met_conditions(&mut self, rows: &Relation) {
        self.conditions.retain(|condition| {
            let Some((value, maximum, true)) = maximum_of(condition) else { return true };
            value.as_column().and_then(|name| rows.largest_rank(&name.text)).is_none_or(|largest| largest > maximum)
        });
    }

    /// Returns what a bounded join needs of a source. Its tables keep their history if another source may be a stream.
    fn wish_of_side(&self, index: usize, wish: Wish) -> Wish {
        let mut others = self.names.sources.iter().enumerate().filter(|(other, _)| *other != index);
        let has_only_tables =
            others.all(|(_, source)| source.stored.as_ref().is_some_and(|stored| stored.declaration.is_table()));
        if has_only_tables && wish != Wish::Table { Wish::Any } else { Wish::Table }
    }

    /// Joins two stored windowed tables on the same window, as ksqlDB does, unless the query says otherwise.
    fn match_windows(&mut self, next: usize) -> Result<(), SqlError> {
        let is_windowed = |index: &usize| self.names.sources[*index].is_windowed();
        let Some(earlier) = (0..next).find(is_windowed) else { return Ok(()) };
        if !is_windowed(&next) {
            return Ok(());
        }
        let join = &self.joins[next - 1];
        let span = self.joins[next - 1].clause.span;
        let mut origins = join.conditions.iter().flat_map(trees::columns).filter_map(|name| self.names.origin(name));
        let is_stated = origins.any(|origin| origin.name.is("WINDOWSTART") || origin.name.is("WINDOWEND"))
            || self.conditions.iter().any(|condition| self.compares_windows(condition));
        if is_stated {
            return Ok(());
        }
        for bound in &["WINDOWSTART", "WINDOWEND"].map(Name::exact) {
            let left = self.names.column_of(earlier, bound, span)?;
            let right = self.names.column_of(next, bound, span)?;
            self.joins[next - 1].conditions.push(trees::equal(left, right));
        }
        Ok(())
    }

    fn compares_windows(&self, condition: &Expr) -> bool {
        let origins = trees::columns(condition).into_iter().filter_map(|name| self.names.origin(name));
        let mut sources = origins
            .filter(|origin| origin.name.is("WINDOWSTART") || origin.name.is("WINDOWEND"))
            .map(|origin| origin.source);
        sources.next().is_some_and(|first| sources.any(|other| other != first))
    }

    /// What the query needs of an inner one.
    fn wanted_of(&self, index: usize, wish: Wish) -> Wanted {
        let source = &self.names.sources[index];
        let of_joins = self.joins.iter().flat_map(JoinClause::values);
        let origins = self
            .values()
            .into_iter()
            .chain(of_joins)
            .flat_map(trees::columns)
            .filter_map(|name| self.names.origin(name));
        let used: Vec<_> =
            origins.filter(|origin| origin.source == Some(index)).map(|origin| &origin.name.text).collect();
        // A row that fails `ON` still counts for the side that an outer join keeps.
        let is_dropped = |at: usize, kind| match kind {
            JoinKindWord::Inner => true,
            JoinKindWord::Left => at + 1 == index,
            JoinKindWord::Right => at >= index,
            JoinKindWord::Full => false,
        };
        let joins = self.joins.iter().enumerate().filter(|(at, join)| is_dropped(*at, join.clause.kind));
        let stated = self.conditions.iter().chain(joins.flat_map(|(_, join)| &join.conditions)).filter_map(maximum_of);
        let passes_rows = self.groups.is_none() && !self.has_over();
        let passed: &[(Expr, u64)] = if passes_rows { &self.maximums } else { &[] };
        let passed = passed.iter().map(|(value, maximum)| (value, *maximum, false));
        let maximums = stated.chain(passed).filter_map(|(value, maximum, _)| {
            let origin = self.names.origin(value.as_column()?).filter(|origin| origin.source == Some(index))?;
            Some((source.columns.iter().position(|column| column.name == origin.name.text)?, maximum))
        });
        Wanted {
            names: source
                .columns
                .iter()
                .map(|column| Some(column.name.clone()).filter(|name| used.contains(&name)))
                .collect(),
            fields: source.fields.iter().filter(|field| used.contains(&&field.text)).cloned().collect(),
            has_spreads: source.spread_columns().any(|name| used.contains(&&name)),
            maximums: maximums.collect(),
            wish,
        }
    }

    /// The relation of a stored source. It also completes what the plan says about that source.
    fn scan(&self, index: usize, written: &Source) -> Result<Relation, SqlError> {
        let source = &self.names.sources[index];
        let planner = self.names.planner;
        let stored = source.stored.as_ref().expect("it is no inner query");
        let declaration = &stored.declaration;
        let mut row = stored.declaration.row.clone();
        row.decodes_payload = source.has_payload();
        row.decodes_connect_types = schemas::may_have_connect_types(declaration, planner.catalog);
        if declaration.is_mirrored() && planner.mode != Mode::Persistent {
            row.warns_of_json_null = planner.notes.uses_whole_json.get() && planner.can_advise();
            row.warns_of_microseconds = planner.notes.compares_fine_times.get();
            row.warns_of_lost_digits =
                source.columns.iter().any(|column| column.sql_type.contains(|part| *part == Type::ANY_DIGITS));
        }
        let conditions: Vec<_> = self.conditions.iter().chain(self.joins.iter().flat_map(JoinClause::values)).collect();
        let is_current = temporal::implies_current_rows(written, declaration, planner);
        let named = &mut planner.sources.borrow_mut()[stored.index];
        named.fields.clone_from(&source.fields);
        named.paths = expectations::paths(&[self.values(), conditions.clone()].concat(), index, &self.names);
        named.compared_key = conditions
            .iter()
            .any(|condition| expectations::compares_key(condition, index, &self.names))
            .then(|| row.clone());
        let read = TopicRead {
            topic: declaration.topic.clone(),
            is_table: declaration.is_table(),
            source: Some(stored.index),
            key_columns: KeyColumns::with_spellings(&row),
            ..TopicRead::default()
        };
        let scan = Scan { name: declaration.name.clone(), row, read, needs_history: false, is_current };
        let shape = Shape::of_declaration(declaration, source.span)?;
        let columns = source.columns.iter().map(|column| Column::new(&column.name, column.sql_type.clone())).collect();
        Ok(Relation { operation: Operation::Scan(Box::new(scan)), inputs: Vec::new(), columns, shape })
    }

    /// Lets the only source read fewer records, if the conditions allow that.
    fn bound_scan(&self, rows: &Relation) {
        let planner = self.names.planner;
        let (Operation::Scan(scan), Mode::Bounded | Mode::Push) = (&rows.operation, planner.mode) else { return };
        let source = &mut planner.sources.borrow_mut()[scan.read.source.expect("it is read for one source")];
        if planner.mode == Mode::Bounded {
            source.time_from = bounds::time_from(&self.conditions, &self.names.sources[0], &scan.row);
        }
        source.keys = bounds::looked_up_keys(&self.conditions, &rows.shape, &scan.row);
    }
}

/// A value and a whole number, if a condition fails for all larger ones; and whether it is true for all from 1 to that
/// number.
pub(super) fn maximum_of(condition: &Expr) -> Option<(&Expr, u64, bool)> {
    use Operator::{Equal, Greater, GreaterOrEqual, Less, LessOrEqual};
    match &condition.kind {
        ExprKind::Binary { operator, left, right } => match (operator, whole(left), whole(right)) {
            (LessOrEqual, _, Some(number)) => Some((left, number, true)),
            (Less, _, Some(number)) => Some((left, number.saturating_sub(1), true)),
            (Equal, _, Some(number)) => Some((left, number, number == 1)),
            (GreaterOrEqual, Some(number), _) => Some((right, number, true)),
            (Greater, Some(number), _) => Some((right, number.saturating_sub(1), true)),
            (Equal, Some(number), _) => Some((right, number, number == 1)),
            _ => None,
        },
        ExprKind::Between { value, low, high, is_negated: false } => {
            Some((value, whole(high)?, whole(low).is_some_and(|low| low <= 1)))
        }
        ExprKind::In { value, list, is_negated: false } => {
            Some((value, list.iter().map(whole).collect::<Option<Vec<_>>>()?.into_iter().max()?, false))
        }
        _ => None,
    }
}

fn whole(value: &Expr) -> Option<u64> {
    if let ExprKind::Number(digits) = &value.kind { digits.parse().ok() } else { None }
}
