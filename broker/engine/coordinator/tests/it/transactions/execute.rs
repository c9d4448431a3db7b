//! Transactions of one request: all or nothing, and with a key once.

use std::assert_matches;

use levada_coordinator::{
    EndError, ExecuteError, Executing, Progress, TransactionCoordinator, TransactionError, TransactionOutcome,
};
use levada_model::limits;

use super::kit::{OPTIONS, TIMEOUT_MS, World, body, handle, participants, transactional_id};

const KEY: &str = "__execute-key-ab12";

fn wait<T>(id: &str) -> Progress<T> {
    Progress::Wait(transactional_id(id))
}

fn replayed(answer: &'static [u8]) -> Result<Progress<Executing>, ExecuteError> {
    Ok(Progress::Done(Executing::Replayed(answer.into())))
}

#[test]
fn without_a_key_the_id_is_reused() {
    let mut world = World::new();
    let one = world.executing("__execute-1", None);
    world.add(one, &[0]).expect("it is open");
    let next = world.ended(one, TransactionOutcome::Commit).expect("it is open");
    let two = world.executing("__execute-1", None);
    assert_eq!(two, handle(next), "nothing was stored in between");
    world.add(two, &[0]).expect("it is open");
    world.ended(two, TransactionOutcome::Abort).expect("it is open");
    assert_eq!(world.marked(one), Some((participants(&[0], &[]), TransactionOutcome::Commit)));
}

#[test]
fn a_transaction_that_a_restart_left_open_is_aborted_first() {
    let mut world = World::new();
    let old = world.executing("__execute-1", None);
    world.add(old, &[0]).expect("it is open");
    world.restart();
    assert_eq!(world.execute("__execute-1", None), Ok(wait("__execute-1")));
    let fenced = TransactionError::ProducerFenced;
    assert_eq!(world.end(old, TransactionOutcome::Commit), Err(EndError::Transaction(fenced)));
    world.write_all();
    let new = world.executing("__execute-1", None);
    assert!(new > old);
    assert_eq!(world.marked(old), Some((participants(&[0], &[]), TransactionOutcome::Abort)));
}

#[test]
fn a_repeated_request_with_the_same_key_gets_the_stored_response() {
    let mut world = World::new();
    let transaction = world.executing(KEY, Some(body(1)));
    world.add(transaction, &[0]).expect("it is open");
    assert_eq!(world.commit_execution(transaction, body(1), b"done"), Ok(wait(KEY)));
    assert_eq!(world.execute(KEY, Some(body(1))), Ok(wait(KEY)), "it is not readable yet");
    world.restart();
    assert_eq!(world.execute(KEY, Some(body(1))), Ok(wait(KEY)));
    world.write_all();
    for _ in 0..2 {
        assert_eq!(world.execute(KEY, Some(body(1))), replayed(b"done"));
        world.restart();
    }
    world.pass(OPTIONS.execute_response_ms - 1);
    assert_eq!(world.execute(KEY, Some(body(1))), replayed(b"done"));
    world.pass(1);
    assert!(world.log.is_empty());
    let again = world.executing(KEY, Some(body(2)));
    assert_ne!(again.producer_id, transaction.producer_id);
}

#[test]
fn another_body_with_the_same_key_is_rejected() {
    let mut world = World::new();
    let transaction = world.executing(KEY, Some(body(1)));
    assert_eq!(world.execute(KEY, Some(body(2))), Err(ExecuteError::KeyReused), "while it is in progress");
    world.add(transaction, &[0]).expect("it is open");
    assert_eq!(world.execute(KEY, Some(body(2))), Err(ExecuteError::KeyReused));
    world.commit_execution(transaction, body(1), b"done").expect("it is open");
    assert_eq!(world.execute(KEY, Some(body(2))), Err(ExecuteError::KeyReused));
    world.write_all();
    assert_eq!(world.execute(KEY, Some(body(2))), Err(ExecuteError::KeyReused));
    assert_eq!(world.execute(KEY, Some(body(1))), replayed(b"done"));
}

