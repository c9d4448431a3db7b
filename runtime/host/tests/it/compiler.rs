//! Tests of the compiler as a process of its own.

use std::assert_matches;
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::{self, OpenOptions};
use std::{io, thread};

use bytes::Bytes;
use levada_extension::{ModuleConfigError, ModuleHost, ModuleLoadError, StopCause, Verdicts};
use levada_harness::Wait;
use levada_host::{Compiler, Host, HostOptions};
use tempfile::TempDir;

use crate::hostile::{Guest, with_schema};
use crate::support::{Bench, batch, clock};

const CPU_S_MAX: u64 = if cfg!(debug_assertions) { 360 } else { 120 };

fn with(program: &str, arguments: &[&str]) -> Bench {
    let arguments = arguments.iter().map(OsString::from).collect();
    Bench::with(|options| options.compiler = Compiler::Process { program: program.into(), arguments })
}

fn compiling() -> Bench {
    with(env!("CARGO_BIN_EXE_levada-compiler"), &[])
}

#[test]
fn its_modules_run_and_count_instructions_like_those_of_the_compiler_in_process() {
    let apart = compiling();
    let within = Bench::new();
    let wasm = Guest::new().build();
    let counts = [&apart, &within].map(|bench| {
        let module = bench.module(&wasm);
        let dry_run = module.dry_run().expect("a dry run");
        for module in [&module, &dry_run] {
            let transform = module.transform("{}").expect("a transform");
            assert_eq!(transform.transform(&batch(&["a", "b"])), Ok(Verdicts::Keep(vec![0])));
        }
        dry_run.stats().instructions
    });
    assert!(counts[0].is_some());
    assert_eq!(counts[0], counts[1]);
}

#[test]
fn a_host_for_dry_runs_compiles_a_module_once_and_counts_the_same_instructions() {
    let wasm = Guest::new().build();
    let [usual, for_dry_runs] = [false, true].map(|is_for_dry_runs| {
        let bench = Bench::with(|options| options.is_for_dry_runs = is_for_dry_runs);
        let module = bench.module(&wasm);
        let dry_run = module.dry_run().expect("a dry run");
        let transform = dry_run.transform("{}").expect("a transform");
        assert_eq!(transform.transform(&batch(&["a", "b"])), Ok(Verdicts::Keep(vec![0])));
        let folder = bench.directory.path().join("compiled").join(module.describe().digest.hex());
        let files = fs::read_dir(folder).expect("the module has a folder").map(|file| file.expect("a file").path());
        let codes = files.filter(|path| path.extension().is_some_and(|extension| extension == "code")).count();
        (codes, dry_run.stats().instructions.expect("they are counted"))
    });
    assert_eq!((usual.0, for_dry_runs), (2, (1, usual.1)));
}

#[test]
fn after_the_dry_run_of_one_script_no_upload_or_dry_run_of_a_script_needs_the_compiler() {
    // Each text is a transform: 2048 has `ok("transform")`.
    let items = r#"(data (i32.const 2048) "\00\00\00\00\0c\08\00\00\09\00\00\00transform")
        (func (export "load-script") (param i32 i32) (result i32) (i32.const 2048))"#;
    let guest = Guest { world: "interpreter", items: items.to_owned(), ..Guest::new() };
    let directory = TempDir::new().expect("a directory");
    let tasks = directory.path().join("tasks");
    let counting = format!("printf . >> {}; exec {}", tasks.display(), env!("CARGO_BIN_EXE_levada-compiler"));
    let compiler = Compiler::Process { program: "/bin/sh".into(), arguments: ["-c".into(), counting.into()].into() };
    let mut options = HostOptions::new(directory.path().join("compiled"), compiler, clock());
    options.interpreter = Some(Bytes::from(guest.build()));
    for is_restart in [false, true] {
        let host = Host::open(options.clone()).expect("a host");
        assert_eq!(tasks.exists(), is_restart, "a start compiles nothing");
        for text in ["first", "second"] {
            let (interpreter, wasm) = host.interpreter().expect("an interpreter");
            interpreter.with_script(text).expect("a script").dry_run().expect("a dry run");
            // No version names the interpreter until an upload stores it.
            host.keep_only(&BTreeSet::new());
            host.compile(&wasm).expect("a module");
            let count = fs::read(&tasks).expect("the compiler has run").len();
            assert_eq!(count, 3, "one task makes the component, and two compile its forms");
        }
    }
}

#[test]
fn an_invalid_module_is_rejected_with_the_reason() {
    let text = r#"(component
        (core module (func (result i32) (i32.const 7)))
        (instance $none) (export "levada:plugin/module@0.1.0" (instance $none))
        (export "levada:plugin/transform@0.1.0" (instance $none)))"#;
    let mut wasm = wat::parse_str(text).expect("a component");
    let at = wasm.windows(3).position(|bytes| bytes == [0x41, 7, 0x0b]).expect("the constant and the function's end");
    // Two `nop`s instead of the constant, which the check of sizes does not detect.
    wasm[at..at + 2].fill(1);
    let refusal = compiling().compile(wasm).err().expect("rejected");
    assert_matches!(&refusal, ModuleLoadError::Invalid { detail } if detail.contains("type mismatch"), "{refusal}");
}

