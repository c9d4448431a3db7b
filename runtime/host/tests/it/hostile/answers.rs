//! Tests of invalid results.

use std::assert_matches;
use std::sync::mpsc::channel;

use levada_extension::{ModuleCallError, ModuleCaller, ModuleResultError, ModuleWork, StopCause, Verdicts};
use levada_model::Principal;

use super::guest::Guest;
use super::time::stopped;
use crate::support::{Bench, batch};

/// The result of a filter that runs this code.
fn call(transform: &str) -> Result<Verdicts, ModuleCallError> {
    let bench = Bench::new();
    let module = bench.module(Guest::transform(transform).build());
    let transform = module.transform("{}").expect("a transform");
    let answer = transform.transform(&batch(&["a", "b"]));
    let stats = module.stats();
    let refused = matches!(answer, Err(ModuleCallError::InvalidResult(_)));
    assert_eq!(stats.refused_answers, u64::from(refused));
    answer
}

/// Returns `keep` with a list at address 2048.
fn keep(places: &[u32]) -> String {
    let stores: String = places
        .iter()
        .enumerate()
        .map(|(i, place)| format!("(i32.store (i32.const {}) (i32.const {place}))", 2048 + 4 * i))
        .collect();
    format!(
        "{stores} (i32.store (i32.const 1096) (i32.const 2048)) (i32.store (i32.const 1100) (i32.const {}))",
        places.len()
    )
}

/// Returns `each` with so many bytes at an address.
fn each(at: u32, length: u32) -> String {
    format!(
        "(i32.store8 (i32.const 1092) (i32.const 1)) (i32.store (i32.const 1096) (i32.const {at}))
         (i32.store (i32.const 1100) (i32.const {length}))"
    )
}

#[test]
fn indexes_out_of_range_or_out_of_order_are_rejected() {
    assert_eq!(call(&keep(&[0, 1])), Ok(Verdicts::Keep(vec![0, 1])));
    assert_eq!(call(&keep(&[])), Ok(Verdicts::Keep(vec![])));
    for (places, error) in [
        ([2, 3], ModuleResultError::OutOfRange { item: 0, place: 2, records: 2 }),
        ([0, u32::MAX], ModuleResultError::OutOfRange { item: 1, place: u32::MAX, records: 2 }),
        ([1, 0], ModuleResultError::Order { item: 1, place: 0, before: 1 }),
        ([1, 1], ModuleResultError::Order { item: 1, place: 1, before: 1 }),
    ] {
        assert_eq!(call(&keep(&places)), Err(ModuleCallError::InvalidResult(error)));
    }
}

#[test]
fn lists_beyond_the_memory_and_unknown_kinds_are_traps() {
    for code in [
        &each(0xffff_fff0, 0xffff_fff0),
        &each(65_536, 65_537),
        "(i32.store8 (i32.const 1092) (i32.const 9))",
        "(i32.store8 (i32.const 1088) (i32.const 2))",
        "(return (i32.const -4))",
    ] {
        let (cause, reason) = stopped(call(code));
        assert_eq!(cause, StopCause::Trap, "{reason}");
    }
}

#[test]
fn bytes_that_are_not_verdicts_are_rejected() {
    assert_matches!(
        call(&each(1152, 26)),
        Err(ModuleCallError::InvalidResult(ModuleResultError::Version { got: b'a' }))
    );
    assert_matches!(call(&each(1152, 0)), Err(ModuleCallError::InvalidResult(ModuleResultError::CutOff { .. })));
}

#[test]
fn a_huge_result_is_rejected_before_it_is_copied() {
    let grow = "(drop (memory.grow (i32.const 1700)))";
    for length in [100 << 20, 40 << 20] {
        let (cause, reason) = stopped(call(&format!("{grow} {}", each(4096, length))));
        assert_eq!(cause, StopCause::Trap);
        assert!(reason.contains("fuel"), "{reason}");
    }
}

#[test]
fn a_reason_is_truncated_and_must_be_utf_8() {
    // result: err(failed(40 KiB of `a`)).
    let fails = "(memory.fill (i32.const 8192) (i32.const 97) (i32.const 40960))
        (i32.store8 (i32.const 1088) (i32.const 1)) (i32.store8 (i32.const 1092) (i32.const 1))
        (i32.store (i32.const 1096) (i32.const 8192)) (i32.store (i32.const 1100) (i32.const 40960))";
    assert_eq!(call(fails), Err(ModuleCallError::Failed { reason: "a".repeat(1024) }));
    let bytes = fails.replace("(i32.const 97)", "(i32.const 255)");
    assert_eq!(stopped(call(&bytes)).0, StopCause::Trap);
    let unsupported = "(i32.store8 (i32.const 1088) (i32.const 1)) (i32.store8 (i32.const 1092) (i32.const 0))";
    assert_eq!(call(unsupported), Err(ModuleCallError::Unsupported));
}

#[test]
fn different_results_for_the_same_record_are_accepted() {
    // It keeps the first record only in every second call. Each result is valid, so each is accepted.
    let bench = Bench::new();
    let every_other = "(i32.store (i32.const 1100) (i32.and (global.get $calls) (i32.const 1)))";
    let module = bench.module(Guest::transform(every_other).build());
    let transform = module.transform("{}").expect("a transform");
    assert_eq!(transform.transform(&batch(&["a"])), Ok(Verdicts::Keep(vec![0])));
    assert_eq!(transform.transform(&batch(&["a"])), Ok(Verdicts::Keep(vec![])));
}

#[test]
fn principals_share_no_instance_of_one_extension() {
    let bench = Bench::new();
    let only_first_call = "(i32.store (i32.const 1100) (i32.eq (global.get $calls) (i32.const 1)))";
    let module = bench.module(Guest::transform(only_first_call).build());
    let transform = module.transform("{}").expect("a transform");
    let is_new = [("ann", 0), ("bob", 0), ("ann", 1), ("bob", 0)].map(|(name, use_id)| {
        let (sender, receiver) = channel();
        let transform = transform.clone();
        let job = Box::new(move || drop(sender.send(transform.transform(&batch(&["a"])))));
        module.run(ModuleWork::Read, ModuleCaller { who: Principal::named(name), use_id }, job).expect("it is queued");
        receiver.recv().expect("it runs") == Ok(Verdicts::Keep(vec![0]))
    });
    assert_eq!(is_new, [true, true, false, false]);
}
