//! The order in which the sources of a `SELECT` are joined.
//!
//! A stored query must get the same stages from each release. So a persistent query has the order of its text, if that
//! can run at all. Otherwise each next source is one that a condition connects with the earlier ones. No order depends
//! on the size of a source.

use levada_api::JoinKindWord;

use super::conditions::{SourceSet, without_common_parts};
use super::link::{Link, Side};
use super::{JoinClause, Reader};
use crate::error::SqlError;
use crate::plan::expressions::names::Names;
use crate::plan::expressions::trees;
use crate::plan::planner::{Mode, Wish};
use crate::syntax::{Expr, ExprKind, Operator};

/// The sources in the order of the text.
pub(super) struct Sources<'a> {
    pub(super) sides: Vec<Side>,
    /// One for each source but the first.
    pub(super) clauses: &'a [JoinClause],
    pub(super) reader: &'a Reader,
    pub(super) names: &'a Names<'a>,
}

/// The sources in the order in which they are joined.
pub(super) struct Chain {
    first: usize,
    pub(super) links: Vec<Link>,
}

/// How well conditions tie a source to the earlier ones, from the best.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Connection {
    Equality,
    OtherCondition,
    None,
}

/// How many rows the conditions on one source probably leave, from the fewest.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Share {
    /// The conditions name specific values.
    Few,
    Some,
    All,
}

impl Chain {
    /// The index of the source at a position of the chain.
    pub(super) fn source_at(&self, position: usize) -> usize {
        position.checked_sub(1).map_or(self.first, |index| self.links[index].next)
    }

    fn looks_up(&self) -> bool {
        self.links.iter().any(Link::looks_up)
    }

    /// Lets a bounded query keep only the operators whose results depend on the order of the records.
    fn drop_operators(&mut self, wish: Wish) {
        let mut is_looked_up = wish == Wish::Table;
        for link in self.links.iter_mut().rev() {
            match link.tables() {
                [is_table, _] if link.looks_up() => is_looked_up = is_table,
                [true, true] if is_looked_up => (),
                [false, false] if wish == Wish::Live => (),
                _ => link.drop_operator(),
            }
        }
    }
}