#[test]
fn another_body_is_rejected_even_if_a_restart_left_the_first_one_open() {
    let mut world = World::new();
    let left = world.executing(KEY, Some(body(1)));
    world.add(left, &[0]).expect("it is open");
    world.restart();
    for _ in 0..2 {
        assert_eq!(world.execute(KEY, Some(body(2))), Err(ExecuteError::KeyReused));
    }
    assert_eq!(world.execute(KEY, Some(body(1))), Ok(wait(KEY)), "the same request gives it up");
    world.write_all();
    assert_eq!(world.marked(left), Some((participants(&[0], &[]), TransactionOutcome::Abort)));
    world.executing(KEY, Some(body(2)));
}

#[test]
fn an_empty_transaction_from_before_a_restart_is_not_reused() {
    for stored in [false, true] {
        let mut world = World::new();
        if stored {
            let before = world.executing(KEY, Some(body(1)));
            world.add(before, &[0]).expect("it is open");
            world.ended(before, TransactionOutcome::Abort).expect("it is open");
        }
        let old = world.executing(KEY, Some(body(1)));
        world.restart();
        let new = world.executing(KEY, Some(body(2)));
        assert_ne!(old, new);
        world.add(old, &[0]).expect_err("it is too late");
        world.end(old, TransactionOutcome::Commit).expect_err("it is too late");
        world.add(new, &[1]).expect("it is open");
        world.ended(new, TransactionOutcome::Commit).expect("it is open");
        assert_eq!(world.marked(new), Some((participants(&[1], &[]), TransactionOutcome::Commit)));
    }
}

#[test]
fn the_brokers_own_producers_are_recognized() {
    let mut world = World::new();
    let own = world.executing("__execute-1", None);
    let users = world.started("t");
    assert!(world.coordinator.is_internal(own.producer_id));
    assert!(!world.coordinator.is_internal(users.id));
}

#[test]
fn a_repeated_request_waits_for_the_first_one() {
    for outcome in [TransactionOutcome::Commit, TransactionOutcome::Abort] {
        let mut world = World::new();
        let transaction = world.executing(KEY, Some(body(1)));
        assert_eq!(world.execute(KEY, Some(body(1))), Ok(wait(KEY)));
        world.add(transaction, &[0]).expect("the first one continues");
        assert_eq!(world.execute(KEY, Some(body(1))), Ok(wait(KEY)));
        match outcome {
            TransactionOutcome::Commit => world.commit_execution(transaction, body(1), b"done").expect("it is open"),
            TransactionOutcome::Abort => world.end(transaction, outcome).expect("it is open"),
        };
        world.write_all();
        assert_eq!(world.completed, [transactional_id(KEY)]);
        match outcome {
            TransactionOutcome::Commit => assert_eq!(world.execute(KEY, Some(body(1))), replayed(b"done")),
            TransactionOutcome::Abort => drop(world.executing(KEY, Some(body(1)))),
        }
    }
}

#[test]
fn an_abandoned_request_times_out_and_the_waiting_one_is_notified() {
    for adds in [true, false] {
        let mut world = World::new();
        let transaction = world.executing(KEY, Some(body(1)));
        if adds {
            world.add(transaction, &[0]).expect("it is open");
        }
        assert_eq!(world.execute(KEY, Some(body(1))), Ok(wait(KEY)));
        world.pass(TIMEOUT_MS);
        world.write_all();
        assert_eq!(world.completed, [transactional_id(KEY)]);
        world.executing(KEY, Some(body(1)));
    }
}

#[test]
fn a_request_that_continues_after_a_restart_keeps_its_response() {
    let mut world = World::new();
    let transaction = world.executing(KEY, Some(body(1)));
    world.add(transaction, &[0]).expect("it is open");
    world.restart();
    world.commit_execution(transaction, body(1), b"done").expect("it is open");
    world.write_all();
    assert_eq!(world.execute(KEY, Some(body(1))), replayed(b"done"));
}

