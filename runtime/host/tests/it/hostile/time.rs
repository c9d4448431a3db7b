//! Tests of endless loops and recursion, and of their effect on other modules.

use std::assert_matches;
use std::num::NonZeroUsize;
use std::sync::mpsc::channel;
use std::sync::{Arc, Mutex};
use std::thread::available_parallelism;
use std::time::Duration;

use levada_extension::{
    Fields, ModuleCallError, ModuleConfigError, ModuleHost, ModuleLoadError, ModuleVersion, ModuleWork, StopCause,
    Transform, Verdicts,
};
use levada_model::limits::MODULE_START_MS;

use super::guest::Guest;
use crate::support::{Bench, SHORT, batch, caller};

const FOREVER: &str = "(loop $forever (br $forever))";

pub(super) fn stopped(result: Result<Verdicts, ModuleCallError>) -> (StopCause, String) {
    match result {
        Err(ModuleCallError::Stopped { cause, reason }) => (cause, reason),
        other => panic!("not stopped: {other:?}"),
    }
}

fn keeps_first_record(transform: &Arc<dyn Transform>) {
    assert_eq!(transform.transform(&batch(&["a", "b"])), Ok(Verdicts::Keep(vec![0])));
}

#[test]
fn the_template_is_a_valid_module() {
    let bench = Bench::new();
    let module = bench.module(Guest::new().build());
    let transform = module.transform("{}").expect("a transform");
    keeps_first_record(&transform);
    keeps_first_record(&transform);
    assert_eq!((module.stats().calls, module.stats().records, module.stats().instances), (2, 4, 1));
}

#[test]
fn an_endless_call_stops_at_its_deadline_and_the_next_call_gets_a_new_instance() {
    let bench = Bench::new();
    // Endless for two records and more.
    let two = batch(&["a", "b"]);
    let length = two.encode(Fields::VALUE).expect("a batch").len();
    let guest = format!("(if (i32.ge_u (local.get $length) (i32.const {length})) (then {FOREVER}))");
    let module = bench.module(Guest::transform(&guest).build());
    let transform = module.transform("{}").expect("a transform");
    let (cause, reason) = stopped(transform.transform(&two));
    assert_eq!(cause, StopCause::Deadline);
    assert!(
        reason.starts_with("it took too long: the limits are 100 ms of CPU time for a record (record_ms), and 1000 ms")
    );
    assert_eq!(transform.transform(&batch(&["a"])), Ok(Verdicts::Keep(vec![0])));
    let stats = module.stats();
    assert_eq!((stats.deadlines, stats.traps, stats.instances), (1, 0, 2));
}

#[test]
fn an_endless_start_or_description_is_rejected_at_upload() {
    let bench = Bench::new();
    let start = Guest { items: format!("(func $start {FOREVER}) (start $start)"), ..Guest::new() };
    let describe = Guest { describe: FOREVER.to_owned(), ..Guest::new() };
    for (guest, expected) in [(start, "started"), (describe, "described itself")] {
        let refusal = bench.compile(guest.build()).err().expect("rejected");
        assert_matches!(refusal, ModuleLoadError::Stopped { during, cause: StopCause::Deadline, .. } if during == expected,
            "{refusal}");
    }
}

#[test]
fn an_endless_init_is_an_error_of_the_config() {
    let bench = Bench::new();
    let module = bench.module(Guest { init: FOREVER.to_owned(), ..Guest::new() }.build());
    let error = module.transform("{}").err();
    assert_matches!(error, Some(ModuleConfigError::Stopped { cause: StopCause::Deadline, .. }));
    let stats = module.stats();
    assert_eq!((stats.deadlines, stats.calls), (1, 0));
    assert!(stats.cpu >= Duration::from_millis(MODULE_START_MS), "{stats:?}");
}

#[test]
fn the_deadline_includes_the_function_that_frees_a_result() {
    let bench = Bench::new();
    let module = bench.module(Guest { free: FOREVER.to_owned(), ..Guest::new() }.build());
    let transform = module.transform("{}").expect("a transform");
    assert_eq!(stopped(transform.transform(&batch(&["a"]))).0, StopCause::Deadline);
}

#[test]
fn endless_recursion_is_a_trap() {
    let bench = Bench::new();
    let items = "(func $deeper (param i32) (result i32) (i32.add (call $deeper (local.get 0)) (i32.const 1)))";
    let guest = Guest { items: items.to_owned(), ..Guest::transform("(drop (call $deeper (i32.const 0)))") };
    let module = bench.module(guest.build());
    let transform = module.transform("{}").expect("a transform");
    let (cause, reason) = stopped(transform.transform(&batch(&["a"])));
    assert_eq!(cause, StopCause::Trap);
    assert!(reason.contains("call stack exhausted"), "{reason}");
}

