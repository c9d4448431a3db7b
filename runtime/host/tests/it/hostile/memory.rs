//! Tests of modules that use too much memory.

use std::assert_matches;
use std::sync::Arc;

use levada_extension::{ModuleCallError, ModuleConfigError, ModuleHost, ModuleLoadError, StopCause, Verdicts};
use levada_model::limits::{MODULE_MEMORY_BYTES_MAX, MODULES_INSTANCES_MAX};
use levada_soak::quick_or_full;

use super::guest::Guest;
use super::time::stopped;
use crate::support::{Bench, batch};

/// Allocates memory until that fails, and traps.
const BOMB: &str = "(loop $more (br_if $more (i32.ne (i32.const -1) (memory.grow (i32.const 16))))) unreachable";

#[test]
fn a_memory_bomb_stops_at_the_limit_of_an_instance() {
    let bench = Bench::new();
    let module = bench.module(Guest::transform(BOMB).build());
    let transform = module.transform("{}").expect("a transform");
    let (cause, reason) = stopped(transform.transform(&batch(&["a"])));
    assert_eq!(cause, StopCause::Memory, "{reason}");
    let peak = module.stats().memory_peak_bytes;
    assert!(peak <= MODULE_MEMORY_BYTES_MAX as u64 && peak > MODULE_MEMORY_BYTES_MAX as u64 / 2, "{peak}");
    assert_eq!(bench.host.usage().memory_bytes, 0, "its memory is free again");
}

#[test]
fn a_module_that_handles_the_limit_continues() {
    let bench = Bench::new();
    let copes = "(loop $more (br_if $more (i32.ne (i32.const -1) (memory.grow (i32.const 16)))))";
    let module = bench.module(Guest::transform(copes).build());
    let transform = module.transform("{}").expect("a transform");
    for _ in 0..3 {
        assert_eq!(transform.transform(&batch(&["a"])), Ok(Verdicts::Keep(vec![0])));
        assert_eq!(bench.host.usage().memory_bytes, 0, "an instance that is full is not kept");
    }
}

#[test]
fn tables_count_as_memory_and_have_a_limit() {
    let bench = Bench::new();
    let items = "(table $t 0 funcref)";
    let grow = "(loop $more (br_if $more
        (i32.ne (i32.const -1) (table.grow $t (ref.null func) (i32.const 1000))))) unreachable";
    let module = bench.module(Guest { items: items.to_owned(), ..Guest::transform(grow) }.build());
    let transform = module.transform("{}").expect("a transform");
    assert_eq!(stopped(transform.transform(&batch(&["a"]))).0, StopCause::Trap);
    let two = Guest { items: "(table 1 funcref) (table 1 funcref)".to_owned(), ..Guest::new() };
    assert!(bench.compile(two.build()).is_ok());
    let huge = Guest { items: "(table 10000000 funcref)".to_owned(), ..Guest::new() };
    let refusal = bench.compile(huge.build()).err();
    assert_matches!(refusal, Some(ModuleLoadError::Limit { what: "elements in a table", .. }));
}

#[test]
fn a_too_large_initial_memory_is_rejected() {
    let bench = Bench::new();
    let refusal = bench.compile(Guest { memory: "65536", ..Guest::new() }.build()).err();
    assert_matches!(refusal, Some(ModuleLoadError::Limit { what: "bytes of memory at its start", .. }));
}

#[test]
fn too_many_memories_or_tables_are_rejected() {
    let bench = Bench::new();
    for (items, what) in [("(memory 0)".repeat(50), "memories"), ("(table 0 funcref)".repeat(50), "tables")] {
        let refusal = bench.compile(Guest { items, ..Guest::new() }.build()).err();
        assert_matches!(&refusal, Some(ModuleLoadError::Invalid { detail }) if detail.contains(what));
    }
}

#[test]
fn instances_with_the_most_memories_and_tables_leave_space_for_others() {
    let bench = Bench::new();
    // Empty memories and tables, as many as allowed, with more configs than instances may run.
    let items = format!("{}{}", "(memory 0)".repeat(3), "(table 0 funcref)".repeat(6));
    let hungry = bench.module(Guest { items, ..Guest::new() }.build());
    for i in 0..MODULES_INSTANCES_MAX + 40 {
        let transform = hungry.transform(&format!("{{\"n\":{i}}}")).expect("a transform");
        assert_eq!(transform.transform(&batch(&["a"])), Ok(Verdicts::Keep(vec![0])));
    }
    let other = bench.module(Guest::transform("nop").build());
    assert_eq!(other.transform("{}").expect("a transform").transform(&batch(&["a"])), Ok(Verdicts::Keep(vec![0])));
}