#[test]
fn no_later_call_removes_a_stored_response() {
    let mut world = World::new();
    let transaction = world.executing(KEY, Some(body(1)));
    world.add(transaction, &[0]).expect("it is open");
    world.commit_execution(transaction, body(1), b"done").expect("it is open");
    world.write_all();
    let next = world.ended(transaction, TransactionOutcome::Commit).expect("it was committed");
    world.begin(next).expect_err("nothing follows it");
    world.add(handle(next), &[0]).expect_err("nothing follows it");
    world.end(handle(next), TransactionOutcome::Commit).expect_err("nothing follows it");
    world.end(transaction, TransactionOutcome::Abort).expect_err("it was committed");
    assert_eq!(world.execute(KEY, Some(body(1))), replayed(b"done"));
}

#[test]
fn a_response_that_is_too_large_is_rejected_and_the_transaction_stays_open() {
    let mut world = World::new();
    let transaction = world.executing(KEY, Some(body(1)));
    world.add(transaction, &[0]).expect("it is open");
    let limit = limits::EXECUTE_ANSWER_BYTES_MAX;
    let refused = Err(EndError::AnswerTooLarge { limit });
    assert_eq!(world.commit_execution(transaction, body(1), &vec![b'x'; limit + 1]), refused);
    world.check_log();
    assert_eq!(world.commit_execution(transaction, body(1), &vec![b'x'; limit]), Ok(wait(KEY)));
}

#[test]
fn the_oldest_responses_are_removed_when_they_use_too_much_memory() {
    let mut world = World::new();
    let each = limits::EXECUTE_ANSWER_BYTES_MAX;
    let of_one = limits::EXECUTE_ANSWERS_BYTES_MAX / limits::TRANSACTION_STATE_PARTITIONS as usize;
    let fit = of_one / (each + limits::EXECUTE_ENTRY_BYTES);
    for n in 0..fit + 2 {
        let transaction = world.executing(&numbered_key(n), Some(body(1)));
        world.add(transaction, &[0]).expect("it is open");
        world.commit_execution(transaction, body(1), &vec![b'x'; each]).expect("it is open");
        if n == fit {
            world.restart();
        }
        world.write_all();
        world.pass(1);
    }
    world.check_log();
    assert_eq!(world.log.len(), fit);
    world.executing(&numbered_key(0), Some(body(1)));
    world.executing(&numbered_key(1), Some(body(1)));
    let kept = world.execute(&numbered_key(2), Some(body(1))).expect("it is stored");
    assert_matches!(kept, Progress::Done(Executing::Replayed(_)));
}

/// The names are in the opposite order of the numbers.
fn numbered_key(n: usize) -> String {
    format!("__execute-key-{}", 1_000 - n)
}

#[test]
fn stored_responses_use_no_more_memory_than_is_counted() {
    const COUNT: usize = 2_000;
    // As large as the engine's response to a request with two records.
    let answer = [b'x'; 80];
    for restarts in [false, true] {
        let mut world = World::new();
        for n in 0..COUNT {
            // As long as an id that is derived from a key, in random order.
            let id = format!("__execute-key-{:064x}", (n as u64).wrapping_mul(0x9E37_79B9_7F4A_7C15));
            let transaction = world.executing(&id, Some(body(1)));
            world.add(transaction, &[0]).expect("it is open");
            world.commit_execution(transaction, body(1), &answer).expect("it is open");
            world.write_all();
        }
        if restarts {
            world.restart();
        }
        let released = allocation_counter::measure(|| {
            drop(std::mem::replace(&mut world.coordinator, TransactionCoordinator::new(OPTIONS)));
        });
        let each = usize::try_from(-released.bytes_current).expect("more is released than taken") / COUNT;
        let counted = limits::EXECUTE_ENTRY_BYTES + answer.len();
        assert!(each <= counted && 2 * each > counted, "{each} bytes of {counted}, restarts: {restarts}");
    }
}