#[test]
fn a_trap_in_every_third_call_does_not_affect_the_other_calls() {
    let bench = Bench::new();
    // Every instance traps at its third call.
    let guest = Guest::transform("(if (i32.eq (global.get $calls) (i32.const 3)) (then unreachable))");
    let module = bench.module(guest.build());
    let transform = module.transform("{}").expect("a transform");
    for round in 0..5 {
        keeps_first_record(&transform);
        keeps_first_record(&transform);
        let (cause, reason) = stopped(transform.transform(&batch(&["a"])));
        assert_eq!(cause, StopCause::Trap, "round {round}");
        assert!(reason.contains("unreachable"), "{reason}");
    }
    let stats = module.stats();
    assert_eq!((stats.calls, stats.traps, stats.instances), (15, 5, 5));
    let lines = module.logs(0, 100).lines;
    assert!(lines.len() == 5 && lines.iter().all(|line| line.message.contains("unreachable")), "{lines:?}");
}

#[test]
fn a_module_that_fails_only_after_its_dry_run_does_not_affect_later_calls() {
    let bench = Bench::new();
    let guest = Guest::transform("(if (i32.gt_u (global.get $calls) (i32.const 2)) (then unreachable))");
    let module = bench.module(guest.build());
    let dry_run = module.dry_run().expect("a dry run");
    keeps_first_record(&dry_run.transform("{}").expect("a transform"));
    let transform = module.transform("{}").expect("a transform");
    keeps_first_record(&transform);
    keeps_first_record(&transform);
    assert_eq!(stopped(transform.transform(&batch(&["a"]))).0, StopCause::Trap);
    keeps_first_record(&transform);
}

#[test]
fn a_dry_run_counts_instructions_and_limits_those_of_several_records() {
    let bench = Bench::new();
    let module = bench.module(Guest::transform(FOREVER).build());
    module.set_time_limits(SHORT);
    let dry_run = module.dry_run().expect("a dry run");
    let (cause, _) = stopped(dry_run.transform("{}").expect("a transform").transform(&batch(&["a"])));
    assert_eq!(cause, StopCause::Deadline);
    let instructions = dry_run.stats().instructions;
    assert!(instructions.is_some_and(|count| count >= 2_000_000_000), "{instructions:?}");
    // Work of the host counts too: each call here reads 16 MiB.
    let guest = "(loop $forever (call $counter (i32.const 8192) (i32.const 16777216) (i64.const 1)) (br $forever))";
    let module = bench.module(Guest { memory: "300", ..Guest::transform(guest) }.build());
    let dry_run = module.dry_run().expect("a dry run");
    let (cause, _) = stopped(dry_run.transform("{}").expect("a transform").transform(&batch(&["a", "b"])));
    assert_eq!((cause, dry_run.stats().counters_dropped), (StopCause::Deadline, 50_000_000 / (16 << 20)));
}

#[test]
fn an_endless_dry_run_does_not_reduce_the_threads_of_the_module() {
    let bench = Bench::new();
    let module = bench.module(Guest::transform(FOREVER).build());
    module.set_time_limits(SHORT);
    let dry_run = module.dry_run().expect("a dry run");
    assert_eq!(stopped(dry_run.transform("{}").expect("a transform").transform(&batch(&["a"]))).0, StopCause::Deadline);
    let gate = Arc::new(Mutex::new(()));
    let closed = gate.lock().expect("no thread panicked");
    let (sender, started) = channel();
    let width = available_parallelism().map_or(1, NonZeroUsize::get).max(2);
    for _ in 0..width {
        let gate = Arc::clone(&gate);
        let sender = sender.clone();
        module
            .run(ModuleWork::Process, caller(), Box::new(move || drop((sender.send(()), gate.lock()))))
            .expect("the queue has space");
    }
    (0..width).for_each(|_| started.recv_timeout(Duration::from_secs(60)).expect("all run at once"));
    drop(closed);
}

