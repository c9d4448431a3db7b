//! The aggregate of a `SELECT`, with its window, and one for each set of `ROLLUP`. Not here: its document (`grouping`).

use levada_api::EmitWord;

use super::Select;
use super::inner::union;
use crate::error::SqlError;
use crate::plan::clauses::grouping::{self, Clauses, Grouping};
use crate::plan::clauses::outputs::Outputs;
use crate::plan::clauses::windows;
use crate::plan::expressions::clock;
use crate::plan::expressions::trees::{self, rewrite};
use crate::plan::planner::{Mode, Wish};
use crate::plan::relations::relation::{Operation, Relation};
use crate::plan::relations::shape::{Kind, Shape, has_value, window_bounds};
use crate::syntax::{Expr, ExprKind, Window, WindowKind};
use crate::types::Type;

impl Select<'_> {
    /// Returns the shape of the groups, before the select list is applied.
    pub(super) fn shape_of_groups(&self) -> Result<Shape, SqlError> {
        let kind = if self.emit().is_some() { Kind::Growing } else { Kind::Table };
        let shape = Shape::keyed_by(self.keys_and_time().0, kind, &self.names)?;
        Ok(Shape { window: self.query.window.map(|window| self.bounds(&window)), ..shape })
    }

    /// The aggregate that applies the conditions, and computes these outputs for its groups.
    pub(super) fn aggregate(
        &self,
        rows: Relation,
        outputs: Outputs,
        having: Option<Expr>,
    ) -> Result<Relation, SqlError> {
        let (groups, time) = self.keys_and_time();
        let is_bounded = self.mode() == Mode::Bounded;
        let shape = self.shape_of_groups()?.project(&outputs);
        let has_groups = !groups.is_empty();
        let subtracts = rows.shape.kind == Kind::Table && !is_bounded;
        let clauses = Clauses { groups: groups.to_vec(), outputs, having, has_array_key: is_bounded, subtracts };
        let mut grouping = Grouping::new(clauses, &self.names)?;
        let time =
            time.filter(|time| !has_value(&rows.shape.times, time)).map_or(Ok(None), |time| grouping.add_time(time))?;
        let mut rows = grouping.into_relation(rows, self.conditions.clone(), shape, &self.names)?;
        // A window goes by the time of its rows.
        if time.is_some() {
            let timed = union(std::mem::take(&mut rows.inputs), Wish::Stream, self.mode());
            rows.inputs.push(Relation { operation: Operation::Union { time }, ..timed });
        }
        if let Operation::Aggregate(aggregate) = &mut rows.operation {
            aggregate.emit = self.emit();
            let rows_wait = self.emit().is_some() && !is_bounded;
            let earlier_grace_ms = (rows_wait && self.names.planner.settings.is_stored).then_some(0);
            let window =
                self.query.window.map(|clause| Window { grace_ms: clause.grace_ms.or(earlier_grace_ms), ..clause });
            aggregate.window = window.map(|clause| grouping::window(&clause, rows_wait)).transpose()?;
            aggregate.has_one_row = !has_groups && aggregate.window.is_none();
        }
        Ok(rows)
    }

    /// An aggregate with a column for each key and each call that the later relations use. `HAVING` becomes their
    /// condition.
    pub(super) fn aggregate_parts(&mut self, rows: Relation, wish: Wish) -> Result<Relation, SqlError> {
        self.outputs.check_no_spread()?;
        let conditions = std::mem::take(&mut self.conditions);
        let mut groups = self.groups.take().unwrap_or_default();
        let time = self.query.window_time.as_ref().and_then(|_| groups.pop());
        let bounds: Vec<_> = match &self.query.window {
            Some(window) if time.is_some() => Vec::from(windows::bound_values(window)),
            _ => Vec::new(),
        };
        if let Some(over) = self.having.iter().flat_map(Expr::parts).find(|part| matches!(part.kind, ExprKind::Over(_)))
        {
            return Err(SqlError::invalid(over.span, "HAVING comes before OVER: move the condition to QUALIFY"));
        }
        let is_part = |part: &&Expr| match &part.kind {
            ExprKind::Call { name, .. } if self.names.is_aggregate(name) || self.names.is_grouping(name) => true,
            _ => has_value(&groups, part) || has_value(&bounds, part) || clock::without_fields(part).is_some(),
        };
        let texts: Vec<_> =
            self.results().into_iter().flat_map(Expr::parts).filter(is_part).map(Expr::to_string).collect();
        let mut parts = Outputs::default();
        for value in self.values_mut() {
            rewrite(value, &mut |expr, is_in_lambda| {
                Ok((!is_in_lambda && parts.carry_listed(expr, &texts)?) || parts.carry_column(expr)?)
            })?;
        }
        self.outputs.note_changes();
        self.conditions = conditions;
        let mut sets = Vec::new();
        for set in if self.sets.is_empty() { vec![(0..groups.len()).collect()] } else { self.sets.clone() } {
            let (present, absent) = groups.iter().enumerate().partition::<Vec<_>, _>(|(index, _)| set.contains(index));
            let [present, absent] =
                [present, absent].map(|list| list.into_iter().map(|group| group.1.clone()).collect::<Vec<_>>());
            let outputs = self.parts_of_set(&parts, &present, &absent)?;
            self.groups = Some(present.into_iter().chain(time.clone()).collect());
            sets.push(self.aggregate(rows.clone(), outputs, None)?);
        }
        let rows =
            if sets.len() == 1 { sets.remove(0) } else { union(sets, wish, self.mode()).checked(self.query.span)? };
        (self.groups, self.names.has_window) = (None, false);
        self.conditions = self.having.take().map(trees::conjuncts).unwrap_or_default();
        self.names.define(&rows.columns);
        self.conditions
            .iter()
            .try_for_each(|condition| self.names.check_result(condition, &Type::Boolean))
            .and(Ok(rows))
    }

    /// Whether a result has a wanted part outside its aggregates and its keys. Such a part follows the aggregate.
    pub(super) fn has_later_part(&self, value: &Expr, is_wanted: &dyn Fn(&Expr) -> bool) -> bool {
        value.parts().into_iter().any(is_wanted)
            && !self.names.is_aggregate_call(value)
            && !has_value(self.groups.as_deref().unwrap_or_default(), value)
            && (is_wanted(value) || value.children().into_iter().any(|child| self.has_later_part(child, is_wanted)))
    }

    /// Whether a result calls a module in such a part. That call is a step after the aggregate.
    pub(super) fn has_later_call(&self, value: &Expr) -> bool {
        self.has_later_part(
            value,
            &|part| matches!(&part.kind, ExprKind::Call { name, .. } if self.names.module(name).is_some()),
        )
    }

    /// The values of the groups, and the time that the window names.
    fn keys_and_time(&self) -> (&[Expr], Option<&Expr>) {
        let groups = self.groups.as_deref().unwrap_or_default();
        match groups.split_last() {
            Some((time, keys)) if self.query.window_time.is_some() => (keys, Some(time)),
            _ => (groups, None),
        }
    }

    /// The values that are the start of its window, and those that are the end. `window_end` of a session is a gap
    /// later.
    fn bounds(&self, window: &Window) -> [Vec<Expr>; 2] {
        let [mut starts, mut ends] = window_bounds(window.span);
        if self.query.window_time.is_some() {
            let [start, end] = windows::bound_values(window);
            starts.insert(0, start);
            if window.kind != WindowKind::Session {
                ends.insert(0, end);
            }
        }
        [starts, ends]
    }

    /// Chooses what windows emit. As in Flink, a window function gives only final rows to a reader that needs a stream.
    fn emit(&self) -> Option<EmitWord> {
        let planner = self.names.planner;
        let needs_stream = planner.mode != Mode::Bounded && [self.wish, planner.wish].contains(&Wish::Stream);
        let is_final = self.query.emit.map_or(planner.emits_final, |emit| emit.0 == EmitWord::Final)
            || (needs_stream && self.query.window_time.is_some());
        if is_final && self.query.window.is_some() { Some(EmitWord::Final) } else { None }
    }

    /// Returns the outputs of one grouping set. Absent keys are NULL, and `GROUPING` has a bit for each that says so.
    fn parts_of_set(&self, parts: &Outputs, present: &[Expr], absent: &[Expr]) -> Result<Outputs, SqlError> {
        let mut outputs = Outputs::default();
        for part in &parts.named {
            let span = part.value.span;
            let mut value = part.value.clone();
            if has_value(absent, &value) {
                value = trees::cast(Expr::new(ExprKind::Null, span), &self.names.type_of(&value)?);
            } else if let ExprKind::Call { name, arguments, .. } = &value.kind
                && self.names.is_grouping(name)
            {
                let is_key = |value: &Expr| has_value(present, value) || has_value(absent, value);
                if !(1..32).contains(&arguments.len()) || !arguments.iter().all(is_key) {
                    return Err(SqlError::invalid(
                        span,
                        "GROUPING says which keys a row lacks: give it values of GROUP BY",
                    ));
                }
                let bits =
                    arguments.iter().fold(0_u32, |bits, argument| bits << 1 | u32::from(has_value(absent, argument)));
                value = Expr::new(ExprKind::Number(bits.to_string()), span);
            }
            outputs.push(part.name.clone(), value)?;
        }
        Ok(outputs)
    }
}
