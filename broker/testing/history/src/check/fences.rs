//! Checks that fenced producers change nothing, and that ended transactions accept nothing.

use super::contents::Contents;
use super::outcomes::Outcomes;
use crate::account::{Account, Send, Transaction};
use crate::event::{At, Life, TransactionNumber, Value};
use crate::violation::{Rule, Violation};

pub(super) fn check(account: &Account<'_>, contents: &Contents, outcomes: &Outcomes) -> Vec<Violation> {
    let mut violations = Vec::new();
    for (value, sent) in &account.sends {
        let Some(transaction) = account.transactions.get(&value.transaction) else { continue };
        let Some(shown) = is_stored(contents, *value, sent) else { continue };
        let fenced = fenced(account, transaction).filter(|(_, since)| sent.asked > *since);
        let (rule, since, when) = if let Some((life, since)) = fenced {
            (Rule::Fencing, since, format!("{life} was succeeded"))
        } else if let Some((ended, _)) = transaction.ends.first().filter(|(ended, _)| sent.asked > *ended) {
            (Rule::EndIsEnd, *ended, "its transaction had ended".to_owned())
        } else {
            continue;
        };
        let what = format!("{value} was sent to {} after {when}, and is stored", sent.partition);
        violations.push(Violation::new(rule, what, account.events, [since, sent.asked, shown]));
    }
    for (number, transaction) in &account.transactions {
        violations.extend(commits_late(account, outcomes, *number, transaction));
    }
    for add in &account.adds {
        let Some(transaction) = account.transactions.get(&add.transaction) else { continue };
        let fenced = fenced(account, transaction).filter(|(_, since)| add.asked > *since);
        if let (Some((life, since)), Some(at)) = (fenced, add.acknowledged) {
            let what = format!("an offset of {} was accepted after {life} was succeeded", add.group);
            violations.push(Violation::new(Rule::Fencing, what, account.events, [since, add.asked, at]));
        }
    }
    violations
}

/// The moment from which a transaction's producer is fenced.
fn fenced(account: &Account<'_>, transaction: &Transaction) -> Option<(Life, At)> {
    let life = transaction.life?;
    Some((life, account.succeeded(life)?))
}

/// The first event that shows that a record is stored.
fn is_stored(contents: &Contents, value: Value, sent: &Send) -> Option<At> {
    let seen = contents.first_sight(value, None).map(|(at, _)| at);
    [seen, sent.acknowledged.map(|(at, _)| at)].into_iter().flatten().min()
}

fn commits_late(
    account: &Account<'_>,
    outcomes: &Outcomes,
    number: TransactionNumber,
    transaction: &Transaction,
) -> Option<Violation> {
    let (life, since) = fenced(account, transaction)?;
    let asked = transaction.commit_asked.filter(|asked| *asked > since)?;
    let committed = outcomes.of_transaction(number).committed.as_ref()?;
    let what = format!("{number} is committed, but the commit was first requested after {life} was succeeded");
    Some(Violation::new(Rule::Fencing, what, account.events, [since, asked, committed.at]))
}
