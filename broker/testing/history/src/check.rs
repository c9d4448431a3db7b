//! The checks: they find the violations in a history.

mod contents;
mod fences;
mod groups;
mod marks;
mod order;
mod outcomes;

use crate::account::Account;
use crate::event::Event;
use crate::violation::{Rule, Violation};

use contents::Contents;
use outcomes::Outcomes;

/// The violations in a history; empty if there are none. The last readers must have read to the end: records that they
/// did not reach count as lost.
///
/// # Panics
/// If the history is malformed: a response without a request, or a transaction that begins twice.
pub fn check(events: &[Event]) -> Vec<Violation> {
    let account = Account::of(events);
    let contents = Contents::of(&account);
    let outcomes = Outcomes::of(&account, &contents);
    let unexpected = account.unexpected.iter();
    let mut violations: Vec<_> = unexpected
        .map(|(at, what)| Violation::new(Rule::NothingUnexpected, (*what).to_owned(), events, [*at]))
        .collect();
    violations.extend(contents.check(&account));
    violations.extend(outcomes.check(&account, &contents));
    violations.extend(order::check(&account, &contents));
    violations.extend(marks::check(&account));
    violations.extend(fences::check(&account, &contents, &outcomes));
    violations.extend(groups::check(&account, &outcomes));
    violations
}
