//! The checks of records.

use levada_history::{Event, Marks, Read, Rule};
use levada_model::Offset;

use crate::builder::{Abort, Commit, Committed, HistoryBuilder, Uncommitted, life, value};

/// Transaction 1 of the first life, still open, with a record in each of two partitions.
fn open() -> HistoryBuilder {
    let history = HistoryBuilder::default();
    history.start(0).begin(1, 0).send(value(1, 0), 0, 0).send(value(1, 1), 1, 0);
    history
}

/// All readers see both records of transaction 1, which is committed.
fn all_there(history: &HistoryBuilder) {
    history.settle();
    for view in [Committed, Uncommitted] {
        history.read(view, 0, 2, &[(0, value(1, 0))]).read(view, 1, 2, &[(0, value(1, 1))]);
    }
}

/// Readers of committed records see none of them, because transaction 1 is aborted.
fn none_there(history: &HistoryBuilder) {
    history.settle().read(Committed, 0, 2, &[]).read(Committed, 1, 2, &[]);
    history.read(Uncommitted, 0, 2, &[(0, value(1, 0))]).read(Uncommitted, 1, 2, &[(0, value(1, 1))]);
}

#[test]
fn a_committed_transaction_is_read_whole() {
    let history = open();
    history.read(Uncommitted, 0, 1, &[(0, value(1, 0))]).end(1, Commit);
    all_there(&history);
    history.is_good();
}

#[test]
fn an_aborted_transaction_is_not_read() {
    let history = open();
    history.read(Uncommitted, 0, 1, &[(0, value(1, 0))]).end(1, Abort);
    none_there(&history);
    history.is_good();
    history.read(Committed, 0, 2, &[(0, value(1, 0))]).breaks_also(&[Rule::NoAbortedRead, Rule::NothingChanges]);
    let history = open();
    history.end(1, Abort).settle().read(Committed, 0, 2, &[(0, value(1, 0))]).breaks(Rule::NoAbortedRead);
}

#[test]
fn acknowledged_and_committed_records_are_not_lost() {
    // The readers skipped it.
    let history = open();
    history.end(1, Commit).settle().read(Committed, 0, 2, &[(0, value(1, 0))]).read(Committed, 1, 2, &[]);
    history.breaks(Rule::NothingLost);
    // The log ends before it.
    let history = open();
    history.end(1, Commit).settle().read(Committed, 0, 2, &[(0, value(1, 0))]).breaks(Rule::NothingLost);
    // Readers saw it once, but not after the last start.
    let history = open();
    history.end(1, Commit).read(Committed, 0, 2, &[(0, value(1, 0))]).read(Committed, 1, 2, &[(0, value(1, 1))]);
    history.event(Event::Down("killed")).event(Event::Up).settle().breaks(Rule::NothingLost);
    // Another record has its offset.
    let history = open();
    history.begin(2, 0).ask(value(2, 0), 0).end(1, Commit).ask_end(2, Commit).settle();
    history.read(Committed, 0, 2, &[(0, value(2, 0))]).read(Committed, 1, 2, &[(0, value(1, 1))]);
    history.breaks(Rule::NothingLost);
    // Even readers of uncommitted records do not see it.
    let history = open();
    history.end(1, Abort).settle().read(Uncommitted, 0, 2, &[]).breaks(Rule::NothingLost);
}

#[test]
fn nothing_is_stored_twice() {
    let history = open();
    history.end(1, Commit);
    all_there(&history);
    history.read(Uncommitted, 0, 4, &[(0, value(1, 0)), (2, value(1, 0))]).breaks(Rule::NothingDoubled);
    // Also if no response arrived.
    let history = HistoryBuilder::default();
    history.start(0).begin(1, 0).ask(value(1, 0), 0).end(1, Commit).settle();
    history.read(Committed, 0, 3, &[(1, value(1, 0))]).is_good();
    history.read(Uncommitted, 0, 3, &[(0, value(1, 0)), (1, value(1, 0))]).breaks(Rule::NothingDoubled);
}

