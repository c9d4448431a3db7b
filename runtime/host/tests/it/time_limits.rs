//! Tests of modules that are slow, but not stuck. Their work needs far more than 20 ms and far less than 5 s on every
//! machine.

use std::sync::Arc;

use levada_extension::{ModuleTimeLimits, ModuleVersion, Verdicts};
use levada_model::run_while;

use crate::hostile::Guest;
use crate::support::{Bench, batch};

const WORK: &str = "(call $work)";
/// Each division needs the result of the last one.
const ITEMS: &str = "(global $sum (mut i32) (i32.const 7))
    (func $work (local $i i32)
      (loop $more
        (global.set $sum (i32.div_u (i32.const -1) (i32.or (global.get $sum) (i32.const 3))))
        (br_if $more (i32.lt_u (local.tee $i (i32.add (local.get $i) (i32.const 1))) (i32.const 30000000)))))";
const TIGHT_RECORD: ModuleTimeLimits = ModuleTimeLimits { record_ms: 10, start_ms: 10_000 };
const WIDE: ModuleTimeLimits = ModuleTimeLimits { record_ms: 5_000, start_ms: 10_000 };

fn module(bench: &Bench, guest: Guest, limits: ModuleTimeLimits) -> Arc<dyn ModuleVersion> {
    let module = bench.module(Guest { items: ITEMS.to_owned(), ..guest }.build());
    module.set_time_limits(limits);
    module
}

/// The outcome of one record, in real use and in a dry run.
fn outcomes(module: &Arc<dyn ModuleVersion>) -> [Result<Verdicts, String>; 2] {
    [module.clone(), module.dry_run().expect("a dry run")].map(|version| {
        let transform = version.transform("{}").map_err(|error| error.to_string())?;
        transform.transform(&batch(&["a"])).map_err(|error| error.to_string())
    })
}

#[test]
fn work_at_the_first_use_passes_in_any_call_of_an_instance_and_counts_once() {
    let bench = Bench::new();
    let guest = format!(
        "(call $counter (i32.const 1152) (i32.const 1) (i64.const 1))
         (if (i32.eq (global.get $calls) (i32.const 3)) (then {WORK}))"
    );
    let module = module(&bench, Guest::transform(&guest), TIGHT_RECORD);
    for version in [module.dry_run().expect("a dry run"), module] {
        let transform = version.transform("{}").expect("a transform");
        for _ in 0..5 {
            assert_eq!(transform.transform(&batch(&["a"])), Ok(Verdicts::Keep(vec![0])));
        }
        let stats = version.stats();
        assert_eq!((stats.calls, stats.counters["a"], stats.instances, stats.deadlines), (5, 5, 1, 0));
    }
}

#[test]
fn a_record_that_is_always_slow_fails_also_in_a_dry_run_until_its_named_limit_is_raised() {
    let bench = Bench::new();
    let module = module(&bench, Guest::transform(WORK), TIGHT_RECORD);
    for outcome in outcomes(&module) {
        let reason = outcome.expect_err("it is too slow");
        assert!(reason.contains("the limit for a record is 10 ms of CPU time (record_ms)"), "{reason}");
    }
    assert_eq!(module.transform("{}").expect("a transform").first_call_records(), 1);
    module.set_time_limits(WIDE);
    assert!(outcomes(&module).iter().all(Result::is_ok));
}

#[test]
fn a_slow_start_fails_also_in_a_dry_run_until_its_named_limit_is_raised() {
    let bench = Bench::new();
    let limits = ModuleTimeLimits { record_ms: 100, start_ms: 10 };
    let module = module(&bench, Guest { init: WORK.to_owned(), ..Guest::new() }, limits);
    for outcome in outcomes(&module) {
        let reason = outcome.expect_err("it is too slow");
        assert!(reason.contains("the limit for a start is 10 ms of CPU time (start_ms)"), "{reason}");
    }
    module.set_time_limits(WIDE);
    assert!(outcomes(&module).iter().all(Result::is_ok));
}

#[test]
fn no_module_exceeds_the_maximum_of_the_operator() {
    let bench = Bench::with(|options| options.time_limits_max = TIGHT_RECORD);
    let [real, _] = outcomes(&module(&bench, Guest::transform(WORK), WIDE));
    assert!(real.is_err_and(|reason| reason.contains("the limit for a record is 10 ms")));
}

#[test]
fn a_batch_has_the_time_of_all_its_records_but_a_dry_run_divides_it() {
    let bench = Bench::new();
    let module = module(&bench, Guest::transform(WORK), TIGHT_RECORD);
    let records = batch(&["a"; 500]);
    assert!(module.transform("{}").expect("a transform").transform(&records).is_ok());
    let dry_run = module.dry_run().expect("a dry run").transform("{}").expect("a transform");
    assert!(dry_run.transform(&records).is_err_and(|error| error.is_deadline()));
}

#[test]
fn a_large_output_on_fresh_pages_has_time_for_its_size() {
    let bench = Bench::new();
    // It returns 30 MiB of zeros, which the host reads, and then finds to be no verdicts.
    let guest = format!(
        "(if (i32.eq (memory.size) (i32.const 2)) (then (drop (memory.grow (i32.const 480))))) {WORK}
         (i32.store8 (i32.const 1092) (i32.const 1))
         (i32.store (i32.const 1096) (i32.const 131072))
         (i32.store (i32.const 1100) (i32.const 31457280))"
    );
    let module = module(&bench, Guest::transform(&guest), ModuleTimeLimits { record_ms: 60, start_ms: 10_000 });
    let error = module.transform("{}").expect("a transform").transform(&batch(&["a"])).expect_err("they are zeros");
    assert!(error.to_string().contains("layout version"), "{error}");
}

#[test]
fn a_copy_has_its_own_statistics_and_limits() {
    let bench = Bench::new();
    let first = module(&bench, Guest::transform(WORK), TIGHT_RECORD);
    let second = first.copy();
    second.set_time_limits(WIDE);
    assert!(second.transform("{}").expect("a transform").transform(&batch(&["a"])).is_ok());
    assert_eq!((first.stats().calls, second.stats().calls), (0, 1));
    assert!(first.transform("{}").expect("a transform").transform(&batch(&["a"])).is_err());
}

#[test]
fn a_job_whose_caller_is_gone_begins_no_call() {
    let bench = Bench::new();
    let module = module(&bench, Guest::new(), WIDE);
    let transform = module.transform("{}").expect("a transform");
    assert_eq!(run_while(|| false, || transform.transform(&batch(&["a"]))), None);
    assert_eq!(module.stats().calls, 0);
    assert_eq!(transform.transform(&batch(&["a"])), Ok(Verdicts::Keep(vec![0])));
}