/// The compiler's time grows with the square of the number of loops.
#[test]
fn a_module_that_needs_too_much_time_to_compile_is_rejected() {
    let one = "(loop $l (local.set $i (i32.add (local.get $i) (i32.const 1))) (br_if $l (local.get $i)))";
    let refusal = refusal_under(&Guest::transform(&one.repeat(25_000)), "ulimit -S -t 1");
    assert_eq!(refusal, ModuleLoadError::CompileTimeout { cpu_s: CPU_S_MAX });
    let message = refusal.to_string();
    assert!(message.contains("ran out of time") && !message.contains("invalid"), "{message}");
}

#[test]
fn a_module_that_needs_too_much_memory_to_compile_is_rejected() {
    let items = "(table 10 funcref) (type $t (func))".to_owned();
    let calls = "(call_indirect (type $t) (local.get 0))".repeat(20_000);
    let refusal = refusal_under(&Guest { items, ..Guest::transform(&calls) }, "ulimit -d 65536");
    assert_matches!(&refusal, ModuleLoadError::Invalid { detail } if detail.contains("signal"), "{refusal}");
}

#[test]
fn known_modules_are_loaded_while_another_compiles() {
    let wasm = Bytes::from(Guest::new().build());
    let bench = Bench::new();
    let digest = bench.module(&wasm).describe().digest;
    // A compiler that runs until the end of this test.
    let directory = bench.directory.path().join("compiled");
    let fifo = bench.directory.path().join("fifo");
    let wait = format!("mkfifo {0} && cat {0}", fifo.display());
    let arguments = ["-c".into(), wait.into()].into();
    let compiler = Compiler::Process { program: "/bin/sh".into(), arguments };
    let host = Host::open(HostOptions::new(directory, compiler, clock())).expect("a host");
    let other = Bytes::from(Guest::transform("nop").build());
    thread::scope(|scope| {
        let compiling = scope.spawn(|| host.compile(&other).is_err());
        Wait::busy().block_until("the compiler has started", || fifo.exists());
        assert!(host.load(digest, &|| Err(io::ErrorKind::NotFound.into())).is_ok());
        assert!(host.compile(&wasm).is_ok());
        drop(OpenOptions::new().write(true).open(&fifo).expect("the compiler reads it"));
        assert!(compiling.join().expect("no panic"));
    });
}

/// The error of a module for which a limit stops the compiler. Checks that other modules still compile.
fn refusal_under(guest: &Guest, limit: &str) -> ModuleLoadError {
    let limited = format!("{limit}; exec {}", env!("CARGO_BIN_EXE_levada-compiler"));
    let bench = with("/bin/sh", &["-c", &limited]);
    let refusal = bench.compile(guest.build()).err().expect("rejected");
    assert!(bench.compile(Guest::new().build()).is_ok());
    refusal
}

#[test]
fn a_crash_of_the_compiler_is_the_modules_error_and_any_other_end_is_the_hosts() {
    let wasm = Guest::new().build();
    for limit in ["ABRT", "SEGV"] {
        let ended = with("/bin/sh", &["-c", &format!("kill -{limit} $$")]).compile(&wasm).err();
        assert_matches!(&ended, Some(ModuleLoadError::Invalid { detail }) if detail.contains("bytes of memory"));
    }
    // An operator, a system that is short of memory, a pipe that breaks.
    for other in ["kill -TERM $$", "kill -KILL $$", "exit 1"] {
        let ended = with("/bin/sh", &["-c", other]).compile(&wasm).err().expect("rejected");
        assert_matches!(ended, ModuleLoadError::Host { .. }, "{other}: {ended}");
    }
    let absent = with("/nonexistent/compiler", &[]).compile(&wasm).err().expect("rejected");
    assert_matches!(absent, ModuleLoadError::Host { .. }, "{absent}");
    // Its output is checked: here it returns a core module instead of a component, and a component instead of machine
    // code.
    let other = Bench::new();
    let digest = other.module(&wasm).describe().digest;
    let kept = other.directory.path().join("compiled").join(digest.hex()).join("component.wasm");
    for wasm in [wasm, fs::read(kept).expect("it is kept")] {
        let wrong = with("/bin/sh", &["-c", "tail -c +2"]).compile(&wasm).err().expect("rejected");
        assert_matches!(wrong, ModuleLoadError::Host { .. }, "{wrong}");
    }
}

#[test]
fn an_output_above_the_limit_is_rejected() {
    let flood = with("/bin/sh", &["-c", "cat /dev/zero"]).compile(Guest::new().build()).err();
    let max = 32 << 20;
    assert_eq!(flood, Some(ModuleLoadError::Limit { what: "bytes", got: max + 1, max }));
}

/// A schema of a few kilobytes, whose check needs 2^60 steps.
#[test]
fn an_endless_schema_check_is_stopped_and_its_result_is_cached() {
    let bench = compiling();
    let mut schema = serde_json::json!({"$ref": "#/$defs/a0", "$defs": {"a60": {"type": "object"}}});
    for i in 0..60 {
        let next = format!("#/$defs/a{}", i + 1);
        schema["$defs"][format!("a{i}")] =
            serde_json::json!({"allOf": [{"$ref": next}, {"title": "again", "$ref": next}]});
    }
    let module = bench.module(with_schema(&schema.to_string()));
    for _ in 0..100 {
        // The result of the first check is cached.
        let error = module.transform("{}").err();
        assert_matches!(&error, Some(ModuleConfigError::Stopped { cause: StopCause::Deadline, .. }));
    }
    let good = bench.module(with_schema(r#"{"required":["a"]}"#));
    assert!(good.transform(r#"{"a":1}"#).is_ok());
    let error = good.transform("{}").err();
    assert_matches!(&error, Some(ModuleConfigError::Schema { detail }) if detail.contains("a"));
}