#[test]
fn only_sent_records_are_read() {
    let history = HistoryBuilder::default();
    history.settle().read(Uncommitted, 0, 1, &[(0, value(7, 0))]).breaks(Rule::NothingInvented);
    let history = HistoryBuilder::default();
    history.start(0).begin(1, 0).ask(value(1, 0), 0).settle();
    history.read(Uncommitted, 1, 1, &[(0, value(1, 0))]).breaks(Rule::NothingInvented);
    let history = HistoryBuilder::default();
    history.start(0).begin(1, 0).read(Uncommitted, 0, 1, &[(0, value(1, 0))]).ask(value(1, 0), 0);
    history.settle().breaks(Rule::NothingInvented);
}

#[test]
fn rejected_records_are_not_stored() {
    let history = HistoryBuilder::default();
    history.start(0).begin(1, 0).ask(value(1, 0), 0).event(Event::Refused(vec![value(1, 0)])).end(1, Abort).settle();
    history.read(Committed, 0, 1, &[]).is_good();
    history.read(Uncommitted, 0, 1, &[(0, value(1, 0))]).breaks(Rule::NothingRefused);
}

#[test]
fn the_record_at_an_offset_never_changes() {
    let history = open();
    history.end(1, Commit);
    all_there(&history);
    history.is_good();
    history.read(Uncommitted, 0, 2, &[(0, value(1, 0)), (1, value(1, 1))]).breaks_also(&[Rule::NothingChanges]);
}

#[test]
fn records_of_open_transactions_are_not_read() {
    let history = open();
    history.marked(Committed, 0, 0, &[], (0, 1)).end(1, Commit);
    all_there(&history);
    history.is_good();
    // Before the commit was requested.
    let history = open();
    history.read(Committed, 0, 1, &[(0, value(1, 0))]).end(1, Commit);
    all_there(&history);
    history.breaks(Rule::NoUndecidedRead);
    // The commit was never requested.
    let history = open();
    history.start(1).settle().read(Committed, 0, 2, &[(0, value(1, 0))]).read(Committed, 1, 2, &[(0, value(1, 1))]);
    history.breaks(Rule::NoUndecidedRead);
}

#[test]
fn a_transaction_has_one_outcome_even_without_a_response() {
    let history = open();
    history.ask_end(1, Commit).start(1);
    all_there(&history);
    history.is_good();
    let history = open();
    history.ask_end(1, Commit).start(1);
    none_there(&history);
    history.is_good();
    let history = open();
    history.ask_end(1, Commit).start(1).settle();
    history.read(Committed, 0, 2, &[(0, value(1, 0))]).read(Committed, 1, 2, &[]).breaks(Rule::AllOrNothing);
    // One of its records was not acknowledged, but readers saw it.
    let history = HistoryBuilder::default();
    history.start(0).begin(1, 0).send(value(1, 0), 0, 0).ask(value(1, 1), 1).ask_end(1, Commit).start(1).settle();
    history.read(Committed, 0, 2, &[(0, value(1, 0))]).read(Committed, 1, 2, &[]).is_good();
    history.read(Uncommitted, 1, 2, &[(0, value(1, 1))]).breaks(Rule::AllOrNothing);
    // Both outcomes were acknowledged.
    let history = open();
    history.end(1, Commit).end(1, Abort);
    all_there(&history);
    history.breaks(Rule::AllOrNothing);
}

#[test]
fn an_acknowledged_record_lies_before_those_sent_later() {
    let history = HistoryBuilder::default();
    history.start(0).begin(1, 0).ask(value(1, 0), 0).ask(value(1, 1), 0).sent(value(1, 1), 0, 0).sent(
        value(1, 0),
        0,
        1,
    );
    history.end(1, Commit).settle().read(Committed, 0, 3, &[(0, value(1, 1)), (1, value(1, 0))]).is_good();
    let history = HistoryBuilder::default();
    history.start(0).begin(1, 0).send(value(1, 0), 0, 1).send(value(1, 1), 0, 0);
    history.end(1, Commit).settle().read(Committed, 0, 3, &[(0, value(1, 1)), (1, value(1, 0))]).breaks(Rule::Order);
    // The records of one request keep their order.
    aborted_request_at([0, 1]).is_good();
    aborted_request_at([1, 0]).breaks(Rule::Order);
}

