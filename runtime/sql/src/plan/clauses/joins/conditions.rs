//! Which sources a condition uses, and what follows from a condition with `OR`.

use crate::limits::SQL_JOINS_MAX;
use crate::plan::expressions::names::Names;
use crate::plan::expressions::trees;
use crate::syntax::{Expr, ExprKind, Operator};

const _: () = assert!(SQL_JOINS_MAX + 1 < u32::BITS as usize);

/// Some sources of a `SELECT`, with a bit for each index.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::plan) struct SourceSet(u32);

impl SourceSet {
    pub(super) fn only(index: usize) -> Self {
        Self(1 << index)
    }

    /// All that the text names before this one.
    pub(in crate::plan) fn before(index: usize) -> Self {
        Self((1 << index) - 1)
    }

    pub(super) fn with(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    pub(super) fn includes(self, other: Self) -> bool {
        self.with(other) == self
    }

    /// Whether a value uses columns, only of these sources, and no module and no query.
    pub(in crate::plan) fn can_compute(self, value: &Expr, names: &Names<'_>) -> bool {
        Self::of(value, names).is_some_and(|used| self.includes(used))
    }

    /// Tests like [`can_compute`](Self::can_compute), but the value may call modules.
    pub(in crate::plan) fn has_columns_of(self, value: &Expr, names: &Names<'_>) -> bool {
        Self::of_columns(value, names).is_some_and(|used| self.includes(used))
    }

    /// Tests like [`can_compute`](Self::can_compute), and also that the condition needs several of these sources.
    pub(super) fn can_join(self, condition: &Expr, names: &Names<'_>) -> bool {
        Self::of(condition, names).is_some_and(|used| self.includes(used) && used.0.count_ones() > 1)
    }

    /// Whether a condition can filter a source. It gets the names of the source's own columns, which no variable of a
    /// lambda may hide.
    pub(super) fn can_filter(self, condition: &Expr, names: &Names<'_>) -> bool {
        let parts = condition.parts();
        let mut variables = parts.iter().flat_map(|part| match &part.kind {
            ExprKind::Lambda { parameters, .. } => &parameters[..],
            _ => &[],
        });
        let columns: Vec<_> = trees::columns(condition).into_iter().filter_map(|name| names.origin(name)).collect();
        self.can_compute(condition, names)
            && !variables.any(|variable| columns.iter().any(|column| column.name.means(&variable.text)))
    }

    /// A filter for these sources that follows from a condition with `OR`, if each of its branches has one.
    pub(super) fn implied_by(self, condition: &Expr, names: &Names<'_>) -> Option<Expr> {
        let ExprKind::Or(branches) = &condition.kind else { return None };
        let own = branches.iter().map(|branch| {
            trees::all(
                trees::conjuncts(branch.clone()).into_iter().filter(|term| self.can_filter(term, names)).collect(),
            )
        });
        Some(Expr::new(ExprKind::Or(own.collect::<Option<_>>()?), condition.span))
    }

    fn of(value: &Expr, names: &Names<'_>) -> Option<Self> {
        if names.find_module_call(value).is_some() { None } else { Self::of_columns(value, names) }
    }

    fn of_columns(value: &Expr, names: &Names<'_>) -> Option<Self> {
        if trees::has_subquery(value) {
            return None;
        }
        let columns = trees::columns(value);
        let used =
            columns.iter().try_fold(Self(0), |all, name| Some(all.with(Self::only(names.origin(name)?.source?))));
        used.filter(|used| used.0 != 0)
    }
}

/// Turns `(a AND b) OR (a AND c)` into `a` and `b OR c`. Any other condition stays.
pub(super) fn without_common_parts(condition: Expr) -> Vec<Expr> {
    let ExprKind::Or(branches) = &condition.kind else { return vec![condition] };
    let branches: Vec<_> = branches.iter().cloned().map(trees::conjuncts).collect();
    let texts: Vec<Vec<_>> = branches.iter().map(|parts| parts.iter().map(unordered_text).collect()).collect();
    let common: Vec<_> = texts[0].iter().filter(|text| texts.iter().all(|other| other.contains(text))).collect();
    if common.is_empty() {
        return vec![condition];
    }
    let mut conditions: Vec<_> =
        branches[0].iter().filter(|part| common.contains(&&unordered_text(part))).cloned().collect();
    // A branch that has only the common parts makes the rest true.
    let rests = branches
        .into_iter()
        .map(|parts| trees::all(parts.into_iter().filter(|part| !common.contains(&&unordered_text(part))).collect()));
    if let Some(rests) = rests.collect() {
        conditions.push(Expr::new(ExprKind::Or(rests), condition.span));
    }
    conditions
}

/// A text that is the same for `a = b` and `b = a`.
fn unordered_text(condition: &Expr) -> Vec<String> {
    let ExprKind::Binary { operator: Operator::Equal, left, right } = &condition.kind else {
        return vec![condition.to_string()];
    };
    let mut texts = vec![left.to_string(), right.to_string()];
    texts.sort_unstable();
    texts
}