#[test]
fn an_endless_module_does_not_delay_other_modules() {
    let bench = Bench::new();
    let endless = bench.module(Guest::transform(FOREVER).build());
    endless.set_time_limits(SHORT);
    let good = bench.module(Guest::new().build());
    let looping = endless.transform("{}").expect("a transform");
    let keeping = good.transform("{}").expect("a transform");
    let (sender, receiver) = channel();
    for _ in 0..20 {
        let looping = Arc::clone(&looping);
        let sender = sender.clone();
        let run = endless.run(
            ModuleWork::Process,
            caller(),
            Box::new(move || {
                sender.send(("looped", looping.transform(&batch(&["a"])).is_err())).expect("the test receives");
            }),
        );
        run.expect("the queue has space");
    }
    for _ in 0..20 {
        let keeping = Arc::clone(&keeping);
        let sender = sender.clone();
        let run = good.run(
            ModuleWork::Process,
            caller(),
            Box::new(move || {
                sender.send(("kept", keeping.transform(&batch(&["a"])).is_ok())).expect("the test receives");
            }),
        );
        run.expect("the queue has space");
    }
    drop(sender);
    let outcomes: Vec<_> = receiver.iter().collect();
    assert!(outcomes.iter().all(|(_, expected)| *expected), "{outcomes:?}");
    let last_kept = outcomes.iter().rposition(|(what, _)| *what == "kept").expect("there are some");
    let looped_before = outcomes[..last_kept].iter().filter(|(what, _)| *what == "looped").count();
    assert!(looped_before < 10, "the good module waited for {looped_before} endless calls: {outcomes:?}");
}

#[test]
fn one_module_never_uses_all_threads() {
    let bench = Bench::new();
    let busy = bench.module(Guest::new().build());
    let other = bench.module(Guest::transform("nop").build());
    let gate = Arc::new(Mutex::new(()));
    let closed = gate.lock().expect("no thread panicked");
    let (sender, started) = channel();
    for _ in 0..200 {
        let gate = Arc::clone(&gate);
        let sender = sender.clone();
        busy.run(ModuleWork::Process, caller(), Box::new(move || drop((sender.send(()), gate.lock()))))
            .expect("the queue has space");
    }
    let width = available_parallelism().map_or(1, NonZeroUsize::get).max(2);
    (0..width).for_each(|_| started.recv().expect("so many start"));
    let usage = bench.host.usage();
    assert_eq!((usage.running, usage.waiting), (width as u64, 200 - width as u64), "and no more");
    // Those threads wait at the gate for as long as this takes.
    keeps_first_record(&other.transform("{}").expect("a transform"));
    drop(closed);
}

#[test]
fn jobs_are_rejected_at_once_when_the_queue_is_full() {
    let bench = Bench::new();
    let module = bench.module(Guest::transform(FOREVER).build());
    let transform = module.transform("{}").expect("a transform");
    let mut refused = 0;
    for _ in 0..400 {
        let transform = Arc::clone(&transform);
        let run =
            module.run(ModuleWork::Process, caller(), Box::new(move || drop(transform.transform(&batch(&["a"])))));
        refused += usize::from(run.is_err());
    }
    assert!(refused >= 100, "{refused}");
}

#[test]
fn a_panic_in_a_job_does_not_affect_other_jobs() {
    let bench = Bench::new();
    let module = bench.module(Guest::new().build());
    for _ in 0..50 {
        let (sender, receiver) = channel::<()>();
        let run = module.run(
            ModuleWork::Process,
            caller(),
            Box::new(move || {
                let _closes = sender;
                panic!("a bug in the job");
            }),
        );
        run.expect("the queue has space");
        assert!(receiver.recv().is_err());
    }
    keeps_first_record(&module.transform("{}").expect("a transform"));
}

#[test]
fn waiting_jobs_are_dropped_when_the_host_stops() {
    let bench = Bench::new();
    let module = bench.module(Guest::transform(FOREVER).build());
    let transform = module.transform("{}").expect("a transform");
    let (sender, receiver) = channel();
    for _ in 0..100 {
        let sender = sender.clone();
        let transform = Arc::clone(&transform);
        let run = module.run(
            ModuleWork::Process,
            caller(),
            Box::new(move || drop((transform.transform(&batch(&["a"])), sender.send(())))),
        );
        run.expect("the queue has space");
    }
    drop((sender, bench));
    let ran = receiver.iter().count();
    assert!(ran < 20, "{ran} of 100 ran, and then the channel closed");
    assert_matches!(transform.transform(&batch(&["a"])), Err(ModuleCallError::Busy(_)), "no more calls are accepted");
}

#[test]
fn calls_inside_a_job_run_on_the_same_thread() {
    let bench = Bench::new();
    let module: Arc<dyn ModuleVersion> = bench.module(Guest::new().build());
    let transform = module.transform("{}").expect("a transform");
    let (sender, receiver) = channel();
    let nested = Arc::clone(&module);
    module
        .run(
            ModuleWork::Process,
            caller(),
            Box::new(move || {
                // Another extension and its calls, on the same thread.
                let other = nested.transform("{\"a\":1}").expect("a transform");
                sender
                    .send((other.transform(&batch(&["a"])), transform.transform(&batch(&["a"]))))
                    .expect("the test receives");
            }),
        )
        .expect("the queue has space");
    let (first, second) = receiver.recv().expect("the job runs");
    assert_eq!([first, second], [Ok(Verdicts::Keep(vec![0])), Ok(Verdicts::Keep(vec![0]))]);
}