impl Sources<'_> {
    /// `conditions` are those of `WHERE`. Afterwards they are all that no join of the chain has.
    pub(super) fn chain(&self, conditions: &mut Vec<Expr>) -> Result<Chain, SqlError> {
        let mode = self.names.planner.mode;
        let written = self.as_written(conditions);
        let has_call = written.iter().flat_map(|chain| &chain.links).any(|link| link.has_call_in_key(self.names));
        let has_current_rows = self.sides.iter().any(|side| side.is_current);
        let is_good = written.as_ref().is_ok_and(|chain| match mode {
            _ if has_current_rows => false,
            Mode::Persistent => !has_call,
            Mode::Push => !chain.links[1..].iter().any(|link| link.looks_up() && link.tables()[0]),
            Mode::Bounded => false,
        });
        let reordered = if is_good { None } else { self.reordered(conditions) };
        // No key of a reordered inner join has a call. A join without a key calls the module for each pair of rows,
        // which is worth it only if the order decides which rows of a table a stream sees.
        let reordered = reordered.filter(|(chain, _)| {
            !has_call || chain.links.iter().all(Link::has_equality) || (mode == Mode::Bounded && chain.looks_up())
        });
        let mut chain = match reordered {
            Some((chain, rest)) => {
                *conditions = rest;
                chain
            }
            None => written?,
        };
        if mode == Mode::Bounded {
            chain.drop_operators(self.reader.wish);
        }
        Ok(chain)
    }

    fn as_written(&self, conditions: &[Expr]) -> Result<Chain, SqlError> {
        let mut chain = Chain { first: 0, links: Vec::new() };
        for (clause, next) in self.clauses.iter().zip(1..) {
            chain.links.push(self.link(&chain, next, clause.clone(), conditions)?);
        }
        Ok(chain)
    }

    /// Returns the reordered joins and the conditions left over, or `None` if the joins cannot be reordered or run.
    fn reordered(&self, conditions: &[Expr]) -> Option<(Chain, Vec<Expr>)> {
        let mut all = Vec::new();
        for JoinClause { clause, conditions, elements } in self.clauses {
            match clause.kind {
                _ if clause.within_ms.is_some() || clause.grace_ms.is_some() || elements.is_some() => return None,
                JoinKindWord::Inner => all.extend_from_slice(conditions),
                JoinKindWord::Left => (),
                JoinKindWord::Right | JoinKindWord::Full => return None,
            }
        }
        let all: Vec<_> = all.into_iter().chain(conditions.iter().cloned()).flat_map(without_common_parts).collect();
        // Stored tables at the start of the text do not decide which rows the joins see. The first other source does,
        // as if the text began with it: a stream looks up its tables, and any other rows get the current ones.
        let leader = self.sides.iter().position(|side| !side.is_stored_table());
        let Some(leader) = leader.filter(|index| *index > 0 && !self.is_optional(*index)) else {
            return self.connected(0, all);
        };
        if self.sides[leader].is_stream() {
            let led = self.connected(leader, all.clone());
            return led.filter(|(chain, _)| chain.looks_up()).or_else(|| self.connected(0, all));
        }
        match self.connected(0, all.clone()) {
            Some(found) if found.0.looks_up() => self.connected(leader, all).or(Some(found)),
            found => found,
        }
    }

    /// `conditions` are those of `WHERE` and of all inner joins.
    fn connected(&self, first: usize, mut conditions: Vec<Expr>) -> Option<(Chain, Vec<Expr>)> {
        let mut chain = Chain { first, links: Vec::new() };
        let mut joined = SourceSet::only(first);
        while chain.links.len() < self.clauses.len() {
            let mut candidates = Vec::new();
            for next in (0..self.sides.len()).filter(|next| !joined.includes(SourceSet::only(*next))) {
                // The first source of the text takes the place of the first one of the chain.
                let mut clause = self.clauses[if next == 0 { first } else { next } - 1].clone();
                let mut rest = conditions.clone();
                if !self.is_optional(next) {
                    let both = joined.with(SourceSet::only(next));
                    clause.conditions = rest.extract_if(.., |condition| both.can_join(condition, self.names)).collect();
                } else if self.may_follow(joined, next) {
                    clause.conditions = clause.conditions.into_iter().flat_map(without_common_parts).collect();
                } else {
                    continue;
                }
                candidates.extend(self.link(&chain, next, clause, &rest).ok().map(|link| (link, rest)));
            }
            let (link, rest) = candidates.into_iter().min_by_key(|(link, rest)| {
                (connection(link), link.needs_end_of_stream(), self.share(link.next, rest))
            })?;
            joined = joined.with(SourceSet::only(link.next));
            conditions = rest;
            chain.links.push(link);
        }
        Some((chain, conditions))
    }

    fn link(&self, chain: &Chain, next: usize, clause: JoinClause, later: &[Expr]) -> Result<Link, SqlError> {
        let earlier = chain.links.last().map_or_else(|| self.sides[chain.first].clone(), Link::as_side);
        Link::with_calls(clause, next, [earlier, self.sides[next].clone()], later, self.reader.wish, self.names)
    }

    /// Whether the right side of a `LEFT JOIN` can follow these sources. Of those before it in the text, it passes only
    /// tables with current rows that its `ON` does not use, because no stream is left after them.
    fn may_follow(&self, joined: SourceSet, next: usize) -> bool {
        let columns = self.clauses[next - 1].conditions.iter().flat_map(trees::columns);
        let used: Vec<_> = columns.filter_map(|name| self.names.origin(name)?.source).collect();
        (0..next).all(|earlier| {
            joined.includes(SourceSet::only(earlier)) || (self.sides[earlier].is_current && !used.contains(&earlier))
        })
    }

    /// Whether it is the right side of a `LEFT JOIN`.
    fn is_optional(&self, source: usize) -> bool {
        source > 0 && self.clauses[source - 1].clause.kind == JoinKindWord::Left
    }

    /// Sources with filters come first, because they drop rows of the others. But the order must not show in the
    /// result, and must not decide which rows of a table a stream sees.
    fn share(&self, source: usize, conditions: &[Expr]) -> Share {
        let has_times = self.sides.iter().any(Side::is_stream) && self.sides.iter().any(Side::is_stored_table);
        if self.names.planner.mode != Mode::Bounded || !self.reader.has_groups || has_times || self.is_optional(source)
        {
            return Share::All;
        }
        let own = SourceSet::only(source);
        let shares = conditions.iter().filter_map(|condition| match &condition.kind {
            _ if !own.can_compute(condition, self.names) => own.implied_by(condition, self.names).and(Some(Share::Few)),
            ExprKind::Binary { operator: Operator::Equal, .. }
            | ExprKind::In { is_negated: false, .. }
            | ExprKind::Like { is_negated: false, .. } => Some(Share::Few),
            _ => Some(Share::Some),
        });
        shares.min().unwrap_or(Share::All)
    }
}

fn connection(link: &Link) -> Connection {
    if link.has_equality() {
        Connection::Equality
    } else if link.conditions.is_empty() {
        Connection::None
    } else {
        Connection::OtherCondition
    }
}
