//! Checks the committed offsets of groups: a reader gets the latest one, and never an older one afterwards.
//!
//! The order of transactional offsets is the order in which they were added to their transactions, not the order of the
//! commits.

use std::collections::BTreeMap;

use levada_model::GroupName;

use super::outcomes::Outcomes;
use crate::account::{Account, Add};
use crate::event::{At, OffsetFetch, Partition};
use crate::violation::{Rule, Violation};

/// The committed offset of one group for one partition.
struct Register<'a> {
    account: &'a Account<'a>,
    outcomes: &'a Outcomes,
    adds: Vec<&'a Add>,
    offset_fetches: Vec<(At, &'a OffsetFetch)>,
}

pub(super) fn check(account: &Account<'_>, outcomes: &Outcomes) -> Vec<Violation> {
    let mut registers: BTreeMap<(&GroupName, &Partition), Register<'_>> = BTreeMap::new();
    for add in &account.adds {
        let register = registers.entry((&add.group, &add.partition));
        register.or_insert_with(|| Register::new(account, outcomes)).adds.push(add);
    }
    for (at, fetch) in &account.offset_fetches {
        let register = registers.entry((&fetch.group, &fetch.partition));
        register.or_insert_with(|| Register::new(account, outcomes)).offset_fetches.push((*at, fetch));
    }
    registers.values().flat_map(Register::check).collect()
}

impl<'a> Register<'a> {
    fn new(account: &'a Account<'a>, outcomes: &'a Outcomes) -> Self {
        Self { account, outcomes, adds: Vec::new(), offset_fetches: Vec::new() }
    }

    fn check(&self) -> Vec<Violation> {
        let mut violations = Vec::new();
        // The latest added offset of those that were certainly committed before the request.
        let mut committed: Vec<(At, &Add)> =
            self.adds.iter().filter_map(|add| Some((self.committed_at(add)?, *add))).collect();
        committed.sort_by_key(|(at, _)| *at);
        let mut committed = committed.into_iter().peekable();
        let mut newest = None::<(At, &Add)>;
        let mut asking: Vec<&(At, &OffsetFetch)> = self.offset_fetches.iter().collect();
        asking.sort_by_key(|(_, fetch)| fetch.asked);
        let mut answered = self.offset_fetches.iter().peekable();
        let mut seen = None::<(At, &Add)>;
        for (at, fetch) in asking {
            while let Some((since, add)) = committed.next_if(|(since, _)| *since < fetch.asked) {
                if newest.is_none_or(|(_, known)| known.asked < add.asked) {
                    newest = Some((since, add));
                }
            }
            while let Some((before, earlier)) = answered.next_if(|(before, _)| *before < fetch.asked) {
                let add = self.add_of(earlier).filter(|add| seen.is_none_or(|(_, known)| known.asked < add.asked));
                seen = add.map(|add| (*before, add)).or(seen);
            }
            for (since, known) in [newest, seen].into_iter().flatten() {
                violations.extend(self.is_older(*at, fetch, since, known));
            }
            if fetch.offset.is_some() && self.add_of(fetch).is_none() {
                violations.push(self.broken(Rule::NothingInvented, fetch, "it was never committed", [*at]));
            }
        }
        violations
    }

    /// The moment from which an offset is committed, if it is.
    fn committed_at(&self, add: &Add) -> Option<At> {
        add.acknowledged?;
        if !self.outcomes.of_transaction(add.transaction).is_commit() {
            return None;
        }
        self.account.resolved(self.account.transactions.get(&add.transaction)?)
    }

    fn add_of(&self, fetch: &OffsetFetch) -> Option<&Add> {
        self.adds.iter().copied().find(|add| fetch.offset == Some(add.offset))
    }

    /// Whether the result is older than `known`, which was already committed.
    fn is_older(&self, at: At, fetch: &OffsetFetch, since: At, known: &Add) -> Option<Violation> {
        let is_older = match (fetch.offset, self.add_of(fetch)) {
            (None, _) => true,
            (Some(_), Some(add)) => add.acknowledged.is_some_and(|acknowledged| acknowledged < known.asked),
            (Some(_), None) => false,
        };
        let what = format!("{} of {} was committed before", known.offset, known.transaction);
        is_older.then(|| self.broken(Rule::GroupOffsets, fetch, &what, [known.asked, since, at]))
    }

    fn broken<const N: usize>(&self, rule: Rule, fetch: &OffsetFetch, why: &str, events: [At; N]) -> Violation {
        let shown = fetch.offset.map_or("nothing".to_owned(), |offset| offset.to_string());
        let what = format!("{} has committed {shown} for {}: {why}", fetch.group, fetch.partition);
        Violation::new(rule, what, self.account.events, events)
    }
}
