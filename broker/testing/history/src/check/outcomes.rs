//! Checks the outcome of each transaction: all events show the same outcome, and acknowledged records are readable.

use std::collections::BTreeMap;

use levada_coordinator::TransactionOutcome;
use levada_model::Offset;

use super::contents::Contents;
use crate::account::{Account, Send, Transaction};
use crate::event::{At, TransactionNumber, Value, View};
use crate::violation::{Rule, Violation};

/// The earliest event that shows an outcome, and its description.
#[derive(Clone, Debug)]
pub(super) struct Proof {
    pub(super) at: At,
    what: String,
}

/// The events that show the outcome of a transaction.
#[derive(Clone, Debug, Default)]
pub(super) struct Evidence {
    pub(super) committed: Option<Proof>,
    pub(super) aborted: Option<Proof>,
}

/// The evidence for all transactions.
pub(super) struct Outcomes(BTreeMap<TransactionNumber, Evidence>);

impl Evidence {
    /// Whether all evidence shows that the transaction was committed.
    pub(super) fn is_commit(&self) -> bool {
        self.committed.is_some() && self.aborted.is_none()
    }

    fn committed(&mut self, at: At, what: impl FnOnce() -> String) {
        if self.committed.as_ref().is_none_or(|known| at < known.at) {
            self.committed = Some(Proof { at, what: what() });
        }
    }

    fn aborted(&mut self, at: At, what: impl FnOnce() -> String) {
        if self.aborted.as_ref().is_none_or(|known| at < known.at) {
            self.aborted = Some(Proof { at, what: what() });
        }
    }
}

impl Outcomes {
    pub(super) fn of(account: &Account<'_>, contents: &Contents) -> Self {
        let mut outcomes = Self(BTreeMap::new());
        for (number, transaction) in &account.transactions {
            let evidence = outcomes.0.entry(*number).or_default();
            for (at, outcome) in &transaction.ends {
                match outcome {
                    TransactionOutcome::Commit => evidence.committed(*at, || "its commit was acknowledged".to_owned()),
                    TransactionOutcome::Abort => evidence.aborted(*at, || "its abort was acknowledged".to_owned()),
                }
            }
        }
        for (value, sent) in &account.sends {
            let evidence = outcomes.0.entry(value.transaction).or_default();
            if let Some((at, sighting)) = contents.first_sight(*value, Some(View::Committed)) {
                evidence.committed(at, || format!("{value} was read in {} at {}", sighting.partition, sighting.offset));
            }
            let Some(offset) = offset_of(account, contents, *value, sent) else { continue };
            let found = contents.found(View::Committed, &sent.partition, offset);
            if let Some(found) = found.filter(|found| found.value.is_none()) {
                evidence.aborted(found.first, || format!("{value} was skipped in {} at {offset}", sent.partition));
            }
        }
        for (at, fetch) in &account.offset_fetches {
            let add = account.adds.iter().find(|add| {
                (&add.group, &add.partition, Some(add.offset)) == (&fetch.group, &fetch.partition, fetch.offset)
            });
            if let Some(add) = add {
                let evidence = outcomes.0.entry(add.transaction).or_default();
                evidence.committed(*at, || {
                    format!("its offset {} of {} is committed in {}", add.offset, add.partition, add.group)
                });
            }
        }
        outcomes
    }

    pub(super) fn of_transaction(&self, number: TransactionNumber) -> &Evidence {
        const NONE: &Evidence = &Evidence { committed: None, aborted: None };
        self.0.get(&number).unwrap_or(NONE)
    }

    pub(super) fn check(&self, account: &Account<'_>, contents: &Contents) -> Vec<Violation> {
        let mut violations = Vec::new();
        for (number, transaction) in &account.transactions {
            violations.extend(self.ends_one_way(account, *number, transaction));
        }
        for (value, sent) in &account.sends {
            violations.extend(self.is_kept(account, contents, *value, sent));
        }
        violations
    }

    fn ends_one_way(
        &self,
        account: &Account<'_>,
        number: TransactionNumber,
        transaction: &Transaction,
    ) -> Option<Violation> {
        let evidence = self.of_transaction(number);
        let committed = evidence.committed.as_ref()?;
        let (rule, what, aborted_at) = if let Some(aborted) = &evidence.aborted {
            let acknowledged: Vec<TransactionOutcome> = transaction.ends.iter().map(|(_, outcome)| *outcome).collect();
            let rule = match (
                acknowledged.contains(&TransactionOutcome::Commit),
                acknowledged.contains(&TransactionOutcome::Abort),
            ) {
                (false, true) => Rule::NoAbortedRead,
                (true, false) => Rule::NothingLost,
                _ => Rule::AllOrNothing,
            };
            (rule, format!("{}, and {}", committed.what, aborted.what), Some(aborted.at))
        } else if transaction.commit_asked.is_none_or(|asked| committed.at < asked) {
            let asked = transaction
                .commit_asked
                .map_or("never requested".to_owned(), |asked| format!("first requested at {}", asked.0));
            (Rule::NoUndecidedRead, format!("{}, and a commit was {asked}", committed.what), None)
        } else {
            return None;
        };
        let events = [Some(transaction.begun), transaction.commit_asked, Some(committed.at), aborted_at];
        Some(Violation::new(rule, format!("{number}: {what}"), account.events, events.into_iter().flatten()))
    }

    /// Checks that acknowledged records are at their offsets, and that readers still find them at the end.
    fn is_kept(&self, account: &Account<'_>, contents: &Contents, value: Value, sent: &Send) -> Option<Violation> {
        let (acknowledged, offset) = sent.acknowledged?;
        let (what, at) = self.find_loss(account, contents, value, sent)?;
        let what = format!("{value}, acknowledged in {} at {offset}, {what}", sent.partition);
        let events = [Some(sent.asked), Some(acknowledged), at];
        Some(Violation::new(Rule::NothingLost, what, account.events, events.into_iter().flatten()))
    }

    /// What happened to an acknowledged record that was lost, and the event that shows it.
    fn find_loss(
        &self,
        account: &Account<'_>,
        contents: &Contents,
        value: Value,
        sent: &Send,
    ) -> Option<(String, Option<At>)> {
        let (acknowledged, offset) = sent.acknowledged?;
        for view in [View::Committed, View::Uncommitted] {
            let Some(found) = contents.found(view, &sent.partition, offset) else { continue };
            match found.value {
                Some(other) if other != value => return Some((format!("is {other}"), Some(found.first))),
                None if view == View::Uncommitted => return Some(("is not there".to_owned(), Some(found.first))),
                _ => (),
            }
        }
        if !self.of_transaction(value.transaction).is_commit() {
            return None;
        }
        let resolved = account.resolved(account.transactions.get(&value.transaction)?);
        let since = resolved.max(account.last_up).max(Some(acknowledged)).expect("it was acknowledged");
        let found = contents.found(View::Committed, &sent.partition, offset);
        if found.is_none_or(|found| found.last_asked <= since) {
            let what = "is committed and was not found in the end".to_owned();
            return Some((what, found.map(|found| found.first)));
        }
        None
    }
}

/// The offset of a record, as far as the history shows it.
fn offset_of(account: &Account<'_>, contents: &Contents, value: Value, sent: &Send) -> Option<Offset> {
    let acknowledged = sent.acknowledged.map(|(_, offset)| offset);
    acknowledged.or_else(|| {
        if account.is_retried(value.transaction) {
            return None;
        }
        let seen = contents.first_sight(value, Some(View::Uncommitted));
        seen.filter(|(_, sighting)| sighting.partition == sent.partition).map(|(_, sighting)| sighting.offset)
    })
}
