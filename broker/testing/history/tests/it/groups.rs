//! The checks of committed offsets.

use levada_history::Rule;

use crate::builder::{Abort, Commit, Committed, HistoryBuilder, value};

/// Transaction 1 commits offset 1.
fn committed() -> HistoryBuilder {
    let history = HistoryBuilder::default();
    history.start(0).fetch_offset(None).begin(1, 0).add_offset(1, 1).fetch_offset(None).end(1, Commit);
    history
}

#[test]
fn a_committed_offset_is_returned() {
    committed().fetch_offset(Some(1)).settle().fetch_offset(Some(1)).is_good();
    committed().fetch_offset(None).breaks(Rule::GroupOffsets);
    committed().fetch_offset(Some(7)).breaks(Rule::NothingInvented);
}

#[test]
fn an_aborted_offset_is_not_returned() {
    let history = committed();
    history.begin(2, 0).add_offset(2, 2).end(2, Abort).fetch_offset(Some(1)).is_good();
    history.fetch_offset(Some(2)).breaks(Rule::NoAbortedRead);
}

#[test]
fn an_offset_of_an_open_transaction_is_not_returned() {
    let history = committed();
    history
        .begin(2, 0)
        .add_offset(2, 2)
        .fetch_offset(Some(1))
        .ask_end(2, Commit)
        .fetch_offset(Some(2))
        .settle()
        .is_good();
    let history = committed();
    history.begin(2, 0).add_offset(2, 2).fetch_offset(Some(2)).end(2, Commit).breaks(Rule::NoUndecidedRead);
}

#[test]
fn a_committed_offset_does_not_go_back() {
    with_pending_offset().end(2, Commit).fetch_offset(Some(2)).is_good();
    with_pending_offset().end(2, Commit).fetch_offset(Some(1)).breaks(Rule::GroupOffsets);
    // The outcome is unknown until a reader has seen it.
    with_pending_offset().ask_end(2, Commit).fetch_offset(Some(1)).fetch_offset(Some(2)).settle().is_good();
    with_pending_offset()
        .ask_end(2, Commit)
        .fetch_offset(Some(2))
        .fetch_offset(Some(1))
        .settle()
        .breaks(Rule::GroupOffsets);
    with_pending_offset()
        .ask_end(2, Commit)
        .fetch_offset(Some(2))
        .fetch_offset(None)
        .settle()
        .breaks(Rule::GroupOffsets);
    // A request that was sent before may still get the old offset.
    let history = committed();
    let before = history.now();
    history
        .begin(2, 0)
        .add_offset(2, 2)
        .end(2, Commit)
        .fetch_offset_since(before, Some(1))
        .fetch_offset(Some(2))
        .is_good();
}

fn with_pending_offset() -> HistoryBuilder {
    let history = committed();
    history.begin(2, 0).add_offset(2, 2);
    history
}

#[test]
fn the_offset_that_was_added_last_counts() {
    with_two_commits().fetch_offset(Some(2)).is_good();
    with_two_commits().fetch_offset(Some(1)).breaks(Rule::GroupOffsets);
    // If both were added at the same time, either of them may count.
    let history = HistoryBuilder::default();
    history.start(0).begin(1, 0).ask_offset(1, 1).begin(2, 0).add_offset(2, 2).offset_added(1, 1);
    history.end(1, Commit).end(2, Commit).fetch_offset(Some(1)).is_good();
}

fn with_two_commits() -> HistoryBuilder {
    let history = HistoryBuilder::default();
    history.start(0).begin(1, 0).add_offset(1, 1).begin(2, 0).add_offset(2, 2).end(2, Commit).fetch_offset(Some(2));
    history.end(1, Commit);
    history
}

#[test]
fn offsets_and_records_of_a_transaction_have_one_outcome() {
    with_unknown_outcome().read(Committed, 0, 2, &[(0, value(2, 0))]).fetch_offset(Some(2)).is_good();
    with_unknown_outcome().read(Committed, 0, 2, &[]).fetch_offset(Some(1)).is_good();
    with_unknown_outcome().read(Committed, 0, 2, &[(0, value(2, 0))]).fetch_offset(Some(1)).breaks(Rule::GroupOffsets);
    with_unknown_outcome().read(Committed, 0, 2, &[]).fetch_offset(Some(2)).breaks(Rule::AllOrNothing);
}

fn with_unknown_outcome() -> HistoryBuilder {
    let history = committed();
    history.begin(2, 0).send(value(2, 0), 0, 0).add_offset(2, 2).ask_end(2, Commit).start(1).settle();
    history
}

#[test]
fn a_fenced_producer_adds_no_offset() {
    let history = HistoryBuilder::default();
    history.start(0).begin(1, 0).ask_offset(1, 1).start(1).offset_added(1, 1).fetch_offset(None).settle().is_good();
    let history = HistoryBuilder::default();
    history.start(0).begin(1, 0).start(1).add_offset(1, 1).settle().breaks(Rule::Fencing);
}