#[test]
fn the_memory_limit_of_an_instance_is_an_option() {
    let max = 8 << 20;
    let bench = Bench::with(|options| options.instance_memory_bytes_max = max);
    let module = bench.module(Guest::transform(BOMB).build());
    let (cause, reason) = stopped(module.transform("{}").expect("a transform").transform(&batch(&["a"])));
    assert_eq!((cause, reason), (StopCause::Memory, format!("it needs more than {max} bytes of memory")));
    assert!(module.stats().memory_peak_bytes <= max as u64);
    let refusal = bench.compile(Guest { memory: "129", ..Guest::new() }.build()).err();
    assert_matches!(refusal, Some(ModuleLoadError::Limit { max: 8_388_608, .. }));
    // It may also be above the default.
    let bench = Bench::with(|options| options.instance_memory_bytes_max = 256 << 20);
    let large = bench.module(Guest { memory: "3000", ..Guest::new() }.build());
    assert_eq!(large.transform("{}").expect("a transform").transform(&batch(&["a"])), Ok(Verdicts::Keep(vec![0])));
}

#[test]
fn a_trap_after_a_handled_denial_of_memory_has_its_own_reason() {
    let bench = Bench::with(|options| options.memory_bytes_max = 1 << 20);
    let denied = "(drop (memory.grow (i32.const 1000)))";
    for later in ["(drop (i32.div_u (i32.const 1) (i32.const 0)))", "(drop (memory.grow (i32.const 1))) unreachable"] {
        let module = bench.module(Guest::transform(&format!("{denied} {later}")).build());
        let (cause, reason) = stopped(module.transform("{}").expect("a transform").transform(&batch(&["a"])));
        assert_eq!(cause, StopCause::Trap, "{reason}");
    }
}

#[test]
fn many_modules_stay_within_the_shared_memory_limit() {
    let memory_bytes_max = 256 << 20;
    let bench = Bench::with(|options| options.memory_bytes_max = memory_bytes_max);
    // Each starts with 16 MiB, so sixteen fit at the same time.
    let guest = Guest { memory: "256", ..Guest::new() }.build();
    let modules: Vec<_> = (0..quick_or_full(24, 100_u32))
        .map(|i| {
            // A different custom section makes each a module of its own.
            let mut wasm = guest.clone();
            wasm.extend([0, 5, 0]);
            wasm.extend(i.to_le_bytes());
            bench.module(wasm)
        })
        .collect();
    let transforms: Vec<_> = modules.iter().map(|module| module.transform("{}").expect("a transform")).collect();
    for _ in 0..2 {
        for transform in &transforms {
            assert_eq!(transform.transform(&batch(&["a"])), Ok(Verdicts::Keep(vec![0])));
            assert!(bench.host.usage().memory_bytes <= memory_bytes_max as u64);
        }
    }
}

#[test]
fn a_call_fails_as_busy_while_all_memory_is_in_use() {
    let bench = Bench::with(|options| options.memory_bytes_max = 1 << 20);
    let module = bench.module(Guest::transform(BOMB).build());
    let transform = module.transform("{}").expect("a transform");
    let answer = transform.transform(&batch(&["a"]));
    assert_matches!(answer, Err(ModuleCallError::Busy(_)));
    let starved = Bench::with(|options| options.instances_max = 0);
    let refusal = starved.compile(Guest::new().build()).err().expect("rejected");
    assert_matches!(refusal, ModuleLoadError::Host { .. }, "{refusal}");
}

#[test]
fn a_module_with_a_leak_gets_a_new_instance_before_it_fails() {
    let bench = Bench::new();
    let module = bench.module(Guest::transform("(drop (memory.grow (i32.const 64)))").build());
    let transform = module.transform("{}").expect("a transform");
    for _ in 0..100 {
        assert_eq!(transform.transform(&batch(&["a"])), Ok(Verdicts::Keep(vec![0])));
    }
    let stats = module.stats();
    assert!(stats.memory_peak_bytes <= MODULE_MEMORY_BYTES_MAX as u64);
    assert_eq!(stats.traps, 0);
    assert!((5..=8).contains(&stats.instances), "{} instances", stats.instances);
}

#[test]
fn a_bomb_in_the_config_is_an_error_of_the_config() {
    let bench = Bench::new();
    let module = bench.module(Guest { init: BOMB.to_owned(), ..Guest::new() }.build());
    let error = module.transform("{}").err();
    assert_matches!(error, Some(ModuleConfigError::Stopped { cause: StopCause::Memory, .. }));
}

#[test]
fn a_batch_above_the_size_limit_is_not_sent() {
    let bench = Bench::new();
    let module = bench.module(Guest::new().build());
    let transform = module.transform("{}").expect("a transform");
    let large = "x".repeat(1 << 20);
    let values = vec![large.as_str(); 17];
    let fault = transform.transform(&batch(&values)).expect_err("too large");
    assert_matches!(fault, ModuleCallError::TooLarge { .. }, "{fault}");
    assert_eq!(transform.transform(&batch(&values[..15])), Ok(Verdicts::Keep(vec![0])));
    assert_eq!(module.stats().calls, 1);
    drop(Arc::clone(&transform));
}