fn aborted_request_at(offsets: [u64; 2]) -> HistoryBuilder {
    let values = vec![value(1, 0), value(1, 1)];
    let history = HistoryBuilder::default();
    history.start(0).begin(1, 0).event(Event::SendAsked(crate::builder::partition(0), values));
    history.sent(value(1, 0), 0, offsets[0]).sent(value(1, 1), 0, offsets[1]).end(1, Abort).settle();
    history
}

#[test]
fn watermarks_never_decrease() {
    let history = HistoryBuilder::default();
    history.marked(Uncommitted, 0, 0, &[], (2, 3)).marked(Uncommitted, 0, 0, &[], (2, 3)).is_good();
    history.marked(Uncommitted, 0, 0, &[], (1, 3)).breaks(Rule::MarksRise);
    let history = HistoryBuilder::default();
    history.marked(Uncommitted, 0, 0, &[], (2, 3)).marked(Committed, 0, 0, &[], (2, 2)).breaks(Rule::MarksRise);
    // Responses to concurrent requests may arrive in any order.
    let history = HistoryBuilder::default();
    let before = history.now();
    history.marked(Uncommitted, 0, 0, &[], (2, 3));
    let marks = Marks { high_watermark: Offset(3), last_stable: Offset(1) };
    let late = Read { asked: before, marks: Some(marks), ..history.reads().remove(0) };
    history.event(Event::Read(late)).is_good();
}

#[test]
fn no_read_passes_a_watermark() {
    let history = HistoryBuilder::default();
    history.marked(Uncommitted, 0, 0, &[], (3, 2)).breaks(Rule::Bounds);
    let history = HistoryBuilder::default();
    history.marked(Committed, 0, 2, &[], (1, 2)).breaks(Rule::Bounds);
    let history = HistoryBuilder::default();
    history.marked(Uncommitted, 0, 3, &[], (1, 2)).breaks(Rule::Bounds);
    let history = open();
    history.end(1, Abort).marked(Uncommitted, 0, 0, &[(0, value(1, 0))], (0, 2)).settle().breaks(Rule::Bounds);
}

#[test]
fn a_fenced_producer_stores_nothing() {
    let history = open();
    history.ask(value(1, 2), 0).start(1);
    none_there(&history);
    history.is_good();
    // The record was acknowledged.
    let history = open();
    history.start(1).send(value(1, 2), 0, 2);
    history.settle().breaks(Rule::Fencing);
    // It was not acknowledged, but readers see it.
    let history = open();
    history.start(1).ask(value(1, 2), 0).settle();
    history.read(Uncommitted, 0, 3, &[(0, value(1, 0)), (2, value(1, 2))]).breaks(Rule::Fencing);
    // The producer is not fenced before the start of the next life is confirmed.
    let history = open();
    history.event(Event::StartAsked(life(1))).send(value(1, 2), 0, 1).event(Event::Started(life(1))).settle();
    history.read(Uncommitted, 0, 3, &[(0, value(1, 0)), (1, value(1, 2))]).is_good();
}

#[test]
fn a_fenced_producer_commits_nothing() {
    let history = open();
    history.start(1).ask_end(1, Commit);
    none_there(&history);
    history.is_good();
    let history = open();
    history.start(1).end(1, Commit);
    all_there(&history);
    history.breaks(Rule::Fencing);
    // The response to an earlier commit request may arrive later.
    let history = open();
    history.ask_end(1, Commit).start(1).end(1, Commit);
    all_there(&history);
    history.is_good();
}

#[test]
fn an_ended_transaction_accepts_nothing() {
    let history = open();
    history.end(1, Commit).ask(value(1, 2), 0);
    all_there(&history);
    history.is_good();
    let history = open();
    history.end(1, Commit).ask(value(1, 2), 0).settle();
    history.read(Committed, 0, 4, &[(0, value(1, 0)), (2, value(1, 2))]).read(Committed, 1, 2, &[(0, value(1, 1))]);
    history.breaks(Rule::EndIsEnd);
}

#[test]
fn no_transaction_stays_open() {
    let history = open();
    history.end(1, Abort).marked(Uncommitted, 0, 0, &[], (1, 2)).settle();
    history.marked(Uncommitted, 0, 0, &[], (2, 2)).is_good();
    history.marked(Uncommitted, 1, 0, &[], (1, 2)).breaks(Rule::NothingStuck);
}
